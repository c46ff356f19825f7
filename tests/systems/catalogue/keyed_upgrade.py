"""The bank of the last release is updated in part, rolled back, and updated wholly, under transfers. No call may fail."""

import json
from collections import Counter
from concurrent.futures import ThreadPoolExecutor

from cluster import MASTER, PROGRAM, ROOT, Cluster, run, step, wait_for

RELEASE = (ROOT / "tests/last-release").read_text().split()[0]
OLD = ROOT / "target" / RELEASE / "keyed-bank"
NEW = PROGRAM.parent / "examples/keyed-bank"
ACCOUNTS = 2000


def load(*arguments):
    environment = cluster.environment({"MESOS_MASTER": MASTER})
    command = [PROGRAM.parent / "bank-load", "--example", "bank/account", ACCOUNTS, *arguments]
    output = run(*command, cwd=cluster.directory, env=environment, timeout=1200)
    return [json.loads(line) for line in output.splitlines()]


def deploy(upgraded):
    """The instances below this index get the new program."""
    step(f"deploy the new program on {upgraded} instances")
    command = f"if [ $SERVICE_INDEX -lt {upgraded} ]; then exec {NEW}; else exec {OLD}; fi"
    node = {"command": command, "keyed": True, "instances": 3, "mem": 256, "volume": 256}
    (cluster.directory / "bank.yaml").write_text(json.dumps({"name": "bank", "services": {"node": node}}))
    cluster.mesos("service", "up", "bank.yaml", "--wait")


def replace_instance(index):
    """The instance gets a snapshot from an instance of the other release."""
    cluster.replace(f"bank.node-{index}")
    cluster.wait_ready("bank")


def update():
    """Stored messages, idempotency keys and copies of tables pass between the releases in both directions."""
    deploy(2)
    step("back up instances of both releases")
    cluster.mesos("service", "backup", "bank", "--to", cluster.directory)
    for index in (2, 0):
        replace_instance(index)
    step("roll back")
    cluster.mesos("service", "rollback", "bank", "--wait")

    deploy(3)
    replace_instance(1)


def balances():
    return {call["key"]: call["balance"] for call in load("read")}


step(f"upgrade from release {RELEASE}")
with Cluster(agents=4) as cluster:
    deploy(0)
    opened = load("open")
    with ThreadPoolExecutor() as pool:
        transfers = pool.submit(load, "transfer", 1)
        try:
            update()
        finally:
            (cluster.directory / "stop").touch()
        calls = transfers.result()
    failed = [call for call in calls if call["failures"]]
    assert len(calls) > 100 and not failed, failed

    step(f"check the balances after {len(calls)} calls")
    expected = Counter()
    for call in opened + calls:
        if call["balance"] is not None:
            expected[call["key"]] += call["amount"]
            if "to" in call:
                expected[call["to"]] -= call["amount"]
    # The last credits may still be on their way as stored messages.
    wait_for("the expected balances", lambda: balances() == dict(expected), ignore=())

    step("repeat the opening deposits, whose idempotency keys the old release has stored")
    assert [call["balance"] for call in load("open")] == [call["balance"] for call in opened]
    assert balances() == dict(expected)
