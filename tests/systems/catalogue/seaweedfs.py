"""Backups and the log archive in SeaweedFS: rotation, an outage, wrong credentials, and reading without the task's agent."""

import json
import urllib.parse

from cluster import MASTER, TIMEOUT, Cluster, get_json, run, step, wait_for

SECRET = "the-secret-access-key"
FLAGS = [
    "--log_archive=s3://logs/cluster-1",
    "--log_archive_endpoint=http://127.0.0.1:8333",
    "--log_archive_credentials=credentials.json",
    "--gc_delay=0secs",
    "--disk_watch_interval=1secs",
]


def write_credentials(cluster, secret=SECRET):
    new = cluster.directory / "credentials.new"
    new.write_text(json.dumps({"access_key_id": "agent", "secret_access_key": secret}))
    new.rename(cluster.directory / "credentials.json")


def start_server(cluster):
    data = cluster.directory / "seaweedfs"
    data.mkdir(exist_ok=True)
    credentials = [{"accessKey": "agent", "secretKey": SECRET}]
    identity = {"name": "agent", "credentials": credentials, "actions": ["Read:logs", "Write:logs", "List:logs"]}
    (data / "s3.json").write_text(json.dumps({"identities": [identity]}))
    return cluster.spawn(
        "seaweedfs",
        *["weed", "server", f"-dir={data}", "-ip=127.0.0.1", "-master.telemetry=false", "-master.volumeSizeLimitMB=64"],
        *["-volume.max=20", "-volume.minFreeSpace=0", "-volume.preStopSeconds=0", f"-filer.localSocket={data}/filer.sock"],
        *["-s3", f"-s3.config={data}/s3.json", "-s3.port.iceberg=0", f"-s3.localSocket={data}/s3.sock"],
    )


def create_bucket(cluster):
    commands = "s3.bucket.create -name logs\ns3.bucket.list\n"
    return "logs\t" in run("weed", "shell", "-master=127.0.0.1:9333", input=commands, cwd=cluster.directory, env=cluster.env)


def numbers(count):
    return "".join(f"{number}\n" for number in range(1, count + 1))


def execute(cluster, name, command, rotation="1GB"):
    environment = json.dumps({"CONTAINER_LOGGER_MAX_STDOUT_SIZE": rotation})
    cluster.mesos("execute", f"--master={MASTER}", f"--name={name}", f"--command={command}", f"--env={environment}")


def sandboxes(cluster):
    return list(cluster.directory.glob("agent*/slaves/*/frameworks/*"))


def last_errors(cluster):
    return "".join(cluster.mesos("state", f"log_archive@127.0.0.1:{agent.port}") for agent in cluster.agents)


def assert_archived(cluster, name, expected):
    wait_for("the sandboxes to be collected", lambda: not sandboxes(cluster), timeout=3 * TIMEOUT)
    assert cluster.mesos("logs", name, timeout=3 * TIMEOUT) == expected, name
    for agent in cluster.agents:
        summary = get_json(f"http://127.0.0.1:{agent.port}/files/archive?task_id={urllib.parse.quote(name)}")
        assert summary["complete"] and summary["files"]["stdout"] == {"size": len(expected), "missing": 0}, summary


def check_backups(cluster):
    keys = {"endpoint": "http://127.0.0.1:8333", "access_key_id": "agent", "secret_access_key": SECRET}
    cluster.mesos("secret", "put", "services/s3", input=json.dumps(keys))
    restored = cluster.directory / "restored"
    backup = {"to": "s3://logs/backups", "secret": "services/s3", "keep": 1}
    hooks = {"backup": "seq 1500000", "restore": f"cat >{restored}; touch data/loaded"}
    service = {"stateful": True, "volume": 20, "command": "exec sleep 1000", "backup": backup, "hooks": hooks}

    def deploy():
        return cluster.mesos(
            "service", "up", "-", "--name", "db", "--wait", input=json.dumps({"services": {"main": service}})
        )

    def stored(name):
        listing = run("weed", "shell", "-master=127.0.0.1:9333", input="fs.tree /buckets/logs/backups\n", env=cluster.env)
        return listing.count(name)

    deploy()
    cluster.mesos("service", "backup", "db")
    cluster.mesos("service", "restore", "db", "--destroy-data")
    assert restored.read_text() == numbers(1_500_000)
    backup["schedule"] = "*/5 * * * * *"
    deploy()
    wait_for("three scheduled backups", lambda: cluster.mesos("service", "backups", "db").count("succeeded") >= 5)
    del backup["schedule"]
    wait_for("a pause between the backups", deploy)
    assert (stored("Z.json"), stored("data.00000002"), stored(".started")) == (2, 2, 0)
    cluster.mesos("service", "down", "db", "--destroy-data", "--wait")


def main():
    with Cluster(agents=2, agent_flags=FLAGS, before_start=write_credentials) as cluster:
        step("start SeaweedFS")
        server = start_server(cluster)
        wait_for("the filer", lambda: get_json("http://127.0.0.1:8888/", {"Accept": "application/json"}))
        wait_for("the bucket", lambda: create_bucket(cluster))

        step("backups of a service")
        check_backups(cluster)

        step("archive a file of several objects, and an id that needs escaping")
        execute(cluster, "large", "seq 1500000")
        assert_archived(cluster, "large", numbers(1_500_000))
        odd = "a b+c%20&é?#<x>"
        execute(cluster, odd, "echo odd")
        assert_archived(cluster, odd, "odd\n")

        step("wrong credentials")
        write_credentials(cluster, "wrong")
        execute(cluster, "refused", "echo later")
        wait_for("the refusal", lambda: "403 Forbidden" in last_errors(cluster))
        write_credentials(cluster)
        assert_archived(cluster, "refused", "later\n")

        step("an outage, with more parts than one page of a listing has")
        server.terminate()
        server.wait()
        execute(cluster, "rotated", "seq 607000", rotation="4KB")
        wait_for("the failure", lambda: "no reply from --log_archive_endpoint" in last_errors(cluster))
        assert sandboxes(cluster)
        start_server(cluster)
        assert_archived(cluster, "rotated", numbers(607_000))

        step("no secret is shown")
        for agent in cluster.agents:
            shown = json.dumps(get_json(f"http://127.0.0.1:{agent.port}/flags"))
            shown += (cluster.directory / f"{agent.name}.log").read_text()
            assert SECRET not in shown and "X-Amz" not in shown

        step("read without the task's agent")
        (task,) = [task for task in cluster.tasks() if task["id"] == "large"]
        cluster.agent_with_id(task["slave_id"]).kill()
        assert cluster.mesos("logs", "large") == numbers(1_500_000)


main()
