"""Spark, an MPI job and a Marathon service get three agents in their weighted shares, and what the others leave."""

import json
import signal
import urllib.request
from collections import Counter

from cluster import MASTER, PROGRAM, run, step, wait_for
from spark_cluster import Job, spark_cluster

WEIGHTS = {"spark": 3, "mpi": 2, "web": 1}
RANKS = r"""
#include <mpi.h>
#include <stdio.h>
#include <unistd.h>

int main(int count, char **words) {
    int one = 1, ranks = 0;
    MPI_Init(&count, &words);
    MPI_Allreduce(&one, &ranks, 1, MPI_INT, MPI_SUM, MPI_COMM_WORLD);
    printf("%d ranks\n", ranks);
    fflush(stdout);
    while (access(words[1], F_OK) == 0) usleep(200000);
    return MPI_Finalize();
}
"""


def put(url, body):
    request = urllib.request.Request(url, json.dumps(body).encode(), {"Content-Type": "application/json"}, method="PUT")
    return urllib.request.urlopen(request).status


def running_by_role():
    running = Counter()
    for task in cluster.tasks():
        running[task["role"]] += round(task["resources"]["cpus"]) if task["state"] == "TASK_RUNNING" else 0
    return +running


def fill(cpus):
    """Also takes the memory, so that each CPU is freed with enough of it."""
    resources = [f"--cpus={cpus}", f"--mem={cpus * 8192}"]
    return cluster.spawn("filler", PROGRAM, "run", f"--master={MASTER}", *resources, "sleep 1000")


def subscribed_roles():
    return {role for each in cluster.state()["frameworks"] for role in each.get("roles") or [each["role"]]}


# An offer counts towards a share, and a busy framework may hold one with the idle memory for seconds.
only_cpus = ["--fair_sharing_excluded_resource_names=mem,disk"]
with spark_cluster(agents=3, resources="cpus:2;mem:16384", master_flags=only_cpus) as cluster:
    put(f"http://{MASTER}/weights", [{"role": role, "weight": weight} for role, weight in WEIGHTS.items()])
    cluster.spawn("batch", PROGRAM, "start", "batch", f"--master={MASTER}", "--lease_ttl=2mins")
    cluster.spawn("marathon", PROGRAM, "start", "marathon", f"--master={MASTER}", "--mesos_role=web")
    run("mpicc.mpich", "-x", "c", "-", "-o", cluster.directory / "ranks", input=RANKS)

    # Shares decide who gets free resources, and take none away. So other work fills the cluster at first.
    step("fill the cluster")
    whole_agent = fill(2)
    wait_for("a full agent", lambda: running_by_role() == {"*": 2})
    fillers = [fill(1) for _ in range(4)]
    wait_for("a full cluster", lambda: running_by_role() == {"*": 6})

    job = Job(cluster, "shares", MASTER, {"spark.mesos.role": "spark", "spark.cores.max": 6})
    app = {"cmd": "sleep 1000", "cpus": 1, "mem": 32, "instances": 6, "role": "web", "portDefinitions": []}
    wait_for("Marathon", lambda: put("http://127.0.0.1:8080/v2/apps/web", app))
    job.until("Spark and the service to wait", lambda: subscribed_roles() >= {"spark", "web"})

    step("free one CPU at a time")
    for freed, filler in enumerate(fillers, 1):
        filler.send_signal(signal.SIGINT)
        job.until("the CPU's new user", lambda freed=freed: running_by_role()["spark"] + running_by_role()["web"] == freed)
    assert running_by_role() == {"spark": 3, "web": 1, "*": 2}, running_by_role()

    # A gang holds a single CPU only for some seconds, so its CPUs are freed together.
    step("free an agent while all three wait")
    wait_for("batch", lambda: cluster.mesos("batch", "list", "--json"))
    mpi_running = cluster.directory / "mpi.running"
    mpi_running.touch()
    mpi_flags = ["-n", "2", "--cpus=1", "--role=mpi", "--mpiexec=mpiexec.hydra"]
    mpi = cluster.spawn("mpi", PROGRAM, "mpi", *mpi_flags, cluster.directory / "ranks", mpi_running)
    job.until("the MPI job to wait", lambda: "mpi" in subscribed_roles())
    whole_agent.send_signal(signal.SIGINT)
    job.until(f"the shares {WEIGHTS}", lambda: running_by_role() == WEIGHTS)
    job.until("the MPI job's output", lambda: (cluster.directory / "mpi.log").read_text().count("2 ranks") == 2)
    job.wait_for_result()

    step("the MPI job ends")
    mpi_running.unlink()
    assert mpi.wait(timeout=120) == 0
    job.until("its CPUs to be used", lambda: running_by_role()["spark"] + running_by_role()["web"] == 6)

    step("Spark ends")
    job.finish()
    wait_for("the service to get all CPUs", lambda: running_by_role() == {"web": 6})
