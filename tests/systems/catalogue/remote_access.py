"""Members work from behind NAT, through each proxy of docs/remote-access.md, while masters and addresses change."""

import hashlib
import json
import os
import re
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager

from cluster import PROGRAM, ROOT, run, step, wait_for
from hosts import Network, join_token
from public_site import CURL, ONLY_HTTPS, PASSWORD, PROXY, URL, Site, from_manual, shaped

MARATHON_CLIENT = f"""
import marathon
client = marathon.MarathonClient("{URL}/service/marathon", "ann", "{PASSWORD}", verify="../../cluster.pem")
count = "for i in $(seq 100000); do echo $i; sleep 0.2; done"
client.create_app("/eng/count", marathon.MarathonApp(cmd=count, cpus=0.1, mem=64, instances=1))
for _ in range(6):
    assert [app.id for app in client.list_apps()] == ["/eng/count"]
"""


def log_in(laptop, address=URL):
    wait_for("the proxy", lambda: laptop.run(site.login(laptop.name, address), input=PASSWORD), timeout=30)


def round_trip(laptop, size=100_000):
    """Uploads new data, and checks what the task has seen."""
    data = os.urandom(size)
    (laptop.disk / "home/data").write_bytes(data)
    laptop.run("rm -rf out")
    laptop.run("mesos batch submit --cpus 0.1 --upload data --collect 'out/*' --wait 'sha256sum data >out/sum'")
    assert laptop.run("cat out/sum").split()[0] == hashlib.sha256(data).hexdigest()


def work(laptop):
    round_trip(laptop)
    assert "nobody" in laptop.run("mesos exec ping -- id -un")
    assert "counter" in laptop.run("mesos top ping --plain")
    assert "42" in laptop.run("mesos run --cpus 0.1 'echo $((6 * 7))'")
    assert "has counted" in laptop.run(f"{ping} ping.node/counter")


def paths(laptop):
    return dict(re.findall(r"path +(\w+): (.*)", laptop.run("mesos doctor")))


def workload_pages(user):
    reply = ann.run(f"{CURL} -u '{user}:{PASSWORD}' '{URL}/master/framework?workloads=true'")
    return "".join(json.loads(reply)["pages"].values())


def use_nginx():
    step("two members with one private address work through nginx")
    site.start_nginx("proxy_read_timeout 10s;")
    log_in(ann)
    log_in(bob)
    ann.run("mesos new actors ping; mkdir -p ping/target/release")
    run("strip", "-o", ping, PROGRAM.parent / "examples/ping")
    ann.run("cd ping; mesos deploy ping.yaml --wait")
    list(pool.map(work, (ann, bob)))
    assert list(paths(ann)) == ["relayed"]
    for command in ("list", "service list", "tasks", "tree ping", "status ping"):
        assert "ping" in ann.run(f"mesos {command}"), command

    step("HTTP clients and the web UI stay at that address")
    ann.run("python3 -", input=MARATHON_CLIENT)
    for _ in range(3):
        assert "10.0.0.21" in ann.run(f"{CURL} {URL}/state")
        ann.refuses(f"curl -sSfk -H 'Host: localhost' {URL}/state", "401")
    wait_for("the app", lambda: ann.run("mesos logs /eng/count --stdout").startswith("1\n"))
    ann.run(f"node {ROOT}/tests/ui/proxied.js {URL} ann '{PASSWORD}'")

    step("the leader reads the frameworks' workloads with its caller's rights")
    wait_for("the pages", lambda: {"ping", "count"} <= set(re.findall(r"\w+", workload_pages("ann"))))
    site.leader().run("mesos user add eve --role ops --run-as nobody --password-file -", input=PASSWORD)
    pages = workload_pages("eve")
    assert "rows" in pages and "ping" not in pages and "/eng/count" not in pages, pages
    ann.refuses(f"curl -sSfk '{URL}/master/framework?workloads=true'", "401")
    listed = ann.run("mesos list ping")
    assert "ping" in listed and "/eng/count" not in listed, listed


def use_mpi():
    step("mpiexec runs beside rank 0")
    for name in ("mpich", "openmpi"):
        mpi = "mesos mpi -n 3 --cpus 0.1 ./allreduce"
        ann.run(f"mpicc.{name} {ROOT}/tests/processes/tests/mpi/allreduce.c -o allreduce")
        output = ann.run(f"echo 36 | {mpi} read")
        assert all(f"rank {rank} of 3: sum 42" in output for rank in range(3)), output
        output = ann.run(f"{mpi} exit 7 || echo ended with $?")
        assert "mesos: rank 2 on " in output and "ended with 7" in output, output
    assert ann.run("mesos mpi -n 2 --cpus 0.1 seq 200000 | (sleep 3; wc -l)").split() == ["400000"]
    # The job counts as started while its container still fetches this.
    assert ann.run("head -c 20M /dev/urandom >big; mesos mpi --cpus 0.1 --upload big wc -c big") == f"{20 << 20} big\n"
    assert ann.run("mesos mpi --cpus 0.1 yes | head -1; echo ${PIPESTATUS[0]}") == "y\n141\n"
    ann.refuses("mesos mpi --cpus 0.1 --mpiexec-arg=--unknown true", "before it started a rank")
    search = "for name in mpiexec hydra orte allreduce; do pgrep $name || true; done"
    wait_for("the ranks to end", lambda: not site.agent.run(search))


def guess_passwords(user):
    step("a stranger's guesses lock only the stranger out")
    guess = f"echo 'wrong guess' | {site.login(user)} || true"
    wait_for("the limit", lambda: "too many failed" in bob.run(guess), interval=0)
    guess = f"curl -sk -u {user}:$RANDOM -H X-Forwarded-For:10.0.0.$((RANDOM % 200)) {URL}/state"
    assert "too many failed" in bob.run(f"for i in 1 2 3; do {guess}; done")
    ann.run(site.login(user), input=PASSWORD, home="other")


@contextmanager
def transfers():
    """Follows a log and uploads a file, across whatever the caller does."""
    log = ann.disk / "home/followed"
    ann.run("mesos logs -f --stdout /eng/count >followed 2>$DISK/follow.log & echo $! >pid")
    wait_for("the log", log.read_text)

    def sent():
        return int(re.search(r"Sent (\d+)", ann.router.run("tc -s qdisc show dev eth0")).group(1))

    with shaped(ann.router, mbit=8):
        upload = pool.submit(round_trip, ann, 8 << 20)
        wait_for("the upload", lambda: sent() > 1 << 20)
        yield
        upload.result()
    wanted = len(log.read_text().splitlines()) + 5
    wait_for("further lines", lambda: len(log.read_text().splitlines()) > wanted, timeout=60)
    ann.run("kill $(cat pid)")
    numbers = re.findall(r"(\d+)\n", log.read_text())
    assert numbers == [str(int(numbers[0]) + number) for number in range(len(numbers))], numbers


def survive_faults():
    step("transfers survive a new address")
    with transfers():
        ann.router.set_address("10.0.0.60")
    step("transfers survive the loss of the relaying master, which also leads")
    lost = site.leader()
    site.proxy.run(f"sed -i '/{lost.ip}:/!s/5050;/5050 backup;/' nginx.conf; kill -HUP $(cat /run/nginx.pid)")
    wait_for("the reload", lambda: all(f"{lost.ip}:5050 relays" in ann.run("mesos doctor") for _ in range(2)))
    with transfers():
        lost.power_off()
    assert "10.0.0.21" in ann.run(f"{CURL} {URL}/state")
    lost.boot()
    lost.run("systemctl start mesos-master")
    step("the task of `mesos run` outlasts an outage")
    running = pool.submit(ann.run, "mesos run --cpus 0.1 'echo begun; sleep 30; echo ended' >ran")
    wait_for("its start", (ann.disk / "home/ran").read_text)
    ann.router.run("ip link set eth0 down; sleep 22; ip link set eth0 up")
    running.result()
    assert ann.run("cat ran") == "begun\nended\n"
    step("a silent command outlasts the proxy's idle timeout")
    assert "awake" in ann.run("mesos exec ping -- sh -c 'sleep 12; echo awake'")


def use_other_proxies():
    step("HTTPS_PROXY")
    site.proxy.run(
        f"echo {PROXY} cluster.test >/etc/hosts; cat >tiny.conf; tinyproxy -c tiny.conf >/dev/null 2>&1",
        input="Port 3128\nBasicAuth ann secret\n",
    )
    site.allow(ann, "tcp dport 3128")
    ann.env.update(HTTPS_PROXY="", https_proxy=f"http://ann:secret@{PROXY}:3128")
    log_in(ann)
    work(ann)
    del ann.env["HTTPS_PROXY"], ann.env["https_proxy"]

    step("HAProxy in TCP mode")
    site.allow(ann, ONLY_HTTPS)
    site.proxy.run("kill $(cat /run/nginx.pid)")
    start = "cat >haproxy.cfg; haproxy -D -f haproxy.cfg"
    wait_for("HAProxy", lambda: site.proxy.run(start, input=from_manual("haproxy")) is not None)
    log_in(ann)
    work(ann)
    guess_passwords("admin")

    step("ssh -L to a follower")
    site.allow(ann, "tcp dport 22")
    ann.run("ssh-keygen -q -N '' -t ed25519 -f key")
    options = f"-h {ann.disk}/home/key -o AuthorizedKeysFile={ann.disk}/home/key.pub -o StrictModes=no"
    site.agent.run(f"mkdir /run/sshd; /usr/sbin/sshd -f /dev/null {options}")
    follower = next(master for master in site.masters if master is not site.leader())
    options = "-F none -i key -o StrictHostKeyChecking=no -o UserKnownHostsFile=known -o ConnectionAttempts=30"
    ann.run(f"ssh -f -N {options} -L 8443:{follower.ip}:5050 {site.agent.ip} >$DISK/ssh.log 2>&1")
    log_in(ann, "https://localhost:8443")
    work(ann)
    assert "10.0.0.21" in ann.run(f"{CURL} -k https://localhost:8443/state")


def use_udp():
    step("connections are direct where UDP gets through")
    site.allow(bob, "")
    wait_for("direct connections", lambda: list(paths(bob)) == ["direct"], timeout=60)
    work(bob)
    step("a login at a master's own address, with access to the masters only")
    site.allow(bob, "th dport 5050")
    bob.run("rm -r .config")
    log_in(bob, "10.0.0.1")
    assert "10.0.0.3:5050" in bob.run("mesos context list --json"), "it cannot resolve the masters' names"
    work(bob)
    found = paths(bob)
    assert "master" in found["direct"] and "agent" in found["relayed"], found


def follow_the_masters():
    step("all masters get new addresses under their names")
    for number, master in enumerate(site.masters):
        master.power_off()
        master.ip = f"10.0.0.{31 + number}"
        master.boot()
    site.publish_names()
    for master in site.masters:
        master.run(f"echo {master.ip} >/etc/mesos-master/ip; systemctl start mesos-master")
    bob.run("cat >/etc/hosts", input=site.agent.run("cat /etc/hosts"))
    wait_for("the agent and the scheduler", lambda: bob.run("mesos exec ping -- id; mesos batch list"))
    round_trip(bob)

    step("a login learns of a new master")
    network.add("m4", "10.0.0.4").run("cat >/etc/hosts", input=site.agent.run("cat /etc/hosts"))
    network.hosts["m4"].run(f"mesos cluster join {join_token(site.leader().run('mesos cluster join-commands'), 'master')}")
    wait_for("the context", lambda: "10.0.0.4:5050" in bob.run("mesos list; mesos context list --json"))


with ThreadPoolExecutor() as pool, Network() as network:
    site = Site(network, use_names=True)
    ann = site.add_laptop("ann", "10.0.0.50")
    bob = site.add_laptop("bob", "10.0.0.51")
    ping = ann.disk / "home/ping/target/release/ping"
    use_nginx()
    use_mpi()
    guess_passwords("ann")
    survive_faults()
    use_other_proxies()
    use_udp()
    follow_the_masters()
