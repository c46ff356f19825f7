"""The cluster of one story, with the frameworks that the story needs, and the user's directory."""

import os
import shutil

from cluster import MASTER, PROGRAM, Cluster, get_json, remove_container_cgroups, wait_for

from .files import ROLE
from .steps import AGENTS

# For each framework, its port and command. There is no standby, and a busy machine can outlast the default lease.
SCHEDULERS = {
    "marathon": (8080, ["marathon", f"--mesos_role={ROLE}", "--zk_session_timeout=120000"]),
    "chronos": (4400, ["chronos", f"--mesos_role={ROLE}", "--zk_timeout=120000"]),
    "batch": (7070, ["start", "batch", f"--role={ROLE}", "--lease_ttl=2mins"]),
    "services": (7080, ["start", "services", f"--role={ROLE}", "--lease_ttl=2mins"]),
}


class Site(Cluster):
    def __init__(self, frameworks):
        # No agent fails in a story, so the master may wait long for a ping.
        super().__init__(agents=AGENTS, resources="cpus:8;mem:8192;disk:10000", services=False)
        self.master_flags.append("--max_agent_ping_timeouts=60")
        for agent in self.agents:
            agent.flags = [flag.replace("--attributes=", f"--attributes=name:{agent.name};") for flag in agent.flags]
        self.frameworks = frameworks
        self.schedulers = []
        self.env["MESOS_MASTER"] = MASTER
        self.home = self.directory / "home"
        self.journal = self.directory / "journal"
        self.backups = self.directory / "backups"
        self.probe_journal = self.journal / "probe"
        for directory in (self.home, self.journal, self.backups):
            directory.mkdir()

    def __enter__(self):
        super().__enter__()
        for name in self.frameworks:
            self.schedulers.append(self.spawn(name, PROGRAM, *SCHEDULERS[name][1]))

        def all_have_subscribed():
            return sum(framework["connected"] for framework in self.get("/frameworks")["frameworks"]) == len(self.frameworks)

        wait_for("the frameworks", all_have_subscribed)
        return self

    def __exit__(self, kind, error, trace):
        if isinstance(error, Exception):
            self._report()
        if os.environ.get("CATALOGUE_HOLD") and not isinstance(error, KeyboardInterrupt):
            self._hold()
        for agent in self.agents:
            if agent.process and agent.process.poll() is None:
                agent.kill()
        remove_container_cgroups(self.directory)
        # The next story needs their ports.
        for process in [*self.schedulers, *self.masters.values()]:
            process.kill()
            process.wait()
        shutil.rmtree(self.directory, ignore_errors=True)

    def ask(self, framework, path):
        url = f"http://{self.IP}:{SCHEDULERS[framework][0]}{path}"
        return wait_for(url, lambda: [get_json(url)])[0]

    def new_probe_journal(self):
        shutil.rmtree(self.probe_journal, ignore_errors=True)
        self.probe_journal.mkdir()
        return self.probe_journal

    def newest_backup(self, unit):
        return max((path.stem for path in self.backups.glob(f"index/{unit}-*.json")), default=f"{unit}-missing")

    def delete_collected_files(self, text):
        """Deletes the collected files of the sandbox whose results include this text."""
        for directory in list(self.directory.glob("agent*/slaves/**/.batch/collected-1")):
            if any(path.is_file() and text.encode() in path.read_bytes() for path in directory.rglob("*")):
                shutil.rmtree(directory)

    def instance_with_volume(self, volume):
        """Marathon's instance that has this volume. One that was released is listed once its agent has been offered."""

        def owner():
            listed = self.ask("marathon", "/v2/volumes")["volumes"]
            return next((each["instanceId"] for each in listed if volume in each["persistenceIds"]), None)

        return wait_for(f"the instance with the volume {volume}", owner)
