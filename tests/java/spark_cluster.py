"""What the tests of Spark share."""

import os
import signal
import sys
from pathlib import Path

import pyspark
from cluster import LIBRARY, ROOT, Cluster, Failed, run, wait_for

HOME = Path(pyspark.__file__).parent
JOB = ROOT / "tests/java/job.py"
JAVA_OPTIONS = "-XX:TieredStopAtLevel=1 -XX:+UseSerialGC"
ENV = {"MESOS_NATIVE_JAVA_LIBRARY": str(LIBRARY), "PYSPARK_PYTHON": sys.executable}
SETTINGS = {
    "spark.executor.cores": 1,
    "spark.executor.memory": "512m",
    "spark.driver.extraJavaOptions": JAVA_OPTIONS,
    "spark.executor.extraJavaOptions": JAVA_OPTIONS,
}


def spark_cluster(**arguments):
    env = {**ENV, "SPARK_LOCAL_IP": "127.0.0.1"}
    cluster = Cluster(env=env, services=False, **arguments)
    cluster.env.update(env)
    return cluster


def submit_command(name, master, settings):
    options = [word for key, value in {**SETTINGS, **settings}.items() for word in ("--conf", f"{key}={value}")]
    return [HOME / "bin/spark-submit", "--name", name, "--master", f"mesos://{master}", *options]


class Job:
    """job.py in client mode. It repeats its query until `finish`."""

    def __init__(self, cluster, name, master, settings, script=JOB, env=None):
        self.cluster = cluster
        self.name = name
        self.log = cluster.directory / f"{name}.log"
        self.running = cluster.directory / f"{name}.running"
        self.running.touch()
        variables = [f"{key}={value}" for key, value in (env or {}).items()]
        self.process = cluster.spawn(name, "env", *variables, *submit_command(name, master, settings), script, self.running)

    def until(self, what, condition):
        def check():
            assert self.process.poll() is None, f"{self.name} has ended:\n{self.log.read_text()[-4000:]}"
            return condition()

        return wait_for(what, check)

    def framework(self):
        frameworks = self.cluster.state()["frameworks"]
        return next((each for each in frameworks if each["name"] == self.name), {"tasks": []})

    def executors(self):
        return [task for task in self.framework()["tasks"] if task["state"] == "TASK_RUNNING"]

    def wait_for_executors(self, count):
        self.until(f"{count} executors of {self.name}", lambda: len(self.executors()) == count)
        return self.executors()

    def wait_for_result(self):
        before = self.log.read_text().count("the result is right")
        self.until("another result", lambda: self.log.read_text().count("the result is right") > before)

    def kill_executor(self, task):
        pattern = f"CoarseGrainedExecutorBackend .*--executor-id {task['id']} .*--app-id {task['framework_id']}"
        os.kill(int(wait_for("the executor's JVM", lambda: run("pgrep", "--newest", "--full", pattern))), signal.SIGKILL)

    def finish(self):
        self.running.unlink()
        if self.process.wait(timeout=300) != 0:
            raise Failed(f"{self.name} has failed:\n{self.log.read_text()[-4000:]}")
        wait_for(f"{self.name} to leave", lambda: "id" not in self.framework())
