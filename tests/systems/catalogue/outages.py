"""A fault of the control plane never harms a running service.

A web service with PostgreSQL runs behind `mesos lb`, under a client with a ledger. All timeouts are the defaults. In each
phase but the last, no request may fail. PostgreSQL must keep its process, and have every acknowledged write.

OUTAGES_PHASES picks from PHASES below, and OUTAGES_SECONDS is the length of an outage (180).
With CATALOGUE_HOLD=1, a failed test keeps its cluster, and prints how to enter it.
"""

import csv
import http.client
import itertools
import json
import os
import re
import shutil
import threading
import time
from contextlib import closing, contextmanager
from dataclasses import dataclass
from pathlib import Path

from cluster import ROOT, run, step, wait_for
from hosts import join_token
from site_cluster import AGENT_FLAGS, Site, configure

OUTAGE_SECONDS = int(os.environ.get("OUTAGES_SECONDS", "180"))
# A scheduler does its harm after the outage, when the agents return.
AFTERMATH_SECONDS = 30
# An agent is unreachable after 75 s at the earliest.
HANDOVER_SECONDS = 60
BALANCER_SECONDS = 10
PASSWORD = "correct horse"
SCHEDULER = "mesos-framework@services"
WEB_INSTANCES = 3
SERVICE_PORT = 9000
STATS_PORT = 9090
# The tasks' user may be unable to reach the directory in which PostgreSQL is installed, so it is mounted here.
POSTGRESQL = "/run/pg"

INIT_DATABASE = f"""
{POSTGRESQL}/bin/initdb --username shop --auth trust --locale C --no-sync data/pg
echo 'host all shop 10.0.0.0/24 trust' >>data/pg/pg_hba.conf
echo 'create table ledger (number integer primary key)' | {POSTGRESQL}/bin/postgres --single -D data/pg postgres
"""
STACK = {
    "name": "shop",
    "services": {
        "db": {
            "stateful": True,
            "volume": 512,
            "mem": 256,
            "ports": ["client"],
            "hooks": {"init": INIT_DATABASE},
            "command": f'exec {POSTGRESQL}/bin/postgres -D data/pg -h "*" -p "$PORT" -k ""',
            "ready": {"command": f'{POSTGRESQL}/bin/pg_isready -h 127.0.0.1 -p "$PORT" -U shop -d postgres'},
        },
        "web": {
            "instances": WEB_INSTANCES,
            "depends_on": ["db"],
            "placement": {"one_per_agent": True},
            "upload": ["outages_web.py"],
            "command": "exec /usr/bin/python3 outages_web.py",
            "ports": [{"name": "http", "service_port": SERVICE_PORT}],
            "labels": {"HAPROXY_GROUP": "external", "HAPROXY_0_MODE": "http"},
            "ready": {"http": "/"},
        },
    },
}


def request(host, port, method, path):
    """Returns the status and the body. It never retries."""
    with closing(http.client.HTTPConnection(host.ip, port, timeout=30)) as connection:
        connection.request(method, path)
        response = connection.getresponse()
        return response.status, response.read().decode()


@dataclass
class FailedRequest:
    number: int
    sent_at: float
    cause: str


class Client(threading.Thread):
    """Sends five numbers per second through the balancer, one at a time."""

    def __init__(self, balancer):
        super().__init__(daemon=True)
        self.balancer = balancer
        self.acknowledged = []
        self.failures = []

    def run(self):
        for number in itertools.count():
            sent_at = time.monotonic()
            try:
                status, _ = request(self.balancer, SERVICE_PORT, "POST", f"/{number}")
            except (OSError, http.client.HTTPException) as error:
                status = repr(error)
            if status == 200:
                self.acknowledged.append(number)
            else:
                self.failures.append(FailedRequest(number, sent_at, str(status)))
            time.sleep(0.2)


class Shop(Site):
    """Three masters with a scheduler each, four agents, and a host for the balancer."""

    def start(self):
        step("set the cluster up")
        self.masters = [self.add(f"m{number}", f"10.0.0.{number}") for number in (1, 2, 3)]
        self.agents = [self.add(f"a{number}", f"10.0.0.1{number}") for number in (1, 2, 3, 4)]
        self.balancer = self.add("balancer", "10.0.0.20")
        self.laptop = self.add("laptop", "10.0.0.21")
        self.master, *others = self.masters

        printed = self.master.run(f"mesos cluster init --ip {self.master.ip} --password-file -", input=PASSWORD)
        for master in others:
            master.run(f"mesos cluster join {join_token(printed, 'master')}")
        self.await_masters()
        printed = self.master.run("mesos cluster join-commands")
        for master in self.masters:
            master.run(f"mesos cluster join {join_token(printed, 'services')}")
        installation = Path(shutil.which("initdb")).parents[1]
        for agent in self.agents:
            agent.run(f"mkdir {POSTGRESQL}; mount --bind '{installation}' {POSTGRESQL}")
            configure(agent, "/etc/mesos-slave", AGENT_FLAGS)
            agent.run(f"mesos cluster join {join_token(printed, 'agent')}")
        self.master.run("mesos user add member --role lab --run-as nobody --password-file -", input=PASSWORD)
        login = re.sub(r" --user \w+", "", re.search("mesos login .*", printed).group())
        self.laptop.run(f"{login} --user member --password-file -", input=PASSWORD)
        wait_for("the scheduler", lambda: self.mesos("service", "list", "--json"))
        self.start_balancer()

    def start_balancer(self):
        self.master.run("scp /etc/mesos/cluster-key balancer:/etc/mesos")
        schedulers = ",".join(f"{master.ip}:7080" for master in self.masters)
        flags = f"--services {schedulers} --group external --haproxy-config $PWD/haproxy.cfg --stats-allow {self.switch}"
        self.balancer.run(f"setsid mesos lb {flags} --cluster-key /etc/mesos/cluster-key >$DISK/lb.log 2>&1 &")

    def deploy(self):
        step("deploy the shop")
        web = ROOT / "tests/systems/catalogue/outages_web.py"
        self.laptop.run(f"cp '{web}' .; cat >stack.yaml", input=json.dumps(STACK))
        self.mesos("service", "up", "stack.yaml", "--wait")

    def as_administrator(self, command):
        return json.loads(self.master.run(f"mesos {command} --json 2>/dev/null"))

    def await_masters(self):
        def are_up():
            listed = self.as_administrator("masters")["masters"]
            return sum(master["reachable"] is True and master["role"] != "learner" for master in listed) == len(self.masters)

        wait_for("three masters", are_up, interval=1)

    def leader(self):
        address = self.as_administrator("masters")["leader"]
        return next(master for master in self.masters if address.startswith(f"{master.ip}:"))

    def active_agents(self):
        return sum(agent["active"] for agent in self.as_administrator("agents")["slaves"])

    def ready_hosts(self, service):
        """The addresses of the hosts on which the scheduler has a ready instance."""
        instances = self.json("service", "ps", f"shop.{service}")
        return {instance["address"].rpartition(":")[0] for instance in instances if instance["state"] == "ready"}

    def backends(self):
        """The addresses of the hosts to which HAProxy sends requests."""
        _, table = request(self.balancer, STATS_PORT, "GET", "/haproxy?stats;csv")
        rows = csv.DictReader(table.splitlines())
        in_use = [row["svname"] for row in rows if row["status"].startswith(("UP", "no check"))]
        return set(re.findall(r"10\.0\.0\.\d+", " ".join(in_use).replace("_", ".")))

    def await_normal_service(self):
        wait_for("the agents", lambda: self.active_agents() == len(self.agents), interval=2)
        wait_for("the database", lambda: self.ready_hosts("db"), interval=2)
        wait_for("the web servers", lambda: len(self.ready_hosts("web")) == WEB_INSTANCES, interval=2)
        wait_for("the backends", lambda: self.backends() == self.ready_hosts("web"), interval=2)

    def database_processes(self):
        """PostgreSQL's main process on each host that has one."""
        found = {agent.ip: agent.run("pgrep --oldest --exact postgres || true").strip() for agent in self.agents}
        return {ip: pid for ip, pid in found.items() if pid}

    def stored_numbers(self):
        address = self.mesos("service", "endpoints", "shop.db").strip()
        query = ["--no-psqlrc", "--tuples-only", "--command", "select number from ledger"]
        return set(map(int, run("psql", *query, f"postgresql://shop@{address}/postgres").split()))


def serve(seconds):
    """Lets time pass, and ends the test at the first failed request."""
    deadline = time.monotonic() + seconds
    while True:
        assert not client.failures, f"{len(client.failures)} requests have failed; the first is {client.failures[0]}"
        if time.monotonic() >= deadline:
            return
        time.sleep(0.5)


def check_ledger():
    assert shop.database_processes() == database, f"PostgreSQL was {database}, and is {shop.database_processes()}"
    earlier = len(client.acknowledged)
    wait_for("another acknowledged write", lambda: len(client.acknowledged) > earlier)
    acknowledged = set(client.acknowledged)
    lost = acknowledged - shop.stored_numbers()
    assert not lost, f"{len(lost)} of {len(acknowledged)} acknowledged writes are lost, such as {min(lost)}"
    step(f"PostgreSQL has kept its process, and has all {len(acknowledged)} acknowledged writes")


@contextmanager
def cut_off(masters):
    """Drops all packets between the agents' hosts and these masters."""
    for hosts, senders in ((shop.agents, masters), (masters, shop.agents)):
        rule = f"ip saddr {{ {', '.join(sender.ip for sender in senders)} }} drop"
        for host in hosts:
            host.run(f"nft 'table ip outage {{ chain input {{ type filter hook input priority 0; {rule}; }}; }}'")
    yield
    for host in (*shop.agents, *masters):
        host.run("nft delete table ip outage")


def stopped_agents():
    for agent in shop.agents:
        agent.run("kill -STOP $(cat /run/mesos-slave.pid)")
    serve(OUTAGE_SECONDS)
    for agent in shop.agents:
        agent.run("kill -CONT $(cat /run/mesos-slave.pid)")


def cut_from_leader():
    leader = shop.leader()
    with cut_off([leader]):
        begun = time.monotonic()

        def has_successor():
            return shop.leader() is not leader and shop.active_agents() == len(shop.agents)

        wait_for("the agents to be at another leader", has_successor, timeout=HANDOVER_SECONDS, interval=2)
        successor = shop.leader()
        step(f"{successor.name} leads all agents after {time.monotonic() - begun:.0f} s")
        serve(OUTAGE_SECONDS - (time.monotonic() - begun))
        assert shop.leader() is successor


def cut_from_masters():
    with cut_off(shop.masters):
        serve(OUTAGE_SECONDS)


def no_schedulers():
    for master in shop.masters:
        master.run(f"systemctl stop {SCHEDULER}")
    serve(OUTAGE_SECONDS)
    for master in shop.masters:
        master.run(f"systemctl start {SCHEDULER}")


def restore():
    """As the manual shows it. The backup is from before the database's restart, and from before all outages."""
    for master in shop.masters:
        master.run("systemctl stop mesos-master")
    for master in shop.masters:
        master.run("mv /var/lib/mesos/master /var/lib/mesos/master.old")
    shop.master.run("mesos registry restore mesos.backup; mv /var/lib/mesos/master.old/uploads /var/lib/mesos/master")
    for master in shop.masters:
        master.run("systemctl start mesos-master")
    shop.await_masters()


def dead_host():
    """Requests may fail until the balancer has noticed."""
    host = next(agent for agent in shop.agents if agent.ip in shop.ready_hosts("web") and agent.ip not in database)
    step(f"cut the power of {host.name}")
    host.power_off()
    died_at = time.monotonic()
    shop.agents.remove(host)

    wait_for("the balancer to drop the host", lambda: host.ip not in shop.backends())
    noticed_after = time.monotonic() - died_at
    step(f"{host.name} has left the balancer after {noticed_after:.1f} s")

    def is_replaced():
        hosts = shop.ready_hosts("web")
        return len(hosts) == WEB_INSTANCES and host.ip not in hosts

    wait_for("a replacement", is_replaced, interval=2)
    step(f"its instance is replaced after {time.monotonic() - died_at:.0f} s")

    # The hosts are named after their addresses.
    assert re.search(rf"unreachable +{host.ip}", shop.master.run("mesos agents"))
    shop.master.refuses("mesos status --check", host.ip)
    shop.master.run(f"mesos drain mark-gone {host.ip}")
    assert host.ip not in shop.master.run("mesos agents")

    assert noticed_after <= BALANCER_SECONDS, f"the balancer kept the dead host for {noticed_after:.0f} s"
    client.failures = [failure for failure in client.failures if failure.sent_at > died_at + BALANCER_SECONDS]


PHASES = (stopped_agents, cut_from_leader, cut_from_masters, no_schedulers, restore, dead_host)
by_name = {phase.__name__: phase for phase in PHASES}
chosen = [by_name[name] for name in os.environ.get("OUTAGES_PHASES", "").split()] or PHASES

with Shop() as shop:
    shop.start()
    shop.deploy()
    step("back the masters up, and then restart the database")
    shop.master.run("mesos registry backup mesos.backup")
    before_restart = shop.database_processes()
    shop.mesos("service", "restart", "shop.db", "--wait")
    shop.await_normal_service()
    database = shop.database_processes()
    assert len(database) == 1 and database != before_restart, database

    client = Client(shop.balancer)
    client.start()
    for phase in chosen:
        step(f"== {phase.__name__}")
        phase()
        step("wait for the cluster to recover")
        shop.await_normal_service()
        serve(AFTERMATH_SECONDS)
        check_ledger()
