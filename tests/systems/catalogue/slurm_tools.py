"""A member runs dask-jobqueue, Snakemake's Slurm executor and submitit, unchanged, on a secure cluster.

Each tool finishes a job, meets one that is killed for memory, and leaves nothing behind after a cancellation. submitit also
checkpoints and requeues at its time limit.
"""

import re

from cluster import remove_cgroups, step, wait_for
from hosts import Network, join_token
from site_cluster import configure

USE_MEMORY = "len(b'x' * 2**30)"
SUBMITIT = f"""
import os, time, submitit

def wait_for(job, state):
    while job.watcher.get_state(job.job_id, mode="force") != state:
        time.sleep(0.5)

executor = submitit.AutoExecutor("logs")
assert executor.cluster == "slurm"
executor.update_parameters(timeout_min=5, mem_gb=0.25)
jobs = executor.map_array(lambda number: (number * number, os.uname().nodename), [1, 2, 3])
assert [job.result() for job in jobs] == [(1, "a1"), (4, "a1"), (9, "a1")]
wait_for(jobs[0], "COMPLETED")

wait_for(executor.submit(lambda: {USE_MEMORY}), "OUT_OF_MEMORY")

job = executor.submit(time.sleep, 1000)
wait_for(job, "RUNNING")
job.cancel()
wait_for(job, "CANCELLED")

class Training(submitit.helpers.Checkpointable):
    steps = 0

    def __call__(self):
        self.steps += 1
        if self.steps == 1:
            time.sleep(1000)
        return self.steps, submitit.JobEnvironment().job_id

executor.update_parameters(timeout_min=1, slurm_signal_delay_s=40)
jobs = [executor.submit(Training()), *executor.submit_array([Training(), Training()])]
assert [job.result() for job in jobs] == [(2, job.job_id) for job in jobs]
"""
DASK = f"""
import os
from dask_jobqueue import SLURMCluster
from distributed import Client, KilledWorker
import dask

dask.config.set({{"distributed.scheduler.allowed-failures": 0}})
options = {{"host": "10.0.0.100", "dashboard_address": None}}
cluster = SLURMCluster(cores=1, memory="2GB", job_mem="400M", nanny=False, scheduler_options=options)
with cluster, Client(cluster) as client:
    cluster.scale(2)
    client.wait_for_workers(2)
    assert client.submit(lambda: os.uname().nodename).result() == "a1"
    assert isinstance(client.submit(lambda: {USE_MEMORY}).exception(), KilledWorker)
"""
SNAKEFILE = f"""
rule host:
    output: "host"
    shell: "hostname >{{output}}"

rule large:
    output: "large"
    shell: "python -c \\"{USE_MEMORY}\\"; touch {{output}}"

rule slow:
    output: "slow"
    shell: "touch started; sleep 1000"
"""
SNAKEMAKE = "snakemake --executor slurm --jobs 2 --default-resources mem_mb=500 --slurm-init-seconds-before-status-checks 2"


def member(command):
    """It runs as the tasks' user, for whom the project's directory stands in for a shared home."""
    as_user = f"setpriv --reuid nobody --regid nogroup --clear-groups env -C {project}"
    return f"{as_user} HOME={project} USER=nobody LOGNAME=nobody PATH={project}/bin:$PATH timeout -k 5 280 {command}"


def check_that_nothing_is_left(memory_failures):
    wait_for("the end of the jobs", lambda: laptop.run(member("squeue -h -u nobody")) == "", timeout=60)
    wait_for("the end of their processes", lambda: agent.run("! pgrep -a -u nobody") == "", timeout=60)
    assert laptop.run(member("sacct -nXP -s OOM -o jobid")).count("\n") == memory_failures


with Network() as network:
    master = network.add("m1", "10.0.0.1")
    laptop = network.add("laptop", "10.0.0.100")
    agent = network.add("a1", "10.0.0.21")
    printed = master.run("mesos cluster init --ip 10.0.0.1 --password-file -", input="correct horse")
    master.run(f"MESOS_LEASE_TTL=2mins mesos cluster join {join_token(printed, 'batch')}")
    limits = {"isolation": "cgroups/mem", "cgroups_root": f"{network.directory.name}-{agent.name}"}
    configure(agent, "/etc/mesos-slave", {"resources": "cpus:8;mem:8192", **limits})
    agent.run(f"mesos cluster join {join_token(printed, 'agent')}")
    master.run("mesos user add member --role lab --run-as nobody --password-file -", input="battery staple")
    project = network.directory / "project"
    project.mkdir()
    for name, text in {"use_submitit.py": SUBMITIT, "use_dask.py": DASK, "Snakefile": SNAKEFILE}.items():
        (project / name).write_text(text)
    laptop.run(f"chown -R nobody {project}")
    login = re.sub(r" --user \w+", "", re.search("mesos login .*", printed).group())
    laptop.run(member(f"{login} --user member --password-file -"), input="battery staple")
    laptop.run(member("mesos slurm link bin"))
    # The hosts' disks are one, which they cannot know.
    laptop.env["MESOS_SHARED_DIR"] = "true"
    wait_for("the agent", lambda: laptop.run(member("sinfo -h -o %t")) == "idle\n")

    step("submitit")
    laptop.run(member("python use_submitit.py"))
    check_that_nothing_is_left(1)

    step("dask-jobqueue")
    laptop.run(member("python use_dask.py"))
    check_that_nothing_is_left(2)

    step("Snakemake")
    laptop.run(member(f"{SNAKEMAKE} host") + f" || ! cat {project}/.snakemake/slurm_logs/*/*")
    assert (project / "host").read_text() == "a1\n"
    laptop.refuses(member(f"{SNAKEMAKE} large"), "OUT_OF_MEMORY")
    interrupt = f"until [ -e {project}/started ]; do sleep 0.5; done; kill -INT $!; wait $! || true"
    laptop.run(f"set -m; {member(f'{SNAKEMAKE} slow')} & {interrupt}")
    check_that_nothing_is_left(3)
    agent.power_off()
    wait_for("the removal of the cgroups", lambda: remove_cgroups(network.directory.name), timeout=10)
