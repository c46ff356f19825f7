"""Each daemon, framework and scaffold starts with its defaults, and no caller without credentials reads or writes at a port.

The host `laptop` has a cluster without any setting, and `server` one from `mesos cluster init`. The examples stand for the
scaffolds, which are copies of them. ports/own.py has the table.
"""

import json
import shlex
import sys
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

from cluster import PROGRAM, run, step, wait_for
from hosts import Network, join_token
from ports import attempts, check, own
from ports.attempts import SECRET
from ports.model import OPEN

PASSWORD = "correct horse"
NOBODY = ["setpriv", "--reuid=nobody", "--regid=nogroup", "--clear-groups"]

# Each has only the flags that it requires. Nothing listens on port 1.
DAEMONS = [
    "marathon",
    "chronos",
    "start batch",
    "start services",
    "start singularity",
    "start aurora",
    "start myriad --resource_manager=http://127.0.0.1:1",
    "start kubernetes --api_servers=https://127.0.0.1:1 --api_ca_file=bridge.pem --api_cert_file=bridge.pem",
    f"events api --backends=127.0.0.1:1 --payload_key={'k' * 32}",
    "events backend --kafka=127.0.0.1:1",
    "dns",
]

# A daemon without --ip listens on loopback, and only these ports are meant for the network.
EXPOSED_ON_LAPTOP = {"virtual hosts", "service port", "apps by id", "statistics", "call"}

PRINT_SECRET = "echo $PASSWORD; exec sleep 1000"
ENV = {"PASSWORD": SECRET}
SMALL = {"cpus": 0.01, "mem": 32}
APP = {"id": "private", "portDefinitions": [], "cmd": PRINT_SECRET, "env": ENV, **SMALL}
FAILING_APP = {**APP, "id": "failing", "cmd": "echo $PASSWORD >&2; exit 1", "backoffSeconds": 600}
# The load balancer opens its port for virtual hosts only for such an app.
LABELS = {"HAPROXY_GROUP": "external", "HAPROXY_0_VHOST": "public.test"}
PUBLIC_APP = {"id": "public", "cmd": "true", "instances": 0, "portDefinitions": [{"port": 9000}], "labels": LABELS}
POD = {"id": "/pod", "environment": ENV, "scaling": {"kind": "fixed", "instances": 0}}
CONTAINER = {"name": "main", "resources": SMALL, "exec": {"command": {"shell": "true"}}, "environment": ENV}
JOB = {"name": "private", "command": "true", "schedule": "R1/2999-01-01T00:00:00Z/PT1H"}
DEPLOY = {"requestId": "private", "id": "1", "command": "true", "env": ENV, "resources": {"cpus": 640, "memoryMb": 1}}

# Where each definition goes, and where root then finds the secret.
DEFINITIONS = [
    (8080, "/v2/apps", APP, "/v2/apps"),
    (8080, "/v2/apps", FAILING_APP, "/v2/failure/failing"),
    (8080, "/v2/apps", PUBLIC_APP, None),
    (8080, "/v2/pods", {**POD, "containers": [CONTAINER]}, "/v2/pods"),
    (4400, "/scheduler/iso8601", {**JOB, "environmentVariables": [{"name": "A", "value": SECRET}]}, "/scheduler/jobs"),
    (7099, "/singularity/api/requests", {"id": "private", "requestType": "WORKER"}, None),
    (7099, "/singularity/api/deploys", {"deploy": DEPLOY}, None),
]


def share(network):
    """Lets other users run the programs, which may be in a directory that only root can enter."""
    for name, source in [("build", PROGRAM.parent), ("python", sys.base_prefix), ("catalogue", check.CATALOGUE)]:
        (network.directory / name).mkdir()
        run("mount", "--bind", "--read-only", source, network.directory / name)
    (network.directory / "bin/mesos").unlink()
    (network.directory / "bin/mesos").symlink_to(f"../build/{PROGRAM.name}")
    (network.directory / "alone").symlink_to("build/examples")


class Site:
    """One host with every daemon and scaffold."""

    def __init__(self, network, name, ip):
        self.shared = network.directory
        self.host = network.add(name, ip)
        self.place = check.Place(self.host.pid, ip)
        self.address = "127.0.0.1"
        self.examples = self.shared / "build/examples"

    def spawn(self, name, command):
        self.host.run(f'setsid {command} </dev/null >>"$DISK/{name}.log" 2>&1 &')

    def start_by_hand(self):
        self.add_module()
        self.spawn("master", "mesos master --work_dir=/var/lib/mesos/master")
        wait_for("the master", lambda: self.host.run("mesos agents"), interval=0.1)
        self.spawn("agent", "mesos agent --master=127.0.0.1 --work_dir=/var/lib/mesos/agent")

    def start_with_init(self):
        self.add_module()
        self.address = self.host.ip
        printed = self.host.run(f"mesos cluster init --ip {self.address} --password-file -", input=PASSWORD)
        self.host.run(f"mesos cluster join {join_token(printed, 'agent')}")

    def add_module(self):
        module = {"name": "policy", "parameters": [{"key": "registry", "value": "registry.test"}]}
        modules = {"libraries": [{"file": str(self.examples / "site"), "modules": [module]}]}
        self.host.run(
            "mkdir -p /etc/mesos-slave; cd /etc/mesos-slave; echo policy >hooks; cat >modules", input=json.dumps(modules)
        )

    def start_the_rest(self):
        self.host.env["MESOS_MASTER"] = f"{self.address}:5050"
        self.host.run(
            "umask 077; openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -subj /CN=bridge"
            " -addext basicConstraints=CA:false -keyout bridge.pem -out certificate; cat certificate >>bridge.pem"
        )
        for words in DAEMONS:
            self.spawn("-".join(word for word in words.split() if word.isalpha()), f"mesos {words}")
        self.spawn("queue", self.examples / "queue")
        for name in ("ping", "keyed-bank"):
            self.host.run(f"mkdir {name}")
            self.spawn(name, f"env --chdir={name} {self.shared}/alone/{name}")
        self.define_workloads()
        self.spawn("lb", "mesos lb --group=external --haproxy-config=haproxy.cfg")

    def curl(self, port, path, body=None):
        data = "" if body is None else "-H 'Content-Type: application/json' -d @-"
        command = f"curl -sS --fail-with-body --noproxy '*' -u 'admin:{PASSWORD}' {data} http://{self.address}:{port}{path}"
        return self.host.run(command, input=json.dumps(body)) or "done"

    def define_workloads(self):
        wait_for("the scheduler of stacks", lambda: self.curl(7080, "/v1/stacks"), interval=0.1)
        services = {
            "private": {"command": PRINT_SECRET, "env": ENV},
            "ping": {
                "command": f"exec {self.examples}/ping",
                "actors": True,
                "ports": [{"name": "call", "number": own.CALL_PORT}],
            },
            "bank": {"command": f"exec {self.examples}/keyed-bank", "keyed": True, "mem": 512, "volume": 1024},
            "search": {"command": f"exec {self.examples}/search", "scheduler": True, "mem": 256},
        }
        for name, service in services.items():
            source = json.dumps({"name": name, "services": {"main": {"cpus": 0.01, **service}}})
            self.curl(7080, "/v1/stacks", {"source": source})
        for port, path, definition, _ in DEFINITIONS:
            wait_for(f"the scheduler at {port}", lambda port=port: self.curl(port, "/framework"), interval=0.1)
            self.curl(port, path, definition)
        for port, _, _, path in DEFINITIONS:
            if path:
                wait_for(f"the secret at {path}", lambda port=port, path=path: SECRET in self.curl(port, path))
        submit = f"mesos batch submit --cpus 0.01 --env PASSWORD={SECRET} {shlex.quote(PRINT_SECRET)}"
        wait_for("the batch scheduler", lambda: self.curl(7070, "/v1/jobs"))
        self.host.run(submit)

        def are_ready():
            return all(stack["state"] == "ready" for stack in json.loads(self.curl(7080, "/v1/stacks"))["stacks"])

        wait_for("the stacks", are_ready)

    def find_ports(self):
        """Waits until each row has its listener."""

        def find():
            return check.find([self.place], own.PORTS, lambda _, listener: check.row_of_program(listener, own.PORTS))

        return wait_for(f"the ports of {self.host.name} to match the table", find, timeout=60)

    def launch(self, *command):
        return run(*self.host.enter(), *command, env=self.host.env)

    def launch_task(self, *command):
        return self.launch("mesos", "run", "--role=other", "--user=daemon", "--cpus=0.1", "--mem=512", "--", *command)


def check_site(site, start, stranger):
    start()
    site.start_the_rest()
    found = site.find_ports()
    step(f"{site.host.name} has {len(found)} ports")
    programs = {
        "python": site.shared / "python" / Path(sys.executable).resolve().relative_to(Path(sys.base_prefix).resolve()),
        "catalogue": site.shared / "catalogue",
        "path": f"{site.shared}/bin:/usr/bin:/bin",
    }
    callers = [
        ("a stranger", lambda *command: run(*stranger.enter(), *command), False),
        ("another local user", lambda *command: site.launch(*NOBODY, *command), True),
        ("another role's task", site.launch_task, True),
    ]
    check.require_none(
        [lambda caller=caller: check.problems_of(caller[0], caller[1], found, caller[2], **programs) for caller in callers]
    )
    for user in ("nobody", "daemon"):
        site.host.refuses(f"setpriv --reuid={user} --clear-groups --regid=nogroup env HOME=/ mesos tasks", "key")
    return found


def check_laptop(site, stranger):
    found = check_site(site, site.start_by_hand, stranger)
    exposed = {each.row.name for each in found if not each.listener.is_local()}
    assert exposed == EXPOSED_ON_LAPTOP, exposed

    step("the same attempts succeed for root")
    daemons = [each for each in found if each.row.name == "http" and each.row.attempt is attempts.daemon]
    for each, result in zip(daemons, check.attempt(site.launch, daemons, True), strict=True):
        assert result == sorted(OPEN), f"{each}: {result}"

    step("other users still see the apps and jobs")
    for url in ("localhost:8080/v2/apps", "localhost:4400/scheduler/jobs", "localhost:7080/framework/list"):
        assert "private" in site.launch(*NOBODY, "curl", "-sSf", "--noproxy", "*", url), url


# Agents with cgroups would share those of the real host.
run("mount", "-t", "tmpfs", "none", "/sys/fs/cgroup")
with Network() as network:
    share(network)
    laptop, server = Site(network, "laptop", "10.0.0.1"), Site(network, "server", "10.0.0.2")
    stranger = network.add("stranger", "10.0.0.200")
    with ThreadPoolExecutor() as pool:
        checks = [
            pool.submit(check_laptop, laptop, stranger),
            pool.submit(check_site, server, server.start_with_init, stranger),
        ]
    for finished in checks:
        finished.result()
