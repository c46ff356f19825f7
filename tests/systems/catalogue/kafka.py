"""Kafka loses no acknowledged message through a crash, a change of its configuration, a replacement and scaling."""

import itertools
import json
import os
import threading

from cluster import Failed, run, step, wait_for
from ports.check import check_packages
from separate_hosts import SeparateHosts

TOPIC = "load"
PARTITIONS = 6


class Producer(threading.Thread):
    """Sends numbered messages in batches. kcat succeeds only if Kafka has acknowledged the whole batch."""

    def __init__(self, brokers):
        super().__init__(daemon=True)
        self.brokers = brokers
        self.acknowledged = []
        self.stopping = threading.Event()
        self.start()

    def run(self):
        for first in itertools.count(step=50):
            if self.stopping.wait(0.5):
                return
            batch = [str(number) for number in range(first, first + 50)]
            # The keys spread each batch over the partitions.
            lines = "".join(f"{number}:{number}\n" for number in batch)
            options = ["-K:", "-Xacks=all", "-Xmessage.timeout.ms=20000"]
            try:
                kcat(self.brokers, "-P", "-t", TOPIC, *options, input=lines)
            except Failed:
                continue
            self.acknowledged += batch

    def check(self):
        """Waits for more acknowledgements, and then reads back every acknowledged message."""
        before = len(self.acknowledged)
        wait_for("more acknowledged messages", lambda: len(self.acknowledged) >= before + 100)
        expected = set(self.acknowledged)
        lost = expected - set(consume(self.brokers, TOPIC))
        assert not lost, f"{len(lost)} of {len(expected)} acknowledged messages are lost, such as {min(lost)}"
        step(f"all {len(expected)} acknowledged messages are there")


def kcat(brokers, *arguments, **others):
    login = ["security.protocol=SASL_PLAINTEXT", "sasl.mechanism=PLAIN", "sasl.username=admin", f"sasl.password={password}"]
    return run("kcat", "-b", brokers, *(f"-X{setting}" for setting in login), *arguments, **others)


def consume(brokers, topic):
    return kcat(brokers, "-C", "-t", topic, "-o", "beginning", "-e", "-q").split()


def partitions(brokers):
    """For each partition, the ids of its replicas and of those that are in sync."""
    (topic,) = json.loads(kcat(brokers, "-L", "-J", "-t", TOPIC))["topics"]
    assert len(topic["partitions"]) == PARTITIONS, topic
    return [[{node["id"] for node in partition[key]} for key in ("replicas", "isrs")] for partition in topic["partitions"]]


def wait_in_sync(brokers, nodes):
    wait_for(f"brokers {nodes} to hold every partition", lambda: partitions(brokers) == [[nodes, nodes]] * PARTITIONS)


def tool(*arguments):
    return cluster.mesos("exec", "kafka.broker-1", "--", "sh", "kafka.sh", "tool", *arguments)


def voters():
    """The directory id of each controller that votes."""
    table = tool("kafka-metadata-quorum.sh", "describe", "--replication")
    rows = [line.split() for line in table.splitlines()]
    return sorted((int(row[0]), row[1]) for row in rows if row[-1] in ("Leader", "Follower"))


def controller(cluster):
    return cluster.with_role("kafka.", "controller")["name"]


def endpoints(cluster):
    return ",".join(cluster.endpoints("kafka"))


with SeparateHosts(agents=5) as cluster:
    fast_start = "-XX:+UseSerialGC -XX:TieredStopAtLevel=1"
    cluster.install("kafka", path=os.environ["KAFKA_HOME"], brokers=3, mem=768, java_options=fast_start)
    password = cluster.password("kafka")
    check_packages(cluster, "kafka")
    brokers = endpoints(cluster)
    kcat(brokers, "-P", "-t", "demo", input="hello\n")
    assert consume(brokers, "demo") == ["hello"]
    first_voters = voters()
    assert [node for node, _ in first_voters] == [0, 1, 2], first_voters

    tool("kafka-topics.sh", "--create", "--topic", TOPIC, "--partitions", PARTITIONS)
    producer = Producer(brokers)
    producer.check()

    victim = controller(cluster)
    agent = cluster.kill_agent_of(victim)
    producer.check()
    cluster.restart_agent(agent, victim)

    step("change the configuration")
    large = "x" * 1_500_000
    send_large = [brokers, "-P", "-t", "demo", "-Xmessage.max.bytes=3000000"]
    try:
        kcat(*send_large, input=large)
    except Failed as error:
        assert "Message size too large" in str(error), error
    else:
        raise AssertionError("the default configuration accepts a large message")
    tasks = {instance["task"] for instance in cluster.instances()}
    settings = ["--set", "config.message.max.bytes=2000000", "--set", "config.metadata.max.idle.interval.ms=0"]
    cluster.mesos("package", "upgrade", "kafka", *settings, "--wait", timeout=900)
    assert tasks.isdisjoint(instance["task"] for instance in cluster.instances())
    kcat(*send_large, input=large)
    assert consume(brokers, "demo") == ["hello", large]
    producer.check()

    # This broker founded the quorum, and its replacement must not found another.
    cluster.kill_agent_of("kafka.broker-0")
    survivors = [cluster.instance(f"kafka.broker-{index}") for index in (1, 2)]
    cluster.replace("kafka.broker-0")
    assert all(cluster.instance(before["name"])["task"] == before["task"] for before in survivors)
    brokers = producer.brokers = endpoints(cluster)
    wait_in_sync(brokers, {0, 1, 2})
    new_voters = voters()
    assert [node for node, _ in new_voters] == [0, 1, 2], new_voters
    assert new_voters[0] != first_voters[0]
    producer.check()

    cluster.scale("kafka", 4)
    assert len(cluster.endpoints("kafka")) == 4
    tool("kafka-topics.sh", "--create", "--topic", "single", "--replica-assignment", "3")
    kcat(brokers, "-P", "-t", "single", input="only-on-broker-3\n")
    cluster.scale("kafka", 3)
    assert consume(brokers, "single") == ["only-on-broker-3"]

    step("refuse to scale below the topics' replication factor")
    cluster.mesos("service", "scale", "kafka", 2, "--detach")
    wait_for("the refusal", lambda: "more replicas than brokers" in (cluster.instance("kafka.broker-2")["message"] or ""))
    cluster.scale("kafka", 3)
    wait_in_sync(brokers, {0, 1, 2})
    producer.check()
    producer.stopping.set()
    producer.join()
