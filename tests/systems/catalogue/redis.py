"""The package redis keeps replicated writes through failovers, a replacement, an update, restarts, a power cut and scaling.

The program is installed from an archive, and the client is redis-cli.
"""

import hashlib
import json
import os
import shutil
import tarfile

from cluster import run, step, wait_for
from ports.check import check_packages
from separate_hosts import SeparateHosts

written = {}


def ask(address, *commands):
    """Sends the commands on one connection, and returns the lines of the replies."""
    host, port = address.split(":")
    lines = "".join(f"{command}\n" for command in commands)
    return run("redis-cli", "-h", host, "-p", port, input=lines, env=os.environ | login).splitlines()


def primary():
    """Asks the Sentinels, as a client library does. Returns None until they agree."""
    sentinels = [node["addresses"]["sentinel"] for node in live_nodes()]
    answers = {":".join(ask(sentinel, "sentinel get-master-addr-by-name redis")) for sentinel in sentinels}
    return answers.pop() if len(answers) == 1 else None


def live_nodes():
    return [node for node in cluster.instances("redis.") if node["name"] not in dead]


def primary_node():
    return wait_for("a primary", lambda: {node["address"]: node for node in live_nodes()}.get(primary()))


def write(batch):
    """Writes until all live replicas have acknowledged, and then checks all earlier writes on every live node."""
    entries = {f"{batch}-{number}": f"value-{number}" for number in range(100)}
    replicas = len(live_nodes()) - 1
    commands = [f"set {key} {value}" for key, value in entries.items()] + [f"wait {replicas} 2000"]
    expected = ["OK"] * len(entries) + [str(replicas)]
    wait_for(f"the batch {batch}", lambda: ask(primary_node()["address"], *commands) == expected)
    written.update(entries)
    for node in live_nodes():
        check_data(node)


def check_data(node):
    # A replica refuses to answer while it loads a copy.
    wait_for(f"all data on {node['name']}", lambda: ask(node["address"], f"mget {' '.join(written)}") == [*written.values()])


def sentinels_know(count):
    for node in live_nodes():
        reply = ask(node["addresses"]["sentinel"], "sentinel master redis")
        view = dict(zip(reply[::2], reply[1::2], strict=True))
        if (view["num-other-sentinels"], view["quorum"]) != (str(count - 1), str(count // 2 + 1)):
            return False
    return True


def cut_the_power():
    """One replica misses the last two writes, and the primary's host stays away."""
    global dead
    lost = primary_node()
    ahead, behind = [node for node in live_nodes() if node != lost]
    wait_for("a mark", lambda: all(has_mark(node) for node in (ahead, behind)))
    agents = {node["name"]: cluster.agent_of(node["name"]) for node in live_nodes()}
    cluster.kill_agent_of(behind["name"])
    assert ask(lost["address"], "set late-1 1", "set late-2 2", "wait 1 60000") == ["OK", "OK", "1"]
    written.update({"late-1": "1", "late-2": "2"})
    # WAIT confirms only the receipt. During a slow fsync, Redis postpones its writes to the file.
    wait_for("the replica's file", lambda: "aof_buffer_length:0" in ask(ahead["address"], "info persistence"))
    for node in (ahead, lost):
        agents[node["name"]].kill()
    dead = {lost["name"]}
    for node in (ahead, behind):
        agents[node["name"]].start()
    wait_for("the advice", lambda: "promote" in (cluster.instance(behind["name"])["role"] or ""))
    promote = ["exec", behind["name"], "sh", "redis.sh", "promote"]
    promoted = wait_for("the promotion", lambda: cluster.mesos(*promote), interval=1)
    assert promoted == f"promoted {ahead['address']}\n", promoted
    write("promoted")
    cluster.restart_agent(agents[lost["name"]], lost["name"])
    dead = set()
    cluster.wait_ready("redis")


def has_mark(node):
    return cluster.mesos("exec", node["name"], "sh", "redis.sh", "stored_position").strip() != "unknown"


def open_stacks():
    return [row["name"] for row in json.loads(cluster.mesos("status", "--json"))["attention"] if row["state"] == "open"]


def make_archive():
    """Packs Redis as `make install` lays it out. Debian's redis-check-rdb is the server under another name."""
    archive = cluster.directory / "redis.tar"
    with tarfile.open(archive, "w", dereference=True) as tar:
        tar.add(shutil.which("redis-check-rdb"), "redis/bin/redis-server")
        tar.add(shutil.which("redis-cli"), "redis/bin/redis-cli")
    return archive


with SeparateHosts() as cluster:
    dead = set()
    archive = make_archive()
    checksum = hashlib.sha256(archive.read_bytes()).hexdigest()
    options = {"url": f"file://{archive}", "sha256": checksum, "path": "redis", "down_after": 3000}
    cluster.install("redis", **options)
    login = {"REDISCLI_AUTH": cluster.password("redis")}
    check_packages(cluster, "redis")
    assert len({node["agent"] for node in live_nodes()}) == 3
    (executable,) = [line for line in ask(primary_node()["address"], "info server") if line.startswith("executable:")]
    assert executable.startswith("executable:/var/lib/mesos/"), executable
    write("installed")

    lost = primary_node()["name"]
    agent = cluster.kill_agent_of(lost)
    dead = {lost}
    write("failed-over")
    cluster.restart_agent(agent, lost)
    dead = set()
    write("returned")
    wait_for("the probes", lambda: sorted(str(node["role"]) for node in live_nodes()) == ["primary", "replica", "replica"])

    lost = primary_node()["name"]
    agent = cluster.kill_agent_of(lost)
    cluster.replace(lost)
    assert cluster.agent_of(lost) is not agent
    write("replaced")
    wait_for("the Sentinels to count the replacement once", lambda: sentinels_know(3))
    agent.start()

    cluster.update("redis", config={"maxclients": 777})
    write("updated")
    for node in live_nodes():
        assert ask(node["address"], "config get maxclients") == ["maxclients", "777"]

    step("stop all nodes")
    cluster.mesos("service", "down", "redis", "--wait")
    cluster.install("redis", **options)
    write("restarted")

    cut_the_power()

    cluster.scale("redis", 4)
    wait_for("four Sentinels", lambda: sentinels_know(4))
    write("grown")
    cluster.scale("redis", 1)
    wait_for("one Sentinel", lambda: sentinels_know(1))
    write("shrunk")

    step("without auth, the status names the stack")
    assert not open_stacks()
    cluster.mesos("service", "down", "redis", "--wait")
    cluster.update("redis", auth=False)
    login = {}
    check_data(primary_node())
    assert open_stacks() == ["redis"]
    assert "--set auth=true" in cluster.mesos("status", "redis", "--check")
