"""A real cluster for the tests of packages and Java frameworks. `cluster_test` in tests/tools.sh runs a test.

    with Cluster() as cluster:
        cluster.install("redis", nodes=3)
        agent = cluster.kill_agent_of("redis.server-0")
        agent.start()
        cluster.wait_ready("redis")

With CATALOGUE_HOLD=1, a failed test keeps its cluster, and prints how to enter it.
"""

import base64
import contextlib
import json
import os
import re
import shlex
import shutil
import signal
import socket
import subprocess
import sys
import tempfile
import time
import traceback
import urllib.request
from pathlib import Path

ROOT = Path(__file__).resolve().parents[3]
PACKAGES = ROOT / "frameworks/services/packages"
PROGRAM = Path(os.environ.get("CONFORMANCE_PROGRAM", ROOT / "target/debug/mesos")).resolve()
LIBRARY = PROGRAM.parent / "libmesos.so"
MASTER = "127.0.0.1:5050"
SCHEDULER = "127.0.0.1:7080"
# In seconds. It only has to end a test that hangs.
TIMEOUT = 300

_begun = time.monotonic()
_http = urllib.request.build_opener(urllib.request.ProxyHandler({}))


class Failed(Exception):
    """A command has failed, or a condition did not come true."""


def step(text):
    """Says what the test does next."""
    print(f"[{time.monotonic() - _begun:4.0f} s] {text}", flush=True)


def run(*command, timeout=TIMEOUT, **arguments):
    """Returns the output of a command that must succeed. Other arguments go to `subprocess.run`."""
    words = [str(word) for word in command]
    if "input" not in arguments:
        arguments.setdefault("stdin", subprocess.DEVNULL)
    try:
        result = subprocess.run(words, capture_output=True, text=True, timeout=timeout, **arguments)
    except subprocess.TimeoutExpired:
        raise Failed(f"{shlex.join(words)} did not end within {timeout} s") from None
    if result.returncode != 0:
        raise Failed(f"{shlex.join(words)} exited with {result.returncode}:\n{result.stdout}{result.stderr}")
    return result.stdout


def wait_for(what, condition, timeout=TIMEOUT, interval=0.3, ignore=(Failed, OSError)):
    """Calls `condition` until it returns a true value, and returns that. The exceptions in `ignore` count as false."""
    deadline = time.monotonic() + timeout
    while True:
        try:
            last = condition()
            if last:
                return last
        except ignore as error:
            last = error
        if time.monotonic() > deadline:
            raise Failed(f"waited {timeout} s for {what}; the last result was: {last}")
        time.sleep(interval)


def get_json(url, headers=None):
    with _http.open(urllib.request.Request(url, headers=headers or {}), timeout=60) as response:
        return json.load(response)


def settings(options):
    """Turns {"nodes": 3, "config": {"a": "b"}} into --set nodes=3 --set config.a=b."""
    words = []
    for name, value in options.items():
        if isinstance(value, dict):
            words += settings({f"{name}.{key}": entry for key, entry in value.items()})
        else:
            words += ["--set", f"{name}={json.dumps(value) if isinstance(value, bool) else value}"]
    return words


def remove_cgroups(prefix):
    """Removes the cgroup roots named PREFIX-*, which killed agents leave behind."""
    mount = Path("/sys/fs/cgroup")
    for root in [*mount.glob(f"{prefix}-*"), *mount.glob(f"*/{prefix}-*")]:
        for directory, _, _ in os.walk(root, topdown=False):
            os.rmdir(directory)
    return True


def remove_container_cgroups(directory):
    """Removes the cgroups of the killed agents below `directory` from the default root, which all tests share."""
    mount = Path("/sys/fs/cgroup")
    for depth in range(1, 4):
        for record in directory.glob("*/" * depth + "meta/containers/*"):
            # A cgroup stays if a process of it still runs.
            with contextlib.suppress(OSError):
                for name in re.findall(r'"path":"(mesos/[^"/]+)"', record.read_text(errors="replace")):
                    for root in [*mount.glob(name), *mount.glob(f"*/{name}")]:
                        for cgroup, _, _ in os.walk(root, topdown=False):
                            os.rmdir(cgroup)


class Agent:
    """An agent in a PID namespace of its own, so that its tasks end with it, as when its host crashes."""

    # Restarts the agent as a service manager does.
    SUPERVISE = 'while :; do "$@"; sleep 1; done'

    def __init__(self, cluster, index, ip, resources, flags):
        self.cluster = cluster
        self.name = f"agent{index}"
        self.ip = ip
        self.port, first_port, self.work_dir = self.place(index)
        self.flags = [
            f"--master={cluster.master_list}",
            f"--attributes=rack:r{index}",
            f"--ip={ip}",
            f"--port={self.port}",
            f"--work_dir={self.work_dir}",
            f"--resources={resources};ports:[{first_port}-{first_port + 999}]",
            "--hostname_lookup=false",
            "--registration_backoff_factor=100ms",
            # A nearly full disk would otherwise take the output of failed tasks with it.
            "--gc_disk_headroom=0",
            # A user namespace with one user cannot switch users.
            "--no-switch_user",
            *flags,
        ]
        self.process = None

    def place(self, index):
        """The agent's port, the first port that it offers, and its work directory."""
        return 5061 + index, 20000 + 1000 * index, self.cluster.directory / self.name

    def start(self):
        # The shell is the namespace's first process, and reaps orphans.
        isolated = ["unshare", "--pid", "--fork", "--mount-proc", "--kill-child", "sh", "-c", self.SUPERVISE, "sh"]
        self.process = self.cluster.spawn(self.name, *isolated, PROGRAM, "agent", *self.flags)

    def signal(self, number):
        """Signals the agent's own process."""
        first_process = int(run("pgrep", "--parent", self.process.pid))
        os.kill(int(run("pgrep", "--parent", first_process, "--full", f"agent .*--port={self.port}")), number)

    def kill(self):
        """Kills the agent and all its tasks with SIGKILL, and waits until they are gone."""
        first_process = int(run("pgrep", "--parent", self.process.pid))
        os.kill(first_process, signal.SIGKILL)
        self.process.wait()


class Cluster:
    """Masters, agents with disjoint ports, and the framework `services` with the packages of this working copy.

    All agents have the address 127.0.0.1, or with `own_addresses` 127.0.0.2 and up.
    Tasks get PATH and the variables in `env`. With `share_key` they get the cluster key.
    """

    AGENT = Agent
    # The address of the masters and of the scheduler.
    IP = "127.0.0.1"

    def __init__(
        self,
        agents=4,
        resources="cpus:4;mem:16384;disk:100000",
        own_addresses=False,
        agent_flags=(),
        env=None,
        masters=1,
        master_flags=(),
        services=True,
        before_start=None,
        share_key=False,
    ):
        if os.getpid() != 1:
            sys.exit("this test needs namespaces of its own; run it with tests/run catalogue or tests/run systems")
        self.directory = Path(tempfile.mkdtemp(prefix="catalogue-"))
        self.env = {name: str(self.directory) for name in ("HOME", "TMPDIR", "MESOS_CONFIG_ROOT")}
        self.env["PATH"] = os.environ["PATH"]
        self.env.update(self.key_variables())
        task_env = {"PATH": self.env["PATH"], **(self.key_variables() if share_key else {}), **(env or {})}
        flags = [*agent_flags, f"--executor_environment_variables={json.dumps(task_env)}"]
        self.master_addresses = [f"{self.IP}:{5050 + index}" for index in range(masters)]
        self.master_list = ",".join(self.master_addresses)
        self.master_flags = [*master_flags, *([f"--masters={self.master_list}"] if masters > 1 else [])]
        self.masters = {}
        self.has_services = services
        self.before_start = before_start
        self.headers = {}
        self.host_names = "127.0.0.1 localhost\n"
        self.agents = []
        for index in range(agents):
            ip = f"127.0.0.{index + 2}" if own_addresses else "127.0.0.1"
            self.agents.append(self.AGENT(self, index, ip, resources, flags))

    def key_variables(self):
        """The variables with which a program finds the cluster key."""
        return {"HOME": str(self.directory)}

    def environment(self, changes):
        """The environment of the test's commands. A change to None removes a variable."""
        return {name: value for name, value in {**self.env, **(changes or {})}.items() if value is not None}

    def name_hosts(self, names):
        """Lets the test and all agents resolve these names, as DNS would. `names` maps each to its address."""
        self.host_names += "".join(f"{ip} {name}\n" for name, ip in names.items())
        hosts = self.directory / "hosts"
        hosts.write_text(self.host_names)
        # The test has its own mount namespace.
        run("mount", "--bind", hosts, "/etc/hosts")

    def __enter__(self):
        try:
            self._start()
        except BaseException:
            self.__exit__(*sys.exc_info())
            raise
        return self

    def __exit__(self, kind, error, trace):
        if isinstance(error, Exception):
            self._report()
            if os.environ.get("CATALOGUE_HOLD"):
                traceback.print_exception(error)
                self._hold()
        for agent in self.agents:
            if agent.process and agent.process.poll() is None:
                agent.kill()
        remove_container_cgroups(self.directory)
        # The other processes end with the test's PID namespace.
        shutil.rmtree(self.directory, ignore_errors=True)
        if error is None:
            step("passed")

    def _start(self):
        run("ip", "link", "set", "lo", "up")
        # Many programs look up the host's name.
        socket.sethostname("localhost")
        if self.before_start:
            self.before_start(self)
        for index in range(len(self.master_addresses)):
            self.start_master(index)
        wait_for("the master", self.state)
        for agent in self.agents:
            agent.start()
        self.wait_for_agents()
        if self.has_services:
            self._start_services()

    def _start_services(self):
        # There is no standby, and a busy machine can pause the scheduler for longer than the default.
        flags = [f"--master={self.master_list}", "--lease_ttl=2mins", f"--ip={self.IP}"]
        self.spawn("services", PROGRAM, "start", "services", *flags)
        wait_for("the scheduler", lambda: self.api("stacks"))
        wait_for("the scheduler's address", lambda: self.mesos("service", "list", "--json"))
        self.mesos("package", "repo", "add", "working-copy", PACKAGES)

    def start_master(self, index):
        # A replacement starts when the old instance's agent is unreachable, which takes five missed pings.
        timing = ["--allocation_interval=200ms", "--agent_ping_timeout=3secs"]
        place = [f"--port={5050 + index}", f"--work_dir={self.directory / f'master{index}'}", f"--ip={self.IP}"]
        self.masters[index] = self.spawn(f"master{index}", PROGRAM, "master", *place, *timing, *self.master_flags)

    def kill_master(self, index):
        master = self.masters.pop(index)
        master.kill()
        master.wait()

    def get(self, path):
        """Reads an endpoint of the leading master."""
        return get_json(f"http://{self.master_addresses[min(self.masters)]}{path}", self.headers)

    def state(self):
        return self.get("/state")

    def tasks(self):
        return self.get("/tasks?limit=1000")["tasks"]

    def leader(self):
        return self.master_addresses.index(self.state()["leader"].removeprefix("master@"))

    def wait_for_agents(self):
        wait_for("the agents", lambda: sum(agent["active"] for agent in self.state()["slaves"]) == len(self.agents))

    def log_in(self, user, password):
        """Makes `get` work in a cluster with users."""
        self.headers = {"Authorization": f"Basic {base64.b64encode(f'{user}:{password}'.encode()).decode()}"}

    def fingerprint(self):
        """`mesos login` names the fingerprint that it cannot ask about without a terminal."""
        try:
            self.mesos("login", self.master_addresses[0])
        except Failed as refusal:
            return re.search("sha256:[0-9a-f]+", str(refusal)).group()
        raise AssertionError("mesos login has trusted an unknown cluster")

    def spawn(self, name, *command, env=None):
        """Starts a process in the background, with its output in NAME.log."""
        with open(self.directory / f"{name}.log", "a") as log:
            streams = {"stdin": subprocess.DEVNULL, "stdout": log, "stderr": subprocess.STDOUT}
            return subprocess.Popen(command, cwd=self.directory, env=self.environment(env), **streams)

    def mesos(self, *arguments, timeout=TIMEOUT, env=None, **others):
        """Runs `mesos`, which must succeed, and returns its output."""
        return run(PROGRAM, *arguments, cwd=self.directory, env=self.environment(env), timeout=timeout, **others)

    def api(self, path):
        return get_json(f"http://{self.IP}:7080/v1/{path}", self.headers)

    def enrol(self, principal):
        """Lets a package's framework join with a token. Returns the options for the package."""
        token = self.mesos("cluster", "token", "--role", "framework", "--principal", principal)
        secret = f"services/{principal}-token"
        self.mesos("secret", "put", secret, input=token)
        return {"master": self.master_list, "join_token_secret": secret}

    def install(self, package, *flags, **options):
        step(f"install {package}")
        self.mesos("package", "install", package, *flags, *settings(options), "--wait", timeout=2 * TIMEOUT)

    def update(self, stack, **options):
        """Changes options, and waits until that has been rolled out."""
        step(f"update {stack}: {options}")
        self.mesos("service", "up", "--name", stack, *settings(options), "--wait", timeout=2 * TIMEOUT)

    def scale(self, service, count):
        step(f"scale {service} to {count}")
        self.mesos("service", "scale", service, count, "--wait", timeout=2 * TIMEOUT)

    def replace(self, instance):
        step(f"replace {instance}")
        # The instance of a killed agent counts as ready until the master gives up on that agent.
        self.mesos("service", "replace", instance, "--force", "--wait", timeout=2 * TIMEOUT)

    def wait_ready(self, stack):
        wait_for(f"{stack} to be ready", lambda: self.api(f"stacks/{stack}")["state"] == "ready")

    def endpoints(self, service, port=None):
        """The ready instances, each as host:port."""
        return self.mesos("service", "endpoints", service, *(["--port", port] if port else [])).strip().split(",")

    def password(self, stack):
        """What a client of an installed package logs in with."""
        return self.mesos("service", "credentials", stack, "password").strip()

    def instances(self, prefix=""):
        """The instances whose names start with `prefix`, each as `InstanceView` in frameworks/services/src/model.rs."""
        return [instance for instance in self.api("instances")["instances"] if instance["name"].startswith(prefix)]

    def instance(self, name):
        (found,) = [instance for instance in self.instances() if instance["name"] == name]
        return found

    def with_role(self, prefix, role):
        """Waits until the probe of exactly one ready instance reports `role`, and returns that instance."""

        def only():
            found = [each for each in self.instances(prefix) if each["role"] == role and each["state"] == "ready"]
            return found[0] if len(found) == 1 else None

        return wait_for(f"one {role} in {prefix}", only)

    def agent_of(self, instance):
        return self.agent_with_id(self.instance(instance)["agent"])

    def agent_with_id(self, agent_id):
        (pid,) = [each["pid"] for each in self.state()["slaves"] if each["id"] == agent_id]
        (agent,) = [agent for agent in self.agents if pid.endswith(f"@{agent.ip}:{agent.port}")]
        return agent

    def kill_agent_of(self, instance):
        """Kills an instance's agent with all its tasks, and returns the agent."""
        agent = self.agent_of(instance)
        step(f"kill {instance} with {agent.name}")
        agent.kill()
        return agent

    def restart_agent(self, agent, instance):
        """Starts a killed agent, and waits until `instance` is ready with a new task."""
        step(f"start {agent.name} again")
        old_task = self.instance(instance)["task"]
        agent.start()

        def is_back():
            now = self.instance(instance)
            return now["task"] != old_task and now["state"] == "ready"

        wait_for(f"{instance} to return", is_back)

    def _report(self):
        try:
            for instance in self.instances() if self.has_services else []:
                print(*(instance[key] for key in ("name", "state", "role", "address", "restarts", "message")), sep="  ")
        except OSError as error:
            print(f"cannot list the instances: {error}")
        found = [path for agent in self.agents for path in Path(agent.work_dir).glob("slaves/**/runs/*/std*")]
        outputs = [path for path in found if path.parent.name != "latest"]
        outputs.sort(key=lambda path: path.stat().st_mtime)
        for path in [*sorted(self.directory.glob("*.log")), *outputs[-16:]]:
            name = path.name if path.suffix == ".log" else f"{path.parents[2].name}/{path.name}"
            lines = [line for line in path.read_text(errors="replace").splitlines() if not line.startswith("\tat ")]
            print(f"--- {name}", *lines[-15:], sep="\n", flush=True)

    def _hold(self):
        """Serves until the file `enter` is removed."""
        enter = self.directory / "enter"
        namespace = os.readlink("/proc/self/ns/pid").strip("pid:[]")
        variables = shlex.join(f"{name}={value}" for name, value in self.env.items())
        enter.write_text(
            "#!/bin/sh\n"
            f"first=$(lsns --noheadings --type pid --output NS,PID | awk '$1 == {namespace} {{ print $2 }}')\n"
            f'exec nsenter --target "$first" --user --net --uts --preserve-credentials env -i {variables} "$@"\n'
        )
        enter.chmod(0o755)
        print(f"The cluster keeps running until you remove {enter}. Try: {enter} {PROGRAM} service ps", flush=True)
        while enter.exists():
            time.sleep(1)
