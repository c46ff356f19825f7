"""The stack of `mesos new actors --keyed` runs on three of five agents, while two clients make transfers during faults.

The clients and the checker of their history are in tests/bank. KEYED_ACCOUNTS sets another number of accounts, from 32.
"""

import json
import os
import re
import time
from collections import Counter
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from dataclasses import dataclass

from cluster import PROGRAM, ROOT, Failed, run, step, wait_for
from hosts import NEW_BOOT_ID, join_token
from site_cluster import AGENT_FLAGS, MASTER_FLAGS, Site, configure

CHECKER = f"{PROGRAM.parent}/bank-checker"
ACCOUNTS = int(os.environ.get("KEYED_ACCOUNTS", "100000"))
OPENING_BALANCE = 1000
PASSWORD = "correct horse"
BANK = "bank/target/release/bank"
SCHEDULER_UNIT = "mesos-framework@services"


@dataclass
class Phase:
    """A part of the test, and what it allows the calls that overlap it. Times are in microseconds."""

    name: str
    may_fail: bool
    start: int
    end: int


def now():
    return time.time_ns() // 1000


@contextmanager
def phase(name, may_fail=False):
    step(name)
    start = now()
    yield
    await_ready()
    # Calls that this phase has stalled must not count against the next one.
    time.sleep(3)
    phases.append(Phase(name, may_fail, start, now()))
    step(f"  {measure(phases[-1], recorded('transfers-*'))[0]}")


def measure(phase, calls):
    """Returns a summary of the phase's calls, and whether the phase allows them. `mesos-bench keyed` judges stalls."""
    calls = [call for call in calls if call["start"] < phase.end and call["end"] > phase.start]
    assert calls, f"no call succeeded in: {phase.name}"
    failures = Counter(call["failures"][0] for call in calls if call["failures"])
    stall = max(call["end"] - call["start"] for call in calls) / 1e6
    is_allowed = phase.may_fail or not failures
    return f"{len(calls)} calls, the longest {stall:.1f} s, repeated after a failure: {dict(failures)}", is_allowed


def recorded(pattern):
    # A running client's last line may be incomplete.
    return [json.loads(line) for path in home.glob(f"{pattern}.calls") for line in path.read_text().split("\n")[:-1]]


def load(stack, command, output):
    client = f"'{PROGRAM.parent}/bank-load' {stack}/account {ACCOUNTS} {command}"
    laptop.run(f"echo $$ >{output}.pid; exec {client} >{output}.calls", timeout=3000)


@contextmanager
def transfers():
    with ThreadPoolExecutor() as pool:
        clients = [pool.submit(load, "bank", f"transfer {number * 10**9}", f"transfers-{number}") for number in (1, 2)]
        try:
            wait_for("the first transfers", lambda: recorded("transfers-1") and recorded("transfers-2"))
            yield
            (home / "stop").touch()
            for client in clients:
                client.result(timeout=120)
        finally:
            if not all(client.done() for client in clients):
                laptop.run("kill $(cat transfers-*.pid) || true")


def instances():
    return site.json("service", "ps", "bank")


def host_of(index):
    return {agent.ip: agent for agent in agents}[instances()[index]["hostname"]]


def partitions():
    return json.loads(site.mesos("state", "bank.node-0/keyed"))["types"][0]["partitions"]


def busiest():
    """The instance that leads the most partitions."""
    return Counter(partition["leader"] for partition in partitions()).most_common(1)[0][0]


def await_ready():
    """Waits until all instances are ready and hold replicas, and each partition has three voters."""

    def is_ready():
        listed, used = instances(), set()
        if any(instance["state"] != "ready" for instance in listed):
            raise Failed(listed)
        for partition in partitions():
            replicas = partition["replicas"]
            if partition["leader"] is None or [each["voter"] and each["reachable"] for each in replicas] != [True] * 3:
                raise Failed(partition)
            used.update(replica["instance"] for replica in replicas)
        return used == set(range(len(listed)))

    wait_for("the replicas", is_ready, timeout=180, interval=1)


def await_new_task(index, old):
    wait_for("a new task", lambda: instances()[index]["task"] != old[index]["task"], interval=1)


def signal_node(host, signal):
    (pid,) = host.run("pgrep -x bank").split()
    host.run(f"kill -{signal} {pid}")


def boot(host):
    host.boot()
    host.run(NEW_BOOT_ID)
    for unit in ["mesos-slave"] if host in agents else ["mesos-master", SCHEDULER_UNIT]:
        host.run(f"systemctl start {unit}")


def set_up():
    step("set the cluster up")
    for master in masters:
        configure(master, "/etc/mesos-master", MASTER_FLAGS)
    printed = masters[0].run("mesos cluster init --ip 10.0.0.1 --password-file -", input=PASSWORD)
    for master in masters[1:]:
        master.run(f"mesos cluster join {join_token(printed, 'master')}")
    for master in masters:
        master.run(f"mesos cluster join {join_token(printed, 'services')}")
    for agent, zone in zip(agents, "abcab", strict=True):
        configure(agent, "/etc/mesos-slave", {**AGENT_FLAGS, "domain": f"eu/{zone}"})
        agent.run(f"mesos cluster join {join_token(printed, 'agent')}")
    masters[0].run("mesos user add ann --role eng --run-as nobody --password-file -", input=PASSWORD)
    masters[0].run(f"install -d -o nobody {backups}")
    login = re.search("mesos login .*", masters[0].run("mesos cluster join-commands")).group()
    laptop.run(f"{login} --user ann --password-file -", input=PASSWORD)
    wait_for("the scheduler", lambda: site.mesos("service", "list", "--json"))


def deploy():
    step("deploy the generated stack")
    laptop.run(f"mesos new actors bank --keyed --source '{ROOT}' && mkdir -p bank/target/release")
    # The clients need an account that records the numbers of its bookings.
    laptop.run(f"strip -o {BANK} '{PROGRAM.parent}/bank-bookings' && cp {BANK} client")
    laptop.refuses("mesos run --mem 128 --upload client ./client", "`keyed: true`")
    site.mesos("service", "up", "bank/bank.yaml", "--wait")
    laptop.run("./client bank/account deposit ann 100")
    assert "ann has 70" in laptop.run("./client bank/account transfer ann bob 30")
    await_ready()


def kill_a_process():
    with phase("kill a node's process", may_fail=True):
        index, before = busiest(), instances()
        signal_node(host_of(index), "KILL")
        await_new_task(index, before)


def key_on(index):
    """A new key whose actor runs on this instance."""
    for number in range(100):
        key = f"saver-{number}"
        laptop.run(f"./client bank/account balance {key}")
        try:
            site.mesos("mailbox", f"bank.node-{index}/account/{key}")
        except Failed:
            continue
        return key
    raise Failed(f"`mesos mailbox` finds no key on instance {index}")


def wipe_a_host():
    index, before = busiest(), instances()
    host, key = host_of(index), key_on(index)
    with phase("cut a host's power, and wipe its volume; a reminder fires", may_fail=True):
        due = time.monotonic() + 10
        assert f"{key} has 0" in laptop.run(f"./client bank/account deposit-later {key} 7 10")
        host.power_off()
        assert time.monotonic() < due
        (data,) = host.disk.glob("data/*/volumes/roles/*/*/keyed")
        run("find", data.parent, "-mindepth", "1", "-delete")
        time.sleep(12)
        wait_for("the reminder", lambda: f"{key} has 7\n" in laptop.run(f"./client bank/account balance {key}"), timeout=30)
        boot(host)
        await_new_task(index, before)


def replace_a_host():
    with phase("lose a host, and replace its instance on another", may_fail=True):
        index = busiest()
        host = host_of(index)
        host.power_off()
        site.mesos("service", "replace", f"bank.node-{index}", "--force", "--wait")
        assert host_of(index) is not host
        boot(host)


def pause_a_node():
    with phase("pause a node beyond its lease", may_fail=True):
        host = host_of(busiest())
        signal_node(host, "STOP")
        time.sleep(12)
        signal_node(host, "CONT")


def cut_a_node_off():
    with phase("cut a node off from its peers, but not from the clients; a drain of another waits", may_fail=True):
        index, before = busiest(), instances()
        host, other = host_of(index), before[(index + 1) % 3]
        peers = [agent.ip for agent in agents if agent is not host]
        host.run("; ".join(f"ip route add blackhole {peer}" for peer in peers))
        wait_for("the reason", lambda: "partition" in (instances()[index]["message"] or ""), timeout=60, interval=1)
        step(f"  {instances()[index]['message']}")
        masters[0].run(f"mesos drain start {other['agent']} --yes --detach")
        time.sleep(10)
        drained = instances()[other["index"]]
        assert (drained["task"], drained["state"]) == (other["task"], "ready"), drained
        masters[0].run(f"mesos drain reactivate {other['agent']}")
        host.run("ip route flush type blackhole")


def kill_the_leading_master():
    with phase("kill the leading master"):
        leader = re.search(r"([0-9.]+):5050 .*leader", masters[0].run("mesos masters")).group(1)
        (host,) = [master for master in masters if master.ip == leader]
        host.power_off()
        time.sleep(10)
        await_ready()
        boot(host)
        wait_for("the master", lambda: host.run("mesos masters"))


def drain_an_agent():
    with phase("drain an agent"):
        index, before = busiest(), instances()
        masters[0].run(f"mesos drain start {before[index]['agent']} --yes")
        time.sleep(3)
        masters[0].run(f"mesos drain reactivate {before[index]['agent']}")
        await_new_task(index, before)


def tasks():
    return {instance["task"] for instance in instances()}


def roll_out():
    with phase("roll out a version with another event type"):
        before = tasks()
        run("strip", "-o", home / BANK, PROGRAM.parent / "bank-v2")
        site.mesos("service", "up", "bank/bank.yaml", "--wait")
        assert not before & tasks()


def scale():
    before = tasks()
    for count in (5, 3):
        with phase(f"scale to {count}"):
            site.mesos("service", "scale", "bank", count, "--wait")
            assert len(tasks()) == count
    assert tasks() == before, "scaling has restarted an instance"


def stop_everything():
    with phase("take the stack down, and start it again", may_fail=True):
        site.mesos("service", "down", "bank", "--wait")
        site.mesos("service", "up", "--name", "bank", "--wait")
    with phase("cut the power of all hosts, and start them again", may_fail=True):
        before = tasks()
        for host in agents + masters:
            host.power_off()
        for host in masters + agents:
            boot(host)
        wait_for("new tasks", lambda: not before & tasks(), interval=1)


def balances(stack):
    load(stack, "read", stack)
    return {call["key"]: call["balance"] for call in recorded(stack)}


def check_linearizable(calls):
    return run(CHECKER, input="".join(f"{json.dumps(call)}\n" for call in calls)).strip()


def check_history():
    step("read all accounts, and check the history")
    found = balances("bank")
    calls = recorded("open") + recorded("transfers-*") + recorded("bank")
    expected = Counter()
    for call in calls:
        if call["balance"] is not None:
            expected[call["key"]] += call["amount"]
    wrong = {key: (found[key], expected[key]) for key in range(ACCOUNTS) if found[key] != expected[key]}
    assert not wrong, f"balances, and the sums of the acknowledged bookings: {wrong}"
    assert sum(found.values()) == ACCOUNTS * OPENING_BALANCE
    step(f"  {check_linearizable(calls)}")

    deposit = {"key": 0, "amount": 5, "balance": 5, "start": 1, "end": 2}
    stale_read = {"key": 0, "amount": 0, "balance": 0, "start": 3, "end": 4}
    history = f"{json.dumps(deposit)}\n{json.dumps(stale_read)}\n"
    laptop.refuses(f"'{CHECKER}'", "not linearizable", input=history)


def restore_into_a_new_stack(backup):
    step("restore the backup into a new stack")
    site.mesos("service", "down", "bank", "--wait")
    site.mesos("service", "up", "bank/bank.yaml", "--name", "copy", "--wait")
    laptop.run("./client copy/account deposit erased 1")
    name = next((backups / "index").glob("*.json")).stem
    laptop.refuses(f"mesos service restore copy --from {backups} --destroy-data", f"--backup: {name}")
    site.mesos("service", "restore", "copy", "--from", backups, "--backup", name, "--destroy-data")
    assert "erased has 0" in laptop.run("./client copy/account balance erased")
    assert "bob has 31" in laptop.run("./client copy/account transfer ann bob 1; ./client copy/account balance bob")
    assert len(balances("copy")) == ACCOUNTS
    # Each restored balance must be one that the account had during the backup.
    reads = [{**call, "start": backup.start, "end": backup.end} for call in recorded("copy")]
    step(f"  {check_linearizable(recorded('open') + recorded('transfers-*') + reads)}")


def check_phases():
    calls, exceeded = recorded("transfers-*"), []
    for each in phases:
        summary, is_allowed = measure(each, calls)
        if not is_allowed:
            exceeded.append(f"{each.name}: {summary}")
    assert not exceeded, "\n".join(exceeded)


with Site() as site:
    masters = [site.add(f"m{number}", f"10.0.0.{number}") for number in (1, 2, 3)]
    agents = [site.add(f"a{number}", f"10.0.0.{20 + number}") for number in (1, 2, 3, 4, 5)]
    laptop = site.laptop = site.add("laptop", "10.0.0.100")
    home = laptop.disk / "home"
    backups = site.directory / "backups"
    phases = []

    set_up()
    deploy()
    step(f"open {ACCOUNTS} accounts")
    load("bank", "open", "open")
    with transfers():
        kill_a_process()
        wipe_a_host()
        replace_a_host()
        pause_a_node()
        cut_a_node_off()
        kill_the_leading_master()
        drain_an_agent()
        roll_out()
        scale()
        with phase("back up"):
            site.mesos("service", "backup", "bank", "--to", backups)
        backup = phases[-1]
        stop_everything()
    check_history()
    restore_into_a_new_stack(backup)
    check_phases()
