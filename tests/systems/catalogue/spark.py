"""The package spark runs a job in cluster mode, and knows it after the dispatcher's agent was killed."""

import re

from cluster import LIBRARY, get_json, run, step, wait_for
from mirror import use_mirror
from ports.check import check_packages
from separate_hosts import SeparateHosts
from spark_cluster import ENV, JAVA_OPTIONS, JOB, submit_command

cluster = SeparateHosts(agents=3, env=ENV, share_key=True, before_start=use_mirror)
cluster.env.update(ENV)
# Spark's executors reach their driver by its host's name.
cluster.name_hosts({agent.name: agent.ip for agent in cluster.agents})
with cluster:
    # With nearly all CPUs of an agent, ZooKeeper and the dispatcher share it with nothing.
    cluster.install("zookeeper", servers=1, cpus=3.9, mem=256, java_options=JAVA_OPTIONS)
    # The test's own Spark is on the agents' PATH, and only a chosen version is installed in spite of that.
    options = {"version": "3.5.3", "master": cluster.master_list, "library": LIBRARY}
    cluster.install("spark", "--yes", **options, cpus=3.9, java_options=JAVA_OPTIONS)
    check_packages(cluster, "zookeeper", "spark")
    (dispatcher,) = cluster.endpoints("spark")

    step("submit a job")
    running = cluster.directory / "running"
    running.touch()
    submit = submit_command("clustered", dispatcher, {"spark.cores.max": 2, "spark.master.rest.enabled": "true"})
    program = cluster.mesos("exec", "spark.dispatcher-0", "cat", "install.json").strip()
    submit += ["--conf", f"spark.mesos.driverEnv.SERVICE_INSTALL={program}"]
    output = run("sh", "-c", '"$@" 2>&1', "sh", *submit, "--deploy-mode", "cluster", JOB, running, env=cluster.env)
    (submission,) = set(re.findall(r"driver-\d+-\d+", output))

    def state():
        (dispatcher,) = cluster.endpoints("spark")
        return get_json(f"http://{dispatcher}/v1/submissions/status/{submission}").get("driverState")

    def results():
        outputs = cluster.directory.glob(f"agent*/data/slaves/**/executors/{submission}/runs/latest/stdout")
        return sum(path.read_text().count("the result is right") for path in outputs)

    wait_for("a result", results)
    agent = cluster.kill_agent_of("spark.dispatcher-0")
    cluster.restart_agent(agent, "spark.dispatcher-0")
    wait_for("the new dispatcher to know the job", lambda: state() == "RUNNING")
    assert [each["name"] for each in cluster.state()["frameworks"]].count("spark") == 1

    step("the job ends")
    running.unlink()
    wait_for("the job to end", lambda: state() == "FINISHED")
    assert [task["state"] for task in cluster.tasks() if task["id"] == submission] == ["TASK_FINISHED"]
