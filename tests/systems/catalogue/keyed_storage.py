"""Three keyed types with an enforced memory limit: a kill, a wipe, scaling, a backup and a restore, under writers.

The program is tests/bank/src/records.rs. KEYED_RECORDS sets the number of 1 KB records. Times are only printed.
"""

import json
import os
import shutil
import signal
import time
from collections import Counter
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from pathlib import Path

from cluster import MASTER, PROGRAM, Cluster, Failed, remove_cgroups, run, step, wait_for

RECORDS = int(os.environ.get("KEYED_RECORDS", "20000"))
RECORDS_PROGRAM = PROGRAM.parent / "keyed-records"
MEMORY = 512
VOLUME = 256 + RECORDS * 4 // 1000
CHAINS = 8
LONG = max(3000, RECORDS // 1000)


def client(stack, *arguments):
    """Returns the lines of its output, as JSON."""
    environment = cluster.environment({"MESOS_MASTER": MASTER})
    output = run(RECORDS_PROGRAM, stack, RECORDS, *arguments, cwd=cluster.directory, env=environment, timeout=LONG)
    return [json.loads(line) for line in output.splitlines()]


def deploy(name):
    node = {"command": f"exec {RECORDS_PROGRAM}", "keyed": True, "instances": 3, "mem": MEMORY, "volume": VOLUME}
    (cluster.directory / "stack.yaml").write_text(json.dumps({"name": name, "services": {"node": node}}))
    cluster.mesos("service", "up", "stack.yaml", "--wait")


def state(index=0, stack="shop"):
    return json.loads(cluster.mesos("state", f"{stack}.node-{index}/keyed"))


def partitions(**where):
    return [partition for keyed in state(**where)["types"] for partition in keyed["partitions"]]


def total(figure, **where):
    return sum(partition[figure] for partition in partitions(**where))


def await_replicas(stack="shop"):
    """Waits until each partition has exactly the three replicas that it should have."""

    def is_settled():
        for partition in partitions(stack=stack):
            healthy = [each["instance"] for each in partition["replicas"] if each["voter"] and each["reachable"]]
            if len(partition["replicas"]) != 3 or sorted(healthy) != sorted(partition["wanted"]):
                raise Failed(partition)
        return all(instance["state"] == "ready" for instance in cluster.instances(f"{stack}."))

    wait_for("the replicas", is_settled, timeout=LONG, interval=1)


def processes():
    """The process of each instance, by its index."""
    found = {}
    for pid in run("pgrep", "--exact", "--full", RECORDS_PROGRAM).split():
        variables = Path(f"/proc/{pid}/environ").read_text().split("\0")
        (index,) = [variable.removeprefix("SERVICE_INDEX=") for variable in variables if "SERVICE_INDEX=" in variable]
        found[int(index)] = int(pid)
    return found


def peak_memory():
    """In MiB. A process that has exceeded the limit would have been killed."""
    statuses = [Path(f"/proc/{pid}/status").read_text() for pid in processes().values()]
    return max(int(status.split("VmHWM:")[1].split()[0]) for status in statuses) // 1024


def volume(index):
    (path,) = Path(cluster.agent_of(f"shop.node-{index}").work_dir).glob("volumes/roles/*/*shop*/keyed")
    return path


def disk_usage(index):
    """In MiB."""
    return int(run("du", "-sm", volume(index)).split()[0])


@contextmanager
def phase(name, may_fail=False):
    step(name)
    start = time.time()
    yield
    await_replicas()
    step(f"  took {time.time() - start:.0f} s; the largest process has had {peak_memory()} MiB")
    time.sleep(2)
    phases.append((name, may_fail, start, time.time()))


def kill(index):
    """Returns when it has started again."""
    old = processes()[index]
    os.kill(old, signal.SIGKILL)
    while_starting = (Failed, OSError, KeyError, ValueError)
    wait_for("a new process", lambda: processes()[index] != old, interval=0.05, ignore=while_starting)


def kill_an_instance():
    with phase("kill an instance", may_fail=True):
        killed = time.monotonic()
        kill(1)
        started = time.monotonic()
        wait_for("the instance", lambda: [keyed["waiting_for"] for keyed in state(1)["types"]] == [None] * 3, interval=0.1)
        step(f"  restarted after {started - killed:.1f} s, and caught up {time.monotonic() - started:.1f} s later")


def wipe_an_instance():
    path, old = volume(2), processes()[2]
    with phase("lose an instance with its data", may_fail=True):
        os.kill(old, signal.SIGSTOP)
        shutil.rmtree(path)
        kill(2)
        time.sleep(3)
        refill = time.time()
    phases.append(("the wiped instance catches up", False, refill, time.time()))


def scale():
    before = [disk_usage(index) for index in range(3)]
    fullest = max(state(index)["volume"]["used_bytes"] for index in range(3))
    with phase("scale to 5"):
        cluster.mesos("service", "scale", "shop", 5, "--wait", timeout=LONG)

    def held():
        return sum(len(list(volume(index).glob("*/[0-9]"))) for index in range(5))

    wait_for("the deletion of the old replicas", lambda: held() == 3 * len(partitions()))
    time.sleep(1)
    after = [disk_usage(index) for index in range(5)]
    gain = fullest / max(state(index)["volume"]["used_bytes"] for index in range(5))
    step(f"  the volumes had {before} MiB, and have {after}; the capacity is {gain:.2f} times as large")
    assert gain > 1.1 and all(now < earlier for now, earlier in zip(after, before, strict=False))


def check_calls(calls):
    for name, may_fail, start, end in phases:
        began = [call for call in calls if start <= call["start"] < end]
        failures = [failure for call in began for failure in call["failures"]]
        longest = max((call["end"] - call["start"] for call in began), default=0)
        step(f"  {name}: {len(failures)} failures, and the longest call above 0.4 s took {longest:.1f} s")
        assert may_fail or not failures, failures


def restore(last_steps):
    step("restore the backup into a new stack")
    cluster.mesos("service", "down", "shop", "--destroy-data", "--wait")
    deploy("copy")
    name = next((backups / "index").glob("*.json")).stem
    cluster.mesos("service", "restore", "copy", "--from", backups, "--backup", name, "--destroy-data", timeout=LONG)
    await_replicas("copy")
    assert (total("keys", stack="copy"), total("reminders", stack="copy")) == (RECORDS + 3 * CHAINS, RECORDS // 5)
    *_, chains = client("copy", "check", sample)
    for (cart, order, stock), last in zip(chains, last_steps, strict=True):
        assert 0 < stock <= order <= cart <= min(stock + 1, last), chains


def test():
    backups.mkdir()
    deploy("shop")
    with phase(f"write {RECORDS} records"):
        failures = Counter(failure for call in client("shop", "fill") for failure in call["failures"])
        assert not failures, failures
    wait_for("the totals", lambda: (total("keys"), total("reminders")) == (RECORDS, RECORDS // 5))
    step(f"  {total('bytes') >> 20} MiB of state take {disk_usage(0)} MiB of the volume's {VOLUME}")
    assert disk_usage(0) < VOLUME

    with ThreadPoolExecutor() as pool:
        writers = pool.submit(client, "shop", "write")
        try:
            wait_for("the writers", lambda: total("keys") == RECORDS + 3 * CHAINS)
            kill_an_instance()
            wipe_an_instance()
            scale()
            with phase("back up"):
                cluster.mesos("service", "backup", "shop", "--to", backups, timeout=LONG)
        finally:
            (cluster.directory / "stop").touch()
        *calls, last_steps = writers.result()
    check_calls(calls)

    step("read the records")
    *_, chains = client("shop", "check", sample)
    assert chains == [[last] * 3 for last in last_steps]
    assert [instance["restarts"] for instance in cluster.instances("shop.")] == [0, 1, 1, 0, 0]
    restore(last_steps)


cluster = Cluster(agents=5)
for agent in cluster.agents:
    agent.flags += ["--isolation=cgroups/mem", f"--cgroups_root={cluster.directory.name}-{agent.name}"]
backups = cluster.directory / "backups"
# No multiple of 3 or 5, so that it reads all types, with and without reminders.
sample = 1 if RECORDS <= 100000 else 49
phases = []
try:
    with cluster:
        test()
finally:
    wait_for("the removal of the cgroups", lambda: remove_cgroups(cluster.directory.name), timeout=10)
