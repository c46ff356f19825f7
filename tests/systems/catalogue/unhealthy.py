"""Three masters and three agents have disks of their own. Each in turn gets each fault, under writes and deploys.

Work must go on while the fault lasts, `mesos status` must name the host and the cause, and no write may be lost.
The times are printed, not judged. Then all cores are overloaded, which must cause no election and exclude no agent.

UNHEALTHY_HOSTS, UNHEALTHY_FAULTS and UNHEALTHY_OVERLOAD_SECONDS select a part.
"""

import itertools
import json
import os
import re
import subprocess
import threading
import time
from contextlib import contextmanager
from pathlib import Path

from cluster import Failed, step, wait_for
from hosts import Network, join_token

PASSWORD = "correct horse"
DATA = "/var/lib/mesos"
MASTERS = ("m1", "m2", "m3")
AGENTS = ("a1", "a2", "a3")
FAKETIME = next(Path("/usr/lib").glob("*/faketime/libfaketimeMT.so.1"))
# Only a hang reaches it.
TIMEOUT = 120


def mesos(command, **arguments):
    return hosts["laptop"].run(f"mesos {command} 2>/dev/null", timeout=TIMEOUT, **arguments)


def read(command):
    return json.loads(mesos(f"{command} --json"))


def unit(host):
    return "mesos-master" if host.name in MASTERS else "mesos-slave"


def mount_disk(host):
    host.run(f'mount -o loop,errors=remount-ro "$DISK/image" {DATA}')


def start_daemon(host):
    clock = f"LD_PRELOAD={FAKETIME} FAKETIME_TIMESTAMP_FILE=$DISK/clock FAKETIME_CACHE_DURATION=1 DONT_FAKE_MONOTONIC=1"
    host.run(f"MESOS_LOG_DIR={DATA}/logs {clock} systemctl restart {unit(host)}")


def set_clock(host, offset):
    host.run(f'echo {offset} >"$DISK/clock.new"; mv "$DISK/clock.new" "$DISK/clock"')


@contextmanager
def full(host):
    host.run(f"cat /dev/zero >{DATA}/filler || true")
    yield "disk full"
    host.run(f"rm {DATA}/filler")


@contextmanager
def stalled(host):
    host.run(f"fsfreeze --freeze {DATA}")
    try:
        yield "disk stalled"
    finally:
        # No process that waits for a frozen disk can be killed.
        host.run(f"fsfreeze --unfreeze {DATA}")


@contextmanager
def read_only(host):
    host.run(f"mount -o remount,abort {DATA} || true")
    yield "disk failing|storage failed"
    host.power_off()
    host.boot()
    mount_disk(host)
    start_daemon(host)


@contextmanager
def ahead(host):
    set_clock(host, "+400d")
    yield "clock wrong"
    set_clock(host, "+0")


@contextmanager
def behind(host):
    set_clock(host, "-2d")
    yield "clock wrong"
    set_clock(host, "+0")


FAULTS = {fault.__name__: fault for fault in (full, stalled, ahead, behind, read_only)}


class Writer(threading.Thread):
    """Stores secrets, and notes when each was acknowledged."""

    def __init__(self):
        super().__init__(daemon=True)
        self.ledger = {}
        self.stopping = threading.Event()

    def run(self):
        for number in itertools.count():
            if self.stopping.wait(2):
                return
            try:
                mesos(f"secret put ledger-{number}", input="value")
                self.ledger[f"ledger-{number}"] = time.monotonic()
            except Failed:
                pass

    def longest_pause(self, since):
        now = time.monotonic()
        wait_for("a write", lambda: max(list(self.ledger.values()), default=0) > now, timeout=TIMEOUT)
        times = [since, *(at for at in list(self.ledger.values()) if at > since)]
        return max(later - earlier for earlier, later in itertools.pairwise(times))


def deploy(name):
    """Two agents have room for the four instances, and one has not."""
    app = {"id": f"/{name}", "cmd": "sleep 100000", "cpus": 1, "mem": 32, "instances": 4, "portDefinitions": []}
    command = "app deploy - --force --detach"
    wait_for(f"the app {name}", lambda: mesos(command, input=json.dumps(app)) or True, timeout=TIMEOUT)
    wait_for(f"the instances of {name}", lambda: "4 of 4" in mesos(f"why /{name}"), timeout=TIMEOUT)


def host_problems():
    return [row for row in read("status")["attention"] if row["kind"] in ("master", "agent")]


def await_health():
    def is_healthy():
        if problems := host_problems():
            raise Failed(problems)
        return read("status")["agents"] == {"active": 3}

    wait_for("healthy hosts", is_healthy, timeout=TIMEOUT, interval=1)


def try_fault(host, fault):
    address = f"{host.ip}:5050"
    if host.name in MASTERS:
        wait_for("the transfer", lambda: read(f"masters transfer {address}")["leader"] == address, timeout=TIMEOUT)
        await_health()
    app = f"{host.name}-{fault.replace('_', '-')}"
    with FAULTS[fault](host) as cause:
        begun = time.monotonic()
        deploy(app)
        deployed = time.monotonic() - begun

        def is_named():
            problems = host_problems()
            if not any(row["name"] in (host.name, host.ip, address) and re.search(cause, row["state"]) for row in problems):
                raise Failed(problems)
            return True

        wait_for(f"{cause} on {host.name}", is_named, timeout=TIMEOUT, interval=1)
        wait_for("another leader", lambda: read("masters")["leader"] not in (None, address), timeout=TIMEOUT)
        named = time.monotonic() - begun
        pause = writer.longest_pause(begun)
    step(f"{host.name} {fault}: deployed in {deployed:.0f} s, named within {named:.0f} s, writes {pause:.0f} s apart")
    await_health()
    wait_for("the removal", lambda: mesos(f"app remove /{app} --force --min-uptime 0secs") or True, timeout=TIMEOUT)


def override_an_exclusion():
    step("an operator offers an excluded agent again")
    with full(hosts["a1"]):
        row = wait_for("the exclusion", lambda: next((row for row in host_problems() if row.get("excluded")), None))
        mesos(f"drain reactivate {row['id']}")
        wait_for("the override", lambda: any("it was reactivated" in row.get("message", "") for row in host_problems()))
    await_health()


def lose_the_leader():
    step("without a leader, status names the full disk of the master that answers")
    with full(hosts["m1"]):
        for name in MASTERS[1:]:
            hosts[name].power_off()
        status = "mesos status 2>&1 || true"
        wait_for("the cause", lambda: 'reports "disk full"' in hosts["laptop"].run(status, timeout=TIMEOUT), timeout=TIMEOUT)


def damage_a_certificate():
    step("a master repairs its HTTPS certificate")
    hosts["m2"].run("truncate -s 300 /etc/mesos/master.pem")
    start_daemon(hosts["m2"])
    probe = "curl --silent --fail --cacert /etc/mesos/https-ca.pem https://10.0.0.2:5050/health"
    wait_for("a new certificate", lambda: hosts["m2"].run(probe), timeout=TIMEOUT)
    await_health()


def overload(seconds):
    step(f"overload all cores for {seconds} s")

    def count_conditions():
        return sum(len(re.findall("disk stalled|actor stuck", hosts[name].log(unit(hosts[name])))) for name in daemons)

    before = (read("masters")["raft_term"], count_conditions())
    spin = ["sh", "-c", "while :; do :; done"]
    spinners = [subprocess.Popen(spin, start_new_session=True) for _ in range(8 * os.cpu_count())]
    time.sleep(seconds)
    for spinner in spinners:
        spinner.kill()
    assert (read("masters")["raft_term"], count_conditions()) == before


with Network() as network:
    hosts = network.hosts
    daemons = (*MASTERS, *AGENTS)
    for number, name in enumerate((*daemons, "laptop"), 1):
        network.add(name, f"10.0.0.{number}")
    step("set the cluster up")
    for name in daemons:
        hosts[name].run('truncate -s 128M "$DISK/image"; mkfs.ext4 -q -m 0 "$DISK/image"')
        mount_disk(hosts[name])
        set_clock(hosts[name], "+0")
    printed = hosts["m1"].run("mesos cluster init --ip 10.0.0.1 --password-file -", input=PASSWORD)
    for name in MASTERS[1:]:
        hosts[name].run(f"mesos cluster join {join_token(printed, 'master')}")
    for name in AGENTS:
        hosts[name].env["MESOS_RESOURCES"] = "cpus:2;mem:512;disk:64"
        hosts[name].run(f"mesos cluster join {join_token(printed, 'agent')}")
    hosts["laptop"].run(f"mesos cluster join {join_token(printed, 'marathon')}")
    login = re.search("mesos (login .*)", hosts["m1"].run("mesos cluster join-commands")).group(1)
    mesos(f"{login} --user admin --password-file -", input=PASSWORD)
    for name in daemons:
        start_daemon(hosts[name])
    await_health()

    step("doctor uses the identity of an agent that joined with a token")
    report = hosts["a1"].run("mesos doctor")
    assert report.count("answers on UDP and TCP") == len(MASTERS), report

    override_an_exclusion()
    damage_a_certificate()

    writer = Writer()
    writer.start()
    for name in os.environ.get("UNHEALTHY_HOSTS", " ".join(daemons)).split():
        for fault in os.environ.get("UNHEALTHY_FAULTS", " ".join(FAULTS)).split():
            try_fault(hosts[name], fault)
    overload(int(os.environ.get("UNHEALTHY_OVERLOAD_SECONDS", "600")))
    writer.stopping.set()
    writer.join()

    step(f"every master has all {len(writer.ledger)} acknowledged writes")
    for name in MASTERS:
        mesos(f"masters transfer {hosts[name].ip}:5050")
        assert set(writer.ledger) <= set(re.findall(r"ledger-\d+", mesos("secret list")))

    lose_the_leader()
