"""Three masters behind the manual's nginx, users behind NAT routers, and shaped links."""

import json
import os
import re
import signal
import subprocess
from contextlib import contextmanager

from cluster import ROOT, run, step, wait_for
from hosts import join_token

PASSWORD = "correct horse"
URL = "https://cluster.test"
PROXY = "10.0.0.10"
ONLY_HTTPS = f"ip daddr {PROXY} tcp dport 443"
CURL = f"curl -sSf -m 120 --cacert $DISK/../cluster.pem -u 'ann:{PASSWORD}'"

ROUTER = """
flush ruleset
table ip router {
    chain nat { type nat hook postrouting priority 100; oif eth0 masquerade; }
    chain filter {
        type filter hook forward priority 0; policy drop
        iif eth0 ct state established accept
        iif lan %s accept
    }
}
"""


def from_manual(language):
    return re.search(f"```{language}\n(.*?)```", (ROOT / "docs/remote-access.md").read_text(), re.DOTALL).group(1)


class Site:
    def __init__(self, network, frameworks="services,batch,marathon", use_names=False):
        step("set the cluster up")
        self.network = network
        self.masters = [network.add(f"m{number}", f"10.0.0.{number}") for number in (1, 2, 3)]
        self.agent = network.add("a1", "10.0.0.21")
        self.proxy = network.add("proxy", PROXY)
        self.publish_names()
        first = self.masters[0]
        self.flags = f"--public_url {URL} --trusted_proxies {PROXY}" + (" --hostname $(hostname).test" if use_names else "")
        self.printed = first.run(f"mesos cluster init --ip {first.ip} {self.flags} --password-file -", input=PASSWORD)
        for master in self.masters[1:]:
            master.run(f"mesos cluster join {join_token(self.printed, 'master')} {self.flags}")
        for daemon in ("agent", *frameworks.split(",")):
            self.agent.run(f"mesos cluster join {join_token(self.printed, daemon)}")
        self.await_masters()
        for user in ("ann", "bob"):
            first.run(f"mesos user add {user} --role eng --run-as nobody --password-file -", input=PASSWORD)
        self.proxy.run(
            "cd /etc/nginx; openssl req -x509 -newkey rsa:2048 -nodes -subj /CN=cluster.test -keyout cluster.key "
            "-addext subjectAltName=DNS:cluster.test -out cluster.pem; cp cluster.pem $DISK/.."
        )

    def publish_names(self):
        """Only the cluster's own hosts know the masters' names."""
        names = "".join(f"{master.ip} {master.name}.test\n" for master in self.masters)
        for host in (*self.masters, self.agent):
            host.run("cat >/etc/hosts; : >/etc/resolv.conf", input=f"127.0.0.1 localhost\n{names}")

    def group(self):
        return json.loads(self.masters[-1].run("mesos masters --json"))

    def await_masters(self):
        wait_for("three voters", lambda: sum(one["role"] != "learner" for one in self.group()["masters"]) == 3)

    def leader(self):
        address = wait_for("a leader", lambda: self.group()["leader"])
        return next(master for master in self.masters if address == f"{master.ip}:5050")

    def start_nginx(self, more=""):
        configuration = f"events {{}} http {{ access_log off; {from_manual('nginx')} {more} }}"
        start = "cat >nginx.conf; mkdir -p /var/lib/nginx; nginx -e $DISK/nginx.log -c $PWD/nginx.conf >/dev/null 2>&1"
        self.proxy.run(start, input=configuration)

    def add_laptop(self, user, public_ip):
        """Each has the same private address, behind a router of its own."""
        laptop = self.network.add(user, "192.168.1.2")
        laptop.router = self.network.add(f"{user}-nat", public_ip)
        run("ip", "link", "set", f"{user}-1", "down", "netns", laptop.router.pid, "name", "lan")
        laptop.router.run("ip address add 192.168.1.1/24 dev lan; ip link set lan up; echo 1 >/proc/sys/net/ipv4/ip_forward")
        self.allow(laptop, ONLY_HTTPS)
        names = f"127.0.0.1 localhost\n{PROXY} cluster.test\n"
        laptop.run("ip route add default via 192.168.1.1; cat >/etc/hosts; : >/etc/resolv.conf", input=names)
        return laptop

    def allow(self, laptop, traffic):
        laptop.router.run("nft -f -", input=ROUTER % traffic)

    def login(self, user, address=URL):
        printed = re.search(f"mesos login {URL} .*", self.printed).group()
        return printed.replace("admin", user).replace(URL, address) + " --password-file -"


@contextmanager
def shaped(host, mbit, round_trip_ms=0, loss_percent=0):
    """Shapes both directions of a host's link. Its queue holds a second of traffic, as that of a cheap router does."""
    link = f"{host.name}-{host.boots}"
    limit = f"root tbf rate {mbit}mbit burst {max(4, mbit)}kb latency 1s"
    host.run(f"tc qdisc add dev eth0 {limit}")
    run("sh", "-ec", f"tc qdisc add dev {link} {limit}")
    if round_trip_ms:
        words = f"dpipe vde_plug tap://near = wirefilter -d {round_trip_ms // 2} -l {loss_percent} = vde_plug tap://far"
        wire = subprocess.Popen(words.split(), stderr=subprocess.DEVNULL, process_group=0)
        wait_for("the wire", lambda: run("sh", "-ec", "ip link show near; ip link show far"), timeout=30, interval=0.05)
        plug = f"link add line up type bridge\nlink set near up master line\nlink set {link} master line\n"
        run("ip", "-batch", "-", input=plug + "link set far up master switch\n")
    yield
    if round_trip_ms:
        os.killpg(wire.pid, signal.SIGKILL)
        wire.wait()
        run("ip", "-batch", "-", input=f"link set {link} master switch\nlink delete line\n")
    host.run("tc qdisc delete dev eth0 root")
    run("tc", "qdisc", "delete", "dev", link, "root")
