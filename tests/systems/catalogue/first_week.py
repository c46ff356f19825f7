"""A member follows docs/web-application.md with the Django project in orders/, while customers place orders over HTTPS.

The commands and the stack file are read from the guide. Only the CA and the directory for backups are the test's own.
"""

import http.client
import itertools
import json
import re
import socket
import threading
import time

from cluster import ROOT, Failed, step, wait_for
from hosts import join_token
from pebble import Authority
from site_cluster import Site, configure

GUIDE = (ROOT / "docs/web-application.md").read_text()
DOMAIN = "shop.example.com"
PASSWORD = "battery staple"
# In seconds. A renewal is due after two thirds.
CERTIFICATE_LIFETIME = 150

MIGRATION = """
from django.db import migrations, models


class Migration(migrations.Migration):
    dependencies = [("orders", "{}")]
    operations = [{}]
"""
NEW_FIELD = "models.TextField(db_default='none')"


def commands(heading, prompt="$"):
    """The commands of one section of the guide."""
    (section,) = [text for text in GUIDE.split("\n## ") if text.startswith(heading)]
    found = re.findall(rf"^{re.escape(prompt)} (.*)", section, re.MULTILINE)
    assert found, f"the section {heading} has no commands"
    return [command.replace("/mnt/backups", str(site.shared)) for command in found]


def ann(command, **arguments):
    step(f"  {command:.120}")
    return site.laptop.run(command, home="ann", timeout=900, **arguments)


def follow(heading):
    return [ann(command) for command in commands(heading)]


def request(path, method="GET"):
    """Returns the body, and the serial number of the certificate."""
    connection = http.client.HTTPConnection(DOMAIN)
    with authority.trusted.wrap_socket(
        socket.create_connection((balancer.ip, 443), timeout=40), server_hostname=DOMAIN
    ) as stream:
        serial = stream.getpeercert()["serialNumber"]
        connection.sock = stream
        connection.request(method, path)
        response = connection.getresponse()
        if response.status != 200:
            raise ConnectionError(f"status {response.status}")
        return response.read(), serial


def state():
    return json.loads(wait_for("the shop", lambda: request("/state"), interval=1)[0])


class Customers(threading.Thread):
    """Places orders, and keeps a ledger of those that were acknowledged. The balancer never repeats such a request."""

    def __init__(self):
        super().__init__(daemon=True)
        self.ledger = []
        self.failures = []
        self.serials = set()

    def run(self):
        for number in itertools.count():
            try:
                self.serials.add(request(f"/orders/{number}", "POST")[1])
                self.ledger.append(number)
            except (OSError, http.client.HTTPException) as error:
                self.failures.append(f"order {number}: {error!r}")
            time.sleep(0.05)

    def check(self, expected=None):
        """Waits for further orders, and until the expected ones are shipped. Returns the numbers of all in the shop."""
        count = len(self.ledger)
        wait_for("further orders", lambda: len(self.ledger) > count + 10)
        expected = set(self.ledger if expected is None else expected)
        orders = {order["number"] for order in state()["orders"]}
        assert expected <= orders, f"{len(expected - orders)} acknowledged orders are lost"
        wait_for(
            "the worker",
            lambda: expected <= {order["number"] for order in state()["orders"] if order["is_shipped"]},
            interval=1,
        )
        step(f"  {len(self.ledger)} orders were acknowledged, and {len(self.failures)} have failed")
        return orders


def set_up():
    step("the operator sets the cluster up")
    site.start()
    for command in commands("Once, as the operator", "m1#"):
        site.master.run(command if "--no-password" in command else f"{command} --password-file -", input=PASSWORD)
    printed = site.master.run("mesos cluster join-commands")
    authority.point(DOMAIN, balancer)
    configure(balancer, "/etc/mesos-lb", {"acme-ca-file": str(authority.certificate)})
    (join,) = commands("Once, as the operator", "lb1#")
    balancer.run(
        re.sub(r"https://\S+", authority.start_pebble(14000, CERTIFICATE_LIFETIME).directory, join).replace(
            "TOKEN", join_token(printed, "lb")
        )
    )
    login = re.sub(r" --user \w+", "", re.search("mesos login .*", printed).group())
    site.laptop.run(f"{login} --user ann --password-file -", home="ann", input=PASSWORD)


def deploy():
    return ann(commands("The application")[-1])


def tasks():
    return {instance["task"] for instance in json.loads(ann("mesos service ps shop --json"))}


def migrate():
    step("a deploy with a migration fails no request")
    ann(
        "cat >app/orders/migrations/0002_note.py",
        input=MIGRATION.format("0001_initial", f"migrations.AddField('Order', 'note', {NEW_FIELD})"),
    )
    ann("cat >>app/orders/models.py", input=f"    note = {NEW_FIELD}\n")
    deploy()
    customers.check()
    assert all(order["note"] == "none" for order in state()["orders"])
    assert all(instance["restarts"] == 0 for instance in json.loads(ann("mesos service ps shop --json")))

    step("neither does a migration that fails")
    before = tasks()
    ann(
        "cat >app/orders/migrations/0003_broken.py",
        input=MIGRATION.format("0002_note", "migrations.RunSQL('select * from ordres')"),
    )
    try:
        deploy()
    except Failed as failure:
        assert 'relation "ordres" does not exist' in str(failure), failure
    else:
        raise AssertionError("the deploy has succeeded")
    assert tasks() == before
    assert "the hook release has failed" in ann("mesos status")
    ann("rm app/orders/migrations/0003_broken.py")
    deploy()

    step("nor a renewed certificate")
    wait_for("the renewal", lambda: len(customers.serials) > 1)
    customers.check()
    assert not customers.failures, customers.failures[:10]


def run_commands():
    step("run a command and the job")
    migrations, _, runs = follow("Run a command")
    assert "[X] 0002_note" in migrations, migrations
    assert [row["orders"] > 0 for row in state()["reports"]] == [True]
    assert all(words in runs for words in ("hook release", "job report", "command")), runs


def database_host():
    (instance,) = json.loads(ann("mesos service ps postgresql --json"))
    return next(agent for agent in site.agents if instance["address"].startswith(f"{agent.ip}:"))


def move():
    step("a drain suggests a move, which loses no order")
    old = database_host()
    (suggested,) = commands("Move the database")
    site.master.refuses(f"echo n | script -qec 'mesos drain start {old.ip}' /dev/null", suggested)
    began = time.monotonic()
    ann(suggested)
    for _ in range(10):
        request("/state")
    step(f"  the shop was back after {time.monotonic() - began:.0f} s")
    assert database_host() is not old
    customers.check()
    wait_for("the end of the old volume", lambda: not list(old.disk.glob("data/**/volumes/roles/shop/*")))

    step("a move goes on after the new host has restarted")
    source = database_host()
    site.laptop.refuses(f"{suggested} --to elsewhere", "no agent has the host name elsewhere", home="ann")
    ann(f"{suggested} --to {old.ip} --detach")
    wait_for("the copy", lambda: list(old.disk.glob("data/**/volumes/roles/shop/*/*/PG_VERSION")), interval=0.05)
    old.power_off()
    old.boot()
    site.join(old)
    wait_for(
        "the move",
        lambda: json.loads(ann("mesos service show postgresql --json"))["services"][0]["last_move"]["ended"],
        interval=3,
    )
    assert database_host() is not source
    customers.check()


def restore():
    step("a restore has all orders from before its backup")
    back_up, restore = commands("Back up and restore")
    saved = list(customers.ledger)
    ann(back_up)
    customers.check()
    later = customers.ledger[-1]
    ann(restore)
    assert later not in customers.check(saved)


with Site() as site:
    balancer = site.add("lb1", "10.0.0.21")
    authority = Authority(site)
    set_up()
    step("the member installs the database, and deploys the application")
    follow("The database")
    ann(
        f"cp -r '{ROOT / 'tests/systems/catalogue/orders'}' app; cat >shop.yaml",
        input=re.search("```yaml\n(.*?)```", GUIDE, re.DOTALL).group(1),
    )
    ann(commands("The application")[0])
    deploy()
    state()
    customers = Customers()
    customers.start()
    for stage in (migrate, run_commands, move, restore):
        stage()
    # The worker has failed while its database was down.
    wait_for("a clean status", lambda: "Nothing needs attention" in ann("mesos status --check"), timeout=90, interval=10)
