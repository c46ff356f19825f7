"""The event service on real Kafka: every acknowledged event is read once and in order, through crashes and updates."""

import base64
import os
import signal
import ssl
import sys
import threading
import time

from cluster import PROGRAM, ROOT, Failed, get_json, run, step, wait_for
from ports.check import check_packages
from separate_hosts import WITHOUT_KEY, SeparateHosts

sys.path.append(str(ROOT / "frameworks/events/python"))
from mesos_events import Client, Error  # noqa: E402

PARTITIONS = 3


class Load:
    """A writer and a reader for each partition."""

    def __init__(self, client):
        self.acknowledged = [0] * PARTITIONS
        self.read = [[] for _ in range(PARTITIONS)]
        self.errors = []
        for partition in range(PARTITIONS):
            self.start(self.write, partition, client.writer("load", partition=partition))
            self.start(self.follow, partition, client.reader("load", partition))

    def start(self, work, *arguments):
        def guarded():
            try:
                work(*arguments)
            except Exception as error:
                self.errors.append(error)

        threading.Thread(target=guarded, daemon=True).start()

    def write(self, partition, writer):
        while True:
            first = self.acknowledged[partition]
            for start in range(first, first + 60, 20):
                writer.write([b"plain %d" % number for number in range(start, start + 20)])
                time.sleep(0.1)
            writer.acknowledge()
            self.acknowledged[partition] += 60

    def follow(self, partition, reader):
        while True:
            self.read[partition] += [int(event.data.split()[1]) for event in reader.read(wait=2)]
            time.sleep(0.2)

    def check(self):
        """Waits for further acknowledgements, and until those events have been read."""
        goals = [count + 120 for count in self.acknowledged]

        def has_caught_up():
            assert not self.errors, self.errors
            counts = zip(goals, self.acknowledged, map(len, self.read), strict=True)
            return all(goal <= min(acknowledged, read) for goal, acknowledged, read in counts)

        wait_for("more events", has_caught_up)
        for numbers in map(list, self.read):
            assert numbers == list(range(len(numbers))), "events were lost, reordered or read twice"
        step(f"{sum(map(len, self.read))} events were read once and in order")


def kill(cluster, instance, pattern):
    """Sends SIGKILL to the process whose command line matches and that belongs to the instance's task."""
    step(f"kill -9 {instance}")
    task = cluster.instance(instance)["task"]
    (pid,) = [pid for pid in run("pgrep", "-f", pattern).split() if task in os.readlink(f"/proc/{pid}/cwd")]
    os.kill(int(pid), signal.SIGKILL)
    return task


def wait_for_replacement(cluster, instance, task):
    wait_for(f"a new {instance}", lambda: (now := cluster.instance(instance))["task"] != task and now["state"] == "ready")


def refusal(call):
    try:
        call()
    except (Error, Failed) as error:
        return str(error)
    raise AssertionError("the call was not refused")


def put_key(cluster, name):
    cluster.mesos("secret", "put", name, input=base64.b64encode(os.urandom(32)).decode() + "\n")


def kcat(cluster):
    """The start of a command that logs in to Kafka."""
    login = ["security.protocol=SASL_PLAINTEXT", "sasl.mechanism=PLAIN", "sasl.username=admin"]
    login.append(f"sasl.password={cluster.password('kafka')}")
    return ["kcat", "-b", ",".join(cluster.endpoints("kafka")), *(f"-X{setting}" for setting in login)]


def check_kafka_settings(cluster, client):
    def tool(*arguments):
        return cluster.mesos("exec", "kafka.broker-0", "--", "sh", "kafka.sh", "tool", *arguments)

    def topics(*arguments):
        return tool("kafka-topics.sh", *arguments)

    def publish(writer, size):
        writer.write([b"x" * size])
        writer.acknowledge()

    step("a compacted topic, and an oversized batch")
    cluster.mesos("grant", "ada", "writer", "--topic=odd*")
    for topic, setting, status in ("odd1", "cleanup.policy=compact", 422), ("odd2", "max.message.bytes=1000", 413):
        topics("--create", "--topic", topic, "--config", setting)
        try:
            publish(client.writer(topic), 2000)
            raise AssertionError(f"{topic} took the event")
        except Error as error:
            assert error.status == status and setting.split("=")[0] in str(error), error

    step("throttled writes are stored once")
    quota = ["kafka-configs.sh", "--alter", "--entity-type", "clients", "--entity-name", "mesos-events"]
    tool(*quota, "--add-config", "producer_byte_rate=10000")
    writer = client.writer("odd3", partition=0)
    started = time.monotonic()
    for size in 150_000, 10, 10:
        publish(writer, size)
    assert time.monotonic() - started > 3, "the quota had no effect"
    tool(*quota, "--delete-config", "producer_byte_rate")
    assert run(*kcat(cluster), "-C", "-t", "odd3", "-e", "-q", "-f", "%o ").split() == ["0", "1", "2"]

    step("a deleted topic stays deleted")
    topics("--delete", "--topic", "odd3")
    assert "there is no topic odd3" in refusal(lambda: publish(writer, 10))
    assert "odd3" not in topics("--list")


with SeparateHosts(agents=4) as cluster:
    for user, *rights in ("ada",), ("bob", "--role=ops"):
        cluster.mesos("user", "add", user, *rights, "--password-file=-", input=f"{user}-password")
    cluster.mesos("grant", "ada", "writer", "--topic=load")
    cluster.mesos("grant", "ada", "reader", "--topic=lo*")
    cluster.mesos("grant", "bob", "reader", "--topic=demo")
    assert "not a topic" in refusal(lambda: cluster.mesos("grant", "bob", "reader", "--topic=a*b"))

    program, pem = cluster.directory / "program", cluster.directory / "tls.pem"
    (program / "bin").mkdir(parents=True)
    (program / "bin/mesos").symlink_to(PROGRAM)
    names = ["-subj", "/CN=events", "-addext", "subjectAltName=" + ",".join(f"IP:{agent.ip}" for agent in cluster.agents)]
    run("openssl", "req", "-x509", "-newkey", "rsa:2048", "-nodes", *names, "-keyout", pem, "-out", pem)
    cluster.mesos("secret", "put", "services/tls", "--file", pem)
    put_key(cluster, "services/events-key")
    fast_start = "-XX:+UseSerialGC -XX:TieredStopAtLevel=1"
    cluster.install("kafka", path=os.environ["KAFKA_HOME"], brokers=3, mem=768, java_options=fast_start)
    cluster.install("events", path=program, **cluster.enrol("events"), tls_secret="services/tls", partitions=PARTITIONS)
    check_packages(cluster, "kafka", "events")

    step("publish and tail")
    cluster.mesos("events", "publish", "demo", input="one\r\ntwo\nthree")
    assert cluster.mesos("events", "tail", "demo", "--no-follow") == "one\ntwo\nthree\n"
    assert cluster.mesos("events", "tail", "demo", "--no-follow", "-n1") == "three\n"
    assert "there is no topic dmeo" in refusal(lambda: cluster.mesos("events", "tail", "dmeo"))

    step("grants")
    context = ssl.create_default_context(cafile=pem)
    os.environ["no_proxy"] = "*"
    urls = [f"https://{address}" for address in cluster.endpoints("events.api")]
    ada, bob = (Client(urls, (user, f"{user}-password"), context, retry_for=240) for user in ("ada", "bob"))
    assert "mesos grant bob writer --topic 'demo'" in refusal(lambda: bob.writer("demo"))
    assert "401" in refusal(lambda: Client(urls, context=context).reader("demo"))
    reader = bob.reader("demo")
    assert "mesos grant ada reader" in refusal(lambda: ada.call("read", cookie=reader.cookie))
    environment = {"HOME": str(cluster.directory / "bob"), "MESOS_CONFIG_ROOT": "/nonexistent", **WITHOUT_KEY}
    os.mkdir(environment["HOME"])
    login = ["--user=bob", "--password-file=-", f"--fingerprint={cluster.fingerprint()}"]
    cluster.mesos("login", cluster.master_list, *login, input="bob-password", env=environment)
    nodes = "--events=" + ",".join(cluster.endpoints("events.api"))
    assert cluster.mesos("events", "tail", "demo", "--no-follow", nodes, env=environment) == "one\ntwo\nthree\n"
    assert "not authorized" in refusal(lambda: cluster.mesos("events", "publish", "demo", nodes, input="x", env=environment))
    cluster.mesos("revoke", "bob", "reader", "--topic=demo")
    wait_for("the revocation", lambda: refusal(lambda: reader.read(wait=0)), ignore=(AssertionError,))

    check_kafka_settings(cluster, ada)

    step("a member's node cannot pose as a back end")
    token = cluster.mesos("cluster", "token", "--role=framework", "--principal=bob").strip()
    flags = [f"--ip={cluster.IP}", "--port=7200", f"--join_token={token}", f"--payload_key={'k' * 32}"]
    flags.append("--backends=" + ",".join(cluster.endpoints("events.backend")))
    cluster.spawn("rogue", PROGRAM, "events", "api", *flags, env=WITHOUT_KEY)
    wait_for("its start", lambda: get_json(f"http://{cluster.IP}:7200/events/openapi.json")["paths"]["/events/v1/write"])

    def follow_endpoints():
        """Does what a load balancer would."""
        while True:
            try:
                ready = [each for each in cluster.instances("events.api") if each["state"] == "ready"]
                ada.urls = [f"https://{each['address']}" for each in ready] or ada.urls
            except OSError:
                pass
            time.sleep(1)

    threading.Thread(target=follow_endpoints, daemon=True).start()
    load = Load(ada)
    load.check()
    assert "knows no back end" in run("curl", "-s", "--noproxy", "*", f"http://{cluster.IP}:7200/events/ready")
    stored = run("sh", "-c", """"$@" -C -t load -o beginning -c 100 -q | tr -cd '[:alnum:] '""", "sh", *kcat(cluster))
    assert len(stored) > 1000 and "plain" not in stored
    backends = cluster.endpoints("events.backend")
    metrics = [get_json(f"http://{address}/metrics/snapshot", cluster.headers) for address in backends]
    assert sum(name.startswith("events/lag/load-") for each in metrics for name in each) == 2 * PARTITIONS, metrics

    for instance, pattern in [
        ("events.api-0", "^mesos events api"),
        ("events.backend-0", "^mesos events backend"),
        ("kafka.broker-0", "^java.*kafka.Kafka"),
    ]:
        task = kill(cluster, instance, pattern)
        load.check()
        wait_for_replacement(cluster, instance, task)
    agent = cluster.kill_agent_of("events.backend-1")
    load.check()
    agent.start()
    cluster.wait_ready("kafka")
    cluster.wait_ready("events")

    step("replace every back end, and rotate the key")
    cluster.mesos("service", "restart", "events.backend", "--wait")
    load.check()
    put_key(cluster, "services/new-key")
    cluster.update("events", other_keys_secret="services/new-key")
    cluster.update("events", key_secret="services/new-key", other_keys_secret="services/events-key")
    load.check()
    for count in 1, 3:
        cluster.scale("events.backend", count)
        load.check()

    step("read everything again")
    acknowledged = sum(load.acknowledged)
    lines = cluster.mesos("events", "tail", "load", "--all", "--no-follow").splitlines()
    assert len(lines) >= acknowledged and lines.count("plain 0") == PARTITIONS
