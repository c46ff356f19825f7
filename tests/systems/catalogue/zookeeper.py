"""The package zookeeper keeps its data through the loss of a leader, a replacement, an update, scaling and a full restart.

The client is kazoo.
"""

import logging
from contextlib import contextmanager

from cluster import Failed, step, wait_for
from kazoo.client import KazooClient
from kazoo.exceptions import KazooException, NoAuthError, NodeExistsError
from kazoo.handlers.threading import KazooTimeoutError
from ports.check import check_packages
from separate_hosts import SeparateHosts

RETRIED = (Failed, OSError, KazooException, KazooTimeoutError)
JAVA_OPTIONS = "-XX:TieredStopAtLevel=1 -XX:+UseSerialGC -Xshare:auto"

logging.getLogger("kazoo").setLevel(logging.CRITICAL)
written = {}


@contextmanager
def connect(address):
    login = {"mechanism": "DIGEST-MD5", "username": "admin", "password": password}
    client = KazooClient(address, timeout=30, sasl_options=login)
    try:
        client.start(timeout=10)
        yield client
    finally:
        client.stop()
        client.close()


def on_server(server, what, action):
    """Repeats `action` with a new session until it ends without a lost connection. Returns its result."""

    def attempt():
        with connect(server["address"]) as client:
            return [action(client)]

    return wait_for(f"{what} on {server['name']}", attempt, ignore=RETRIED)[0]


def servers():
    return cluster.instances("zookeeper.")


def write(batch, without=None):
    """Writes through one server, and checks all earlier writes on each."""
    live = [server for server in servers() if server["name"] != without]
    entries = {f"{batch}-{number}": f"value-{number}".encode() for number in range(10)}

    def create(client):
        for name, value in entries.items():
            try:
                client.create(f"/test/{name}", value, makepath=True)
            except NodeExistsError:
                pass  # The reply to an earlier attempt was lost.

    def read(client):
        client.sync("/test")
        return {name: client.get(f"/test/{name}")[0] for name in client.get_children("/test")}

    on_server(live[-1], "writing", create)
    written.update(entries)
    for server in live:
        assert on_server(server, "reading", read) == written, server["name"]


def check_ensemble(count):
    """The voters are exactly the instances."""

    def voters(client):
        client.sync("/zookeeper/config")
        lines = client.get("/zookeeper/config")[0].decode().splitlines()
        return sorted(line.split(";")[1] for line in lines if ":participant;" in line)

    found = on_server(servers()[0], "the ensemble", voters)
    assert len(found) == count and found == sorted(server["address"] for server in servers()), found


def is_reconfig_refused(client):
    try:
        client.reconfig(joining=None, leaving="1", new_members=None)
    except NoAuthError:
        return True
    return False


with SeparateHosts() as cluster:
    cluster.install("zookeeper", mem=256, java_options=JAVA_OPTIONS)
    password = cluster.password("zookeeper")
    check_packages(cluster, "zookeeper")
    check_ensemble(3)
    write("installed")
    assert on_server(servers()[0], "a client's reconfig", is_reconfig_refused)

    lost = cluster.with_role("zookeeper.", "leader")["name"]
    agent = cluster.kill_agent_of(lost)
    write("failed-over", without=lost)
    cluster.restart_agent(agent, lost)
    write("returned")
    wait_for("the probes", lambda: sorted(str(each["role"]) for each in servers()) == ["follower", "follower", "leader"])

    # This one began the ensemble, and its replacement must not begin another.
    agent = cluster.kill_agent_of("zookeeper.server-0")
    cluster.replace("zookeeper.server-0")
    check_ensemble(3)
    write("replaced")
    agent.start()

    cluster.update("zookeeper", config={"maxClientCnxns": 77})
    write("updated")
    for server in servers():
        assert "maxClientCnxns=77\n" in on_server(server, "conf", lambda client: client.command(b"conf"))

    tasks = [server["task"] for server in servers()]
    cluster.scale("zookeeper", 4)
    check_ensemble(4)
    write("grown")
    cluster.scale("zookeeper", 2)
    check_ensemble(2)
    write("shrunk")
    assert [server["task"] for server in servers()] == tasks[:2], "scaling has restarted a server"

    step("stop all servers")
    cluster.mesos("service", "down", "zookeeper", "--wait")
    cluster.install("zookeeper", mem=256, java_options=JAVA_OPTIONS)
    # The third server finds the volume with which it left the ensemble.
    cluster.scale("zookeeper", 3)
    check_ensemble(3)
    write("restarted")
