"""The packages marathon, chronos and batch enrol, and keep their work when a leader is lost.

It also checks that the table of ports has every package, and that one without authentication needs consent.
"""

import json
import re

from cluster import PACKAGES, PROGRAM, Cluster, Failed, step, wait_for
from ports.check import check_packages
from ports.model import WRITE
from ports.packages import PORTS
from separate_hosts import SeparateHosts

# For each package, the flag that shortens a failover.
FRAMEWORKS = {
    "marathon": {"zk_session_timeout": 3000},
    "chronos": {"zk_timeout": 3000},
    "batch": {"lease_ttl": "3secs"},
}
# The others use the identity of their tasks.
WITH_TOKEN = "chronos"


def check_table_of_ports():
    """Most packages' own tests run only in tests/systems."""
    files = {path.stem: path.read_text() for path in PACKAGES.glob("*.yaml")}
    assert files.keys() == PORTS.keys(), f"ports/packages.py and the catalogue differ in {files.keys() ^ PORTS.keys()}"
    for package, text in files.items():
        declared = {name for names in re.findall(r"^    ports: \[(.*)]$", text, re.M) for name in names.split(", ")}
        listed = {row.name.partition(".")[2] for row in PORTS[package] if not row.program}
        assert declared == listed, f"{package} and its rows differ in the ports {declared ^ listed}"
        is_declared_open = bool(re.search(r"^security: \{ auth: false\b", text, re.M))
        assert is_declared_open == any(WRITE in row.allows for row in PORTS[package]), package


def check_consent(cluster):
    try:
        cluster.mesos("package", "install", "dask")
    except Failed as refusal:
        assert "without authentication" in str(refusal) and "--yes" in str(refusal), refusal
    else:
        raise AssertionError("an open package was installed without consent")
    assert not cluster.api("stacks")["stacks"]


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


def check_uninstall(cluster):
    step("uninstalling Marathon needs consent, and kills its apps")

    def running_apps():
        return {task["name"] for task in cluster.tasks() if task["state"] == "TASK_RUNNING"} & {"before", "after"}

    try:
        cluster.mesos("package", "uninstall", "marathon")
    except Failed as refusal:
        assert "of the framework marathon" in str(refusal), refusal
    else:
        raise AssertionError("a framework with tasks was uninstalled without consent")
    assert running_apps()
    cluster.mesos("package", "uninstall", "marathon", "--yes")
    assert not running_apps()


check_table_of_ports()
with SeparateHosts() as cluster:
    check_consent(cluster)
    program = cluster.directory / "program"
    (program / "bin").mkdir(parents=True)
    (program / "bin/mesos").symlink_to(PROGRAM)
    for name, config in FRAMEWORKS.items():
        cluster.install(name, path=program, **enrol(cluster, name), config=config)
    check_packages(cluster, *FRAMEWORKS)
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
    check_uninstall(cluster)
