"""A host without a route out installs a program from mirrors, keeps it for a stack's volume, and collects it."""

import os
import shutil
from pathlib import Path

from cluster import Failed, step, wait_for
from mirror import Mirror
from separate_hosts import SeparateHosts

STACK = """
name: demo
options:
  version: { type: string, default: "4.13.2" }
program:
  provides: [no-such-command]
  needs: [java]
  conda: [openjdk=21]
  maven: ["junit:junit:{{ options.version }}"]
  version_command: java -cp "$SERVICE_PROGRAM/jars/*" junit.runner.Version
services:
  main:
    stateful: true
    volume: 10
    command: echo "$JAVA_HOME" >data/home && exec sleep 3600
"""


def refusal(*arguments):
    try:
        cluster.mesos(*arguments)
    except Failed as failure:
        return str(failure)
    raise AssertionError(f"{arguments} succeeded")


def wait_for_message(text):
    wait_for(repr(text), lambda: text in (cluster.instance("demo.main-0")["message"] or ""))


flags = ["--executor_registration_timeout=10secs", "--program_gc_delay=0secs", "--disk_watch_interval=1secs"]
cluster = SeparateHosts(agents=1, agent_flags=flags)
clients = ("micromamba", "mamba", "conda")
clean = [each for each in os.get_exec_path() if not any(shutil.which(client, path=each) for client in clients)]
cluster.env["PATH"] = ":".join([str(cluster.directory / "bin"), *clean])
with cluster:
    (agent,) = cluster.agents
    programs = agent.work_dir / "programs"
    (cluster.directory / "demo.yaml").write_text(STACK)
    up = ["service", "up", "demo.yaml"]

    step("without a package manager, nothing is created")
    for more in ([], ["--dry-run"]):
        message = refusal(*up, *more)
        assert "install micromamba" in message, message
    assert cluster.api("stacks")["stacks"] == []

    step("a power cut interrupts the installation")
    mirror = Mirror(cluster.network)
    mirror.configure(agent.host)
    cluster.mesos(*up)
    wait_for_message("installing junit:junit:4.13.2")
    agent.kill()
    agent.start()
    cluster.wait_ready("demo")
    program = wait_for("the version", lambda: cluster.instance("demo.main-0").get("program"))
    assert program == {"source": "installed", "origin": "junit:junit:4.13.2", "version": "4.13.2"}, program
    assert "junit:junit:4.13.2" in cluster.mesos("service", "show", "demo")
    (jar,) = programs.glob("*/env/jars/hamcrest-core-*.jar")
    assert (jar.stat().st_uid, jar.stat().st_mode & 0o777) == (0, 0o444)
    java_home = Path(cluster.mesos("exec", "demo.main-0", "cat", "data/home").strip())
    assert java_home.is_relative_to("/var/lib/mesos/programs"), java_home

    step("the stack is down while its host restarts, and the mirror is gone")
    mirror.is_up = False
    cluster.mesos("service", "down", "demo", "--wait")
    agent.kill()
    agent.start()
    cluster.mesos(*up, "--wait")

    step("a version that cannot be installed leaves the previous one")
    cluster.mesos(*up, "--set", "version=0.0")
    wait_for_message("cannot install junit:junit:0.0")
    cluster.mesos(*up, "--unset", "version", "--wait")

    step("the program goes with the volume")
    cluster.mesos("service", "down", "demo", "--destroy-data", "--wait")
    wait_for("the collection", lambda: [path.name for path in programs.iterdir()] == ["holders"])
