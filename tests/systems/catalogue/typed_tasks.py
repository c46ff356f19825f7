"""A member takes a framework through its life, on three hosts that each have a master and an agent.

The program is tests/processes/examples/typed-trials.rs, in the stack file of `mesos new framework`.
"""

import json
import re

from cluster import PROGRAM, ROOT, run, step, wait_for
from hosts import Network, join_token

PASSWORD = "correct horse"
USERS = {"ann": ("eng", "nobody"), "bob": ("ops", "daemon"), "eve": ("eng", "daemon")}
BUILD = "tune/target/release/mesos-tune"
PRINCIPAL = "stack/eng/tune+nobody"
TRIALS = 2000


def ann(command, **arguments):
    return laptop.run(command, home="ann", **arguments)


def set_up():
    step("set the cluster up")
    printed = hosts[0].run("mesos cluster init --ip 10.0.0.1 --password-file -", input=PASSWORD)
    for host in hosts[1:]:
        host.run(f"mesos cluster join {join_token(printed, 'master')}")
    for host in hosts:
        host.run("mkdir -p /etc/mesos-slave && echo 'cpus:3;mem:2048' >/etc/mesos-slave/resources")
        for daemon in ("services", "agent"):
            host.run(f"mesos cluster join {join_token(printed, daemon)}")
    login = re.search("mesos login .*", hosts[0].run("mesos cluster join-commands")).group()
    for user, (role, unix_user) in USERS.items():
        hosts[0].run(f"mesos user add {user} --role {role} --run-as {unix_user} --password-file -", input=PASSWORD)
        laptop.run(f"{login} --user {user} --password-file -", home=user, input=PASSWORD)
    wait_for("the scheduler of stacks", lambda: ann("mesos service list") is not None)


def deploy():
    step("one command gives a leader and a standby")
    ann(f"mesos new framework tune --source '{ROOT}' && mkdir -p tune/target/release")
    run("strip", "-o", laptop.disk / "ann" / BUILD, PROGRAM.parent / "examples/typed-trials")
    assert "2/2 ready" in ann("cd tune && mesos service up tune.yaml --wait")
    users = {user["name"]: user["grants"] for user in json.loads(hosts[0].run("mesos user list --json"))["users"]}
    assert users[PRINCIPAL] == [{"level": "member", "role": "eng", "run_as": ["nobody"]}], users


def leader():
    """The address of the leading scheduler."""
    return re.search(r"trials@([0-9.]+:[0-9]+)", ann("mesos mailbox tune")).group(1)


def start(total):
    """Returns while many of these trials run, or wait."""
    wait_for("the request", lambda: ann(f"mesos call tune Start total={total}"))
    wait_for("results", lambda: int(ann("mesos call tune Ended")) >= total - 350)


def executors():
    frameworks = json.loads(ann("mesos frameworks --json"))["frameworks"]
    return {executor["executor_id"] for one in frameworks if one["name"] == "tune" for executor in one["executors"]}


def long_trial():
    tasks = json.loads(ann("mesos tasks --json"))["tasks"]
    return next((task["id"] for task in tasks if task["id"].startswith("300.") and task["state"] == "TASK_RUNNING"), None)


def inspect():
    step("names select the leader and the tasks, and show the framework's own messages")
    assert "Start" in ann("(sleep 3; mesos call tune Start total=1) & mesos trace tune --type Start --limit 1; wait")
    ann("mesos actor suspend tune")
    assert "Ended" in ann("mesos call tune Ended & sleep 2; mesos mailbox tune; mesos actor resume tune; wait")
    assert "election@" in ann("mesos mailbox tune/election")
    assert "trials" in ann("mesos tree tune")
    start(400)
    task = wait_for("a long trial", long_trial)
    for name in (task, f"tune/{task}"):
        assert f"{task}@" in ann(f"mesos mailbox {name}")
    assert "300" in ann("mesos list --framework tune")
    for command in ("mesos why tune", "mesos why tune 300"):
        assert "active tasks" in ann(command)
    assert "services@" in hosts[0].run("mesos mailbox services")

    step("calls have the caller's rights")
    assert ann(f"{BUILD} ask tune").strip() == "Ok(false)"
    assert ann("mesos call tune IsAdministrator").strip() == "false"
    assert hosts[0].run("mesos call tune IsAdministrator").strip() == "true"


def check_rights():
    step("the scheduler has only a member's rights, and other members have none of its")
    address = leader()
    laptop.refuses(f"mesos mailbox trials@{address}", "not authorized", home="bob")
    laptop.refuses(f"mesos call --node {address} trials Ended", "not authorized", home="bob")
    laptop.refuses("mesos call tune Ended", "tune", home="bob")
    laptop.refuses(f"../ann/{BUILD} ask tune", "no framework that you may reach", home="bob")
    # Its state decides what runs as `nobody`, which eve may not do.
    for user in ("bob", "eve"):
        for command in ("state list tune", "state list eng:tune", "remove tune --destroy-data"):
            laptop.refuses(f"mesos framework {command}", "nothing is stored", home=user)
    laptop.refuses("mesos framework state list services", "nothing is stored", home="ann")

    get = f"curl -sSik -u 'ann:{PASSWORD}'"
    refusal = laptop.run(f"{get} https://{address}/framework || {get} http://{address}/framework")
    assert "takes no passwords" in refusal and "www-authenticate" not in refusal.lower(), refusal
    assert "serves no framework" in laptop.run(f"{get} -L --location-trusted https://10.0.0.1:5050/service/tune/")

    for name, flags, cause in [
        ("services", "", "another framework is named services"),
        ("other", "--framework_name tune", "must have that name"),
        ("other", "--namespace services", "remove --namespace"),
        ("other", "--role ops", "not authorized"),
    ]:
        service = {"upload": [BUILD], "command": f"exec ./mesos-tune {flags}", "scheduler": True, "mem": 256}
        (laptop.disk / "ann/other.yaml").write_text(json.dumps({"name": name, "services": {"main": service}}))
        ann("mesos service up other.yaml --detach")
        wait_for(cause, lambda name=name, cause=cause: cause in ann(f"mesos logs --stderr {name}"))
        ann(f"mesos service down {name} --wait")
    for name in ("eng:services", "other"):
        ann(f"mesos framework remove {name} --destroy-data")


def survive_kills():
    step("the leading scheduler is killed")
    start(800)
    before = leader()
    host = next(host for host in hosts if before.startswith(f"{host.ip}:"))
    host.run("pkill -KILL -f '^./mesos-tune$'")
    wait_for("another leader", lambda: leader() != before)

    step("the leading master is killed")
    start(1200)
    masters = json.loads(hosts[0].run("mesos masters --json"))
    host = next(host for host in hosts if masters["leader"].startswith(f"{host.ip}:"))
    host.run("kill -KILL $(cat /run/mesos-master.pid)")
    wait_for("another leader", leader)
    host.run("systemctl start mesos-master")

    step("an agent is killed, with its executor")
    start(1600)
    hosts[1].run("kill -KILL $(cat /run/mesos-slave.pid); pkill -KILL -f 'run-typed-task[s]'; systemctl start mesos-slave")


def upgrade():
    step("a build with another result type rolls out")
    assert "2/2 ready" in ann("cd tune && mesos service up tune.yaml --wait")
    start(TRIALS)
    old = executors()
    assert old
    ann(f"printf 2 >>{BUILD} && cd tune && mesos service up tune.yaml --wait")
    start(TRIALS + 400)
    wait_for("all results", lambda: int(ann("mesos call tune Ended")) == TRIALS + 400, timeout=600)

    rows = [json.loads(line) for line in ann("mesos framework state export tune trial/").splitlines()]
    assert len(rows) == TRIALS + 400
    for row in rows:
        number = int(row["key"].removeprefix("trial/"))
        assert [callback.get("Ok", {}).get("square") for callback in row["value"]] == [number**2], row
    assert {row["value"][0]["Ok"]["build"] for row in rows} == {1, 2}
    wait_for("the end of the old executors", lambda: not old & executors())


def remove():
    step("one command removes it for good, while tasks run")
    start(TRIALS + 800)
    laptop.refuses("mesos framework remove tune", "--destroy-data", home="ann")
    ann("mesos framework remove tune --destroy-data")
    list_processes = "pgrep -f 'mesos-tun[e]|run-typed-task[s]' || true"
    wait_for("the end of its processes", lambda: not any(host.run(list_processes) for host in hosts))
    assert PRINCIPAL not in hosts[0].run("mesos user list")
    laptop.refuses("mesos framework state list tune", "nothing is stored", home="ann")

    step("its name can be used again")
    ann("cd tune && mesos service up tune.yaml --wait")
    assert ann("mesos call tune Ended").strip() == "0"


with Network() as network:
    hosts = [network.add(f"h{number}", f"10.0.0.{number}") for number in (1, 2, 3)]
    laptop = network.add("laptop", "10.0.0.100")
    set_up()
    deploy()
    inspect()
    check_rights()
    survive_kills()
    upgrade()
    remove()
