"""The package rabbitmq keeps confirmed messages through the loss of a node, a replacement, an update and scaling.

The client is pika.
"""

import base64
import json
import urllib.request
from contextlib import contextmanager

import pika
from cluster import Cluster, step, wait_for
from pika.exceptions import AMQPError

PASSWORD = "two words"
written = set()


def nodes():
    return cluster.instances("rabbitmq.")


@contextmanager
def channel_to(node):
    host, port = node["address"].split(":")
    parameters = pika.ConnectionParameters(host, int(port), credentials=pika.PlainCredentials("guest", PASSWORD))
    with pika.BlockingConnection(parameters) as connection:
        yield connection.channel()


def publish(node, bodies, queue="test", arguments=None):
    def attempt():
        with channel_to(node) as channel:
            channel.confirm_delivery()
            channel.queue_declare(queue, durable=True, arguments=arguments)
            for body in bodies:
                channel.basic_publish("", queue, body, pika.BasicProperties(delivery_mode=2), mandatory=True)
        return True

    wait_for(f"publishing through {node['name']}", attempt, ignore=AMQPError)


def write(batch, node):
    bodies = {f"{batch}-{number}".encode() for number in range(50)}
    publish(node, bodies)
    written.update(bodies)


def consume(node, queue):
    bodies = set()
    with channel_to(node) as channel:
        while (body := channel.basic_get(queue, auto_ack=True)[2]) is not None:
            bodies.add(body)
    return bodies


def management(node, path):
    login = base64.b64encode(f"guest:{PASSWORD}".encode()).decode()
    request = urllib.request.Request(f"http://{node['addresses']['management']}/api/{path}")
    request.add_header("Authorization", f"Basic {login}")
    with urllib.request.build_opener(urllib.request.ProxyHandler({})).open(request, timeout=60) as response:
        return json.load(response)


def check_members(count):
    """The cluster and the queue have exactly the instances as members."""

    def ports(names):
        return sorted(name.split("@")[0].rsplit("-", 1)[1] for name in names)

    def matches():
        cluster_members = [node["name"] for node in management(nodes()[0], "nodes")]
        return ports(cluster_members) == ports(management(nodes()[0], "queues/%2F/test").get("members", [])) == expected

    expected = sorted(node["addresses"]["distribution"].split(":")[1] for node in nodes())
    assert len(expected) == count
    wait_for(f"{count} members", matches)


with Cluster() as cluster:
    cluster.mesos("secret", "put", "services/password", input=PASSWORD)
    cluster.mesos("secret", "put", "services/cookie", input="COOKIEOFTHETEST")
    cluster.install("rabbitmq", password_secret="services/password", cookie_secret="services/cookie")
    write("installed", nodes()[0])
    check_members(3)

    # This node leads the queue.
    agent = cluster.kill_agent_of("rabbitmq.node-0")
    write("failed-over", nodes()[1])
    cluster.restart_agent(agent, "rabbitmq.node-0")
    write("returned", nodes()[0])

    # It began the cluster, and its replacement must not begin another.
    agent = cluster.kill_agent_of("rabbitmq.node-0")
    cluster.replace("rabbitmq.node-0")
    check_members(3)
    write("replaced", nodes()[0])
    agent.start()

    cluster.update("rabbitmq", config={"channel_max": 77})
    write("updated", nodes()[2])
    for node in nodes():
        with channel_to(node) as channel:
            assert channel.connection._impl.params.channel_max == 77

    cluster.scale("rabbitmq", 4)
    check_members(4)
    write("grown", nodes()[3])

    step("a node stays while it has the only copy of a message")
    publish(nodes()[3], [b"only copy"], "unreplicated", {"x-queue-type": "classic"})
    cluster.mesos("service", "scale", "rabbitmq", 3)
    wait_for("the refusal", lambda: "unreplicated" in (cluster.instance("rabbitmq.node-3")["message"] or ""))
    assert consume(nodes()[0], "unreplicated") == {b"only copy"}

    # Only the replacement is left, so it has received all messages from the others.
    cluster.scale("rabbitmq", 1)
    check_members(1)
    write("shrunk", nodes()[0])
    # It finds its old volume.
    cluster.scale("rabbitmq", 2)
    check_members(2)
    assert consume(nodes()[1], "test") == written
