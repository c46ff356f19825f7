"""A bad week: a seeded sequence of an operator's actions on Redis and on a Marathon app with a volume.

The operator follows the advice that the commands print, and never passes --destroy-data. A writer keeps a ledger of the
writes that two nodes acknowledged. Redis must have them all whenever a command has waited for it, and after each action.
The app must have all that it wrote.

WEEK_SEED selects the sequence, and WEEK_REDIS is Redis' directory.
"""

import json
import os
import random
import re
import socket
import threading
import time

from cluster import Failed, settings, step, wait_for
from hosts import Network, join_token

SEED = int(os.environ["WEEK_SEED"])
ACTIONS_PER_WEEK = 8
PASSWORD = "correct horse"
REDIS_PASSWORD = "battery-staple"
AGENTS = ("a1", "a2", "a3", "a4")
OPTIONS = {"path": os.environ["WEEK_REDIS"], "cpus": 0.02, "mem": 64, "disk": 64}
INSTALL = " ".join(["package install redis", *settings(OPTIONS)])
APP = "/eng/diary"
# The name of the app's shell, by which the test finds it.
APP_PROCESS = "diary-writer"


def ask(address, *commands):
    """Sends inline commands to Redis, and returns the lines of their replies."""
    host, port = address.split(":")
    with socket.create_connection((host, int(port)), timeout=3) as connection:
        connection.sendall("".join(f"{command}\r\n" for command in [f"auth {REDIS_PASSWORD}", *commands, "quit"]).encode())
        return connection.makefile(newline="\r\n").read().split("\r\n")[1:-2]


class Writer(threading.Thread):
    """Writes to whichever known node accepts it, also to one that the scheduler has forgotten."""

    def __init__(self):
        super().__init__(daemon=True)
        self.addresses = set()
        self.ledger = []

    def write(self, address, key):
        try:
            reply = ask(address, f"sadd ledger {key}", "wait 1 1000")
        except OSError:
            return False
        return len(reply) == 2 and reply[0] == ":1" and re.fullmatch(":[1-9]", reply[1]) is not None

    def run(self):
        primary, key = None, 0
        while True:
            for address in sorted(self.addresses.copy(), key=lambda address, first=primary: address != first):
                key += 1
                if self.write(address, key):
                    primary = address
                    self.ledger.append(str(key))
                    break
            time.sleep(0.1)


def mesos(command, **arguments):
    """Runs a command as the team's member."""
    return master.run(f"mesos {command}", home="ann", **arguments)


def attempt(command):
    """Runs a command that may refuse. If it has waited for Redis and succeeded, Redis must have all data."""
    step(f"  mesos {command}")
    try:
        mesos(command)
    except Failed as refusal:
        step(f"  {str(refusal).splitlines()[-1]}")
        return
    if "--wait" in command and "down" not in command.split():
        check_redis()


def nodes():
    found = json.loads(mesos("service ps redis --json"))
    writer.addresses.update(node["address"] for node in found if node["address"] and node["state"] != "waiting")
    return found


def check_redis():
    expected = set(writer.ledger)

    def read_primary():
        for node in nodes():
            if node["state"] == "ready" and "master" in ask(node["address"], "role"):
                return ask(node["address"], "smembers ledger")
        return None

    missing = expected - set(wait_for("a ready primary", read_primary))
    assert not missing, f"Redis is ready without {len(missing)} of {len(expected)} writes: {sorted(missing, key=int)[:20]}"


def check_app():
    global diary
    read = f"for pid in $(pgrep --oldest -f '{APP_PROCESS}$'); do cat /proc/$pid/cwd/data/diary; done"

    def only_copy():
        copies = [text for agent in AGENTS if (text := hosts[agent].run(read))]
        return copies[0] if len(copies) == 1 else None

    now = wait_for("one instance of the app", only_copy)
    assert now.startswith(diary), "the app runs without its data"
    diary = now


def deploy_app():
    volume = {"containerPath": "data", "mode": "RW", "persistent": {"size": 10}}
    app = {
        "id": APP,
        "cmd": f"exec sh -c 'while date +%s >> data/diary; do sleep 1; done' {APP_PROCESS}",
        "env": {"RELEASE": str(chance.randrange(1000))},
        "cpus": 0.02,
        "mem": 32,
        "container": {"type": "MESOS", "volumes": [volume]},
    }
    step("  mesos app deploy")
    mesos("app deploy - --force --min-uptime 0secs", input=json.dumps(app))
    check_app()


def follow_advice():
    """Returns whether there was any."""
    advice = [row["message"] for row in json.loads(mesos("status --json"))["attention"] if row["kind"] == "volume"]
    advice += [node["message"] or "" for node in nodes()]
    for text in advice:
        if "install or start the stack redis again" in text:
            attempt(f"{INSTALL} --detach")
        elif f"deploy {APP} again" in text:
            deploy_app()
        elif "its volume was not found" in text:
            # All hosts are there, so the stack had fewer nodes than `install` has asked for.
            attempt(re.search("`mesos (service replace .*?)`", text).group(1) + " --detach")
        elif command := re.search("`mesos (service volumes adopt .*?)`", text):
            attempt(command.group(1))
        else:
            continue
        return True
    return False


def promote():
    """The remedy from the package's notes."""
    for node in nodes():
        if node["state"] in ("running", "ready"):
            attempt(f"exec {node['task']} sh redis.sh promote")
            return


def settle():
    """Follows advice until Redis and the app are ready, and checks their data."""
    next_promotion = time.monotonic() + 60

    def is_settled():
        nonlocal next_promotion
        if follow_advice():
            return False
        if time.monotonic() > next_promotion:
            promote()
            next_promotion = time.monotonic() + 30
        is_ready = json.loads(mesos("service show redis --json"))["state"] == "ready"
        return is_ready and "1 of 1" in mesos(f"why app {APP}")

    wait_for("Redis and the app", is_settled, interval=2)
    check_redis()
    check_app()


def back_up():
    backups.append(f"{len(backups)}.backup")
    master.run(f"mesos registry backup {backups[-1]}")


def restore():
    backup = chance.choice(backups)
    step(f"  mesos registry restore {backup}")
    master.run("systemctl stop mesos-master; rm -rf /var/lib/mesos/master.old; mv /var/lib/mesos/master{,.old}")
    master.run(f"mesos registry restore {backup}; systemctl start mesos-master")
    wait_for("the agents", lambda: json.loads(mesos("status --json"))["agents"] == {"active": len(AGENTS)}, interval=1)
    wait_for("the schedulers", lambda: json.loads(mesos("status --json"))["frameworks"] == 2, interval=1)
    # Half of the time, the operator installs again before anything has said so.
    if chance.random() < 0.5:
        attempt(f"{INSTALL} --detach")
    # The masters wait this long for agents that the backup does not list.
    time.sleep(12)


def reinstall():
    attempt("service down redis --wait")
    attempt(f"{INSTALL} --wait")
    mesos(f"app remove {APP} --keep-data")
    deploy_app()


def adopt():
    unknown = [volume["id"] for volume in json.loads(mesos("service volumes --json")) if volume["state"] == "unknown"]
    if unknown:
        attempt(f"service volumes adopt {chance.choice(unknown)}")
    else:
        replace()


def scale():
    attempt(f"service scale redis {chance.randint(1, len(AGENTS))} --wait")


def replace():
    attempt(f"service replace {chance.choice(nodes())['name']} --force --wait")


def drain():
    agent = hosts[chance.choice(AGENTS)].ip
    master.run(f"mesos drain start {agent} --deadline 0secs --yes && mesos drain reactivate {agent}")


def power_cycle(names, late=None):
    """Waits until the tasks of these hosts have been replaced. The host `late` returns only after a promotion."""
    before = {node["task"] for node in nodes() if any(node["address"].startswith(f"{hosts[name].ip}:") for name in names)}
    for name in names:
        hosts[name].power_off()
    for name in sorted(names, key=lambda name: name == late):
        if name == late:
            promote_the_best(hosts[name])
        hosts[name].boot()
        hosts[name].run("systemctl start mesos-slave")

    def have_new_tasks():
        return all(node["task"] not in before and node["state"] in ("running", "ready") for node in nodes())

    wait_for("new tasks", have_new_tasks, interval=1)


def promote_the_best(absent):
    def has_promoted():
        others = [node for node in nodes() if not node["address"].startswith(f"{absent.ip}:")]
        promote = f"exec {others[0]['task']} sh redis.sh promote"
        try:
            return "promoted" in mesos(promote)
        except Failed as refusal:
            # A replica that has copied the primary's data just before the power cut has no mark yet.
            if "promote force" not in str(refusal) or not all(ask(node["address"], "ping") for node in others):
                raise
            step("  a running replica has no position, so force the promotion")
            return "promoted" in mesos(f"{promote} force")

    wait_for("the promotion", has_promoted, interval=3)


def reboot():
    power_cycle([chance.choice(AGENTS)])


def cut_the_power():
    """If the other nodes are a majority, the primary's host stays away."""
    (primary,) = [node["address"] for node in nodes() if "master" in ask(node["address"], "role")]
    (host,) = [name for name in AGENTS if primary.startswith(f"{hosts[name].ip}:")]
    power_cycle(AGENTS, late=host if len(nodes()) >= 3 else None)


def upgrade():
    attempt(f"package upgrade redis --set config.maxclients={chance.randrange(500, 1000)} --wait")
    deploy_app()


def roll_back():
    attempt("service rollback redis --wait")


with Network() as network:
    chance = random.Random(SEED)
    hosts, writer, backups, diary = network.hosts, Writer(), [], ""
    step(f"seed {SEED}: set the cluster up")
    master = network.add("m1", "10.0.0.1")
    printed = master.run("mesos cluster init --ip 10.0.0.1 --password-file -", input=PASSWORD)
    master.run("mesos user add ann --role eng --run-as nobody --password-file -", input=PASSWORD)
    # Every backup has it, so that a stack which is installed again after a restore has the same password.
    master.run("mesos secret put eng/redis.password", input=REDIS_PASSWORD)
    back_up()
    for number, name in enumerate(AGENTS):
        network.add(name, f"10.0.0.{21 + number}").run(f"mesos cluster join {join_token(printed, 'agent')}")
    for framework in ("services", "marathon"):
        master.run(f"mesos cluster join {join_token(printed, framework)}")
    login = re.search("mesos (login .*)", master.run("mesos cluster join-commands")).group(1)
    mesos(f"{login} --user ann --password-file -", input=PASSWORD)
    wait_for("the schedulers", lambda: mesos("service list && mesos app list") is not None, interval=1)

    mesos(f"{INSTALL} --wait")
    nodes()
    writer.start()
    deploy_app()
    wait_for("the first writes", lambda: len(writer.ledger) > 10)
    back_up()
    others = [reinstall, adopt, scale, scale, replace, drain, reboot, cut_the_power, upgrade, roll_back]
    actions = [restore, restore, *chance.sample(others, ACTIONS_PER_WEEK - 2)]
    chance.shuffle(actions)
    for action in actions:
        step(f"{action.__name__}, after {len(writer.ledger)} writes")
        action()
        settle()
        if chance.random() < 0.4:
            back_up()
