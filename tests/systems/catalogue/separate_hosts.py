"""A `Cluster` whose agents are on hosts with their own address, name and disk. All agents offer the same ports.

The master, the scheduler and the test's clients are on the switch.
"""

from cluster import PROGRAM, Agent, Cluster, step, wait_for
from hosts import NEW_BOOT_ID, Network

PASSWORD = "correct horse"
WORK_DIR = "/var/lib/mesos"
WITHOUT_KEY = {"MESOS_CLUSTER_KEY": None}


class HostAgent(Agent):
    def __init__(self, cluster, index, ip, resources, flags):
        subnet = cluster.IP.rpartition(".")[0]
        super().__init__(cluster, index, f"{subnet}.{index + 1}", resources, flags)
        self.host = None

    def place(self, index):
        return 5051, 31000, WORK_DIR

    def start(self):
        if self.host:
            self.host.boot()
            if self.host.ip != self.ip:
                self.host.set_address(self.ip)
                self.host.run(NEW_BOOT_ID)
        else:
            self.host = self.cluster.network.add(self.name, self.ip)
        self.host.run("cat >/etc/hosts", input=f"{self.cluster.host_names}{self.ip} {self.name}\n")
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

    def key_variables(self):
        return {**super().key_variables(), "MESOS_CLUSTER_KEY": str(self.directory / "cluster-key")}

    def _start(self):
        self.network = Network(self.directory, self.IP)
        self.mesos("cluster", "new-key", self.env["MESOS_CLUSTER_KEY"], env=WITHOUT_KEY)
        self.env["MESOS_MASTER"] = self.master_list
        super()._start()

    def start_master(self, index):
        """Only a user may call a daemon that listens beyond loopback over HTTP."""
        super().start_master(index)
        if self.headers or len(self.masters) < len(self.master_addresses):
            return
        add = ["user", "add", "admin", "--administrator", "--password-file", "-"]
        wait_for("the first user", lambda: self.mesos(*add, input=PASSWORD))
        self.log_in("admin", PASSWORD)

    def move(self, *instances):
        """Restarts the hosts of these instances at other addresses, and waits until their stack is ready there."""
        agents = {self.agent_of(instance) for instance in instances}
        step(f"move the hosts of {', '.join(instances)}")
        for agent in agents:
            agent.kill()
        for agent in agents:
            subnet, _, number = agent.ip.rpartition(".")
            agent.flags.remove(f"--ip={agent.ip}")
            agent.ip = f"{subnet}.{int(number) + 20}"
            agent.flags.append(f"--ip={agent.ip}")
            agent.start()
        addresses = {agent.ip for agent in agents}
        wait_for(
            "the new addresses", lambda: {self.instance(each)["address"].split(":")[0] for each in instances} == addresses
        )
        self.wait_ready(instances[0].partition(".")[0])

    def enrol(self, principal):
        """As the package's notes describe, with the identity of its tasks."""
        self.mesos("user", "add", f"task/services/{principal}", "--framework", "--no-password")
        return {}
