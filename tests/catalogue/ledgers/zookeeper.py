"""The ledger is the children of a node. The client is Kazoo."""

import logging
from contextlib import contextmanager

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
    try:
        read(access)
    except (AuthFailedError, SessionClosedRequireSaslError):
        return True
    return False


def check_version(access, version):
    with connect(access) as client:
        assert f"version: {version}-" in client.command(b"srvr")
