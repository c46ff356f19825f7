"""The ports of our own programs and of the scaffolds, with their defaults. The first row that matches a listener counts."""

from . import attempts
from .model import READABLE, Port


def node(program, number=None):
    """A node serves HTTP and QUIC on one port number."""
    return [
        Port("http", attempts.daemon, program=program, number=number),
        Port("quic", attempts.quic, protocol="udp", program=program, number=number),
    ]


def node_without_http(program):
    return [
        Port("watch", attempts.watch, program=program, is_optional=True),
        Port("quic", attempts.quic, protocol="udp", program=program),
    ]


# The first port that the agent offers.
CALL_PORT = 31000

PORTS = {
    "mesos master": node("mesos master", 5050),
    "mesos agent": node("mesos agent", 5051),
    "mesos marathon": node("mesos marathon", 8080),
    "mesos chronos": node("mesos chronos", 4400),
    "mesos start batch": node("mesos start batch", 7070),
    "mesos start services": node("mesos start services", 7080),
    "mesos start singularity": node("mesos start singularity", 7099),
    "mesos start aurora": node("mesos start aurora", 8081),
    "mesos start myriad": node("mesos start myriad", 8192),
    "mesos start kubernetes": [
        *node("mesos start kubernetes", 7090),
        Port("kubelet", attempts.kubelet, program="mesos start kubernetes"),
    ],
    "mesos events api": node("mesos events api"),
    "mesos events backend": node("mesos events backend"),
    "mesos lb": [
        *node("mesos lb"),
        Port("virtual hosts", attempts.unexposed_app, program="haproxy", number=80),
        Port("service port", attempts.unexposed_app, program="haproxy", number=9000),
        Port("apps by id", attempts.unexposed_app, program="haproxy", number=9091),
        Port("statistics", attempts.statistics, allows_on_loopback=READABLE, program="haproxy", number=9090),
    ],
    "mesos dns": [
        *node("mesos dns", 8123),
        # DNS has no authentication.
        Port("tcp", attempts.dns_over_tcp, allows=READABLE, program="mesos dns", number=53, is_local=True),
        Port("udp", attempts.dns_over_udp, allows=READABLE, protocol="udp", program="mesos dns", number=53, is_local=True),
    ],
    "executors": node_without_http("mesos.executor"),
    "mesos new framework": node("examples/search$"),
    "mesos new framework --queue": node("examples/queue$", 7100),
    "mesos new actors, alone": node("alone/ping$"),
    "mesos new actors --keyed, alone": node("alone/keyed-bank$"),
    "mesos new actors": [
        Port("call", attempts.daemon, program="examples/ping$", number=CALL_PORT),
        *node_without_http("examples/ping$"),
    ],
    "mesos new actors --keyed": node_without_http("examples/keyed-bank$"),
    "mesos new module": node_without_http("examples/site"),
}
