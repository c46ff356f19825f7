"""The leader keeps its term, and the scheduler its lease, while bulk data crosses the leader's poor link."""

import json

from cluster import step, wait_for
from hosts import Network, join_token
from public_site import PASSWORD, Site, shaped

LOG_BYTES = 1500_000
ONLY_TCP_TO = """
table ip only_tcp {
    chain output { type filter hook output priority 0; policy drop; oif lo accept; ip daddr %s tcp dport 5050 accept; }
}
"""


def terms():
    scheduler = json.loads(leader.run("mesos frameworks --json"))["frameworks"][0]
    return json.loads(leader.run("mesos state leadership"))["raft_term"], scheduler["pid"]


with Network() as network:
    site = Site(network, frameworks="batch")
    leader = site.leader()
    user = network.add("laptop", "10.0.0.100")
    user.run(site.login("admin", leader.ip), input=PASSWORD)
    # The input of a job that is held stays in the replicated state.
    user.run("head -c 1500K /dev/urandom | base64 >lines; mesos batch submit --cpus 999 --each-line lines true")
    # This user reaches only the leader's TCP port, so the agent's logs cross its link twice.
    reader = network.add("reader", "10.0.0.101")
    reader.run("nft -f -", input=ONLY_TCP_TO % leader.ip)
    reader.run(site.login("admin", f"https://{leader.ip}:5050"), input=PASSWORD)
    job = f"mesos batch submit --user nobody --name noisy --wait 'head -c {LOG_BYTES} /dev/urandom | base64 -w 100'"
    user.run(f"{job} >/dev/null")
    before = terms()
    links = [{"mbit": 1}, {"mbit": 100, "round_trip_ms": 80, "loss_percent": 2}]
    for number, link in enumerate(links, start=4):
        with shaped(leader, **link):
            step(f"{link}: an upload of 5 MB")
            job = "mesos batch submit --user nobody --upload data --collect sum --wait 'sha256sum data >sum'"
            user.run(f"head -c 5M /dev/urandom >data; rm -f sum; {job}; sha256sum -c sum", timeout=900)
            step("a backup")
            user.run(f"mesos registry backup backup-{number}")
            assert (user.disk / f"home/backup-{number}").stat().st_size > 1 << 20
            step("2 MB of logs")
            assert int(reader.run("mesos logs noisy --stdout | base64 -d | wc -c", timeout=900)) == LOG_BYTES
            step("the state for a new master")
            network.add(f"m{number}", f"10.0.0.{number}").run(f"mesos cluster join {join_token(site.printed, 'master')}")
            followers = number - 1
            wait_for("its vote", lambda wanted=followers: leader.run("mesos masters").count("follower") == wanted)
        assert terms() == before, (terms(), before)
