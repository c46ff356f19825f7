"""Hosts with their own address, processes, /etc and /var/lib/mesos, on which commands run as the manual shows them.

    with Network() as network:
        m1 = network.add("m1", "10.0.0.1")
        m1.run("mesos cluster init --ip 10.0.0.1 --password-file -", input="correct horse")

The test must be root, at least in a user namespace. Small scripts stand in for `systemctl` and `scp`.
"""

import os
import re
import shutil
import signal
import subprocess
import sys
import tempfile
from pathlib import Path

from cluster import PROGRAM, remove_container_cgroups, run, step, wait_for

SYSTEMCTL = """#!/bin/sh
action=$1 unit=$2
case $unit in
mesos-master) command=master ;;
mesos-lb) command=lb ;;
mesos-slave) command=agent ;;
mesos-framework@*) command="start ${unit#*@}" ;;
*) command=$unit ;;
esac
signal=TERM
if [ "$action $unit" = "restart mesos-lb" ]; then signal=USR2; fi
stop() {
    [ -e "/run/$unit.pid" ] || return 0
    pid=$(cat "/run/$unit.pid")
    kill -s "$signal" "$pid" 2>/dev/null
    while [ -e "/proc/$pid" ]; do sleep 0.1; done
    rm "/run/$unit.pid"
}
start() {
    setsid mesos $command </dev/null >>"$DISK/$unit.log" 2>&1 &
    echo $! >"/run/$unit.pid"
}
case $action in
stop) stop ;;
start | restart) stop && start ;;
esac
"""

# Copies into a host's /etc/mesos, which is a directory of its disk.
SCP = """#!/bin/bash
destination=${*: -1}
exec cp "${@:1:$#-1}" "$DISK/../${destination%%:*}/${destination#*:}"
"""

# The shell is the first process of the host, and reaps the daemons that exit.
BOOT = """
mount -t overlay overlay -o lowerdir=/etc,upperdir="$DISK/upper",workdir="$DISK/work" /etc
mount -t tmpfs none /run
mount -t tmpfs none /var/lib
mkdir -p /run/systemd/system /etc/mesos /var/lib/mesos
mount --bind "$DISK/etc/mesos" /etc/mesos
mount --bind "$DISK/data" /var/lib/mesos
hostname "$1"
touch "$DISK/booted"
while :; do sleep 1000; done
"""

# The hosts share the test's kernel. An agent accepts a new address only after a reboot.
NEW_BOOT_ID = "cat /proc/sys/kernel/random/uuid >/run/boot_id; mount --bind /run/boot_id /proc/sys/kernel/random/boot_id"

# Lets addresses in 127.0.0.0/8, apart from 127.0.0.1, belong to other hosts.
ROUTE_LOOPBACK = """
ip address flush dev lo && ip address add 127.0.0.1/32 dev lo
echo 1 >/proc/sys/net/ipv4/conf/all/route_localnet
"""


def join_token(printed, daemon):
    """The token for a daemon in the output of `mesos cluster init` or `join-commands`."""
    return re.search(rf"host1\.{daemon}\.\S+", printed).group()


class Host:
    def __init__(self, network, name, ip):
        self.name = name
        self.ip = ip
        self.mac = f"02:00:00:00:00:{len(network.hosts) + 1:02x}"
        self.disk = network.directory / name
        for directory in ("upper", "work", "etc/mesos", "data", "home"):
            (self.disk / directory).mkdir(parents=True)
        self.env = {"PATH": f"{network.directory}/bin:{os.environ['PATH']}", "DISK": self.disk, "HOME": self.disk / "home"}
        self.boots = 0
        self.boot()

    def boot(self):
        """Starts the host, with the disk and the address that it had."""
        name = self.name
        (self.disk / "booted").unlink(missing_ok=True)
        isolated = ["unshare", "--net", "--uts", "--pid", "--fork", "--mount-proc", "--kill-child"]
        with open(self.disk / "boot.log", "w") as log:
            self.process = subprocess.Popen([*isolated, "sh", "-ec", BOOT, "sh", name], env=self.env, stderr=log)
        wait_for(f"{name} to boot", (self.disk / "booted").exists, interval=0.05)
        self.pid = int(run("pgrep", "--parent", self.process.pid))
        self.boots += 1
        link = f"{name}-{self.boots}"
        run("ip", "link", "add", link, "type", "veth", "peer", "name", "eth0", "address", self.mac, "netns", self.pid)
        run("ip", "link", "set", link, "master", "switch", "up")
        self.run("ip link set lo up && ip link set eth0 up")
        if self.ip.startswith("127."):
            self.run(ROUTE_LOOPBACK)
        self.set_address(self.ip)

    def enter(self):
        """The words that run a program on the host."""
        return ["nsenter", "--target", str(self.pid), "--net", "--uts", "--pid", "--mount"]

    def run(self, command, home=None, **arguments):
        """Runs a shell command as root, which must succeed. Returns its output, including that on stderr."""
        home = self.disk / (home or "home")
        home.mkdir(exist_ok=True)
        return run(*self.enter(), "bash", "-ec", f"cd; exec 2>&1; {command}", env={**self.env, "HOME": home}, **arguments)

    def refuses(self, command, cause, **arguments):
        output = self.run(f"if {command}; then exit 1; fi", **arguments)
        assert cause in output, f"{command}: {output}"

    def set_address(self, ip):
        self.ip = ip
        self.run(f"ip address flush dev eth0 && ip address add {ip}/24 dev eth0")

    def log(self, unit):
        return (self.disk / f"{unit}.log").read_text(errors="replace")

    def power_off(self):
        if self.process.poll() is None:
            os.kill(self.pid, signal.SIGKILL)
            self.process.wait()
            # Sockets that are closing can keep the network namespace alive, and answering.
            subprocess.run(["ip", "link", "delete", f"{self.name}-{self.boots}"], capture_output=True, check=False)


class Network:
    """A switch in the test's own network namespace."""

    SWITCH = "10.0.0.254"

    def __init__(self, directory=None, switch=SWITCH):
        if os.getpid() != 1:
            sys.exit("this test needs namespaces of its own; run it with tests/run systems")
        os.umask(0o022)
        self.directory = directory or Path(tempfile.mkdtemp(prefix="hosts-"))
        self.directory.chmod(0o755)
        self.switch = switch
        self.hosts = {}
        programs = self.directory / "bin"
        programs.mkdir()
        (programs / "mesos").symlink_to(PROGRAM)
        for name, script in (("systemctl", SYSTEMCTL), ("scp", SCP)):
            (programs / name).write_text(script)
            (programs / name).chmod(0o755)
        run("ip", "link", "add", "switch", "address", "02:00:00:00:01:00", "up", "type", "bridge")
        if switch.startswith("127."):
            run("sh", "-ec", f"ip link set lo up {ROUTE_LOOPBACK}")
        run("ip", "address", "add", f"{switch}/24", "dev", "switch")

    def add(self, name, ip):
        self.hosts[name] = Host(self, name, ip)
        return self.hosts[name]

    def __enter__(self):
        return self

    def __exit__(self, kind, error, trace):
        for host in self.hosts.values():
            host.power_off()
        if error is None:
            step("passed")
        else:
            outputs = [
                path for path in self.directory.glob("*/data/slaves/**/runs/*/stdout") if path.parent.name != "latest"
            ]
            outputs.sort(key=lambda path: path.stat().st_mtime)
            for log in [*sorted(self.directory.glob("*/*.log")), *outputs[-8:]]:
                lines = log.read_text(errors="replace").splitlines()
                is_daemon = log.suffix == ".log"
                name = f"{log.parent.name}/{log.name}" if is_daemon else log.parents[2].name
                print(f"--- {name}", *lines[-15 if is_daemon else -80 :], sep="\n", flush=True)
        remove_container_cgroups(self.directory)
        shutil.rmtree(self.directory, ignore_errors=True)
