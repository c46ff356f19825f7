"""Runs a batch job alone, a service alone, and then both on one agent. It writes the rates and the latencies."""

import json
import os
import shlex
import socket
import statistics
import time
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

from cluster import MASTER, PROGRAM, Cluster, remove_cgroups, step, wait_for

CYCLES = int(os.environ["LENDING_CYCLES"])
BUSY_SECONDS = 12
IDLE_SECONDS = 48
ADDRESS = ("127.0.0.1", 20000)

# Two processes, each of which spends 5 ms of CPU time on a request.
SERVICE = f"""
import os, socket, time
server = socket.create_server({ADDRESS})
os.fork()
while True:
    with server.accept()[0] as client:
        while client.recv(1):
            end = time.process_time() + 0.005
            while time.process_time() < end: sum(range(1000))
            client.send(b".")
"""

# Spends half a second of CPU time, and then adds a byte to a file.
BATCH_TASK = """
import sys, time
while time.process_time() < 0.5: sum(range(10000))
with open(sys.argv[1], "a") as done: done.write(".")
"""


def send_requests(_client):
    """Returns the latencies in milliseconds. A pause before each request lets a borrower take the CPU."""
    latencies = []
    with socket.create_connection(ADDRESS) as service:
        end = time.monotonic() + BUSY_SECONDS
        while time.monotonic() < end:
            time.sleep(0.002)
            begun = time.monotonic()
            service.send(b".")
            assert service.recv(1), "the service has ended"
            latencies.append((time.monotonic() - begun) * 1000)
    return latencies


def load_service(idle_seconds):
    """Returns the 99th percentile."""
    latencies = []
    for _ in range(CYCLES):
        with ThreadPoolExecutor() as pool:
            for of_client in pool.map(send_requests, range(2)):
                latencies += of_client
        time.sleep(idle_seconds)
    return statistics.quantiles(latencies, n=100)[98]


def service_listens():
    with socket.create_connection(ADDRESS):
        return True


class Job:
    def __init__(self, cluster, name, *flags):
        self.done = cluster.directory / name
        size = ["--array=1-100000", "--cpus=0.75", "--mem=64"]
        cluster.mesos("batch", "submit", *size, *flags, "--", "python3", "-c", BATCH_TASK, self.done)
        wait_for("the job's first tasks", lambda: self.finished() >= 20)
        self.begun = time.monotonic()
        self.finished_before = self.finished()

    def finished(self):
        return self.done.stat().st_size

    def rate(self):
        return (self.finished() - self.finished_before) / (time.monotonic() - self.begun)


def compare(cluster):
    cluster.spawn("batch", PROGRAM, "start", "batch", f"--master={MASTER}")
    wait_for("the batch scheduler", lambda: cluster.mesos("batch", "list", "--json"))
    step("the job alone")
    job = Job(cluster, "alone")
    time.sleep(CYCLES * BUSY_SECONDS)
    work_alone = job.rate()
    cluster.mesos("batch", "cancel", 1)

    step("the service alone")
    task = ["--name=service", "--resources=cpus:2;mem:1024", f"--command=python3 -c {shlex.quote(SERVICE)}"]
    cluster.spawn("service", PROGRAM, "execute", f"--master={MASTER}", *task)
    wait_for("the service", service_listens)
    latency_alone = load_service(idle_seconds=1)

    step("both")
    job = Job(cluster, "lent", "--revocable")
    latency = load_service(IDLE_SECONDS)
    Path(os.environ["LENDING_RESULT"]).write_text(json.dumps([job.rate(), work_alone, latency, latency_alone]))


# All processes inherit this, so that they compete for the agent's two CPUs on a larger machine too.
os.sched_setaffinity(0, sorted(os.sched_getaffinity(0))[:2])
cluster = Cluster(agents=1, resources="cpus:2;mem:1024;disk:1000", services=False)
cluster.agents[0].flags += [
    "--isolation=cgroups/cpu,cgroups/mem",
    "--resource_estimator=usage",
    "--qos_controller=usage",
    f"--cgroups_root={cluster.directory.name}-agent",
]
try:
    with cluster:
        compare(cluster)
finally:
    wait_for("the removal of the cgroups", lambda: remove_cgroups(cluster.directory.name), timeout=10)
