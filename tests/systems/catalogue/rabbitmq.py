"""The package rabbitmq keeps confirmed messages through the loss of a node, a replacement, an update and scaling.

The client is pika.
"""

import base64
import json
import re
import urllib.request
from contextlib import contextmanager

import pika
from cluster import step, wait_for
from pika.exceptions import AMQPError
from ports.check import check_packages
from separate_hosts import SeparateHosts

PASSWORD = "two words"
written = set()


def nodes():
    return cluster.instances("rabbitmq.")


def message_of(name):
    return cluster.instance(name)["message"] or ""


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


def first_of_stream(node, stream):
    with channel_to(node) as channel:
        channel.basic_qos(prefetch_count=1)
        return next(channel.consume(stream, arguments={"x-stream-offset": "first"}, inactivity_timeout=10))[2]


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


with SeparateHosts() as cluster:
    cluster.mesos("secret", "put", "services/password", input=PASSWORD)
    cluster.mesos("secret", "put", "services/cookie", input="COOKIEOFTHETEST")
    cluster.install("rabbitmq", password_secret="services/password", cookie_secret="services/cookie")
    check_packages(cluster, "rabbitmq")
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
    publish(nodes()[3], [b"only replica"], "single", {"x-queue-type": "quorum", "x-quorum-initial-group-size": 1})
    publish(nodes()[3], [b"only replica"], "stream", {"x-queue-type": "stream", "x-initial-cluster-size": 1})
    cluster.mesos("service", "scale", "rabbitmq", 3, "--detach")
    wait_for("the refusal", lambda: "unreplicated" in message_of("rabbitmq.node-3"))
    assert consume(nodes()[0], "unreplicated") == {b"only copy"}
    for queue in ("single", "stream"):
        pattern = rf'only this node has .*"{queue}".* run (.*) with mesos exec'
        advice = wait_for("the refusal", lambda pattern=pattern: re.search(pattern, message_of("rabbitmq.node-3")))
        cluster.mesos("exec", "rabbitmq.node-3", "--", "sh", *advice.group(1).replace("NAME", queue).split())
    cluster.wait_ready("rabbitmq")
    assert consume(nodes()[0], "single") == {b"only replica"}
    assert wait_for("the stream", lambda: first_of_stream(nodes()[0], "stream"), ignore=AMQPError) == b"only replica"
    with channel_to(nodes()[0]) as channel:
        channel.queue_delete("single")
        channel.queue_delete("stream")

    # Only the replacement is left, so it has received all messages from the others.
    cluster.scale("rabbitmq", 1)
    check_members(1)
    write("shrunk", nodes()[0])
    # It finds its old volume.
    cluster.scale("rabbitmq", 2)
    check_members(2)
    assert consume(nodes()[1], "test") == written
