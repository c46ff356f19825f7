"""A member's batch jobs on separate hosts: files in both directions, a bad host, and a Snakemake workflow."""

import json
import re
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

from cluster import step, wait_for
from hosts import Network, join_token

SCHEDULER = "mesos-framework@batch"
# Each host has its own /run, so the agents cannot see this directory.
PROJECT = "/run/project"
SCRIPT = """#!/bin/bash
sleep 1
echo "$MESOS_ARRAY_INDEX,$(<data/word),$USER,$(hostname)" >out/$MESOS_ARRAY_INDEX.csv
"""
SNAKEFILE = """
rule all:
    input: expand("parts/{number}", number=[1, 2, 3])
    output: "result"
    shell: "cat {input} >{output}"

rule part:
    output: "parts/{number}"
    threads: 2
    shell: "echo {wildcards.number} {threads} $(hostname) >{output}"

rule broken:
    output: "never"
    shell: "exit 3"
"""


def example(page, language):
    return re.search(rf"```{language}\n(.*?)```", Path(f"docs/{page}.md").read_text(), re.DOTALL).group(1)


def show(job):
    return json.loads(laptop.run(f"mesos batch show {job} --json"))


def crash_scheduler():
    master.run(f"kill -9 $(cat /run/{SCHEDULER}.pid); systemctl restart {SCHEDULER}")


with ThreadPoolExecutor() as pool, Network() as network:
    master = network.add("m1", "10.0.0.1")
    laptop = network.add("laptop", "10.0.0.100")
    agents = [network.add(f"a{number}", f"10.0.0.2{number}") for number in (1, 2, 3)]
    printed = master.run("mesos cluster init --ip 10.0.0.1 --password-file -", input="correct horse")
    master.run(f"mesos cluster join {join_token(printed, 'batch')}")
    for agent in agents:
        agent.run("mkdir -p /etc/mesos-slave; echo 'cpus:8;mem:8192' >/etc/mesos-slave/resources")
        agent.run(f"mesos cluster join {join_token(printed, 'agent')}")
    master.run("mesos user add member --role lab --run-as nobody --password-file -", input="battery staple")
    login = re.sub(r" --user \w+", "", re.search("mesos login .*", printed).group())
    laptop.run(f"{login} --user member --password-file -", input="battery staple")
    wait_for("the scheduler", lambda: laptop.run("mesos batch list"))

    step("a local script returns its files while the scheduler crashes")
    laptop.run(f"mkdir -p {PROJECT}/data; cd {PROJECT}; echo hello >data/word; cat >job.sh", input=SCRIPT)
    commands = re.sub(r"(?m)^\$ ", "", example("batch-files", "console"))
    submitted = pool.submit(laptop.run, f"cd {PROJECT}; {commands}")
    wait_for("the first files", lambda: laptop.run(f"ls {PROJECT}/out/*.csv"))
    assert show(1)["counts"]["waiting"] > 0
    crash_scheduler()
    assert "copied 200 files" in submitted.result(), submitted.result()
    rows = [line.split(",") for line in laptop.run(f"sort -n {PROJECT}/out/*").splitlines()]
    assert [row[:3] for row in rows] == [[str(index), "hello", "nobody"] for index in range(1, 201)], rows
    assert {row[3] for row in rows} == {"a1", "a2", "a3"}

    step("another job takes those files")
    laptop.run("timeout 100 mesos batch submit --input-from 1 --collect total --wait 'cat out/*.csv | wc -l >total'")
    assert laptop.run("cat total").strip() == "200"

    step("an agent without the shared directory is avoided")
    for agent in agents[1:]:
        agent.run("mkdir /run/shared")
    laptop.run("mesos batch submit --array 1-60 --wdir /run/shared 'until [ -e go ]; do sleep 0.5; done'")
    avoided = wait_for("the avoidance", lambda: show(3).get("avoided"))
    assert [agent["host"] for agent in avoided] == [agents[0].ip] and "/run/shared" in avoided[0]["reason"], avoided
    for agent in agents[1:]:
        agent.run("touch /run/shared/go")
    laptop.run("timeout 100 mesos batch wait 3")

    step("Snakemake, while the scheduler crashes")
    workflow = network.directory / "workflow"
    (workflow / "profiles/default").mkdir(parents=True)
    (workflow / "Snakefile").write_text(SNAKEFILE)
    (workflow / "profiles/default/config.yaml").write_text(example("slurm", "yaml"))
    laptop.run(f"chown -R nobody {workflow}")
    # Snakemake runs as the tasks' user, for whom the workflow's directory stands in for a shared home.
    as_user = f"setpriv --reuid nobody --regid nogroup --clear-groups env -C {workflow} HOME={workflow}"
    laptop.run(f"{as_user} {login} --user member --password-file -", input="battery staple")
    snakemake = f"{as_user} MESOS_ENV=HOME={workflow} timeout -k 5 170 snakemake --jobs 10"
    running = pool.submit(laptop.run, snakemake)
    wait_for("the first jobs", lambda: running.done() or show(6))
    crash_scheduler()
    assert running.exception() is None, f"{running.exception()}\n{show(4)['failures']}"
    assert re.fullmatch(r"1 2 a\d\n2 2 a\d\n3 2 a\d\n", (workflow / "result").read_text())
    laptop.refuses(f"{snakemake} never", "Error in rule broken")
