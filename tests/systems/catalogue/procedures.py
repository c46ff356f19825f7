"""Runs the commands of the manual's recovery procedures on a cluster from `mesos cluster init` that has two teams.

After each procedure, the same tasks run, the users can log in and have their own rights, and the data is there.
"""

import json
import re

from cluster import ROOT, step, wait_for
from hosts import Network, join_token

PASSWORD = "correct horse"
TEAMS = {"ann": ("eng", "nobody"), "bob": ("ops", "daemon")}
AGENTS = ("a1", "a2")


def follow(page, heading):
    """Runs the first console block of a section, each line on the hosts that its prompt names."""
    step(heading)
    section = re.split(rf"^#+ {heading}\n", (ROOT / "docs" / page).read_text(), flags=re.MULTILINE)[1]
    output = ""
    for line in section.split("```console\n")[1].split("```")[0].splitlines():
        names, command = line.split("# ", 1)
        if "host1.master.MTAu..." in command:
            command = command.replace("host1.master.MTAu...", join_token(output, "master"))
        output += "".join(hosts[name].run(command) for name in names.split(","))


def as_user(user, command, **arguments):
    return hosts["laptop"].run(f"mesos {command}", home=user, **arguments)


def log_in():
    command = re.search("mesos (login .*)", m1.run("mesos cluster join-commands")).group(1)
    for user in TEAMS:
        wait_for(
            f"{user}'s login", lambda user=user: as_user(user, f"{command} --user {user} --password-file -", input=PASSWORD)
        )


def deploy(user, name, instances=1):
    """The app adds a line to its volume at each start."""
    volume = {"containerPath": "data", "mode": "RW", "persistent": {"size": 10}}
    app = {
        "id": f"/{TEAMS[user][0]}/{name}",
        "cmd": f"echo {user} >> data/{name}; exec sleep 100000",
        "cpus": 0.1,
        "mem": 32,
        "instances": instances,
        "container": {"type": "MESOS", "volumes": [volume]},
    }
    as_user(user, "app deploy -", input=json.dumps(app))


def data(name):
    command = f"find /var/lib/mesos -path '*/volumes/roles/*' -name {name} -exec cat {{}} +"
    return sorted(line for agent in AGENTS for line in hosts[agent].run(command).split())


def task_processes():
    return {(agent, pid) for agent in AGENTS for pid in hosts[agent].run("pgrep -fx 'sleep 100000' || true").split()}


def await_masters(*names):
    def are_up():
        listed = re.findall(r"([0-9.]+):5050 .*(?:leader|follower) +up", m1.run("mesos masters"))
        return sorted(listed) == sorted(hosts[name].ip for name in names)

    wait_for(f"the masters {names}", are_up)


def check_cluster():
    for user, (role, unix_user) in TEAMS.items():
        wait_for(f"{user}'s app", lambda user=user, role=role: "1 of 1" in as_user(user, f"why app /{role}/db"))
        wait_for(f"{user}'s task", lambda user=user, name=unix_user: name in as_user(user, "run 'whoami'").split())
        hosts["laptop"].refuses("mesos run --user root true", "not authorized", home=user)
    assert task_processes() == processes
    assert data("db") == ["ann", "bob"]


def check_volumes_are_private():
    step("one team cannot read the other's volume")
    for agent in AGENTS:
        for path in hosts[agent].run("find /var/lib/mesos -path '*/volumes/roles/ops/*' -name db").split():
            read = f"--regid nogroup --clear-groups cat '{path}'"
            assert hosts[agent].run(f"setpriv --reuid daemon {read}") == "bob\n"
            hosts[agent].refuses(f"setpriv --reuid nobody {read}", "denied")
            return
    raise AssertionError("no agent has the volume")


def lose_all_state():
    step("masters without state wait")
    for name in ("m1", "m2", "m3"):
        hosts[name].run("systemctl stop mesos-master")
    for name in ("m1", "m2", "m3"):
        hosts[name].run("rm -r /var/lib/mesos/master; systemctl start mesos-master")
    wait_for("the advice", lambda: "mesos registry restore" in m1.run("mesos masters || true"))
    m1.refuses("mesos registry restore mesos.backup --work_dir=/var/lib/mesos", "reads /var/lib/mesos/master")
    assert task_processes() == processes


def renew_an_expired_certificate():
    step("a master replaces an expired certificate while it runs")
    m1.run("systemctl stop mesos-master")
    m1.run("openssl req -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -subj /CN=old -keyout old.key -out old.csr")
    m1.run("openssl x509 -req -in old.csr -key old.key -days 0 -extfile <(echo keyUsage=digitalSignature) -out old.pem")
    m1.run("cat old.pem old.key > /etc/mesos/master.pem")
    wait_for("the doctor's warning", lambda: "master.pem expired" in m1.run("mesos doctor || true"))
    m1.run("systemctl start mesos-master")
    wait_for(
        "HTTPS", lambda: m1.run(f"curl -fsS --noproxy '*' --cacert /etc/mesos/https-ca.pem https://{m1.ip}:5050/health")
    )


def rotate_the_key_without_marathon():
    a1.run("systemctl stop marathon")
    follow("node-identities.md", "Rotate the cluster key")
    logged = len(a1.log("marathon"))
    a1.run("systemctl start marathon")
    wait_for("the advice", lambda: "mesos cluster join" in a1.log("marathon")[logged:])
    a1.run(f"mesos cluster join {join_token(m1.run('mesos cluster join-commands'), 'marathon')}")
    log_in()


def adopt_volumes():
    step("adopt the volume of an app that was removed")
    deploy("ann", "cache")
    assert "keeping the volumes" in as_user("ann", "app remove /eng/cache")
    listed = wait_for("the volume", lambda: re.search(r"(\S+) +/eng/cache +unknown", as_user("ann", "app volumes")))
    deploy("ann", "cache", instances=0)
    as_user("ann", f"app volumes adopt {listed.group(1)}")
    as_user("ann", "app scale /eng/cache 1")
    assert data("cache") == ["ann", "ann"]
    assert listed.group(1) in as_user("ann", "app remove /eng/cache --destroy-data")
    wait_for("the removal", lambda: not data("cache"))


def start_a_new_cluster():
    step("start a new cluster on request")
    for name in ("m1", "m5", "m6"):
        hosts[name].run("systemctl stop mesos-master")
    init = "mesos cluster init --new-cluster --password-file -"
    m1.refuses(init, "holds a cluster's state", input=PASSWORD)
    m1.run("rm -r /var/lib/mesos/master")
    m1.run(init, input=PASSWORD)
    # An agent without tasks or volumes joins by itself.
    for agent in {agent for agent, _ in processes}:
        wait_for("the advice", lambda agent=agent: "mesos cluster admit" in hosts[agent].log("mesos-slave"))
    hosts["laptop"].refuses("mesos run --user root true", "not authorized", home="ann")
    m1.refuses("mesos cluster admit", "--yes")
    assert task_processes() == processes
    m1.run("mesos cluster admit --yes")
    wait_for("the agents", lambda: all(hosts[agent].ip in m1.run("mesos agents") for agent in AGENTS))
    assert not task_processes()
    assert data("db") == ["ann", "bob"]


with Network() as network:
    hosts = network.hosts
    addresses = {f"m{number}": number for number in range(1, 7)} | {"a1": 21, "a2": 22, "laptop": 100}
    for name, number in addresses.items():
        network.add(name, f"10.0.0.{number}")
    m1, a1 = hosts["m1"], hosts["a1"]

    step("set the cluster up")
    printed = m1.run("mesos cluster init --ip 10.0.0.1 --password-file -", input=PASSWORD)
    for name, daemon in (("m2", "master"), ("m3", "master"), ("a1", "agent"), ("a2", "agent"), ("a1", "marathon")):
        hosts[name].run(f"mesos cluster join {join_token(printed, daemon)}")
    for user, (role, unix_user) in TEAMS.items():
        m1.run(f"mesos user add {user} --role {role} --run-as {unix_user} --password-file -", input=PASSWORD)
    log_in()
    for user in TEAMS:
        deploy(user, "db")
    processes = task_processes()
    assert len(processes) == len(TEAMS)
    check_cluster()
    check_volumes_are_private()

    m1.run("mesos user add eve --administrator --password-file -", input=PASSWORD)
    follow("high-availability.md", "Backups")
    m1.run("mesos user remove eve --yes")
    wait_for("an agent's record", lambda: a1.run("""grep -rl '"what":"user"' /var/lib/mesos --include withdrawn-access"""))
    lose_all_state()
    # A new host has this setting from the package, and a copy of the old host's /etc does not remove it.
    m1.run("echo 1 >/etc/mesos-master/quorum")
    follow("high-availability.md", "Restore a backup")
    await_masters("m1", "m2", "m3")
    check_cluster()
    wait_for("the removal of eve", lambda: "eve" not in m1.run("mesos user list").split())

    adopt_volumes()
    renew_an_expired_certificate()
    rotate_the_key_without_marathon()
    check_cluster()

    hosts["m3"].power_off()
    await_masters("m1", "m2")
    follow("high-availability.md", "Replace a master")
    await_masters("m1", "m2", "m4")
    hosts["m2"].set_address("10.0.0.12")
    follow("high-availability.md", "Move a master")
    await_masters("m1", "m2", "m4")
    check_cluster()

    hosts["m2"].power_off()
    hosts["m4"].power_off()
    follow("high-availability.md", "Recover without a majority")
    await_masters("m1", "m5", "m6")
    check_cluster()

    start_a_new_cluster()
