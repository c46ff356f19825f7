"""A member deploys the program of `mesos new actors` on a cluster from `mesos cluster init`, with only a login.

Certificates last six seconds, or under --full a minute.
"""

import json
import os
import re
import shutil
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager

from cluster import PROGRAM, ROOT, run, step, wait_for
from hosts import Network, join_token

PASSWORD = "correct horse"
TEAMS = {"ann": ("eng", "nobody"), "bob": ("ops", "daemon")}
LIFETIME = 60 if os.environ.get("MESOS_TEST_FULL") else 6
PING = "ping/target/release/ping"


def as_user(user, command, **arguments):
    return laptop.run(command, home=user, **arguments)


def nodes(user="ann", name="ping"):
    """The addresses of the ready nodes, by name."""
    listed = json.loads(as_user(user, f"mesos tree {name} --json"))["nodes"]
    return {node["answer"]["task"]["name"]: node["address"] for node in listed if node["answer"]["task"]["state"] == "ready"}


def counter(name):
    return json.loads(as_user("ann", f"mesos state {name}/counter"))


def peers(name):
    return json.loads(as_user("ann", f"mesos state {name}/pinger"))["peers"]


def await_group(size):
    """Waits until each copy gets answers from exactly the others."""

    def is_complete():
        ready = nodes()
        expected = set(ready.values())
        return len(ready) == size and all({own, *peers(name)} == expected for name, own in ready.items())

    wait_for(f"a group of {size}", is_complete, timeout=120)


@contextmanager
def client():
    """Pings by the stable name throughout. It would exit with status 1 at the first failed request."""
    output = laptop.disk / "ann/pings"
    output.write_text("")
    command = f"{PING} ping.node/counter 1000000 >pings & echo $! >pid; wait $! || test $? = 143"

    def await_replies():
        wanted = len(output.read_text().splitlines()) + 6
        wait_for("replies", lambda: running.done() or len(output.read_text().splitlines()) >= wanted)

    with ThreadPoolExecutor() as pool:
        running = pool.submit(as_user, "ann", command, timeout=1800)
        try:
            await_replies()
            yield
            await_replies()
        finally:
            as_user("ann", "kill $(cat pid) || true")
        running.result()


def add_agent(number):
    network.add(f"a{number}", f"10.0.0.{20 + number}").run(f"mesos cluster join {join_token(printed, 'agent')}")


def set_up_user(user):
    role, unix_user = TEAMS[user]
    master.run(f"mesos user add {user} --role {role} --run-as {unix_user} --password-file -", input=PASSWORD)
    login = re.search("mesos login .*", master.run("mesos cluster join-commands")).group()
    as_user(user, f"{login} --user {user} --password-file -", input=PASSWORD)
    # The crate's sources are those of the example, so this stands in for `cargo build --release`.
    as_user(user, f"mesos new actors ping --source '{ROOT}' && mkdir -p ping/target/release")
    run("strip", "-o", laptop.disk / user / PING, PROGRAM.parent / "examples/ping")
    wait_for("the scheduler", lambda: as_user(user, "mesos service list") is not None)


def inspect_and_control():
    step("the member inspects and controls its actors")
    assert "counter@" in as_user("ann", "mesos mailbox ping.node-0/counter")
    assert as_user("ann", "mesos tree").count("counter") == 3
    assert "Ping" in as_user("ann", "mesos trace ping.node-1/counter --limit 1")
    assert "counter" in as_user("ann", "mesos top ping.node --plain")
    laptop.refuses("mesos mailbox ping.node/counter", "such as ping.node-0", home="ann")
    as_user("ann", "mesos actor suspend ping.node-0/counter")
    wait_for("queued pings", lambda: re.search("suspended, [1-9]", as_user("ann", "mesos mailbox ping.node-0/counter")))
    as_user("ann", f"mesos actor resume counter@{nodes()['ping.node-0']}")
    assert "has counted" in as_user("ann", f"{PING} ping.node-0/counter")


def keep_the_other_team_out():
    step("another team can neither see nor reach them")
    for command in ("mesos tree ping", "mesos actor suspend ping.node-0/counter", f"{PING} ping.node/counter"):
        laptop.refuses(command, "no actor node", home="bob")
    laptop.refuses("mesos tree", "no task of your roles runs actors", home="bob")
    laptop.refuses(f"mesos mailbox counter@{nodes()['ping.node-0']}", "refused", home="bob")
    get = f"curl -sSk https://{master.ip}:5050/master/task-nodes"
    node = json.loads(laptop.run(f"{get} -u 'ann:{PASSWORD}'"))["nodes"][0]["id"]
    for path in ("inspect/tree", "metrics", "operate/suspend/counter -X POST"):
        assert "not authorized" in laptop.run(f"{get}/{node}/{path} -u 'bob:{PASSWORD}'")
    assert json.loads(laptop.run(f"{get}/targets -u 'bob:{PASSWORD}'")) == []

    master.run("mesos user add prometheus --viewer --password-file -", input=PASSWORD)
    assert node in laptop.run(f"{get}/targets -u 'prometheus:{PASSWORD}'")
    assert "libprocess_actors" in laptop.run(f"{get}/{node}/metrics -u 'prometheus:{PASSWORD}'")
    assert "not authorized" in laptop.run(f"{get}/{node}/inspect/tree -u 'prometheus:{PASSWORD}'")

    # Only the role and the principal keep this task's group apart.
    task = f"mesos run --group ping --mem 128 --upload {PING} './ping ping.node/counter'"
    laptop.refuses(task, "no actor node", home="bob")


def call_from_another_stack():
    step("a stack reaches the stack that it depends on")
    command = "./ping ping.node/counter && exec ./ping"
    service = {"upload": [PING], "command": command, "actors": True, "depends_on": ["ping.node"]}
    (laptop.disk / "ann/web.yaml").write_text(json.dumps({"name": "web", "services": {"front": service}}))
    as_user("ann", "mesos service up web.yaml --wait")
    assert peers("web.front-0") == []
    as_user("ann", "mesos service down web")


def refuse_an_unknown_framework():
    step("a task runs no framework until an administrator has created its principal")
    service = {"command": f"exec '{PROGRAM}' start batch", "framework": True}
    (laptop.disk / "ann/own.yaml").write_text(json.dumps({"name": "own", "services": {"scheduler": service}}))
    laptop.refuses("mesos service up own.yaml --wait", "mesos user add task/eng/own", home="ann")
    as_user("ann", "mesos service down own")


def roll_out():
    step("an update fails no request, and one that crashes is rolled back")
    program, before = laptop.disk / "ann" / PING, set(nodes().values())
    with client():
        shutil.copy(program, f"{program}.next")
        as_user("ann", f"echo 2 >>{PING}.next && mv {PING}.next {PING} && cd ping && mesos service up ping.yaml --wait")
        await_group(3)
        assert not before & set(nodes().values())
        as_user("ann", f"mv {PING} good && cp /bin/false {PING}")
        laptop.refuses("mesos service up ping/ping.yaml --wait", "back at revision 2", home="ann")
        as_user("ann", f"mv good {PING}")
        await_group(3)


def outlive_certificates_and_daemons():
    step("copies restart after five lifetimes of their certificates")
    time.sleep(5 * LIFETIME)
    before = set(nodes().values())
    hosts["a1"].run("pkill -KILL -x ping")
    wait_for("the new copy", lambda: set(nodes().values()) - before)
    await_group(3)

    step("copies keep talking without a master, and while an agent restarts")
    failures = "cat /var/lib/mesos/*/slaves/*/frameworks/*/executors/*/runs/latest/stderr | grep -c 'ping failed' || true"
    before, failed_before, pings = nodes(), hosts["a1"].run(failures), counter("ping.node-0")["pings"]
    with client():
        master.run("systemctl stop mesos-master")
        hosts["a2"].run("systemctl restart mesos-slave")
        time.sleep(2 * LIFETIME)
        master.run("systemctl start mesos-master")
        await_group(3)
    assert nodes() == before
    assert counter("ping.node-0")["pings"] >= pings + 4 * LIFETIME
    assert int(hosts["a1"].run(failures)) == int(failed_before)


def freeze_a_copy():
    step("a frozen copy is not ready, and returns to the group")
    hosts["a1"].run("pkill -STOP -x ping")
    wait_for("the failed check", lambda: "to serve actors" in as_user("ann", "mesos service ps ping --json"))
    await_group(2)
    hosts["a1"].run("pkill -CONT -x ping")
    await_group(3)


def follow_the_agents():
    step("a new agent gets a copy, and a drained one leaves the group")
    with client():
        add_agent(4)
        await_group(4)
        agents = json.loads(master.run("mesos agents --json"))["slaves"]
        master.run(f"mesos drain start {agents[0]['id']} --detach")
        await_group(3)


def revoke_the_member():
    step("a client that is connected loses access with its grant")
    with ThreadPoolExecutor() as pool:
        running = pool.submit(laptop.refuses, f"{PING} ping.node/counter 1000 >last", "does not admit", home="ann")
        wait_for("a reply", (laptop.disk / "ann/last").read_text)
        master.run("mesos revoke ann member --role eng")
        running.result()


with Network() as network:
    hosts = network.hosts
    master, laptop = network.add("m1", "10.0.0.1"), network.add("laptop", "10.0.0.100")
    master.env["MESOS_TASK_CERTIFICATE_LIFETIME"] = f"{LIFETIME}secs"

    step("set the cluster up")
    printed = master.run("mesos cluster init --ip 10.0.0.1 --password-file -", input=PASSWORD)
    master.run(f"mesos cluster join {join_token(printed, 'services')}")
    for number in (1, 2, 3):
        add_agent(number)
    for user in TEAMS:
        set_up_user(user)

    step("each agent runs a copy, which asks the others")
    as_user("ann", "cd ping && mesos service up ping.yaml --wait")
    await_group(3)
    inspect_and_control()
    keep_the_other_team_out()
    call_from_another_stack()
    refuse_an_unknown_framework()
    roll_out()
    outlive_certificates_and_daemons()
    freeze_a_copy()
    follow_the_agents()
    revoke_the_member()
