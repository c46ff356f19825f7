"""On a cluster with users, a member's Spark job logs in with its principal, finds the master in ZooKeeper, and uses a role,
a constraint, an archive of Spark and dynamic allocation."""

import json
import subprocess

from cluster import MASTER, run, step
from spark_cluster import HOME, JOB, Job, spark_cluster, submit_command

ZOOKEEPER = "zk://127.0.0.1:2181/mesos"
IDLE_JOB = """
import os, runpy, sys, time
from pyspark.sql import SparkSession

running = sys.argv.pop()
SparkSession.stop = lambda spark: None
runpy.run_path({job!r})
while os.path.exists(running):
    time.sleep(0.2)
"""


def start_zookeeper(cluster):
    server = ["org.apache.zookeeper.server.ZooKeeperServerMain", "2181", cluster.directory / "zookeeper"]
    java = ["java", "-Dzookeeper.admin.enableServer=false", "-cp", "/usr/share/java/zookeeper.jar"]
    cluster.spawn("zookeeper", *java, *server)


cluster = spark_cluster(agents=2, master_flags=[f"--zk={ZOOKEEPER}", "--quorum=1"], before_start=start_zookeeper)
with cluster:
    cluster.mesos("user", "add", "ada", "--role", "eng", "--run-as", "root", "--password-file", "-", input="right-password")
    cluster.mesos("user", "add", "admin", "--administrator", "--password-file", "-", input="admin-password")
    cluster.log_in("admin", "admin-password")

    # Another host: it has no cluster key, and `mesos login` has told it the cluster's authority.
    host = {name: str(cluster.directory / "host") for name in ("HOME", "MESOS_CONFIG_ROOT")}
    (cluster.directory / "host").mkdir()
    fingerprint = cluster.fingerprint()
    login = ["login", MASTER, "--user", "ada", "--password-file", "-", "--fingerprint", fingerprint]
    cluster.mesos(*login, input="right-password", env=host)

    def refusal(settings):
        command = [*submit_command("refused", MASTER, settings), JOB]
        try:
            result = subprocess.run(command, env={**cluster.env, **host}, capture_output=True, text=True, timeout=300)
        except subprocess.TimeoutExpired as timeout:
            raise AssertionError(f"spark-submit did not exit:\n{timeout.stderr.decode()}") from None
        assert result.returncode != 0, result.stdout
        return result.stderr

    step("a wrong secret, and a role of others")
    member = {"spark.mesos.principal": "ada", "spark.mesos.secret": "right-password", "spark.mesos.role": "eng"}
    assert "cannot log in as ada" in refusal({**member, "spark.mesos.secret": "wrong-password"})
    assert "ops" in refusal({"spark.mesos.role": "ops"})

    step("run the job")
    archive = cluster.directory / "spark-3.5.3.tar"
    run("tar", "-cf", archive, "--directory", HOME, "--transform", "s,^,spark-3.5.3/,", "bin", "jars", "python")
    script = cluster.directory / "idle_job.py"
    script.write_text(IDLE_JOB.format(job=str(JOB)))
    settings = {
        **member,
        "spark.mesos.constraints": "rack:r1",
        "spark.executor.uri": archive,
        "spark.dynamicAllocation.enabled": "true",
        "spark.dynamicAllocation.maxExecutors": 2,
        "spark.dynamicAllocation.executorIdleTimeout": "5s",
        "spark.dynamicAllocation.shuffleTracking.enabled": "true",
        "spark.dynamicAllocation.shuffleTracking.timeout": "5s",
    }
    job = Job(cluster, "member", ZOOKEEPER, settings, script=script, env=host)
    executors = job.wait_for_executors(2)
    assert {task["role"] for task in executors} == {"eng"}, json.dumps(executors)
    assert {cluster.agent_with_id(task["slave_id"]).name for task in executors} == {"agent1"}
    assert list(cluster.agents[1].work_dir.glob("**/runs/latest/spark-3.5.3/jars"))
    assert job.framework()["principal"] == "ada"
    job.until("the result", lambda: "the result is right" in job.log.read_text())

    step("idle executors leave")
    job.wait_for_executors(0)
    job.finish()
