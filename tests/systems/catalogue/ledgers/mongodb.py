"""The ledger is a collection. The client is PyMongo."""

from pymongo import MongoClient
from pymongo.errors import OperationFailure, PyMongoError

OLD, NEW = "8.0.23", "8.3.7"
COUNT = "members"
OPTIONS = {}
COPIES_VOLUMES = False
ERRORS = (PyMongoError,)
UNAUTHORIZED, AUTHENTICATION_FAILED = 13, 18


def connect(access):
    tls = {"tlsCAFile": access.ca} if access.ca else {}
    login = {"username": access.user, "password": access.password}
    return MongoClient(access.endpoints, replicaSet=access.stack, w="majority", timeoutMS=10_000, **login, **tls)


def write(access, numbers):
    with connect(access) as client:
        client.shop.ledger.insert_many([{"_id": number} for number in numbers])


def read(access):
    with connect(access) as client:
        return {document["_id"] for document in client.shop.ledger.find()}


def is_refused(access):
    try:
        read(access)
    except OperationFailure as error:
        return error.code in (UNAUTHORIZED, AUTHENTICATION_FAILED)
    return False


def check_version(access, version):
    with connect(access) as client:
        assert client.server_info()["version"] == version
        reply = client.admin.command("getParameter", featureCompatibilityVersion=1)
        assert reply["featureCompatibilityVersion"] == {"version": version.rpartition(".")[0]}, reply
