"""A topology on the package storm keeps computing through the loss of a supervisor and of Nimbus, an update and scaling.

The client is Storm's own StormSubmitter, in Squares.java.
"""

import os
from pathlib import Path
from urllib.parse import quote_plus

from cluster import ROOT, run, step, wait_for
from mirror import use_mirror
from ports.check import check_packages
from separate_hosts import SeparateHosts

JAVA_OPTIONS = "-XX:TieredStopAtLevel=1 -XX:+UseSerialGC -Xshare:auto"
HOME = Path(os.environ["STORM_HOME"])
# Idle executors would otherwise poll every millisecond.
CONFIG = {
    "topology.bolt.wait.progressive.level2.count": 0,
    "topology.bolt.wait.progressive.level3.sleep.millis": 50,
    "nimbus.monitor.freq.secs": 3,
}


class Topology:
    def __init__(self, cluster):
        self.cluster = cluster
        self.directory = cluster.directory / "topology"
        self.directory.mkdir()
        self.limit = 0
        self.write_limit()

    def write_limit(self):
        new = self.directory / "limit.new"
        new.write_text(str(self.limit))
        new.replace(self.directory / "limit")

    def submit(self):
        step("submit the topology")
        libraries = f"{HOME}/lib/*"
        classes = self.directory / "classes"
        jar = self.directory / "squares.jar"
        source = ROOT / "tests/systems/catalogue/Squares.java"
        run("javac", "-Xlint:all,-path", "-Werror", "-proc:none", "-cp", libraries, "-d", classes, source)
        run("jar", "--create", "--file", jar, "-C", classes, ".")
        host, port = self.cluster.endpoints("storm.nimbus")[0].split(":")
        options = ",".join(quote_plus(option) for option in (f'nimbus.seeds=["{host}"]', f"nimbus.thrift.port={port}"))
        properties = [f"-Dstorm.jar={jar}", f"-Dstorm.options={options}"]
        run("java", *JAVA_OPTIONS.split(), *properties, "-cp", f"{libraries}:{jar}", "Squares", self.directory)

    def check(self):
        """Lets the topology process further numbers. It may process a number more than once."""
        self.limit += 100
        step(f"square the numbers below {self.limit}")
        self.write_limit()
        expected = {f"{number} {number * number}" for number in range(self.limit)}
        wait_for("the squares", lambda: set((self.directory / "squares").read_text().splitlines()) == expected)


def has_worker(cluster, supervisor):
    executors = cluster.agent_of(supervisor["name"]).work_dir.glob(f"slaves/*/frameworks/*/executors/{supervisor['task']}")
    return any(list(executor.glob("runs/*/data/workers/*/pids/*")) for executor in executors)


with SeparateHosts(agents=5, before_start=use_mirror) as cluster:
    # With all CPUs of an agent, ZooKeeper and Nimbus do not share it with a supervisor.
    cluster.install("zookeeper", servers=1, cpus=3.9, mem=256, java_options=JAVA_OPTIONS)
    cluster.install("storm", "--yes", supervisors=2, slots=1, nimbus_cpus=3.9, java_options=JAVA_OPTIONS, config=CONFIG)
    topology = Topology(cluster)
    topology.submit()
    topology.check()
    check_packages(cluster, "zookeeper", "storm")

    step("lose a supervisor")
    assert all(has_worker(cluster, supervisor) for supervisor in cluster.instances("storm.supervisor"))
    agent = cluster.kill_agent_of("storm.supervisor-0")
    cluster.restart_agent(agent, "storm.supervisor-0")
    topology.check()

    agent = cluster.kill_agent_of("storm.nimbus-0")
    topology.check()
    cluster.restart_agent(agent, "storm.nimbus-0")

    cluster.move("storm.nimbus-0")
    topology.check()

    # The new supervisors get the topology's code from Nimbus' volume.
    cluster.update("storm", slots=2)
    topology.check()

    cluster.scale("storm.supervisor", 3)
    cluster.scale("storm.supervisor", 1)
    topology.check()
