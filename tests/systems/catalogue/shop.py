"""A member runs the example `shop`, and a generated client makes checkouts through the masters and through `mesos lb`.

Meanwhile instances and the client are killed, the network is cut, a changed message type is rolled out, and a backup is
taken. SHOP_CHECKOUTS sets the number of checkouts.
"""

import json
import os
import re
import shutil
import subprocess
import threading
import time
from collections import Counter
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

from cluster import PROGRAM, ROOT, run, step, wait_for
from hosts import Network, join_token
from site_cluster import AGENT_FLAGS, MASTER_FLAGS, configure

CHECKOUTS = int(os.environ.get("SHOP_CHECKOUTS", "1000"))
PASSWORD = "correct horse"
THROUGH_MASTER = "https://10.0.0.1:5050/call/shop"
THROUGH_LB = "http://10.0.0.1:9000/call"
# The first one sells out.
STOCK = {f"article-{number}": 10 * CHECKOUTS if number else CHECKOUTS // 50 for number in range(20)}
LONG = 600 + CHECKOUTS // 4

# By the id of each charge, its order and whether it was accepted.
charges = {}


class Payments(BaseHTTPRequestHandler):
    """Declines some charges, and drops the first reply of some others."""

    def do_POST(self):
        body = json.loads(self.rfile.read(int(self.headers["Content-Length"])))
        charge, order = body["id"], body["order_id"]
        is_new = charge not in charges
        charges[charge] = (order, not charge.endswith("0"))
        if not (is_new and charge.endswith("1")):
            self.send_response(200 if charges[charge][1] else 402)
            self.send_header("Content-Length", "0")
            self.end_headers()

    def log_message(self, *_):
        pass


class PaymentServer(ThreadingHTTPServer):
    request_queue_size = 512


def set_up():
    step("set the cluster up")
    configure(master, "/etc/mesos-master", MASTER_FLAGS)
    printed = master.run("mesos cluster init --ip 10.0.0.1 --password-file -", input=PASSWORD)
    master.run(f"mesos cluster join {join_token(printed, 'services')}")
    for agent in agents:
        configure(agent, "/etc/mesos-slave", AGENT_FLAGS)
        agent.run(f"mesos cluster join {join_token(printed, 'agent')}")
    login = re.search("mesos login .*", master.run("mesos cluster join-commands")).group()
    for user, role, home in (("ann", "eng", None), ("bob", "sales", "bob")):
        master.run(f"mesos user add {user} --role {role} --run-as nobody --password-file -", input=PASSWORD)
        laptop.run(f"{login} --user {user} --password-file -", input=PASSWORD, home=home)
    master.run(f"install -d -o nobody {backups}")
    balancer = "mesos lb --services 10.0.0.1:7080 --group external --haproxy-config $PWD/haproxy.cfg"
    master.run(f"setsid {balancer} >$DISK/lb.log 2>&1 &")
    wait_for("the scheduler", lambda: laptop.run("mesos service list"))
    threading.Thread(target=PaymentServer((Network.SWITCH, 8000), Payments).serve_forever, daemon=True).start()


def deploy(name, program):
    node = {
        "upload": ["shop"],
        "command": "exec ./shop",
        "keyed": True,
        "instances": 3,
        "mem": 512,
        "volume": 1024,
        "env": {"PAYMENTS_URL": f"http://{Network.SWITCH}:8000"},
        "ports": [{"name": "call", "service_port": 9000}],
        "labels": {"HAPROXY_GROUP": "external"},
    }
    laptop.run(f"strip -o shop '{PROGRAM.parent / program}'")
    laptop.run("cat >stack.yaml", input=json.dumps({"name": name, "services": {"node": node}}))
    laptop.run("mesos service up stack.yaml --wait", timeout=LONG)


def curl(url, credential, body="", home=None):
    """Returns the status and the body."""
    output = laptop.run(f"curl -sk -w ' %{{http_code}}' {credential} {url} -d '{body}'", home=home)
    text, status = output.rsplit(" ", 1)
    return int(status), text


def bearer(token):
    return f"-H 'Authorization: Bearer {token}'"


def check_access():
    step("only the role's members and their tokens get in")
    add = '{"article": "a", "count": 1}'
    wait_for("the load balancer", lambda: curl(f"{THROUGH_LB}/cart/x/Checkout", bearer(token)) == (200, "null"))
    assert curl(f"{THROUGH_MASTER}/cart/x/Checkout", f"-u 'ann:{PASSWORD}'") == (200, "null")
    of_bob = laptop.run("mesos auth token shop", home="bob").strip()
    for_another_stack = laptop.run("mesos auth token other").strip()
    # A new leader asks callers to retry, since its agents may not have reported all nodes yet.
    wait_for("the leader's warm-up", lambda: curl(f"{THROUGH_MASTER}/cart/x/Checkout", bearer(of_bob))[0] != 503)
    for credential in ("", f"-u 'bob:{PASSWORD}'", bearer(of_bob), bearer(for_another_stack), bearer(token[:-2])):
        for url in (THROUGH_MASTER, THROUGH_LB):
            status, text = curl(f"{url}/cart/x/Add", credential, add)
            assert status in (401, 403, 404) and not json.loads(text)["may_have_been_handled"], (url, credential, text)
    for url in ("https://10.0.0.1:5050/master/tasks", "http://10.0.0.1:9000/inspect/keys/cart"):
        assert curl(url, bearer(token))[0] in (401, 403), url
    for command in ("keys list shop/cart", "keys delete shop/cart x --destroy-data", "call shop/cart/x Checkout"):
        laptop.refuses(f"mesos {command}", "no actor node in your roles", home="bob")
    assert laptop.run("mesos keys list shop/cart --json") == ""
    status, text = curl(f"{THROUGH_LB}/cart/x/Add", bearer(token), '{"article": "a", "count": -1}')
    assert status == 400 and "`count`" in text, text


def start_client():
    python = shutil.which("openapi-python-client").replace("bin/openapi-python-client", "bin/python")
    words = [python, "-B", home / "shop_client.py", token, THROUGH_MASTER, THROUGH_LB]
    # Outside the laptop's process namespace, so that the test can kill it.
    return subprocess.Popen(["nsenter", "--target", str(laptop.pid), "--net", *words], cwd=home)


def checkouts():
    return [json.loads(line) for line in (home / "checkouts").read_text().splitlines()]


def allow(count):
    (home / "wanted.new").write_text(str(count))
    (home / "wanted.new").rename(home / "wanted")


def await_instances():
    def are_ready():
        partitions = json.loads(laptop.run("mesos partitions shop --json"))["types"]
        replicas = [replica for keyed in partitions for each in keyed["partitions"] for replica in each["replicas"]]
        return sum(replica["reachable"] for replica in replicas) == 3 * 3 * 8 and "3/3" in laptop.run("mesos list")

    wait_for("the instances", are_ready, interval=2)


def kill_instances():
    for agent in agents[:2]:
        agent.run("pkill -KILL -x shop")
        time.sleep(3)
        await_instances()


def kill_the_client():
    global client
    client.kill()
    client.wait()
    client = start_client()


def cut_the_network():
    agents[2].run("ip link set eth0 down; sleep 8; ip link set eth0 up")


def roll_out():
    deploy("shop", "shop-v2")
    assert "gift_note" in laptop.run("mesos call shop/cart")


def back_up():
    laptop.run(f"mesos service backup shop --to {backups}", timeout=LONG)


def export(name):
    """The events of each key, or `None` while stored messages wait."""
    keys = [json.loads(line) for line in laptop.run(f"mesos keys export {name}", timeout=LONG).splitlines()]
    if any(key["inbox"] or key["outbox"] for key in keys):
        return None
    return {key["key"]: key["events"] for key in keys}


def settled_orders(stack):
    """Checks that the stock lacks exactly what was paid for."""

    def finished():
        if any(export(f"{stack}/{name}") is None for name in ("cart", "stock")):
            return None
        orders = export(f"{stack}/order")
        return orders and all(events[-1] in ("Paid", "Declined", "SoldOut") for events in orders.values()) and orders

    orders = {}
    for order, events in wait_for("the orders", finished, timeout=LONG, interval=3).items():
        orders[order] = {"items": [[item["article"], item["count"]] for item in events[0]["Placed"]], "status": events[-1]}
    expected = Counter(STOCK)
    for order in orders.values():
        for article, count in order["items"] if order["status"] == "Paid" else []:
            expected[article] -= count
    for article, events in wait_for("the stock", lambda: export(f"{stack}/stock")).items():
        assert sum(event.get("Added", 0) - event.get("Removed", 0) for event in events) == expected.pop(article), article
    assert not expected
    return orders


def test():
    global client
    for article, count in STOCK.items():
        assert laptop.run(f"mesos call shop/stock/{article} Restock count={count}") == f"{count}\n"
    step("generate the client")
    (home / "openapi.json").write_text(laptop.run(f"curl -sSfk {bearer(token)} {THROUGH_MASTER}/openapi.json"))
    generate = "openapi-python-client generate --path openapi.json --meta none --output-path shop_api --fail-on-warning"
    run(*generate.split(), cwd=home)
    shutil.copy(ROOT / "tests/systems/catalogue/shop_client.py", home)
    (home / "checkouts").touch()
    (home / "total").write_text(str(CHECKOUTS))
    allow(0)
    client = start_client()

    # Each fault begins with a share of the checkouts in progress.
    faults = [kill_instances, kill_the_client, cut_the_network, roll_out, back_up]
    share = CHECKOUTS // len(faults)
    for number, fault in enumerate(faults):
        allow(share * (number + 1))
        wait_for("checkouts", lambda due=share * number + share // 4: len(checkouts()) >= due, timeout=LONG)
        step(f"{fault.__name__.replace('_', ' ')}, after {len(checkouts())} checkouts")
        fault()
        await_instances()
    allow(CHECKOUTS)
    assert client.wait(timeout=LONG) == 0

    step("add everything up")
    orders = settled_orders("shop")
    assert {order: state["items"] for order, state in orders.items()} == {one["order"]: one["items"] for one in checkouts()}
    assert len(orders) == CHECKOUTS
    charged = [(order, state["status"] == "Paid") for order, state in orders.items() if state["status"] != "SoldOut"]
    assert sorted(charges.values()) == sorted(charged)
    step(f"  {sum(paid for _, paid in charged)} paid, {len(charged)} charged, {CHECKOUTS - len(charged)} sold out")

    step("a new password revokes the token")
    master.run("mesos user passwd ann --password-file -", input="another horse")
    for url in (THROUGH_MASTER, THROUGH_LB):
        wait_for("the refusal", lambda url=url: "revoked" in curl(f"{url}/cart/x/Checkout", bearer(token))[1], timeout=30)
    laptop.run("mesos login --password-file -", input="another horse")

    step("restore the backup into a new stack")
    laptop.run("mesos service down shop --destroy-data --wait")
    deploy("copy", "shop-v2")
    name = next((backups / "index").glob("*.json")).stem
    laptop.run(f"mesos service restore copy --from {backups} --backup {name} --destroy-data", timeout=LONG)
    restored = settled_orders("copy")
    assert 4 * share <= len(restored) and restored.keys() <= orders.keys()
    step(f"  it has {len(restored)} orders")


with Network() as network:
    run("ip", "link", "set", "lo", "up")
    master = network.add("m1", "10.0.0.1")
    laptop = network.add("laptop", "10.0.0.2")
    agents = [network.add(f"a{number}", f"10.0.0.1{number}") for number in (1, 2, 3)]
    home = laptop.disk / "home"
    backups = network.directory / "backups"
    set_up()
    step("deploy the shop")
    deploy("shop", "examples/shop")
    token = laptop.run("mesos auth token shop").strip()
    check_access()
    test()
