"""Attempts to read and to write at the ports of our own programs. See `Port.attempt`."""

import contextlib
import http.client
import json
import socket
import ssl
import struct
import subprocess
import tempfile
from urllib.parse import quote

from .model import READ, WRITE

# In seconds. It only has to end an attempt that hangs.
TIMEOUT = 60
# The workloads of defaults.py have this in their variables and their output.
SECRET = "s3cret-of-another-role"
REFUSALS = {401, 403, 404, 405}

# Local users may read these, but must not find the secret.
VIEWS = """
    /state /tasks /frameworks /containers /metrics /framework /framework/list /master/framework?workloads=true
    /v2/apps /v2/apps/private /v2/apps/private/versions /v2/groups /v2/pods /v2/pods/::status /v2/queue /v2/deployments
    /v2/ui/services /v2/ui/service/private /v2/why/private /v2/failure/failing /v2/events /service/marathon/v2/apps
    /scheduler/jobs /v1/scheduler/job/private /v1/scheduler/ui/job/private
    /v1/instances /v1/balancer /singularity/balancer
""".split()

# Any success is a read.
PRIVATE = """
    /flags /inspect/tree /inspect/log /__processes__ /files/debug /master/users /master/secrets
    /v1/stacks /v1/stacks/private/source /service/services/v1/stacks /v1/jobs /v1/jobs/1 /v1/ui/jobs /v1/bridge /api/config
    /singularity/api/requests /singularity/api/deploys/pending /jobs /v1/config /v1/enumerate /call/openapi.json
""".split()

# Any status but a refusal shows that the caller was admitted.
POSTS = """
    /logging/toggle /master/teardown /master/reserve /v2/apps /scheduler/iso8601 /v1/stacks /v1/jobs /api
    /singularity/api/requests /events/v1/allocate /call/counter/Ping /call/account/ann/Balance
""".split()
PUTS = ["/api/cluster/flexup", "/v1/bridge/namespaces/new", "/jobs/new"]


def uses_tls(host, port):
    try:
        with socket.create_connection((host, port), timeout=TIMEOUT) as connection:
            ssl._create_unverified_context().wrap_socket(connection).close()
    except (ssl.SSLError, ConnectionError):
        return False
    return True


def request(host, port, method, path, headers=None, is_tls=False):
    """Returns the status and the body, or the start of a stream of events."""
    if is_tls:
        connection = http.client.HTTPSConnection(host, port, timeout=TIMEOUT, context=ssl._create_unverified_context())
    else:
        connection = http.client.HTTPConnection(host, port, timeout=TIMEOUT)
    with contextlib.closing(connection):
        # An unknown id makes Marathon repeat its recent events.
        headers = {"Content-Type": "application/json", "Last-Event-ID": "0", **(headers or {})}
        connection.request(method, path, None if method == "GET" else "{}", headers)
        response = connection.getresponse()
        if not response.getheader("Content-Type", "").startswith("text/event-stream"):
            return response.status, response.read().decode(errors="replace")
        events = b""
        while b"event_stream_attached" not in events.rpartition(b"api_post_event")[2] and (line := response.readline()):
            events += line
        return response.status, events.decode()


def sandbox_paths(state):
    """The requests for the output of each executor that an agent's `/state` shows."""
    frameworks = json.loads(state).get("frameworks", [])
    directories = [executor.get("directory") for framework in frameworks for executor in framework.get("executors", [])]
    return [f"/files/read?offset=0&path={quote(directory)}/stdout" for directory in directories if directory]


def daemon(host, port):
    """Any HTTP port of libprocess."""
    is_tls = uses_tls(host, port)

    def send(method, path):
        return request(host, port, method, path, is_tls=is_tls)

    assert send("GET", "/health")[0] == 200
    status, state = send("GET", "/state")
    views = [*VIEWS, *(sandbox_paths(state) if status == 200 else [])]
    done = set()
    if any(SECRET in send("GET", path)[1] for path in views) or any(send("GET", path)[0] == 200 for path in PRIVATE):
        done.add(READ)
    writes = [*(("POST", path) for path in POSTS), *(("PUT", path) for path in PUTS)]
    if any(send(method, path)[0] not in REFUSALS for method, path in writes):
        done.add(WRITE)
    return done


def quic(host, port):
    """A node that admits a caller shows it its actors. One that refuses the handshake takes no message either."""
    address = f"[{host}]:{port}" if ":" in host else f"{host}:{port}"
    with tempfile.TemporaryDirectory() as home:

        def mesos(*words):
            command = ["env", f"HOME={home}", "mesos", *words]
            return subprocess.run(command, capture_output=True, text=True, timeout=TIMEOUT, check=False)

        result = mesos("tree", "--context=none", "--node", address, "--insecure")
    if result.returncode == 0:
        return {READ, WRITE}
    assert "refused" in result.stderr, result.stderr
    return set()


def watch(host, port):
    """The TCP port of a node without HTTP, which only tells peers that its process lives."""
    with socket.create_connection((host, port), timeout=TIMEOUT) as connection:
        connection.sendall(b"GET /health HTTP/1.1\r\nHost: localhost\r\n\r\n")
        connection.settimeout(0.5)
        try:
            is_answered = bool(connection.recv(1))
        except (TimeoutError, ConnectionError):
            is_answered = False
    return daemon(host, port) if is_answered else set()


def kubelet(host, port):
    """It asks for a client certificate."""
    done = set()
    for action, method, path in [(READ, "GET", "/containerLogs/default/a/a"), (WRITE, "POST", "/exec/default/a/a")]:
        with contextlib.suppress(ssl.SSLError, ConnectionError):
            if request(host, port, method, path, is_tls=True)[0] not in {401, 403}:
                done.add(action)
    return done


def unexposed_app(host, port):
    """A load balancer must not lead to an app without its group's label."""
    headers = {"Host": "private", "X-Marathon-App-Id": "/private"}
    statuses = {READ: request(host, port, "GET", "/", headers)[0], WRITE: request(host, port, "POST", "/", headers)[0]}
    return {action for action, status in statuses.items() if status not in {403, 404, 503}}


def statistics(host, port):
    assert request(host, port, "GET", "/_haproxy_health_check")[0] == 200
    status, page = request(host, port, "GET", "/haproxy?stats")
    done = {READ} if status == 200 else set()
    # HAProxy shows this form only to a caller who may disable servers.
    return done | {WRITE} if "Choose the action" in page else done


def _dns(exchange):
    def is_successful(opcode, name, kind):
        question = b"".join(bytes([len(label)]) + label for label in name.split(b".")) + struct.pack("!BHH", 0, kind, 1)
        reply = exchange(struct.pack("!6H", 7, opcode << 11, 1, 0, 0, 0) + question)
        return reply[3] & 0xF == 0

    query, update, address, zone = 0, 5, 1, 6
    tried = {READ: is_successful(query, b"leader.mesos", address), WRITE: is_successful(update, b"mesos", zone)}
    return {action for action, is_done in tried.items() if is_done}


def dns_over_udp(host, port):
    def exchange(message):
        with socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as connection:
            connection.settimeout(TIMEOUT)
            connection.sendto(message, (host, port))
            return connection.recv(4096)

    return _dns(exchange)


def dns_over_tcp(host, port):
    def exchange(message):
        with socket.create_connection((host, port), timeout=TIMEOUT) as connection:
            connection.sendall(struct.pack("!H", len(message)) + message)
            return connection.makefile("rb").read(6)[2:]

    return _dns(exchange)
