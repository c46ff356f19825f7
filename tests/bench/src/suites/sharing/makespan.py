"""Runs a MapReduce job and then a batch job, on two shared agents and on one agent each. It writes both times in seconds."""

import os
import time
from pathlib import Path

from cluster import MASTER, PROGRAM, remove_cgroups, step, wait_for
from hadoop import CONFIG, CONTAINER_MEM, JAVA_OPTIONS, ON_WORKERS, ROLE, Yarn, cluster_with_workers, finish

TASKS = int(os.environ["MAKESPAN_TASKS"])
# An agent has five units. A container and a batch task take one each, and so does a NodeManager with its executor.
UNIT_CPUS = 0.18
UNITS = 5
# It ends after one second of CPU time, however long the quota stretches that.
BATCH_TASK = ["python3", "-c", "import time\nwhile time.process_time() < 1: sum(range(10000))"]


def makespan(cluster, yarn, name, batch_hosts):
    begun = time.monotonic()
    finish(yarn.submit("wordcount", cluster.directory / "input", cluster.directory / name))
    between = time.monotonic()
    place = ["--cpus", UNIT_CPUS, "--mem", 64, "--constraint", f"hostname:LIKE:{batch_hosts}"]
    cluster.mesos("batch", "submit", "--array", f"1-{TASKS * 3}", *place, "--wait", "--", *BATCH_TASK)
    ended = time.monotonic()
    assert (cluster.directory / name / "part-r-00000").read_text() == f"one\t{TASKS * 100_000}\ntwo\t{TASKS * 100_000}\n"
    step(f"{name}: MapReduce {between - begun:.1f} s, batch {ended - between:.1f} s")
    return ended - begun


def compare(cluster):
    cluster.spawn("batch", PROGRAM, "start", "batch", f"--master={MASTER}", f"--role={ROLE}")
    (cluster.directory / "input").mkdir()
    for index in range(TASKS):
        (cluster.directory / "input" / str(index)).write_text("one two\n" * 100_000)
    cluster.install(
        "yarn",
        "--yes",
        hdfs="",
        max_nodes=0,
        schedulers=1,
        node_role=ROLE,
        java_options=JAVA_OPTIONS,
        config={**CONFIG, "yarn.app.mapreduce.am.staging-dir": cluster.directory / "staging"},
        profiles={"whole": f"{UNITS - 1}:{(UNITS - 1) * CONTAINER_MEM}"},
        myriad={"vcore_cpus": UNIT_CPUS, "node_cpus": round(UNIT_CPUS - 0.01, 2), "node_mem": 512},
    )
    yarn = Yarn(cluster, "yarn")

    yarn.myriad("flexup", "zero", 2, "--constraint", ON_WORKERS)
    yarn.wait_for_nodes(2)
    shared = makespan(cluster, yarn, "shared", "worker.*")
    yarn.myriad("flexdown", "zero", 2)

    yarn.myriad("flexup", "whole", 1, "--constraint", "hostname LIKE worker1")
    yarn.wait_for_nodes(1)
    split = makespan(cluster, yarn, "split", "worker2")
    Path(os.environ["MAKESPAN_RESULT"]).write_text(f"{shared} {split}")


cluster = cluster_with_workers(2, round(UNITS * UNIT_CPUS, 2))
for agent in cluster.agents[1:]:
    agent.flags += [
        "--isolation=cgroups/cpu",
        "--cgroups_enable_cfs",
        f"--cgroups_root={cluster.directory.name}-{agent.name}",
    ]
try:
    with cluster:
        compare(cluster)
finally:
    wait_for("the removal of the cgroups", lambda: remove_cgroups(cluster.directory.name), timeout=10)
