"""A package keeps every acknowledged write through moves, growth, an upgrade, and a backup and restore.

PRODUCTION_PACKAGE names the package, and its module in ledgers/. PRODUCTION_CASES picks from CASES below.
With CATALOGUE_HOLD=1, a failed test keeps its cluster, and prints how to enter it.
"""

import importlib
import itertools
import os
import shlex
import threading
from dataclasses import replace
from pathlib import Path

from cluster import Failed, settings, step, wait_for
from ledgers import Access
from site_cluster import Site

PACKAGE = os.environ["PRODUCTION_PACKAGE"]
ledger = importlib.import_module(f"ledgers.{PACKAGE}")
ERRORS = (Failed, OSError, *ledger.ERRORS)
BATCH = 5
# No two writers use the same number.
batches = (range(first, first + BATCH) for first in itertools.count(step=BATCH))


class Stack:
    def __init__(self, name, count, **options):
        step(f"install {PACKAGE} as {name}: {options}")
        self.name = name
        self.options = {**ledger.OPTIONS, ledger.COUNT: count, "version": ledger.NEW, "disk": 2048, **options}
        site.mesos("package", "install", PACKAGE, "--name", name, *settings(self.options), "--wait")
        self.look_up()

    def instances(self):
        return site.json("service", "ps", f"{self.name}.*")

    def look_up(self):
        """Finds the addresses and credentials, as a client's operator would."""
        instances = self.instances()
        access = Access(
            stack=self.name,
            endpoints=site.mesos("service", "endpoints", self.name).strip().split(","),
            instances=instances,
            execute=lambda command: site.mesos("exec", instances[0]["name"], "--", *shlex.split(command)),
        )
        if self.options.get("auth", True):
            credentials = site.json("service", "credentials", self.name)
            access = replace(access, user=credentials.get("user"), password=credentials["password"])
        if self.options.get("tls"):
            ca = site.directory / f"{self.name}-ca.pem"
            ca.write_text(site.json("service", "credentials", self.name)["ca"])
            access = replace(access, ca=str(ca))
        self.access = access

    def update(self, **options):
        step(f"update {self.name}: {options}")
        self.options |= options
        site.mesos("service", "up", "--name", self.name, *settings(options), "--wait")
        self.look_up()

    def move(self, count):
        """Moves the hosts of the first `count` instances at once."""
        addresses = {host_of(instance) for instance in self.instances()[:count]}
        site.move([agent for agent in site.agents if agent.ip in addresses])

        def is_back():
            return all(each["state"] == "ready" and host_of(each) not in addresses for each in self.instances())

        wait_for("all instances to be ready at their new addresses", is_back, interval=2)
        self.look_up()

    def back_up(self):
        step(f"back up {self.name}")
        location = site.shared / self.name
        site.master.run(f"install -d -o nobody {location}")
        site.mesos("service", "backup", self.name, "--to", location, *(["--stop"] if ledger.COPIES_VOLUMES else []))
        return location

    def restore(self, location):
        step(f"restore into {self.name}")
        name = next((location / "index").glob("*.json")).stem
        site.mesos("service", "restore", self.name, "--from", location, "--backup", name, "--destroy-data")
        self.look_up()

    def destroy(self):
        step(f"destroy {self.name}")
        site.mesos("package", "uninstall", self.name, "--destroy-data", "--wait")
        wait_for("the volumes to go", lambda: not self.volumes(), interval=1)

    def volumes(self):
        return [volume for volume in site.json("service", "volumes") if volume["id"].startswith(f"{self.name}.")]

    def read(self):
        (numbers,) = wait_for("a reading", lambda: [ledger.read(self.access)], interval=1, ignore=ERRORS)
        return numbers

    def check_refusals(self, wrong_password="wrong"):
        assert not ledger.is_refused(self.access)
        assert ledger.is_refused(replace(self.access, user=None, password=None)), "a client needs no password"
        assert ledger.is_refused(replace(self.access, password=wrong_password)), "a wrong password is accepted"

    def passwords(self):
        """The clients' password, and those that only the members use."""
        source = site.mesos("service", "show", self.name, "--source")
        names = source.partition("passwords: [")[2].partition("]")[0].replace(",", " ")
        passwords = self.access.execute(f"printenv {names}").split()
        assert self.access.password in passwords
        return passwords

    def check_secrecy(self):
        texts = {
            "show": site.mesos("service", "show", self.name) + site.mesos("service", "show", self.name, "--json"),
            "ps": site.mesos("service", "ps", "--json"),
            "a process list": "\n".join(processes.seen.copy()),
        }
        logs = [*site.directory.glob("*/*.log"), *site.outputs()]
        assert any(self.name in str(path) for path in logs)
        texts |= {str(path): path.read_text(errors="replace") for path in logs}
        for password in self.passwords():
            places = [place for place, text in texts.items() if password in text]
            assert not places, f"a password is in {places}"


def host_of(instance):
    return instance["address"].rpartition(":")[0]


class Repeater(threading.Thread):
    """Calls `repeat` in the background, for the time of a `with` block."""

    def __init__(self):
        super().__init__(daemon=True)
        self.stopping = threading.Event()

    def run(self):
        while not self.stopping.wait(0.5):
            self.repeat()

    def __enter__(self):
        self.start()
        return self

    def __exit__(self, kind, error, trace):
        self.stopping.set()
        if error is None:
            self.join()


class Processes(Repeater):
    """Samples the command lines on all hosts."""

    def __init__(self):
        super().__init__()
        self.seen = set()

    def repeat(self):
        for path in Path("/proc").glob("[0-9]*/cmdline"):
            try:
                self.seen.add(path.read_text(errors="replace"))
            except OSError:
                continue


class Writer(Repeater):
    def __init__(self, stack, acknowledged=()):
        super().__init__()
        self.stack = stack
        self.acknowledged = list(acknowledged)
        self.last_error = None

    def repeat(self):
        numbers = list(next(batches))
        try:
            ledger.write(self.stack.access, numbers)
        except ERRORS as error:
            self.last_error = error
        else:
            self.acknowledged += numbers

    def check(self):
        """Waits for more acknowledgements, reads back every acknowledged number, and returns them."""
        wanted = len(self.acknowledged) + 2 * BATCH
        try:
            wait_for("more acknowledged writes", lambda: len(self.acknowledged) >= wanted)
        except Failed as failure:
            raise failure from self.last_error
        expected = set(self.acknowledged)
        lost = expected - self.stack.read()
        assert not lost, f"{len(lost)} of {len(expected)} acknowledged writes are lost, such as {min(lost)}"
        step(f"{self.stack.name} has all {len(expected)} acknowledged writes")
        return expected


def lifecycle():
    stack = Stack("first", 3, version=ledger.OLD, tls=True)
    with Writer(stack) as writer:
        writer.check()
        stack.check_refusals()
        ledger.check_version(stack.access, ledger.OLD)
        for count in (1, 3):
            stack.move(count)
            writer.check()
        stack.update(disk=3072)
        assert [volume["size"] for volume in stack.volumes()] == [3072] * 3, stack.volumes()
        writer.check()
        stack.update(version=ledger.NEW)
        if PACKAGE in ("kafka", "mongodb", "rabbitmq"):
            stack.update(finalize=True)
        ledger.check_version(stack.access, ledger.NEW)
        saved = writer.check()
        location = stack.back_up()
        writer.check()
    stack.check_secrecy()
    stack.destroy()

    # The new stack gets other addresses. Its ports are chosen at random.
    site.move(site.agents)
    restored = Stack("second", 3, disk=3072, tls=True)
    restored.restore(location)
    with Writer(restored, saved) as writer:
        writer.check()
    restored.check_refusals(wrong_password=stack.access.password)
    restored.check_secrecy()
    restored.destroy()


def missing_program():
    """The scheduler may ask the agents, although it has only the grant `framework`."""
    source = "{name: none, program: {needs: [no-such-program]}, services: {main: {command: no-such-program}}}"
    site.laptop.refuses("mesos service up -", "cannot run on 3 of 3 checked agents", input=source)


def only_member():
    stack = Stack("single", 1)
    with Writer(stack) as writer:
        writer.check()
        stack.move(1)
        writer.check()
    stack.destroy()


def late_auth():
    stack = Stack("late", 3, auth=False)
    with Writer(stack) as writer:
        writer.check()
        site.mesos("service", "down", stack.name, "--wait")
        stack.update(auth=True)
        writer.check()
    stack.check_refusals()
    stack.check_secrecy()
    stack.destroy()


def clone():
    """A restored copy runs beside its original. No password keeps the two apart."""
    original = Stack("original", 3, auth=False)
    with Writer(original) as writer:
        saved = writer.check()
        location = original.back_up()
        before_restore = writer.check()
        copy = Stack("copy", 3, auth=False)
        copy.restore(location)
        with Writer(copy, saved) as copy_writer:
            only_in_copy = copy_writer.check() - saved
        only_in_original = writer.check() - before_restore
        assert only_in_original.isdisjoint(copy.read())
        assert only_in_copy.isdisjoint(original.read())
        copy.destroy()
        writer.check()
    assert [(each["state"], each["restarts"]) for each in original.instances()] == [("ready", 0)] * 3, original.instances()
    original.destroy()


CASES = {case.__name__: case for case in (lifecycle, missing_program, only_member, late_auth, clone)}
chosen = [CASES[name] for name in os.environ.get("PRODUCTION_CASES", "").split() or CASES]

with Site() as site, Processes() as processes:
    site.start()
    for case in chosen:
        step(f"== {PACKAGE}: {case.__name__}")
        case()
