"""Runs TASKS `true` tasks in SLOTS slots of HyperQueue, and prints the seconds from submission to completion."""

import sys
import time
from pathlib import Path

from hyperqueue import Job, LocalCluster
from hyperqueue.cluster import WorkerConfig


class Unfinished(Exception):
    """Leaves the client's own wait, which polls only once a second and would add to the time."""


def run(client, tasks):
    job = Job()
    for _ in range(tasks):
        job.program(["true"], stdout=None, stderr=None)

    def check(statuses):
        (status,) = statuses.values()
        if not status["completed"]:
            raise Unfinished
        if status["finished"] != tasks:
            sys.exit(f"expected {tasks} successful tasks, but the job is {status}")

    begun = time.monotonic()
    submitted = client.submit(job)
    while True:
        try:
            client.connection.wait_for_jobs([submitted.id], check)
            return time.monotonic() - begun
        except Unfinished:
            time.sleep(0.05)


def main():
    tasks, slots = map(int, sys.argv[1:])
    if Path("/proc/self/net/route").read_text().splitlines()[1:]:
        sys.exit("this round must run in its own network namespace")
    with LocalCluster(str(Path.cwd()), WorkerConfig(cores=slots)) as cluster:
        client = cluster.client()
        run(client, 100)  # Warms up.
        print(run(client, tasks))


main()
