"""The package yarn borrows resources for Hadoop's word count and returns them. Jobs survive scaling down and failures."""

import json
import os
import random
import signal
from collections import Counter

from cluster import PROGRAM, Failed, get_json, run, step, wait_for
from hadoop import CONFIG, CONTAINER_MEM, JAVA_OPTIONS, ON_WORKERS, ROLE, Yarn, cluster_with_workers, finish
from ports.check import check_packages
from separate_hosts import PASSWORD, SeparateHosts

WORKERS = 2
# A NodeManager and two containers.
WORKER_CPUS = 2.5
FILES = 4
# These shorten the wait for a lost NodeManager.
TIMEOUTS = {
    "yarn.nm.liveness-monitor.expiry-interval-ms": 20000,
    "yarn.client.nodemanager-connect.max-wait-ms": 3000,
    "yarn.client.nodemanager-connect.retry-interval-ms": 1000,
    "ipc.client.connect.max.retries": 2,
    # The test counts the lost and stopped nodes, which YARN would forget after a minute.
    "yarn.resourcemanager.node-removal-untracked.timeout-ms": 3_600_000,
}


def install(cluster):
    cluster.install("zookeeper", servers=1, mem=256, java_options=JAVA_OPTIONS)
    small = {"data_nodes": 1, "replication": 1, "name_mem": 512, "data_mem": 512, "one_per_agent": False}
    cluster.install("hdfs", "--yes", **small, java_options=JAVA_OPTIONS, config={"ha.zookeeper.session-timeout.ms": 40000})
    cluster.install("yarn", "--yes", **options(cluster), max_nodes=WORKERS, constraint=ON_WORKERS)
    check_packages(cluster, "zookeeper", "hdfs", "yarn")
    return Yarn(cluster, "yarn")


def options(cluster):
    return {
        "master": cluster.master_list,
        "node_role": ROLE,
        "java_options": JAVA_OPTIONS,
        "config": {**CONFIG, **TIMEOUTS, "dfs.replication": 1, "mapreduce.jobhistory.jhist.format": "json"},
        "myriad": {"idle_timeout": "5secs", "node_mem": 512},
        "profiles": {"pair": f"2:{2 * CONTAINER_MEM}"},
    }


def write_input(cluster, yarn):
    """Returns the expected counts."""
    directory = cluster.directory / "input"
    directory.mkdir()
    counts = Counter()
    for index in range(FILES):
        words = [f"word{random.randrange(500)}" for _ in range(20_000)]
        (directory / str(index)).write_text("\n".join(words))
        counts.update(words)
    yarn.fs("-put", directory, "/input")
    return counts


def check_result(yarn, job, output, expected):
    finish(job)
    lines = yarn.fs("-cat", f"{output}/part-r-00000").splitlines()
    assert {word: int(count) for word, count in map(str.split, lines)} == expected


def running(cluster, name):
    return [task for task in cluster.tasks() if task["name"] == name and task["state"] == "TASK_RUNNING"]


def wait_during(job, what, condition):
    def holds():
        assert job.poll() is None, f"the job ended with {job.returncode} before {what}"
        return condition()

    return wait_for(what, holds, interval=0.5)


def borrow_and_return(cluster, yarn, expected):
    step("a word count makes YARN grow")
    assert (yarn.metrics()["totalMB"], yarn.nodes()) == (0, [])
    job = yarn.submit("wordcount", "/input", "/first")
    wait_during(job, "capacity", lambda: yarn.metrics()["allocatedMB"] >= 2 * CONTAINER_MEM)
    assert len(running(cluster, "placeholder")) >= 2
    print(yarn.myriad("state"))

    step("a Marathon app waits for the whole agent of the application master")
    (host,) = wait_during(job, "its master", lambda: [node["host"] for node in yarn.nodes() if node["applicationMasters"]])
    app = {"id": "web", "cmd": "sleep 3600", "cpus": WORKER_CPUS, "mem": 64, "constraints": [["hostname", "IS", host]]}
    marathon("POST", "apps", app)
    assert marathon("GET", "queue")["queue"] and not running(cluster, "web")
    check_result(yarn, job, "/first", expected)
    wait_for("the app", lambda: running(cluster, "web"))
    yarn.wait_for_nodes(0)
    assert yarn.metrics()["totalMB"] == 0 and yarn.metrics()["lostNodes"] == 0
    marathon("DELETE", "apps/web?force=true")


def marathon(method, path, body=None):
    data = ["--json", json.dumps(body)] if body else []
    url = f"http://{SeparateHosts.IP}:8080/v2/{path}"
    return json.loads(run("curl", "-sSf", "--noproxy", "*", "--user", f"admin:{PASSWORD}", "-X", method, *data, url))


def node_with_only_maps(yarn, job):
    def find():
        return [node for node in yarn.nodes() if node["containers"] and not node["applicationMasters"]]

    wait_during(job, "its start", lambda: yarn.metrics()["appsRunning"])
    return wait_during(job, "a map on the other node", find)[0]


def survive_failures(cluster, yarn, expected):
    step("YARN accepts a job while it has only nodes of size zero")
    yarn.myriad("flexup", "zero", WORKERS, "--constraint", ON_WORKERS)
    yarn.wait_for_nodes(WORKERS)
    assert (yarn.metrics()["activeNodes"], yarn.metrics()["totalMB"]) == (WORKERS, 0)
    before = {node["task"] for node in yarn.nodes()}
    job = yarn.submit("wordcount", "/input", "/second")
    victim = node_with_only_maps(yarn, job)

    step(f"kill {victim['host']}, Myriad's leader and the leading master")
    leader = get_json(f"http://{cluster.endpoints('yarn.myriad')[0]}/framework", cluster.headers)["leader"]
    agent = cluster.agents[int(victim["host"].removeprefix("worker"))]
    agent.kill()
    os.kill(int(run("pgrep", "--full", f"^mesos start myriad .*--port={leader.split(':')[1]} ")), signal.SIGKILL)
    master = cluster.leader()
    cluster.kill_master(master)
    wait_for("another master", lambda: cluster.leader() != master, ignore=(OSError, KeyError))
    cluster.start_master(master)
    check_result(yarn, job, "/second", expected)
    assert yarn.metrics()["lostNodes"] == 1

    agent.start()
    wait_for("the loss", lambda: victim["task"] not in {node["task"] for node in yarn.nodes()})
    yarn.wait_for_nodes(WORKERS)
    assert before & {node["task"] for node in yarn.nodes()} == before - {victim["task"]}
    wait_for("the nodes to shrink", lambda: yarn.metrics()["totalMB"] == 0 and not running(cluster, "placeholder"))


def decommission_in_second_cluster(cluster, first, expected):
    step("a second YARN cluster with fixed nodes runs on the same agents")
    cluster.install("yarn", "--name", "other", "--yes", **options(cluster), max_nodes=0)
    yarn = Yarn(cluster, "other")
    try:
        yarn.myriad("flexup", "piar")
    except Failed as refusal:
        assert "use one of large, medium, pair" in str(refusal), refusal
    else:
        raise AssertionError("an unknown profile was accepted")
    yarn.myriad("flexup", "pair", WORKERS, "--constraint", ON_WORKERS)
    yarn.wait_for_nodes(WORKERS)
    assert (yarn.metrics()["totalVirtualCores"], first.metrics()["totalVirtualCores"]) == (2 * WORKERS, 0)

    step("flexing down spares the application master and the shuffle data")
    job = yarn.submit("wordcount", "/input", "/third")
    victim = node_with_only_maps(yarn, job)
    yarn.myriad("flexdown", "pair", "--detach")
    assert [node["name"] for node in yarn.nodes("decommissioning")] == [victim["name"]]
    wait_during(job, "its maps to end", lambda: [node["containers"] for node in yarn.nodes("decommissioning")] == [0])
    print(yarn.myriad("state"))
    check_result(yarn, job, "/third", expected)
    history = yarn.fs("-cat", "/tmp/other/staging/history/done_intermediate/*/*.jhist")
    assert history.count('{"type":"MAP_ATTEMPT_STARTED"') == FILES, "a map ran twice"
    yarn.wait_for_nodes(WORKERS - 1)
    assert (yarn.metrics()["shutdownNodes"], yarn.metrics()["lostNodes"]) == (1, 0)


def uninstall(cluster):
    step("uninstalling stops the NodeManagers of that cluster only")
    assert running(cluster, "nm.zero")
    cluster.mesos("package", "uninstall", "yarn", "--yes")
    assert not running(cluster, "nm.zero")
    assert running(cluster, "nm.pair")


with cluster_with_workers(WORKERS, WORKER_CPUS, SeparateHosts, masters=3) as cluster:
    cluster.spawn("marathon", PROGRAM, "marathon", f"--http_address={cluster.IP}", f"--mesos_role={ROLE}")
    yarn = install(cluster)
    expected = write_input(cluster, yarn)
    borrow_and_return(cluster, yarn, expected)
    survive_failures(cluster, yarn, expected)
    decommission_in_second_cluster(cluster, yarn, expected)
    uninstall(cluster)
