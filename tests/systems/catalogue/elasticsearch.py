"""Elasticsearch keeps every acknowledged document through a crash, an update, a replacement and scaling."""

import json

from cluster import run, step, wait_for
from mirror import use_mirror
from ports.check import check_packages
from separate_hosts import SeparateHosts

written = set()


def request(instance, method, path, *documents):
    url = f"http://{cluster.instance(instance)['address']}/{path}"
    body = "".join(json.dumps(document) + "\n" for document in documents)
    options = ["-H", "Content-Type: application/json", "--data-binary", "@-"] if body else []
    return json.loads(run("curl", "-sS", "--fail-with-body", "--noproxy", "*", "-X", method, *options, url, input=body))


def write(instance, index="items", known=written):
    keys = [str(key) for key in range(len(known), len(known) + 100)]
    lines = [line for key in keys for line in ({"index": {"_id": key}}, {"text": f"item {key}"})]
    wait_for("an acknowledged write", lambda: not request(instance, "POST", f"{index}/_bulk", *lines)["errors"])
    known.update(keys)


def check(instance, index="items", known=written):
    request(instance, "POST", f"{index}/_refresh")
    hits = request(instance, "GET", f"{index}/_search?q=text:item&size=10000")["hits"]["hits"]
    found = {hit["_id"] for hit in hits}
    assert found == known, f"{index} lacks {sorted(known - found)}"
    step(f"all {len(found)} documents of {index} are there")


def wait_green(nodes):
    path = f"_cluster/health?wait_for_status=green&wait_for_nodes={nodes}&wait_for_no_relocating_shards=true"
    wait_for(f"a green cluster of {nodes}", lambda: request("elasticsearch.node-0", "GET", path))


def shards_on(node, index):
    shards = request("elasticsearch.node-0", "GET", f"_cat/shards/{index}?format=json")
    return [shard for shard in shards if shard["node"] == node]


class LoopbackHosts(SeparateHosts):
    """On other addresses, Elasticsearch demands kernel limits that a test cannot raise from inside its namespaces."""

    IP = "127.1.0.254"


cluster = LoopbackHosts(agents=5, before_start=use_mirror)
for agent in cluster.agents:
    agent.flags.remove("--no-switch_user")
with cluster:
    # The disk that holds the test may be nearly full.
    config = {"cluster.routing.allocation.disk.threshold_enabled": "false"}
    options = {"nodes": 3, "mem": 1536, "java_options": "-XX:TieredStopAtLevel=1 -Xverify:none", "config": config}
    cluster.install("elasticsearch", "--user=nobody", **options)
    check_packages(cluster, "elasticsearch")
    wait_green(3)
    settings = {"number_of_shards": 3, "number_of_replicas": 1, "unassigned.node_left.delayed_timeout": "20s"}
    request("elasticsearch.node-0", "PUT", "items", {"settings": settings})
    wait_green(3)
    write("elasticsearch.node-0")

    master = cluster.with_role("elasticsearch.", "master")["name"]
    survivor = next(instance["name"] for instance in cluster.instances() if instance["name"] != master)
    agent = cluster.kill_agent_of(master)
    write(survivor)
    cluster.restart_agent(agent, master)
    check(master)

    cluster.move(*(f"elasticsearch.node-{index}" for index in range(3)))
    wait_green(3)
    check(master)

    cluster.update("elasticsearch", config={"node.attr.tier": "hot"})
    nodes = request(master, "GET", "_nodes/settings")["nodes"].values()
    assert [node["attributes"]["tier"] for node in nodes] == ["hot"] * 3, nodes
    wait_green(3)

    # This node founded the cluster, and its replacement must not found another.
    cluster.kill_agent_of("elasticsearch.node-0")
    write("elasticsearch.node-1")
    cluster.replace("elasticsearch.node-0")
    wait_green(3)
    check("elasticsearch.node-0")

    # Without replicas, documents survive scaling only if their shards are moved.
    cluster.scale("elasticsearch", 4)
    request("elasticsearch.node-3", "PUT", "single", {"settings": {"number_of_shards": 8, "number_of_replicas": 0}})
    single = set()
    write("elasticsearch.node-3", "single", single)
    wait_for("shards on the new node", lambda: shards_on("node-3", "single"))
    cluster.scale("elasticsearch", 3)
    wait_green(3)
    check("elasticsearch.node-0", "single", single)

    step("refuse to scale below an index's copies")
    request("elasticsearch.node-0", "PUT", "items/_settings", {"number_of_replicas": 2})
    wait_green(3)
    cluster.mesos("service", "scale", "elasticsearch", 2, "--detach")
    wait_for("the refusal", lambda: "shards of items to move" in (cluster.instance("elasticsearch.node-2")["message"] or ""))
    cluster.scale("elasticsearch", 3)
    wait_for("shards to return", lambda: shards_on("node-2", "single"))
    wait_green(3)
    check("elasticsearch.node-2")
    check("elasticsearch.node-2", "single", single)
