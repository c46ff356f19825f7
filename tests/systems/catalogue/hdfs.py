"""The package hdfs keeps its files through the loss of the active NameNode, an update, scaling and replacements.

The client is `hadoop fs`, which the agents' fetcher uses too.
"""

import itertools
import json
import os
import random
import re
import shutil
import subprocess
from pathlib import Path

from cluster import ROOT, TIMEOUT, run, step, wait_for
from mirror import use_mirror
from ports.check import check_packages
from separate_hosts import SeparateHosts

JAVA_OPTIONS = "-XX:TieredStopAtLevel=1 -XX:+UseSerialGC -Xshare:auto"
# These shorten the waits for a new log segment, for block copies, and for a lost DataNode to count as dead.
CONFIG = {
    "dfs.ha.log-roll.period": "5s",
    "dfs.ha.tail-edits.period": "2s",
    "dfs.namenode.safemode.extension": 0,
    "dfs.namenode.decommission.interval": "2s",
    "dfs.namenode.heartbeat.recheck-interval": 5000,
}


class Client:
    def __init__(self, cluster):
        self.cluster = cluster
        self.conf = Path(cluster.env["HADOOP_CONF_DIR"])
        self.written = cluster.directory / "written"

    def configure(self):
        """Follows the package's notes."""
        address = self.cluster.endpoints("hdfs.name", "http")[0]
        configuration = run("curl", "-sSf", "--noproxy", "*", f"http://{address}/conf")
        # A NameNode names itself as the default file system.
        configuration = re.sub(r">hdfs://[^<]*<", ">hdfs://hdfs<", configuration)
        self.conf.mkdir(exist_ok=True)
        for name in ("core-site.xml", "hdfs-site.xml"):
            (self.conf / name).write_text(configuration)
        return configuration

    def fs(self, *arguments):
        return run("hadoop", "fs", *arguments, env={**os.environ, **self.cluster.env})

    def write(self, name, files=3, copies=3):
        step(f"write {name}")
        directory = self.written / name
        directory.mkdir(parents=True)
        for index in range(files):
            (directory / str(index)).write_bytes(random.randbytes(100_000))
        self.fs(f"-Ddfs.replication={copies}", "-put", directory, "/files/")

    def read_everything(self):
        step("read everything")
        copy = self.cluster.directory / "read"
        self.fs("-get", "/files", copy)
        run("diff", "--recursive", self.written, copy)
        shutil.rmtree(copy)


def lose_active_name_node(cluster, client):
    active = cluster.with_role("hdfs.name", "active")
    standby = cluster.with_role("hdfs.name", "standby")
    agent = cluster.kill_agent_of(active["name"])
    wait_for("the failover", lambda: cluster.instance(standby["name"])["role"] == "active")
    client.write("after-failover")
    client.read_everything()
    cluster.restart_agent(agent, active["name"])
    cluster.wait_ready("hdfs")
    assert cluster.with_role("hdfs.name", "standby")["name"] == active["name"]


def fetch_in_task(cluster, client):
    step("fetch an hdfs:// URI in a task")
    expected = run("sha256sum", "0", cwd=client.written / "first").strip()
    task = {
        "name": "fetch",
        "task_id": {"value": "fetch"},
        "agent_id": {"value": ""},
        "resources": [
            {"name": name, "type": "SCALAR", "scalar": {"value": value}} for name, value in (("cpus", 0.2), ("mem", 64))
        ],
        "command": {"value": f"echo '{expected}' | sha256sum --check", "uris": [{"value": "hdfs://hdfs/files/first/0"}]},
    }
    output = cluster.mesos("execute", "--task", json.dumps(task))
    assert "TASK_FINISHED" in output, output


def update_under_writer(cluster, client):
    flushed = client.written / "flushed"
    command = ["hadoop", ROOT / "tests/systems/catalogue/Flusher.java", "/files/flushed", flushed]
    writer = subprocess.Popen(command, env=cluster.env, stdin=subprocess.PIPE)
    wait_for("the first flush", flushed.read_text)
    cluster.update("hdfs", config={"dfs.blocksize": "2097152"})
    writer.communicate(b"\n", timeout=TIMEOUT)
    assert writer.returncode == 0


def move_all(cluster, client):
    cluster.move(*(instance["name"] for instance in cluster.instances("hdfs.")))
    cluster.with_role("hdfs.name", "active")
    client.configure()
    client.write("after-move")
    client.read_everything()


def scale(cluster, client):
    cluster.scale("hdfs.data", 4)
    # Files with one copy survive only if the DataNode that leaves hands over its blocks.
    volumes = cluster.agent_of("hdfs.data-3").work_dir / "volumes"
    batches = itertools.count()

    def write_single_copies():
        client.write(f"single-{next(batches)}", files=12, copies=1)
        return list(volumes.glob("**/hdfs.data.3.*/**/finalized/**/blk_*"))

    wait_for("a block on the new DataNode", write_single_copies, ignore=())
    cluster.scale("hdfs.data", 3)
    client.read_everything()
    client.fs("-setrep", "-w", 3, "/files")


def replace_each_kind(cluster, client):
    for instance in ("hdfs.data-0", "hdfs.journal-0", "hdfs.name-0"):
        cluster.replace(instance)
        cluster.wait_ready("hdfs")
    client.configure()

    cluster.kill_agent_of("hdfs.name-1")
    wait_for("the new NameNode to be active", lambda: cluster.instance("hdfs.name-0")["role"] == "active")
    client.write("after-replacements")


cluster = SeparateHosts(agents=5, before_start=use_mirror, agent_flags=["--executor_registration_timeout=5mins"])
# The agents pass these on to the fetcher.
cluster.env.update(HADOOP_CONF_DIR=str(cluster.directory / "hadoop-conf"), HADOOP_OPTS=JAVA_OPTIONS)
with cluster:
    # With all CPUs of an agent, the only server does not share it with a NameNode.
    cluster.install("zookeeper", servers=1, cpus=3.9, mem=256, java_options=JAVA_OPTIONS)
    cluster.install("hdfs", "--yes", name_mem=1024, data_mem=512, java_options=JAVA_OPTIONS, config=CONFIG)
    check_packages(cluster, "zookeeper", "hdfs")
    client = Client(cluster)
    client.configure()
    client.fs("-mkdir", "/files")
    client.write("first")
    fetch_in_task(cluster, client)
    lose_active_name_node(cluster, client)

    update_under_writer(cluster, client)
    assert "<name>dfs.blocksize</name><value>2097152</value>" in client.configure()
    client.write("after-update")

    move_all(cluster, client)
    scale(cluster, client)
    replace_each_kind(cluster, client)
    client.read_everything()
