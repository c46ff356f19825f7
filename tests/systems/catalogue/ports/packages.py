"""The ports of each package's tasks, with its default options.

A package that has a writable port here must declare `security: { auth: false }`, so that its installation needs consent.
"""

from .attempts import daemon, kubelet, quic, watch
from .model import OPEN, READABLE, Port
from .package_attempts import (
    amqp,
    erlang,
    kafka,
    mongodb,
    mutual_tls,
    postgresql,
    readable,
    redis,
    untried,
    web,
    zookeeper,
    zookeeper_election,
    zookeeper_quorum,
)


def open_ports(service, *names, **others):
    return [Port(f"{service}.{name}", untried, allows=OPEN, **others) for name in names]


PORTS = {
    "batch": [Port("scheduler.http", daemon)],
    "cassandra": [
        *open_ports("node", "client", "storage"),
        *open_ports("node", "jmx", is_local=True),
        Port("JMX's remote objects", untried, allows=OPEN, program="CassandraDaemon", is_local=True, is_optional=True),
    ],
    "chronos": [Port("scheduler.http", daemon)],
    "dask": [*open_ports("scheduler", "client", "dashboard"), *open_ports("worker", "worker", "nanny", "http")],
    "elasticsearch": open_ports("node", "http", "transport"),
    "events": [Port("api.http", daemon), Port("backend.http", daemon)],
    "hdfs": [
        *open_ports("journal", "rpc", "http"),
        *open_ports("name", "rpc", "http", "controller"),
        *open_ports("data", "transfer", "rpc", "http"),
        Port("a DataNode's inner web server", untried, allows=OPEN, program=r"\.DataNode", is_local=True),
    ],
    # No test runs Jenkins.
    "jenkins": [Port("controller.http", web("/api/json")), Port("controller.agents", web("/api/json"))],
    "kafka": [Port("broker.client", kafka), Port("broker.controller", kafka)],
    "kubernetes": [
        Port("etcd.client", mutual_tls("/version")),
        Port("etcd.peer", mutual_tls("/members")),
        Port("api.https", web("/api/v1/secrets", is_encrypted=True)),
        Port("bridge.http", daemon),
        Port("kubelet", kubelet, program="mesos start kubernetes"),
        Port("node.health", readable("/healthz"), allows=READABLE, is_local=True, is_optional=True),
        Port(
            "kube-proxy's metrics",
            readable("/metrics"),
            allows=READABLE,
            program="kube-proxy",
            number=10249,
            is_local=True,
            is_optional=True,
        ),
    ],
    "marathon": [Port("scheduler.http", daemon)],
    "mongodb": [Port("member.client", mongodb)],
    "postgresql": [Port("server.client", postgresql)],
    "rabbitmq": [
        Port("node.amqp", amqp),
        Port("node.management", web("/api/overview", login="guest:guest")),
        Port("node.distribution", erlang),
    ],
    "redis": [Port("node.client", redis), Port("node.sentinel", redis)],
    "spark": [
        *open_ports("dispatcher", "submit", "ui"),
        Port("libmesos", watch, program="MesosClusterDispatcher", is_optional=True),
        Port("libmesos over QUIC", quic, protocol="udp", program="MesosClusterDispatcher"),
    ],
    "storm": [
        *open_ports("nimbus", "thrift"),
        *open_ports("supervisor", "thrift"),
        *open_ports("supervisor", "slot0", "slot1", "slot2", "slot3", is_optional=True),
    ],
    "yarn": [*open_ports("manager", "client", "http", "scheduler", "tracker", "admin"), Port("myriad.http", daemon)],
    "zookeeper": [
        Port("server.client", zookeeper),
        Port("server.quorum", zookeeper_quorum),
        Port("server.election", zookeeper_election),
    ],
}
