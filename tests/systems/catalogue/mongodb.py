"""The package mongodb keeps majority writes through the loss of a primary, a replacement, an update and scaling.

The client is PyMongo.
"""

from cluster import wait_for
from ports.check import check_packages
from pymongo import MongoClient
from pymongo.errors import PyMongoError
from separate_hosts import SeparateHosts

written = {}


def members():
    return cluster.instances("mongodb.")


def connect(member):
    return MongoClient(member["address"], directConnection=True, readPreference="secondaryPreferred", **login)


def write(batch, without=None):
    """Writes through the replica set, and checks all earlier writes on each member."""
    entries = {f"{batch}-{number}": number for number in range(50)}
    with MongoClient([member["address"] for member in members()], replicaSet="mongodb", w="majority", **login) as client:
        for key, value in entries.items():

            def store(key=key, value=value):
                return client.test.entries.replace_one({"_id": key}, {"value": value}, upsert=True).acknowledged

            wait_for(f"writing {key}", store, ignore=PyMongoError)
    written.update(entries)
    for member in members():
        if member["name"] != without:
            wait_for(f"all data on {member['name']}", lambda member=member: read(member) == written, ignore=PyMongoError)


def read(member):
    with connect(member) as client:
        return {entry["_id"]: entry["value"] for entry in client.test.entries.find()}


def check_members(count):
    """The voters are exactly the instances."""
    with MongoClient([member["address"] for member in members()], replicaSet="mongodb", **login) as client:
        status = client.admin.command("replSetGetStatus")
    assert sorted(member["name"] for member in status["members"]) == sorted(member["address"] for member in members())
    assert status["votingMembersCount"] == count, status


with SeparateHosts() as cluster:
    cluster.install("mongodb", parameters={"shutdownTimeoutMillisForSignaledShutdown": 1000})
    login = {"username": "admin", "password": cluster.password("mongodb")}
    check_packages(cluster, "mongodb")
    check_members(3)
    write("installed")

    lost = cluster.with_role("mongodb.", "primary")["name"]
    agent = cluster.kill_agent_of(lost)
    write("failed-over", without=lost)
    cluster.restart_agent(agent, lost)
    write("returned")
    wait_for("the probes", lambda: sorted(str(each["role"]) for each in members()) == ["primary", "secondary", "secondary"])

    # This one began the replica set, and its replacement must not begin another.
    agent = cluster.kill_agent_of("mongodb.member-0")
    cluster.replace("mongodb.member-0")
    check_members(3)
    write("replaced")
    agent.start()

    cluster.update("mongodb", config={"operationProfiling.slowOpThresholdMs": 777})
    write("updated")
    for member in members():
        with connect(member) as client:
            assert client.test.command("profile", -1)["slowms"] == 777

    tasks = [member["task"] for member in members()]
    cluster.scale("mongodb", 4)
    check_members(4)
    write("grown")
    cluster.scale("mongodb", 1)
    check_members(1)
    write("shrunk")
    assert members()[0]["task"] == tasks[0], "scaling has restarted a member"
    # It finds its old volume.
    cluster.scale("mongodb", 2)
    check_members(2)
    write("grown-again")
