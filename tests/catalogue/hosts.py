"""Hosts with their own address, processes, /etc and /var/lib/mesos, on which commands run as the manual shows them.

    with Network() as network:
        m1 = network.add("m1", "10.0.0.1")
        m1.run("mesos cluster init --ip 10.0.0.1 --password-file -", input="correct horse")

The test must be root. Small scripts stand in for `systemctl` and `scp`.
"""

import os
import shutil
import signal
import subprocess
import sys
import tempfile
from pathlib import Path

from cluster import PROGRAM, run, step, wait_for

SYSTEMCTL = """#!/bin/sh
action=$1 unit=$2
case $unit in
mesos-master) command=master ;;
mesos-slave) command="agent --keep_tasks" ;;
mesos-framework@*) command="start ${unit#*@}" ;;
*) command=$unit ;;
esac
stop() {
    [ -e "/run/$unit.pid" ] || return 0
    pid=$(cat "/run/$unit.pid")
    kill "$pid" 2>/dev/null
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


class Host:
    def __init__(self, network, name, ip):
        self.name = name
        self.ip = ip
        self.disk = network.directory / name
        for directory in ("upper", "work", "etc/mesos", "data", "home"):
            (self.disk / directory).mkdir(parents=True)
        self.env = {"PATH": f"{network.directory}/bin:{os.environ['PATH']}", "DISK": self.disk, "HOME": self.disk / "home"}
        isolated = ["unshare", "--net", "--uts", "--pid", "--fork", "--mount-proc", "--kill-child"]
        with open(self.disk / "boot.log", "w") as log:
            self.process = subprocess.Popen([*isolated, "sh", "-ec", BOOT, "sh", name], env=self.env, stderr=log)
        wait_for(f"{name} to boot", (self.disk / "booted").exists, interval=0.05)
        self.pid = int(run("pgrep", "--parent", self.process.pid))
        run("ip", "link", "add", f"to-{name}", "type", "veth", "peer", "name", "eth0", "netns", self.pid)
        run("ip", "link", "set", f"to-{name}", "master", "switch", "up")
        self.run("ip link set lo up && ip link set eth0 up")
        self.set_address(ip)

    def run(self, command, home=None, **arguments):
        """Runs a shell command as root, which must succeed. Returns its output, including that on stderr."""
        home = self.disk / (home or "home")
        home.mkdir(exist_ok=True)
        enter = ["nsenter", "--target", self.pid, "--net", "--uts", "--pid", "--mount"]
        return run(*enter, "bash", "-ec", f"cd; exec 2>&1; {command}", env={**self.env, "HOME": home}, **arguments)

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


class Network:
    """A switch in the test's own network namespace."""

    def __init__(self):
        if os.getpid() != 1:
            sys.exit("this test needs namespaces of its own; run it with tests/run systems")
        os.umask(0o022)
        self.directory = Path(tempfile.mkdtemp(prefix="hosts-"))
        self.directory.chmod(0o755)
        self.hosts = {}
        programs = self.directory / "bin"
        programs.mkdir()
        (programs / "mesos").symlink_to(PROGRAM)
        for name, script in (("systemctl", SYSTEMCTL), ("scp", SCP)):
            (programs / name).write_text(script)
            (programs / name).chmod(0o755)
        run("ip", "link", "add", "switch", "up", "type", "bridge")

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
            for log in sorted(self.directory.glob("*/*.log")):
                lines = log.read_text(errors="replace").splitlines()
                print(f"--- {log.parent.name}/{log.name}", *lines[-15:], sep="\n", flush=True)
        shutil.rmtree(self.directory, ignore_errors=True)
