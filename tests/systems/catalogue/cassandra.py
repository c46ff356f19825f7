"""Cassandra keeps every acknowledged row through a crash, an update, a replacement and scaling."""

from cassandra import ConsistencyLevel, DriverException, RequestExecutionException
from cassandra.cluster import EXEC_PROFILE_DEFAULT, ExecutionProfile, NoHostAvailable
from cassandra.cluster import Cluster as Driver
from cassandra.connection import DefaultEndPoint
from cassandra.policies import HostFilterPolicy, RoundRobinPolicy
from cluster import step, wait_for
from mirror import use_mirror
from ports.check import check_packages
from separate_hosts import SeparateHosts

JAVA_OPTIONS = (
    "-XX:TieredStopAtLevel=1 -XX:+UseSerialGC -Xverify:none"
    " -Dcassandra.ring_delay_ms=10000 -Dcassandra.broadcast_interval_ms=5000"
)
UNAVAILABLE = (DriverException, RequestExecutionException, NoHostAvailable)

written = set()


def execute(instance, *statements, consistency=ConsistencyLevel.QUORUM):
    """Runs idempotent statements with `instance` as the coordinator until all succeed, and returns the rows of the last."""
    host, port = cluster.instance(instance)["address"].split(":")
    endpoint = DefaultEndPoint(host, int(port))

    def attempt():
        policy = HostFilterPolicy(RoundRobinPolicy(), lambda node: node.endpoint == endpoint)
        profiles = {EXEC_PROFILE_DEFAULT: ExecutionProfile(policy, consistency_level=consistency, request_timeout=60)}
        options = {"connect_timeout": 60, "control_connection_timeout": 60, "schema_metadata_enabled": False}
        with Driver([endpoint], protocol_version=4, execution_profiles=profiles, **options) as driver:
            session = driver.connect()
            return [list(session.execute(statement)) for statement in statements]

    return wait_for(f"{instance} to run {statements[0]}", attempt, interval=2, ignore=UNAVAILABLE)[-1]


def write(instance):
    keys = range(len(written), len(written) + 100)
    execute(instance, *(f"INSERT INTO shop.items (id) VALUES ({key})" for key in keys))
    written.update(keys)


def check(instance, table="shop.items", expected=written, **arguments):
    found = {row.id for row in execute(instance, f"SELECT id FROM {table}", **arguments)}
    assert found == expected, f"{table} lacks {sorted(expected - found)}"
    step(f"all {len(found)} rows of {table} are there")


def wait_for_ring(size):
    """Waits until node 0 knows exactly the running nodes."""
    addresses = set(cluster.endpoints("cassandra"))
    assert len(addresses) == size, addresses

    def peers():
        rows = execute("cassandra.node-0", "SELECT native_address, native_port FROM system.peers_v2")
        return [f"{row.native_address}:{row.native_port}" for row in rows]

    wait_for(f"a ring of {size}", lambda: len(found := peers()) == size - 1 and set(found) < addresses)


def create(keyspace, replicas):
    replication = {"class": "NetworkTopologyStrategy", "datacenter1": replicas}
    execute(
        "cassandra.node-0",
        f"CREATE KEYSPACE IF NOT EXISTS {keyspace} WITH replication = {replication}",
        f"CREATE TABLE IF NOT EXISTS {keyspace}.items (id int PRIMARY KEY)",
    )


with SeparateHosts(agents=5, before_start=use_mirror) as cluster:
    cluster.install("cassandra", "--yes", nodes=3, mem=2048, java_options=JAVA_OPTIONS)
    check_packages(cluster, "cassandra")
    wait_for_ring(3)
    create("shop", 3)
    write("cassandra.node-0")

    agent = cluster.kill_agent_of("cassandra.node-1")
    write("cassandra.node-0")
    cluster.restart_agent(agent, "cassandra.node-1")
    check("cassandra.node-1")

    cluster.move(*(f"cassandra.node-{index}" for index in range(3)))
    wait_for_ring(3)
    write("cassandra.node-0")
    check("cassandra.node-2", consistency=ConsistencyLevel.ALL)

    cluster.update("cassandra", config={"concurrent_writes": "24"})
    query = "SELECT value FROM system_views.settings WHERE name = 'concurrent_writes'"
    for index in range(3):
        (setting,) = execute(f"cassandra.node-{index}", query)
        assert setting.value == "24", setting

    # This node founded the ring, and its replacement must not found another.
    cluster.kill_agent_of("cassandra.node-0")
    write("cassandra.node-1")
    cluster.replace("cassandra.node-0")
    wait_for_ring(3)
    # Its coordinator reads its own replica.
    check("cassandra.node-0", consistency=ConsistencyLevel.ONE)

    # With one replica, rows survive scaling only if they are streamed.
    create("single", 1)
    execute("cassandra.node-0", *(f"INSERT INTO single.items (id) VALUES ({key})" for key in range(100)))
    cluster.scale("cassandra", 4)
    wait_for_ring(4)
    check("cassandra.node-3", "single.items", set(range(100)))
    execute("cassandra.node-3", *(f"INSERT INTO single.items (id) VALUES ({key})" for key in range(100, 200)))
    write("cassandra.node-3")
    cluster.scale("cassandra", 3)
    wait_for_ring(3)
    check("cassandra.node-0", "single.items", set(range(200)))

    # The decommissioned node returns on its old volume.
    cluster.scale("cassandra", 4)
    wait_for_ring(4)
    check("cassandra.node-3", "single.items", set(range(200)))
    check("cassandra.node-3")
