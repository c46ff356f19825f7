"""A cluster that is set up as the manual shows, with three agents that have only `mesos` and `micromamba`.

Its commands run as a member of a role, whose tasks run as nobody.
"""

import json
import os
import re
import shlex
import time
import traceback

from cluster import PACKAGES, TIMEOUT, Failed, run, step, wait_for
from hosts import NEW_BOOT_ID, Network, join_token
from mirror import Mirror

# The hosts share the test's /usr.
HIDE_PROGRAMS = """
for directory in /usr/lib/jvm /usr/share/java /usr/share/maven /usr/lib/erlang /usr/lib/rabbitmq; do
    [ ! -d $directory ] || mount -t tmpfs none $directory
done
"""
MASTER_FLAGS = {"agent_ping_timeout": "3secs", "allocation_interval": "200ms"}
# A nearly full disk would otherwise take the output of failed tasks with it.
AGENT_FLAGS = {"resources": "cpus:8;mem:16384;disk:100000", "gc_disk_headroom": "0", "registration_backoff_factor": "100ms"}


def configure(host, directory, flags):
    for name, value in flags.items():
        host.run(f"mkdir -p {directory}; cat >{directory}/{name}", input=value)


class Site(Network):
    def start(self):
        # Some clients wake their own threads through loopback.
        run("ip", "link", "set", "lo", "up")
        mirror = Mirror(self)
        self.master = self.add("m1", "10.0.0.1")
        self.laptop = self.add("laptop", "10.0.0.2")
        self.free_addresses = (f"10.0.0.{number}" for number in range(11, 254))
        self.agents = [self.add(f"a{number}", next(self.free_addresses)) for number in (1, 2, 3)]
        # It stands in for a directory that all agents mount.
        self.shared = self.directory / "shared"
        self.master.run(f"install -d -o nobody {self.shared}")

        configure(self.master, "/etc/mesos-master", MASTER_FLAGS)
        printed = self.master.run("mesos cluster init --ip 10.0.0.1 --password-file -", input="correct horse")
        # There is no standby, and a busy machine can pause the scheduler for longer than the default.
        self.master.run(f"MESOS_LEASE_TTL=2mins mesos cluster join {join_token(printed, 'services')}")
        self.agent_token = join_token(printed, "agent")
        for agent in self.agents:
            mirror.configure(agent)
            configure(agent, "/etc/mesos-slave", self.agent_flags(agent))
            self.join(agent)
        self.master.run("mesos user add member --role lab --run-as nobody --password-file -", input="battery staple")
        login = re.sub(r" --user \w+", "", re.search("mesos login .*", printed).group())
        self.laptop.run(f"{login} --user member --password-file -", input="battery staple")
        wait_for("the scheduler", lambda: self.mesos("service", "list", "--json"))
        self.master.run(f"mesos package repo add working-copy {PACKAGES}")

    def agent_flags(self, agent):
        return AGENT_FLAGS

    def join(self, agent):
        agent.run(f"{HIDE_PROGRAMS} mesos cluster join {self.agent_token} --ip {agent.ip}")

    def move(self, agents):
        """Cuts the hosts' power, and starts them at new addresses."""
        step(f"move {', '.join(agent.name for agent in agents)}")
        for agent in agents:
            agent.power_off()
        for agent in agents:
            agent.ip = next(self.free_addresses)
            agent.boot()
            agent.run(NEW_BOOT_ID)
            self.join(agent)

    def mesos(self, *arguments, **others):
        return self.laptop.run(shlex.join(["mesos", *map(str, arguments)]), timeout=3 * TIMEOUT, **others)

    def json(self, *arguments):
        return json.loads(self.mesos(*arguments, "--json"))

    def outputs(self):
        """The paths of the tasks' stdout and stderr, oldest first."""
        paths = self.directory.glob("a*/data/agent/slaves/*-*/frameworks/*/executors/*/runs/*/std*")
        return sorted((path for path in paths if path.parent.name != "latest"), key=lambda path: path.stat().st_mtime)

    def __exit__(self, kind, error, trace):
        if isinstance(error, Exception) and "laptop" in self.hosts:
            try:
                print(self.mesos("service", "ps"))
            except Failed as failure:
                print(failure)
            for path in [path for path in self.outputs() if path.name == "stderr"][-4:]:
                print(f"--- {path.parents[2].name}/stderr", *path.read_text(errors="replace").splitlines()[-15:], sep="\n")
            if os.environ.get("CATALOGUE_HOLD"):
                traceback.print_exception(error)
                self.hold()
        super().__exit__(kind, error, trace)

    def hold(self):
        """Serves until the file `hold` is removed."""
        namespace = os.readlink("/proc/self/ns/pid").strip("pid:[]")
        for host in self.hosts.values():
            variables = [f"{name}={value}" for name, value in host.env.items()]
            enter = host.disk / "enter"
            enter.write_text(
                "#!/bin/sh\n"
                f"for first in $(ps -e -o pidns=,pid= | awk '$1 == {namespace} {{ print $2 }}'); do\n"
                "    grep -qs '^NSpid:.*[[:space:]]1$' /proc/$first/status && break\n"
                "done\n"
                f'exec nsenter --target "$first" --pid --mount {shlex.join([*host.enter(), "env", "-i", *variables])} "$@"\n'
            )
            enter.chmod(0o755)
        hold = self.directory / "hold"
        hold.touch()
        print(f"The cluster runs until you remove {hold}. Try: {self.laptop.disk}/enter mesos service ps", flush=True)
        while hold.exists():
            time.sleep(1)
