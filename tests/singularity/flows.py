"""Runs Flows.java against two instances of Singularity and four agents in two racks.

The program asks this script to act on the cluster.
"""

import os
import signal
import subprocess
from pathlib import Path

from cluster import MASTER, PROGRAM, ROOT, Cluster, get_json, run, step, wait_for

PORTS = [7099, 7100]
JARS = os.environ["SINGULARITY_JARS"]


def leader():
    return int(get_json(f"http://127.0.0.1:{min(instances)}/framework")["leader"].split(":")[1])


def serve(verb, *words):
    match verb:
        case "step":
            step(" ".join(words))
        case "kill-task":
            for process in Path("/proc").glob("[0-9]*"):
                try:
                    is_server = b"http.server" in (process / "cmdline").read_bytes()
                    if is_server and f"TASK_ID={words[0]}".encode() in (process / "environ").read_bytes().split(b"\0"):
                        os.kill(int(process.name), signal.SIGKILL)
                except OSError:
                    continue
        case "kill-second-rack":
            for agent in cluster.agents[2:]:
                agent.kill()
        case "kill-leader":
            instances.pop(leader()).kill()
            return min(instances)
        case _:
            raise AssertionError(f"unknown request {verb}")
    return "done"


cluster = Cluster(agents=4, services=False)
for index, agent in enumerate(cluster.agents):
    agent.flags = [flag for flag in agent.flags if not flag.startswith("--attributes")]
    agent.flags.append(f"--attributes=rackid:rack-{index // 2}")
with cluster:
    start = [PROGRAM, "start", "singularity", f"--master={MASTER}", "--lease_ttl=20secs"]
    instances = {port: cluster.spawn(f"singularity{port}", *start, f"--port={port}") for port in PORTS}
    for port in PORTS:
        wait_for("Singularity", lambda port=port: get_json(f"http://127.0.0.1:{port}/singularity/api/state"))

    # The client's classes have annotations whose own classes it does not ship.
    lint = ["-Xlint:all,-classfile", "-Werror"]
    run("javac", *lint, "-cp", JARS, "-d", cluster.directory, *ROOT.glob("tests/singularity/*.java"))
    java = ["java", "-XX:TieredStopAtLevel=1", "-cp", f"{JARS}:{cluster.directory}", "Flows", f"127.0.0.1:{PORTS[1]}"]
    program = subprocess.Popen(java, env=cluster.env, text=True, stdin=subprocess.PIPE, stdout=subprocess.PIPE)
    for line in program.stdout:
        print(serve(*line.split()), file=program.stdin, flush=True)
    assert program.wait() == 0
