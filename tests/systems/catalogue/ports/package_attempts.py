"""Attempts at the protocols of the packages' programs, without credentials or with a well-known default.

Where one login guards all requests, a request that passes it counts as reading and writing.
"""

import base64
import hashlib
import http.client
import socket
import ssl
import struct

from .model import CLOSED, OPEN, READABLE

# In seconds. It only has to end a test that hangs.
TIMEOUT = 60


def connect(host, port):
    return socket.create_connection((host, port), TIMEOUT)


def receive(connection, size):
    """Returns fewer bytes if the server closes the connection."""
    data = b""
    try:
        while len(data) < size and (piece := connection.recv(size - len(data))):
            data += piece
    except ConnectionResetError:
        pass
    return data


def exchange(connection, message, prefix=">I"):
    """Sends a message after its length, and returns such a reply. It is empty if the server closes the connection."""
    connection.sendall(struct.pack(prefix, len(message)) + message)
    return receive_message(connection, prefix)


def receive_message(connection, prefix=">I"):
    length = receive(connection, struct.calcsize(prefix))
    return receive(connection, *struct.unpack(prefix, length)) if length else b""


def verdict(reply, is_admitted, is_refused):
    assert is_admitted or is_refused, f"unexpected reply: {reply!r}"
    return OPEN if is_admitted else CLOSED


def any_certificate():
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    context.check_hostname = False
    context.verify_mode = ssl.CERT_NONE
    return context


def untried(host, port):
    """For a port that the table lists as open. No refusal is promised there, so it only has to accept a connection."""
    connect(host, port).close()
    return OPEN


def web(path, login=None, is_encrypted=False):
    """An attempt with a GET of `path`, and with `login` as USER:PASSWORD."""

    def attempt(host, port):
        if is_encrypted:
            connection = http.client.HTTPSConnection(host, port, timeout=TIMEOUT, context=any_certificate())
        else:
            connection = http.client.HTTPConnection(host, port, timeout=TIMEOUT)
        headers = {"Authorization": f"Basic {base64.b64encode(login.encode()).decode()}"} if login else {}
        connection.request("GET", path, headers=headers)
        status = connection.getresponse().status
        connection.close()
        return verdict(status, status == 200, status in (401, 403))

    return attempt


def readable(path):
    """An attempt at a web server that has only pages to read."""
    return lambda host, port: web(path)(host, port) & READABLE


def mutual_tls(path):
    """An attempt without a certificate. With TLS 1.3, the refusal comes only at the first read."""

    def attempt(host, port):
        try:
            return web(path, is_encrypted=True)(host, port)
        except (ssl.SSLError, ConnectionError) as error:
            # The server's reset can overtake its alert.
            return verdict(error, False, "CERTIFICATE" in str(error) or isinstance(error, ssl.SSLEOFError | ConnectionError))

    return attempt


def redis(host, port):
    """A Sentinel knows this command too."""
    with connect(host, port) as connection:
        connection.sendall(b"INFO\r\n")
        reply = receive(connection, 7)
    return verdict(reply, reply.startswith(b"$"), reply == b"-NOAUTH")


def zookeeper(host, port):
    """ZooKeeper grants a session, and checks the login at its first request."""
    get_children, needs_sasl = 8, -124
    with connect(host, port) as connection:
        assert exchange(connection, struct.pack(">iqiqi16x?", 0, 0, 10_000, 0, 16, False)), "there is no session"
        reply = exchange(connection, struct.pack(">iii1s?", 1, get_children, 1, b"/", False))
    code = struct.unpack(">iqi", reply[:16])[2] if reply else needs_sasl
    return verdict(reply, code == 0, code == needs_sasl)


# A server of ZooKeeper that refuses a member closes the connection, perhaps after a message that starts with this.
ZOOKEEPER_LOGIN = b"ZKauth1"
# Higher than any member's, since a server keeps only connections from higher ids.
ZOOKEEPER_ID = 254


def zookeeper_member(host, port, greeting):
    with connect(host, port) as connection:
        connection.sendall(greeting)
        reply = receive(connection, 12)
    is_refused = not reply or ZOOKEEPER_LOGIN in reply
    return verdict(reply, len(reply) == 12 and not is_refused, is_refused)


def zookeeper_quorum(host, port):
    """Asks the leader for its data, as a follower does."""
    follower_info = 11
    return zookeeper_member(host, port, struct.pack(">iqiqiqi", follower_info, 0, 20, ZOOKEEPER_ID, 0x10000, 0, -1))


def zookeeper_election(host, port):
    """Sends a vote, which a server answers with its own."""
    address = b"127.0.0.1:1"
    vote = struct.pack(">iqqqqii", 0, ZOOKEEPER_ID, 0, 0, 0, 1, 0)
    greeting = struct.pack(">qqi", -65536, ZOOKEEPER_ID, len(address)) + address
    return zookeeper_member(host, port, greeting + struct.pack(">i", len(vote)) + vote)


def kafka(host, port):
    """Brokers and controllers both serve DescribeAcls. Before a login, they answer only ApiVersions."""
    api_versions, describe_acls = 18, 29
    with connect(host, port) as connection:
        reply = exchange(connection, struct.pack(">hhih", api_versions, 0, 1, -1))
        assert reply.startswith(struct.pack(">ih", 1, 0)), reply
        reply = exchange(connection, struct.pack(">hhihbhbhhbb", describe_acls, 1, 2, -1, 1, -1, 1, -1, -1, 1, 1))
    return verdict(reply, reply.startswith(struct.pack(">i", 2)), not reply)


def mongodb(host, port):
    members = b"\x10listDatabases\0" + struct.pack("<i", 1) + b"\x02$db\0" + struct.pack("<i", 6) + b"admin\0"
    document = struct.pack("<i", len(members) + 5) + members + b"\0"
    op_msg = 2013
    with connect(host, port) as connection:
        connection.sendall(struct.pack("<5ix", len(document) + 21, 1, 0, op_msg, 0) + document)
        (length,) = struct.unpack("<i", receive(connection, 4))
        reply = receive(connection, length - 4)
    return verdict(reply, b"totalSize" in reply, b"requires authentication" in reply)


def amqp(host, port):
    """Logs in as guest. The server answers with Connection.Tune, or closes the connection."""
    login = b"\0guest\0guest"
    start_ok = struct.pack(">HHI", 10, 11, 0) + b"\x05PLAIN" + struct.pack(">I", len(login)) + login + b"\x05en_US"
    with connect(host, port) as connection:

        def receive_frame():
            return receive(connection, 3) and receive_message(connection) + receive(connection, 1)

        connection.sendall(b"AMQP\0\0\x09\x01")
        assert receive_frame().startswith(struct.pack(">HH", 10, 10)), "there is no Connection.Start"
        connection.sendall(struct.pack(">BHI", 1, 0, len(start_ok)) + start_ok + b"\xce")
        reply = receive_frame()
    return verdict(reply, reply.startswith(struct.pack(">HH", 10, 30)), not reply)


def erlang(host, port):
    """Answers a node's challenge with an empty cookie."""
    mandatory_flags = 0x1407070F94
    name = f"stranger-{socket.gethostname()}@localhost".encode()
    with connect(host, port) as connection:
        status = exchange(connection, struct.pack(">cQIH", b"N", mandatory_flags, 0, len(name)) + name, ">H")
        assert status == b"sok", status
        (challenge,) = struct.unpack_from(">I", receive_message(connection, ">H"), 9)
        reply = exchange(connection, b"r" + bytes(4) + hashlib.md5(str(challenge).encode()).digest(), ">H")
    return verdict(reply, reply.startswith(b"a"), not reply)


def postgresql(host, port):
    """The server answers the users app and postgres with a demand for SCRAM, or with an error."""
    ssl_request, version = 80877103, 3 << 16
    admitted = set()
    for user in (b"app", b"postgres"):
        with connect(host, port) as plain:
            plain.sendall(struct.pack(">II", 8, ssl_request))
            assert receive(plain, 1) == b"S", "there is no TLS"
            with any_certificate().wrap_socket(plain) as connection:
                parameters = b"user\0" + user + b"\0database\0app\0\0"
                connection.sendall(struct.pack(">II", len(parameters) + 8, version) + parameters)
                kind, _, method = struct.unpack(">cII", receive(connection, 9))
        admitted |= verdict((kind, method), (kind, method) == (b"R", 0), kind == b"E" or (kind, method) == (b"R", 10))
    return admitted
