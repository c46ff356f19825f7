"""The hook and the isolator of `mesos new module`, with Marathon, batch and a v1 HTTP framework, under random kills.

The daemons also have the flags of common tutorials: roles, a default container, plain-text credentials and an egress limit.
"""

import json
import os
import queue
import random
import shutil
import signal
import socket
import threading
import time
import urllib.request
from contextlib import contextmanager, suppress
from pathlib import Path

from cluster import MASTER, PROGRAM, Cluster, Failed, run, step, wait_for

EGRESS_BYTES_PER_SECOND = 512 * 1024
# Fails unless the task has the hook's variable and the isolator's empty directory.
PROBE = 'test -n "$LAUNCHED_BY" && test "$TMPDIR" = /var/tmp && test ! -e /var/tmp/of-the-host && touch /var/tmp/used'
TERMINAL = {"TASK_FINISHED", "TASK_FAILED", "TASK_KILLED", "TASK_ERROR", "TASK_LOST", "TASK_DROPPED"}

http = urllib.request.build_opener(urllib.request.ProxyHandler({}))


def post(url, body, headers=None):
    headers = {"Content-Type": "application/json", "Accept": "application/json", **(headers or {})}
    return http.open(urllib.request.Request(url, json.dumps(body).encode(), headers), timeout=300)


def resources(cpus):
    return [{"name": name, "type": "SCALAR", "scalar": {"value": value}} for name, value in [("cpus", cpus), ("mem", 64)]]


class Framework:
    """A scheduler on the v1 HTTP API. It declines offers while it has nothing to launch."""

    URL = f"http://{MASTER}/api/v1/scheduler"

    def __init__(self, role):
        info = {"name": "v1", "user": "root", "role": role, "checkpoint": True}
        self.stream = post(self.URL, {"type": "SUBSCRIBE", "subscribe": {"framework_info": info}})
        first = self.read()
        if first["type"] == "ERROR":
            raise Failed(first["error"]["message"])
        self.id = first["subscribed"]["framework_id"]
        self.launches = queue.Queue()
        self.statuses = {}
        threading.Thread(target=self.serve, daemon=True).start()

    def read(self):
        return json.loads(self.stream.read(int(self.stream.readline())))

    def call(self, kind, member):
        call = {"framework_id": self.id, "type": kind.upper(), kind: member}
        post(self.URL, call, {"Mesos-Stream-Id": self.stream.headers["Mesos-Stream-Id"]}).close()

    def serve(self):
        while True:
            event = self.read()
            for offer in event.get("offers", {}).get("offers", []):
                self.use(offer)
            if status := event.get("update", {}).get("status"):
                self.statuses[status["task_id"]["value"]] = status
                if "uuid" in status:
                    self.call("acknowledge", {key: status[key] for key in ("agent_id", "task_id", "uuid")})

    def use(self, offer):
        amounts = {each["name"]: each["scalar"]["value"] for each in offer["resources"] if "scalar" in each}
        is_enough = amounts.get("cpus", 0) >= 0.2 and amounts.get("mem", 0) >= 128
        operations = [self.launches.get()(offer["agent_id"])] if is_enough and not self.launches.empty() else []
        self.call("accept", {"offer_ids": [offer["id"]], "operations": operations, "filters": {"refuse_seconds": 0.2}})

    def launch(self, name, command, is_group=False, **more):
        def operation(agent):
            ids = {"name": name, "task_id": {"value": name}, "agent_id": agent}
            task = {**ids, "resources": resources(0.1), "command": {"value": command}, **more}
            if not is_group:
                return {"type": "LAUNCH", "launch": {"task_infos": [task]}}
            executor = {"type": "DEFAULT", "executor_id": {"value": name}, "resources": resources(0.1)}
            return {"type": "LAUNCH_GROUP", "launch_group": {"executor": executor, "task_group": {"tasks": [task]}}}

        self.launches.put(operation)

    def wait(self, name, state):
        wait_for(f"{name} to change", lambda: self.statuses.get(name, {}).get("state") in {state, *TERMINAL})
        status = self.statuses[name]
        assert status["state"] == state, status
        return status


def module_processes():
    """The test has its own PID namespace, so these are the children of its daemons."""
    found = []
    for process in Path("/proc").glob("[0-9]*"):
        with suppress(OSError):
            if (process / "exe").readlink() == site:
                found.append(int(process.name))
    return found


@contextmanager
def random_kills():
    done = threading.Event()
    killed = []

    def kill():
        while not done.wait(random.uniform(0.3, 1.5)):
            with suppress(IndexError, ProcessLookupError):
                killed.append(random.choice(module_processes()))
                os.kill(killed[-1], signal.SIGKILL)

    killer = threading.Thread(target=kill)
    killer.start()
    try:
        yield killed
    finally:
        done.set()
        killer.join()


def create_module(cluster):
    # Keeps the directories of the isolator and of CNI away from the machine.
    for directory in ("/run", "/var/tmp"):
        run("mount", "-t", "tmpfs", "none", directory)
    Path("/var/tmp/of-the-host").touch()
    cluster.mesos("new", "module", "site")
    # The crate's sources are those of the example, so this stands in for `cargo build`.
    site.parent.mkdir(parents=True)
    shutil.copy(PROGRAM.parent / "examples/site", site)
    manifest = (cluster.directory / "site/modules.json").read_text()
    manifest = manifest.replace("/var/lib/mesos-scratch", str(scratch)).replace("target/debug/site", str(site))
    (cluster.directory / "modules.json").write_text(manifest)
    (cluster.directory / "credential").write_text("agent two\n")
    (cluster.directory / "credentials").write_text("other one\nagent two\n")


def deploy(name, **app):
    post("http://127.0.0.1:8080/v2/apps", {"id": name, "cpus": 0.1, "mem": 64, **app}).close()


def running(name):
    return [task for task in cluster.tasks() if task["name"] == name and task["state"] == "TASK_RUNNING"]


def expect_scratch(count):
    wait_for(f"{count} scratch directories", lambda: len(list(scratch.iterdir())) == count)


def failing_modules():
    return [row for row in json.loads(cluster.mesos("status", "--json"))["attention"] if row["kind"] == "module"]


cluster = Cluster(agents=1, services=False, before_start=create_module)
site = cluster.directory / "site/target/debug/site"
scratch = cluster.directory / "scratch"
modules = f"--modules={cluster.directory}/modules.json"
default_container = {"type": "MESOS", "volumes": [{"host_path": "/etc", "container_path": "etc", "mode": "RO"}]}
cluster.master_flags += [modules, "--hooks=policy", "--roles=eng", "--authenticate_agents", "--credentials=credentials"]
(agent,) = cluster.agents
agent.flags += [
    *(modules, "--hooks=policy", "--isolation=filesystem/linux,scratch", "--credential=credential"),
    f"--default_container_info={json.dumps(default_container)}",
    f"--egress_rate_limit_per_container={EGRESS_BYTES_PER_SECOND}B",
]

with cluster:
    for name in ("marathon", "batch"):
        cluster.spawn(name, PROGRAM, "start", name, f"--master={MASTER}", "--ip=127.0.0.1")
    framework = Framework("eng")
    wait_for("Marathon", lambda: cluster.mesos("app", "list") is not None)
    wait_for("batch", lambda: cluster.mesos("batch", "list") is not None)

    step("the tree shows the modules")
    wait_for("three modules", lambda: cluster.mesos("tree").count("(module of ") == 3)
    assert failing_modules() == []

    step("run tasks while the modules are killed")
    with random_kills() as killed:
        deploy("web", cmd=f"{PROBE} && sleep 1000", instances=3)
        rounds = 0
        while len(killed) < 15:
            rounds += 1
            framework.launch(f"task-{rounds}", f"{PROBE} && test -e etc/passwd")
            framework.launch(f"group-{rounds}", PROBE, is_group=True)
            cluster.mesos("batch", "submit", "--array=1-4", "--cpus=0.1", "--wait", PROBE)
            framework.wait(f"task-{rounds}", "TASK_FINISHED")
            framework.wait(f"group-{rounds}", "TASK_FINISHED")
        wait_for("the app", lambda: len(running("web")) == 3)
    assert {"key": "launched_by", "value": "marathon"} in running("web")[0]["labels"]
    assert [task for task in cluster.tasks() if task["name"] == "web" and task["state"] != "TASK_RUNNING"] == []
    assert "terminated with signal Killed" in failing_modules()[0]["message"]
    expect_scratch(3)

    step("`mesos why` shows a refusal")
    image = "127.0.0.1:1/other"
    deploy("foreign", cmd="true", container={"type": "MESOS", "docker": {"image": image}})
    job = cluster.mesos("batch", "submit", "--name=foreign-job", "--cpus=0.1", f"--image={image}", "true").strip()
    reason = f"the hook policy refused the task: the image {image} is not allowed"
    wait_for("the app's reason", lambda: reason in cluster.mesos("why", "foreign"))
    wait_for("the job's reason", lambda: reason in cluster.mesos("why", "batch", job))
    cluster.mesos("remove", "foreign")

    step("the isolator ends a container")
    framework.launch("greedy", "cd /var/tmp && touch $(seq 1001) && sleep 1000")
    assert framework.wait("greedy", "TASK_FAILED")["reason"] == "REASON_CONTAINER_LIMITATION"

    step("a task ends while the agent is down")
    framework.launch("short", f"while test ! -e {cluster.directory}/end; do sleep 0.1; done")
    framework.wait("short", "TASK_RUNNING")
    expect_scratch(4)
    before = set(module_processes())
    agent.signal(signal.SIGKILL)
    (cluster.directory / "end").touch()
    framework.wait("short", "TASK_FINISHED")
    expect_scratch(3)
    assert all((directory / "used").exists() for directory in scratch.iterdir())
    assert len(before & set(module_processes())) == 1, "the agent's modules end with it"

    step("frozen modules are replaced")
    wait_for("three modules", lambda: cluster.mesos("tree").count("(module of ") == 3)
    frozen = set(module_processes())
    for process in frozen:
        os.kill(process, signal.SIGSTOP)
    wait_for("new processes", lambda: len(set(module_processes()) - frozen) == 3)
    assert frozen.isdisjoint(module_processes())

    step("--roles")
    assert "eng" in cluster.mesos("roles")
    try:
        Framework("sales")
    except (Failed, OSError) as refusal:
        assert "--roles" in str(refusal), refusal
    else:
        raise AssertionError("a framework has subscribed with an unlisted role")

    step("--egress_rate_limit_per_container")
    with socket.create_server(("0.0.0.0", 9000)) as server:
        server.settimeout(120)
        send = f"bash -c 'head -c {4 * EGRESS_BYTES_PER_SECOND} /dev/zero >/dev/tcp/172.31.252.1/9000; sleep 1000'"
        framework.launch("sender", send, container={"type": "MESOS", "network_infos": [{"name": "mesos-bridge"}]})
        connection, _ = server.accept()
        began = time.monotonic()
        assert len(connection.makefile("rb").read()) == 4 * EGRESS_BYTES_PER_SECOND
        # A busy machine only makes it slower.
        assert time.monotonic() - began > 2

    step("the agent stops, and its tasks with it")
    agent.signal(signal.SIGUSR1)
    expect_scratch(0)
