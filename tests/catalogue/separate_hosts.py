"""A `Cluster` whose agents are on hosts with their own address, name and disk. All agents offer the same ports.

The master, the scheduler and the test's clients are on the switch.
"""

from cluster import PROGRAM, Agent, Cluster, wait_for
from hosts import Network

PASSWORD = "correct horse"
WORK_DIR = "/var/lib/mesos"


class HostAgent(Agent):
    def __init__(self, cluster, index, ip, resources, flags):
        super().__init__(cluster, index, f"10.0.0.{index + 1}", resources, flags)
        self.host = None

    def place(self, index):
        return 5051, 31000, WORK_DIR

    def start(self):
        if self.host:
            self.host.boot()
        else:
            self.host = self.cluster.network.add(self.name, self.ip)
            self.host.run(f"echo {self.ip} {self.name} >>/etc/hosts")
        self.work_dir = self.host.disk / "data"
        supervised = ["sh", "-c", self.SUPERVISE, "sh", PROGRAM, "agent", *self.flags]
        self.process = self.cluster.spawn(self.name, *self.host.enter(), *supervised)

    def kill(self):
        """Cuts the host's power. Its address no longer answers."""
        self.host.power_off()
        self.process.wait()


class SeparateHosts(Cluster):
    AGENT = HostAgent
    IP = Network.SWITCH

    def _start(self):
        self.network = Network(self.directory)
        key = self.directory / "cluster-key"
        self.mesos("cluster", "new-key", key)
        self.env.update(MESOS_CLUSTER_KEY=str(key), MESOS_MASTER=self.master_list)
        super()._start()

    def start_master(self, index):
        """Only a user may call a daemon that listens beyond loopback over HTTP."""
        super().start_master(index)
        add = ["user", "add", "admin", "--administrator", "--password-file", "-"]
        wait_for("the first user", lambda: self.mesos(*add, input=PASSWORD))
        self.log_in("admin", PASSWORD)
