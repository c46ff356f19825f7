"""The leader keeps its term, and the scheduler its lease, while bulk data crosses the leader's poor link."""

import json

from cluster import step, wait_for
from hosts import Network, join_token
from public_site import PASSWORD, Site, shaped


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
    before = terms()
    links = [{"mbit": 1}, {"mbit": 100, "round_trip_ms": 80, "loss_percent": 2}]
    for number, link in enumerate(links, start=4):
        with shaped(leader, **link):
            step(f"{link}: an upload of 5 MB")
            job = "mesos batch submit --user nobody --upload data --collect sum --wait 'sha256sum data >sum'"
            user.run(f"head -c 5M /dev/urandom >data; {job}; sha256sum -c sum", timeout=900)
            step("a backup")
            user.run(f"mesos registry backup backup-{number}")
            assert (user.disk / f"home/backup-{number}").stat().st_size > 1 << 20
            step("the state for a new master")
            network.add(f"m{number}", f"10.0.0.{number}").run(f"mesos cluster join {join_token(site.printed, 'master')}")
            followers = number - 1
            wait_for("its vote", lambda wanted=followers: leader.run("mesos masters").count("follower") == wanted)
        assert terms() == before, (terms(), before)
