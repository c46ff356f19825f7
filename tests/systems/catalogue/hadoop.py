"""What the test and the benchmark of the package yarn share: a cluster with workers, and a client of YARN."""

import json
import os
import subprocess

from cluster import PROGRAM, Cluster, Failed, get_json, run, step, wait_for
from mirror import use_mirror

JAVA_OPTIONS = "-XX:TieredStopAtLevel=1 -XX:+UseSerialGC -XX:-UsePerfData -Xshare:auto"
CONTAINER_OPTIONS = f"{JAVA_OPTIONS} -Xmx200m -Djava.net.preferIPv4Stack=true"
CONTAINER_MEM = 512
ROLE = "work"
ON_WORKERS = "hostname LIKE worker.*"
CONFIG = {
    "yarn.app.mapreduce.am.resource.mb": CONTAINER_MEM,
    "mapreduce.map.memory.mb": CONTAINER_MEM,
    "mapreduce.reduce.memory.mb": CONTAINER_MEM,
    "yarn.app.mapreduce.am.command-opts": CONTAINER_OPTIONS,
    "mapreduce.map.java.opts": CONTAINER_OPTIONS,
    "mapreduce.reduce.java.opts": CONTAINER_OPTIONS,
    "mapreduce.task.io.sort.mb": 10,
    "mapreduce.map.speculative": False,
    "mapreduce.job.reduce.slowstart.completedmaps": 1,
    "mapreduce.client.completion.pollinterval": 500,
    "yarn.nodemanager.disk-health-checker.max-disk-utilization-per-disk-percentage": 100,
}


def cluster_with_workers(workers, cpus, kind=Cluster, **arguments):
    """The first agent is for the stacks. The others are reserved for ROLE, and each has its own address and host name."""
    os.environ["PATH"] = f"{PROGRAM.parent}:{os.environ['PATH']}"
    resources = "cpus:16;mem:16384;disk:100000"
    cluster = kind(agents=1, resources=resources, share_key=True, before_start=use_mirror, **arguments)
    for n in range(1, workers + 1):
        flags = [f"--hostname=worker{n}", f"--executor_environment_variables={json.dumps({'PATH': os.environ['PATH']})}"]
        cluster.agents.append(kind.AGENT(cluster, n, f"127.0.0.{n + 1}", f"cpus({ROLE}):{cpus};mem({ROLE}):4096", flags))
    # YARN's daemons and clients address each other by their hosts' names.
    names = [cluster.agents[0].name, *(f"worker{n}" for n in range(1, workers + 1))]
    cluster.name_hosts({name: agent.ip for name, agent in zip(names, cluster.agents, strict=True)})
    return cluster


class Yarn:
    """An installed stack."""

    def __init__(self, cluster, name):
        self.cluster = cluster
        self.name = name
        (self.address,) = cluster.endpoints(f"{name}.manager", "http")
        # As in the package's notes.
        conf = cluster.directory / f"{name}-conf"
        conf.mkdir()
        configuration = run("curl", "-sSf", "--noproxy", "*", f"http://{self.address}/conf")
        for site in ("core", "hdfs", "mapred", "yarn"):
            (conf / f"{site}-site.xml").write_text(configuration)
        self.env = {**cluster.env, "HADOOP_CONF_DIR": str(conf), "HADOOP_OPTS": JAVA_OPTIONS}

    def myriad(self, *arguments):
        return self.cluster.mesos("myriad", *arguments, "--name", self.name)

    def nodes(self, state=None):
        nodes = json.loads(self.myriad("state", "--json"))["nodes"]
        return [node for node in nodes if state in (None, node["state"])]

    def wait_for_nodes(self, count):
        step(f"wait until {self.name} has {count} NodeManagers")
        wait_for(f"{count} NodeManagers", lambda: [node["state"] for node in self.nodes()] == ["active"] * count, interval=1)

    def get(self, path):
        return get_json(f"http://{self.address}/ws/v1/cluster/{path}")

    def metrics(self):
        return self.get("metrics")["clusterMetrics"]

    def fs(self, *arguments):
        return run("hadoop", "fs", *arguments, env=self.env)

    def submit(self, *arguments):
        """Starts one of Hadoop's examples, and returns the client's process."""
        command = ["hadoop", "jar", os.environ["HADOOP_EXAMPLES"], *map(str, arguments)]
        with open(self.cluster.directory / "jobs.log", "a") as log:
            return subprocess.Popen(command, env=self.env, stdin=subprocess.DEVNULL, stdout=log, stderr=log)


def finish(job):
    if job.wait(timeout=900) != 0:
        raise Failed(f"{job.args} exited with {job.returncode}")
