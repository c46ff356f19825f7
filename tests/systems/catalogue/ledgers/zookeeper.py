"""The ledger is the children of a node. The client is Kazoo."""

import logging
import socket
import ssl
from contextlib import contextmanager
from unittest.mock import patch

from kazoo.client import KazooClient
from kazoo.exceptions import AuthFailedError, KazooException, SessionClosedRequireSaslError
from kazoo.handlers.threading import KazooTimeoutError

OLD, NEW = "3.8.6", "3.9.5"
COUNT = "servers"
OPTIONS = {"mem": 384, "java_options": "-XX:TieredStopAtLevel=1 -XX:+UseSerialGC"}
COPIES_VOLUMES = False
ERRORS = (KazooException, KazooTimeoutError)
TIMEOUT = 8

logging.getLogger("kazoo").setLevel(logging.CRITICAL)


@contextmanager
def connect(access):
    login = {"mechanism": "DIGEST-MD5", "username": access.user, "password": access.password} if access.password else None
    client = KazooClient(",".join(access.endpoints), sasl_options=login, use_ssl=bool(access.ca), ca=access.ca)
    client.start(TIMEOUT)
    try:
        yield client
    finally:
        client.stop()
        client.close()


def write(access, numbers):
    with connect(access) as client:
        for number in numbers:
            client.create_async(f"/ledger/{number}", makepath=True).get(timeout=TIMEOUT)


def read(access):
    with connect(access) as client:
        client.sync_async("/ledger").get(timeout=TIMEOUT)
        return set(map(int, client.get_children_async("/ledger").get(timeout=TIMEOUT)))


def is_refused(access):
    """A refused login ends Kazoo's own thread with that error, and the caller sees only a lost connection."""
    errors = []
    with patch("threading.excepthook", lambda thread: errors.append(thread.exc_value)):
        try:
            read(access)
        except ERRORS as error:
            return any(isinstance(each, (AuthFailedError, SessionClosedRequireSaslError)) for each in [error, *errors])
    return False


def check_version(access, version):
    """Kazoo cannot send this command over TLS."""
    context = ssl.create_default_context(cafile=access.ca)
    for endpoint in access.endpoints:
        host, port = endpoint.split(":")
        with context.wrap_socket(socket.create_connection((host, port)), server_hostname=host) as connection:
            connection.sendall(b"srvr")
            assert f"version: {version}-" in connection.makefile().readline()
