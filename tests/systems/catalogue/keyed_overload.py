"""Keyed programs accept more work than they can do at once, and finish all of it exactly once.

One post fans out to KEYED_FOLLOWERS keys while instances are killed, and messages that crash or block their instances are
parked. Then the example `shop` takes checkouts for SHOP_SECONDS, faster than its payment service charges them. The programs
are in tests/bank/src/overload.rs.
"""

import json
import os
import signal
import threading
import time
from collections import Counter
from concurrent.futures import ThreadPoolExecutor
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

from cluster import MASTER, PROGRAM, Cluster, run, step, wait_for

FOLLOWERS = int(os.environ.get("KEYED_FOLLOWERS", "100000"))
SHOP_SECONDS = int(os.environ.get("SHOP_SECONDS", "60"))
KILLS = 5
# Even a busy machine must take orders much faster.
CHARGES_PER_SECOND = 5
ARTICLES = 20
STOCK = 10**6
LONG = 3000
OVERLOAD = PROGRAM.parent / "keyed-overload"

# By the id of each charge, its order.
charges = {}
is_slow = True
cashier = threading.Lock()


class Payments(BaseHTTPRequestHandler):
    protocol_version = "HTTP/1.1"

    def do_POST(self):
        body = json.loads(self.rfile.read(int(self.headers["Content-Length"])))
        charge, order = body["id"], body["order_id"]
        with cashier:
            if is_slow:
                time.sleep(1 / CHARGES_PER_SECOND)
            charges[charge] = order
        self.send_response(200)
        self.send_header("Content-Length", "0")
        self.end_headers()

    def log_message(self, *_):
        pass


class PaymentServer(ThreadingHTTPServer):
    request_queue_size = 512


def client(*arguments):
    environment = cluster.environment({"MESOS_MASTER": MASTER})
    return run(OVERLOAD, *arguments, cwd=cluster.directory, env=environment, timeout=LONG)


def deploy(name, program, env):
    node = {"command": f"exec {program}", "keyed": True, "instances": 3, "mem": 512, "volume": 4096, "env": env}
    (cluster.directory / "stack.yaml").write_text(json.dumps({"name": name, "services": {"node": node}}))
    cluster.mesos("service", "up", "stack.yaml", "--wait")


def partitions(stack):
    types = json.loads(cluster.mesos("partitions", stack, "--json"))["types"]
    return [partition for keyed in types for partition in keyed["partitions"]]


def reached_followers():
    return sum(partition["keys"] for partition in partitions("feed"))


def has_all_replicas():
    replicas = [replica for partition in partitions("feed") for replica in partition["replicas"]]
    return sum(replica["voter"] and replica["reachable"] for replica in replicas) == 3 * 8


def fan_out():
    step(f"post to {FOLLOWERS} followers")
    deploy("feed", OVERLOAD, {})
    client("post", FOLLOWERS)
    for kill in range(KILLS):
        due = FOLLOWERS * kill // (2 * KILLS) + 1
        wait_for("deliveries", lambda due=due: reached_followers() >= due and has_all_replicas(), timeout=LONG, interval=1)
        reached = reached_followers()
        assert kill > 0 or reached < FOLLOWERS
        step(f"  kill an instance after {reached}")
        pids = sorted(map(int, run("pgrep", "-x", "keyed-overload").split()))
        os.kill(pids[0], signal.SIGKILL)
        time.sleep(2)
    wait_for("all followers", lambda: reached_followers() == FOLLOWERS, timeout=LONG, interval=2)
    step("  count")
    # Keys that have only stored messages are listed too, with the size 0.
    wait_for("empty boxes", lambda: list(json.loads(client("count"))["keys_by_size"].values()) == [FOLLOWERS], timeout=LONG)
    assert len(json.loads(cluster.mesos("keys", "show", "feed/user", "0", "--json"))["events"]) == 1


def poison(kind):
    step(f"send a message that takes its instance down: {kind}")
    client("poison", kind)
    parked = f'"user/{kind}" is parked'
    wait_for("the parked key", lambda: parked in cluster.mesos("status") and has_all_replicas(), timeout=600, interval=2)
    wait_for("the drop", lambda: cluster.mesos("keys", "drop", "feed/user", kind), interval=1)
    cluster.wait_ready("feed")
    wait_for("the end of all warnings", lambda: not any(each["problem"] for each in partitions("feed")), interval=2)
    assert reached_followers() == FOLLOWERS


def stock_left():
    articles = [f"shop/stock/article-{number}" for number in range(ARTICLES)]
    return sum(int(cluster.mesos("call", article, "Get")) for article in articles)


def overload_the_shop():
    global is_slow
    step(f"check out for {SHOP_SECONDS} s, with {CHARGES_PER_SECOND} charges a second")
    server = PaymentServer(("127.0.0.1", 0), Payments)
    threading.Thread(target=server.serve_forever, daemon=True).start()
    deploy("shop", PROGRAM.parent / "examples/shop", {"PAYMENTS_URL": f"http://127.0.0.1:{server.server_port}"})
    for number in range(ARTICLES):
        cluster.mesos("call", f"shop/stock/article-{number}", "Restock", f"count={STOCK}")
    tasks = [instance["task"] for instance in cluster.instances("shop")]
    with ThreadPoolExecutor() as pool:
        checkouts = pool.submit(client, "check-out")
        time.sleep(SHOP_SECONDS)
        (cluster.directory / "stop").touch()
        orders = Counter(checkouts.result().split())
    refused = orders.pop("refused", 0)
    step(f"  {len(orders)} orders, {refused} refusals, {len(charges)} charges")
    assert len(orders) > 1.5 * len(charges) > 0

    step("let the payment service catch up")
    is_slow = False
    wait_for("all charges", lambda: len(charges) >= len(orders), timeout=LONG, interval=2)
    wait_for("the end of all warnings", lambda: not any(each["problem"] for each in partitions("shop")), interval=2)
    assert Counter(charges.values()) == orders
    assert stock_left() == ARTICLES * STOCK - len(orders)
    assert [instance["task"] for instance in cluster.instances("shop")] == tasks, "an instance has restarted"


with Cluster(agents=3) as cluster:
    fan_out()
    for kind in ("Abort", "Overflow", "Block"):
        poison(kind)
    cluster.mesos("service", "down", "feed", "--destroy-data", "--wait")
    overload_the_shop()
