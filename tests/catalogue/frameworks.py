"""The packages marathon, chronos and batch enrol, and keep their work when a leader is lost."""

import json

from cluster import PROGRAM, Cluster, step, wait_for
from separate_hosts import SeparateHosts

# For each package, the flag that shortens a failover.
FRAMEWORKS = {
    "marathon": {"zk_session_timeout": 3000},
    "chronos": {"zk_timeout": 3000},
    "batch": {"lease_ttl": "3secs"},
}
# The others use the identity of their tasks.
WITH_TOKEN = "chronos"


def enrol(cluster, name):
    if name != WITH_TOKEN:
        return cluster.enrol(name)
    cluster.mesos("user", "add", name, "--framework", "--no-password")
    return Cluster.enrol(cluster, name)


def leader(cluster, name):
    """Waits until one of the package's instances is subscribed, and returns it."""

    def subscribed():
        for framework in cluster.get("/frameworks")["frameworks"]:
            if framework["name"] == name and framework["connected"]:
                assert framework["principal"] == (name if name == WITH_TOKEN else f"task/services/{name}"), framework
                instances = cluster.instances(f"{name}.")
                return next((each for each in instances if framework["pid"].endswith(f"@{each['address']}")), None)

    return wait_for(f"the leader of {name}", subscribed)


def submit(cluster, name):
    """Gives each framework a command that creates a file, and waits for the files."""
    step(f"run {name} on each framework")
    files = {framework: cluster.directory / f"{framework}-{name}" for framework in FRAMEWORKS}
    app = {"id": f"/{name}", "cmd": f"touch {files['marathon']}; sleep 1000", "cpus": 0.1, "mem": 32}
    job = {"name": name, "command": f"touch {files['chronos']}", "schedule": "R1//PT1H"}
    for kind, definition in (("app", app), ("job", job)):
        (cluster.directory / f"{kind}.json").write_text(json.dumps(definition))
    cluster.mesos("app", "deploy", "app.json")
    cluster.mesos("job", "add", "job.json")
    cluster.mesos("batch", "submit", "--name", name, "--wait", "--", "touch", files["batch"])
    wait_for("the files", lambda: all(file.exists() for file in files.values()))


with SeparateHosts() as cluster:
    program = cluster.directory / "program"
    (program / "bin").mkdir(parents=True)
    (program / "bin/mesos").symlink_to(PROGRAM)
    for name, config in FRAMEWORKS.items():
        cluster.install(name, path=program, **enrol(cluster, name), config=config)
    submit(cluster, "before")

    for name in FRAMEWORKS:
        old = leader(cluster, name)
        agent = cluster.kill_agent_of(old["name"])
        wait_for("a standby to lead", lambda name=name, old=old: leader(cluster, name)["name"] != old["name"])
        cluster.restart_agent(agent, old["name"])
        for stack in FRAMEWORKS:
            cluster.wait_ready(stack)

    submit(cluster, "after")
    for command in ("app", "job", "batch"):
        assert "before" in cluster.mesos(command, "list"), command
