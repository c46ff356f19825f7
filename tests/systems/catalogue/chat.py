"""A member runs the example `chat` behind `mesos lb`. Its page runs in Chromium, and comes from another origin.

The tabs, `mesos keys follow` and PostgreSQL must have exactly the items of the streams, through faults, an import and a
restore. With MESOS_TEST_FULL, PostgreSQL is down for five minutes, and one key gets a stream of 1 GB.
"""

import base64
import hashlib
import hmac
import itertools
import json
import os
import random
import re
import subprocess
import threading
import time
from functools import partial
from http.client import HTTPConnection
from http.server import SimpleHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path

from cluster import PROGRAM, ROOT, Failed, remove_cgroups, run, step, wait_for
from hosts import Network, join_token
from site_cluster import AGENT_FLAGS, MASTER_FLAGS, configure

IS_FULL = bool(os.environ.get("MESOS_TEST_FULL"))
# In seconds. `mesos status` names a projection that is a minute behind.
OUTAGE = 300 if IS_FULL else 70
MEMORY = 256
LARGE_STREAM_BYTES = 10**9
LARGE_ITEM_BYTES = 50_000
# A line of an import holds up to 1 MiB.
LARGE_ITEMS_PER_LINE = 16
LONG = 1500

PASSWORD = "correct horse"
API = "10.0.0.1:9000"
ORIGIN = f"http://{Network.SWITCH}:8000"
OTHER_ORIGIN = f"http://{Network.SWITCH}:8001"
DATABASE_URL = "postgres://chat@10.0.0.3/postgres"
POSTGRESQL = max(Path("/usr/lib/postgresql").glob("*/bin"), key=lambda path: float(path.parent.name))
AS_NOBODY = "setpriv --reuid nobody --regid nogroup --clear-groups"
DATABASE_DIRECTORY = "/var/lib/mesos/postgresql"

# The items that each conversation must have.
expected = {"ann": [], "bob": []}
serials = itertools.count()


class Files(SimpleHTTPRequestHandler):
    def log_message(self, *_):
        pass


def encode(data):
    return base64.urlsafe_b64encode(data).rstrip(b"=").decode()


def user_token(parent, user, seconds=3600):
    """Derives a token for the user's own conversation, as an application's back end does."""
    claims = {
        "parent": parent.rpartition(".")[0],
        "sub": user,
        "exp": int(time.time()) + seconds,
        "keys": {"conversation": [user]},
        "messages": ["Say", "Stop", "Clear", "stream"],
    }
    signed = encode(b'{"alg":"HS256","typ":"JWT"}') + "." + encode(json.dumps(claims).encode())
    return f"user1.{signed}.{encode(hmac.digest(parent.encode(), signed.encode(), hashlib.sha256))}"


def text_of(item):
    """What chat.html shows."""
    if "End" in item:
        return "(stopped)" if item["End"]["was_stopped"] else ""
    return f"{item.get('Question') or item['Word']} "


class Tab:
    def __init__(self, conversation, token=None, origin=ORIGIN):
        self.conversation = conversation
        self.name = f"{conversation}-{next(serials)}"
        token = token or user_token(call_token, conversation)
        self.do("open", f"{origin}/chat.html#api=http://{API}&conversation={conversation}&token={token}")

    def do(self, command, argument=None):
        print(json.dumps([command, self.name, argument]), file=browser.stdin, flush=True)
        reply = browser.stdout.readline()
        assert reply, f"the browser has ended at the command {command} for {self.name}"
        return json.loads(reply)

    def read(self):
        page = self.do("read")
        assert not page["errors"], page["errors"]
        return page

    def texts(self):
        return [text for _, text in self.read()["lines"]]

    def await_response(self, path, status, timeout=60):
        def has_it():
            responses = self.read()["responses"]
            if [path, status] not in responses:
                raise Failed(responses)
            return True

        wait_for(f"{self.name} to get status {status} for {path}", has_it, timeout=timeout)

    def ask(self, words):
        """Returns the items of the whole turn, once the answer has begun. Each word of a test is unique."""
        turn = next(serials)
        question = " ".join(f"<b>{turn}.{number}" for number in range(words))
        self.do("say", question)
        wait_for("the answer to begin", lambda: f"<b>{turn}.0 " in self.texts(), timeout=60)
        answer = [{"Word": word} for word in f"You said: {question}".split()]
        return [{"Question": question}, *answer, {"End": {"was_stopped": False}}]

    def converse(self, words=3):
        expected[self.conversation] += self.ask(words)
        check_tabs([self])

    def clear(self):
        self.do("click", "Clear")
        expected[self.conversation] = []
        check_tabs([self])


def export(conversation):
    return laptop.run(f"mesos keys export chat/conversation --prefix {conversation}")


def stream_of(conversation):
    """Its items, each as [number, item]."""
    lines = [json.loads(line) for line in export(conversation).splitlines()]
    return [[each["number"], each["item"]] for line in lines for each in line.get("items", [])]


def await_equal(what, read, wanted, timeout=120):
    def is_equal():
        found = read()
        if found != wanted:
            pairs = enumerate(itertools.zip_longest(found, wanted))
            position, (got, due) = next((position, pair) for position, pair in pairs if pair[0] != pair[1])
            raise Failed(f"{len(found)} of {len(wanted)} items, and at {position} {got!s:.200} instead of {due!s:.200}")
        return True

    wait_for(what, is_equal, timeout=timeout)


def check_tabs(tabs):
    """The tabs are of one conversation. They come first, so that no request of the test helps an answer along."""
    (conversation,) = {tab.conversation for tab in tabs}
    items = expected[conversation]
    for tab in tabs:
        await_equal(f"the tab {tab.name}", tab.texts, [text_of(item) for item in items])
    stream = stream_of(conversation)
    assert [item for _, item in stream] == items, stream
    numbers = [number for number, _ in stream]
    assert numbers == sorted(set(numbers)), numbers
    for tab in tabs:
        assert [number for number, _ in tab.read()["lines"]] == numbers, tab.name


def start_database():
    options = f"-h {database.ip} -k /run/postgresql"
    control = f"{AS_NOBODY} {POSTGRESQL}/pg_ctl -D {DATABASE_DIRECTORY}"
    database.run(f"cd /; {control} -o '{options}' start >>$DISK/postgresql.log 2>&1")


def stop_database():
    database.run(f"cd /; {AS_NOBODY} {POSTGRESQL}/pg_ctl -D {DATABASE_DIRECTORY} --mode immediate stop")


def query(statement):
    """Returns the rows, each as a list."""
    rows = run(POSTGRESQL / "psql", "-XAtc", statement, DATABASE_URL)
    return [json.loads(row) for row in rows.splitlines()]


def archived():
    columns = "json_build_array(convert_from(conversation, 'UTF8'), number, line)"
    return query(f"SELECT {columns} FROM lines ORDER BY conversation, number")


def all_items():
    return [[conversation, *entry] for conversation in sorted(expected) for entry in stream_of(conversation)]


def check_database():
    items = all_items()
    assert items
    await_equal("PostgreSQL", archived, items)


def set_up():
    step("set the cluster up")
    configure(master, "/etc/mesos-master", MASTER_FLAGS)
    printed = master.run("mesos cluster init --ip 10.0.0.1 --password-file -", input=PASSWORD)
    # There is no standby, and a busy machine can pause the scheduler for longer than the default.
    master.run(f"MESOS_LEASE_TTL=2mins mesos cluster join {join_token(printed, 'services')}")
    for agent in agents:
        limits = {"isolation": "cgroups/mem", "cgroups_root": f"{network.directory.name}-{agent.name}"}
        configure(agent, "/etc/mesos-slave", AGENT_FLAGS | limits)
        agent.run(f"mesos cluster join {join_token(printed, 'agent')}")
    login = re.search("mesos login .*", master.run("mesos cluster join-commands")).group()
    master.run("mesos user add member --role eng --run-as nobody --password-file -", input=PASSWORD)
    laptop.run(f"{login} --user member --password-file -", input=PASSWORD)
    master.run(f"install -d -o nobody {backups}")
    balancer = "mesos lb --services 10.0.0.1:7080 --group external --haproxy-config $PWD/haproxy.cfg"
    master.run(f"setsid {balancer} >$DISK/lb.log 2>&1 &")

    database.run(f"install -d -o nobody {DATABASE_DIRECTORY} /run/postgresql")
    settings = "--username chat --auth trust --locale C --encoding UTF8 --no-sync"
    database.run(f"cd /; {AS_NOBODY} {POSTGRESQL}/initdb {settings} {DATABASE_DIRECTORY}")
    database.run(f"echo 'host all chat 10.0.0.0/24 trust' >>{DATABASE_DIRECTORY}/pg_hba.conf")
    start_database()

    files = partial(Files, directory=ROOT / "examples/chat")
    for port in (8000, 8001):
        threading.Thread(target=ThreadingHTTPServer((Network.SWITCH, port), files).serve_forever, daemon=True).start()
    laptop.run(f"strip -o chat '{PROGRAM.parent / 'examples/keyed-chat'}'")
    wait_for("the scheduler", lambda: laptop.run("mesos service list"))


def start_browser():
    words = [*laptop.enter(), "node", ROOT / "tests/ui/chat-tabs.js"]
    environment = {**laptop.env, "TMPDIR": home}
    return subprocess.Popen(words, env=environment, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True)


def deploy(release):
    node = {
        "upload": ["chat"],
        "command": "exec ./chat",
        "keyed": True,
        "instances": 3,
        "mem": MEMORY,
        "volume": 8192 if IS_FULL else 256,
        "env": {"CHAT_ORIGIN": ORIGIN, "DATABASE_URL": DATABASE_URL, "RELEASE": str(release)},
        "ports": [{"name": "call", "service_port": 9000}],
        "labels": {"HAPROXY_GROUP": "external"},
    }
    laptop.run("cat >stack.yaml", input=json.dumps({"name": "chat", "services": {"node": node}}))
    laptop.run("mesos service up stack.yaml --wait")


def instances():
    return json.loads(laptop.run("mesos service ps chat --json"))


def tasks():
    return {instance["task"] for instance in instances()}


def partitions():
    (keyed,) = json.loads(laptop.run("mesos partitions chat --json"))["types"]
    return keyed["partitions"]


def await_instances():
    def are_ready():
        reachable = sum(replica["reachable"] for partition in partitions() for replica in partition["replicas"])
        return reachable == 3 * 8 and [instance["state"] for instance in instances()] == ["ready"] * 3

    wait_for("the instances", are_ready, interval=1)


def process_on(host):
    (pid,) = host.run("pgrep -x chat").split()
    return pid


def leader_of(number):
    """The host of the instance that leads a partition."""
    (leader,) = [partition["leader"] for partition in partitions() if partition["partition"] == number]
    return {agent.ip: agent for agent in agents}[instances()[leader]["hostname"]]


def signal_during_an_answer(tabs, host, signal):
    """Returns the process."""
    pid = process_on(host)
    turn = tabs[0].ask(80)
    host.run(f"kill -{signal} {pid}")
    expected["ann"] += turn
    assert len(tabs[0].texts()) < len(expected["ann"]), "the answer has ended before the fault"
    return pid


def kill_the_leader(tabs, partition):
    before = tasks()
    signal_during_an_answer(tabs, leader_of(partition), "KILL")
    check_tabs(tabs)
    wait_for("the new task", lambda: tasks() != before)


def freeze_the_leader(tabs, partition):
    """It thaws only when all tabs have the whole answer, so those that it has served must move to another instance."""
    host = leader_of(partition)
    pid = signal_during_an_answer(tabs, host, "STOP")
    for tab in tabs:
        await_equal(f"the tab {tab.name}", tab.texts, [text_of(item) for item in expected["ann"]])
    # The scheduler may have replaced it.
    host.run(f"kill -CONT {pid} || true")
    await_instances()
    tabs[-1].converse()
    check_tabs(tabs)


def update_and_stop(tabs, _):
    """The whole answer would take over five minutes."""
    before = tasks()
    turn = tabs[0].ask(4000)
    deploy(release=2)
    assert not tasks() & before
    shown = len(stream_of("ann"))
    wait_for("more words", lambda: len(tabs[1].texts()) > shown + 5)
    tabs[1].do("click", "Stop")
    wait_for("the end of the answer", lambda: tabs[1].texts()[-1] == "(stopped)")
    count = len(tabs[1].texts()) - len(expected["ann"]) - 1
    expected["ann"] += [*turn[:count], {"End": {"was_stopped": True}}]
    # No word of the stopped answer may come between the items of the next one.
    tabs[2].converse()
    check_tabs(tabs)


def check_faults():
    """Returns a tab that has been open all the time."""
    step("several tabs show an answer")
    laptop.run("setsid mesos keys follow chat/conversation ann --after-item 0 --json >followed 2>$DISK/follow.log &")
    tabs = [Tab("ann") for _ in range(3)]
    for tab in tabs:
        tab.await_response("stream", 200)
    tabs[0].converse()
    check_tabs(tabs)
    # No other key has been used yet.
    (partition,) = wait_for("the key's partition", lambda: [each["partition"] for each in partitions() if each["active"]])

    for fault in (kill_the_leader, freeze_the_leader, update_and_stop):
        step(fault.__name__.replace("_", " "))
        # The load balancer gives these to the instances in turn, while a fault has moved the others together.
        later_tabs = [Tab("ann") for _ in range(3)]
        check_tabs(later_tabs)
        fault(tabs + later_tabs, partition)
        await_instances()
        assert [tab.read()["removed"] for tab in tabs + later_tabs] == [0] * 6
        for tab in later_tabs:
            tab.do("close")

    step(f"`mesos keys follow` and PostgreSQL have the same {len(expected['ann'])} items")

    def followed():
        return [json.loads(line) for line in (home / "followed").read_text().split("\n")[:-1]]

    await_equal("`mesos keys follow`", followed, [{"number": number, "item": item} for number, item in stream_of("ann")])
    check_database()
    for tab in tabs[1:]:
        tab.do("close")
    return tabs[0]


def check_access(ann):
    step("another user's token can neither call nor follow, and nor can a page of another origin")
    intruder = Tab("ann", user_token(call_token, "bob"))
    intruder.await_response("stream", 403)
    intruder.do("say", "hello")
    intruder.await_response("Say", 403)
    for button in ("Stop", "Clear"):
        intruder.do("click", button)
        intruder.await_response(button, 403)
    foreign = Tab("ann", origin=OTHER_ORIGIN)
    wait_for("the refusal", lambda: "Not connected" in foreign.read()["status"], timeout=60)
    foreign.do("click", "Clear")
    ann.converse()
    for tab in (intruder, foreign):
        assert tab.texts() == []
        tab.do("close")


def check_follower_ends(bob, follower, end_token):
    """A follower that has not been cut off would never connect again, and so never get status 401."""
    bob.converse()
    check_tabs([follower])
    seen = follower.texts()
    assert ["stream", 401] not in follower.read()["responses"]
    end_token()
    follower.await_response("stream", 401, timeout=20)
    bob.converse()
    follower.do("click", "Clear")
    follower.await_response("Clear", 401)
    assert follower.texts() == seen
    follower.do("close")
    check_tabs([bob])


def check_tokens_end(bob):
    step("a follower ends when its token expires")
    lifetime = 25
    expiry = time.time() + lifetime
    follower = Tab("bob", user_token(call_token, "bob", lifetime))
    check_follower_ends(bob, follower, lambda: time.sleep(max(0, expiry - time.time())))

    step("a follower ends when the parent of its token is revoked")
    parent = laptop.run("mesos auth token chat").strip()
    follower = Tab("bob", user_token(parent, "bob"))
    check_follower_ends(bob, follower, lambda: laptop.run(f"mesos auth revoke {parent}"))


def status():
    return laptop.run("mesos status")


def check_outage(ann, bob):
    step("PostgreSQL loses a conversation that is cleared")
    bob.converse()
    check_database()
    bob.clear()
    check_database()
    bob.converse()
    check_database()

    step(f"PostgreSQL is down for {OUTAGE} s")
    stop_database()
    restart = time.monotonic() + OUTAGE
    bob.clear()
    bob.converse()
    # These need no database, and add items meanwhile.
    check_access(ann)
    check_tokens_end(bob)
    step("`mesos status` names the projection")
    problem = "the projection archive of conversation is"
    wait_for("the problem", lambda: problem in status(), timeout=120, interval=2)
    time.sleep(max(0, restart - time.monotonic()))
    step("PostgreSQL catches up")
    start_database()
    check_database()
    wait_for("the end of the problem", lambda: problem not in status(), timeout=120, interval=2)


def check_import(ann):
    step("export, delete and import a conversation")
    (home / "ann.jsonl").write_text(export("ann"))
    items = expected["ann"]
    laptop.run("mesos keys delete chat/conversation ann --destroy-data")
    expected["ann"] = []
    check_tabs([ann])
    check_database()
    laptop.run("mesos keys import chat/conversation ann.jsonl")
    expected["ann"] = items
    check_tabs([ann])
    ann.converse()
    check_database()


def check_restore(ann, bob):
    step("a restore makes a tab that is ahead start again, and leaves another alone")
    laptop.run(f"mesos service backup chat --to {backups}")
    backed_up = list(expected["bob"])
    bob.converse()
    # PostgreSQL gets ahead too.
    check_database()
    ahead = bob.read()
    removed_for_ann = ann.read()["removed"]
    laptop.run(f"mesos service restore chat --from {backups} --destroy-data")
    await_instances()
    expected["bob"] = list(backed_up)
    check_tabs([bob])
    assert bob.read()["removed"] == ahead["removed"] + len(ahead["lines"])

    bob.converse()
    first_new_number, _ = bob.read()["lines"][len(backed_up)]
    assert first_new_number > ahead["lines"][-1][0], "a number was used again"
    ann.converse()
    assert ann.read()["removed"] == removed_for_ann
    check_database()


def large_items():
    generator = random.Random(1)
    for _ in range(LARGE_STREAM_BYTES // LARGE_ITEM_BYTES):
        yield {"Word": generator.randbytes(LARGE_ITEM_BYTES // 2).hex()}


def follow_over_http(conversation):
    connection = HTTPConnection(API, timeout=60)
    connection.request("GET", f"/call/conversation/{conversation}/stream?token={user_token(call_token, conversation)}")
    response = connection.getresponse()
    assert response.status == 200, response.read()
    for line in response:
        if line.startswith(b"data: "):
            yield json.loads(line.removeprefix(b"data: "))


def memory_limit(host):
    """In MiB, with cgroups v1 or v2."""
    groups = dict(line.split(":")[1:] for line in host.run(f"cat /proc/{process_on(host)}/cgroup").splitlines())
    if "memory" in groups:
        return int(Path(f"/sys/fs/cgroup/memory{groups['memory']}/memory.limit_in_bytes").read_text()) >> 20
    return int(Path(f"/sys/fs/cgroup{groups['']}/memory.max").read_text()) >> 20


def check_large_stream():
    step(f"import a stream of {LARGE_STREAM_BYTES // 10**6} MB into one key")
    before = tasks()
    for agent in agents:
        # The executor adds 32 MiB of its own.
        assert memory_limit(agent) <= MEMORY + 32
    items = large_items()
    count = 0
    with open(home / "large.jsonl", "w") as file:
        while batch := [{"item": item} for item in itertools.islice(items, LARGE_ITEMS_PER_LINE)]:
            print(json.dumps({"key": "large", "offset": count, "items": batch}), file=file)
            count += len(batch)
    laptop.run("mesos keys import chat/conversation large.jsonl", timeout=LONG)

    step("export it")
    laptop.run("mesos keys export chat/conversation --prefix large >large.jsonl", timeout=LONG)
    with open(home / "large.jsonl") as file:
        exported = (each["item"] for line in file for each in json.loads(line).get("items", []))
        assert all(got == due for got, due in zip(exported, large_items(), strict=True))

    step("follow it from its start")
    followed = itertools.islice(follow_over_http("large"), count)
    assert all(got == due for got, due in zip(followed, large_items(), strict=True))

    step("find it in PostgreSQL")
    rows = "FROM lines WHERE conversation = 'large'"
    wait_for("the projection", lambda: query(f"SELECT count(*) {rows}") == [count], timeout=LONG, interval=2)
    digests = query(f"SELECT to_json(md5(line->>'Word')) {rows} ORDER BY number")
    assert digests == [hashlib.md5(item["Word"].encode()).hexdigest() for item in large_items()]

    assert tasks() == before, "an instance has been restarted"
    peaks = [int(agent.run(f"grep VmHWM /proc/{process_on(agent)}/status").split()[1]) >> 10 for agent in agents]
    step(f"  the instances have had up to {peaks} MiB")


def test():
    ann = check_faults()
    bob = Tab("bob")
    check_outage(ann, bob)
    check_import(ann)
    check_restore(ann, bob)
    browser.stdin.close()
    browser.wait(timeout=60)
    if IS_FULL:
        check_large_stream()


network = Network()
try:
    with network:
        run("ip", "link", "set", "lo", "up")
        master = network.add("m1", "10.0.0.1")
        laptop = network.add("laptop", "10.0.0.2")
        database = network.add("database", "10.0.0.3")
        agents = [network.add(f"a{number}", f"10.0.0.1{number}") for number in (1, 2, 3)]
        home = laptop.disk / "home"
        backups = network.directory / "backups"
        set_up()
        step("deploy the chat")
        deploy(release=1)
        await_instances()
        call_token = laptop.run("mesos auth token chat").strip()
        browser = start_browser()
        test()
finally:
    wait_for("the removal of the cgroups", lambda: remove_cgroups(network.directory.name), timeout=10)
