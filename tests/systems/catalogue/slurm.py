"""Gives a real Slurm and our commands the same command lines, and compares their output and exit statuses.

Each side has one host n1 with 4 CPUs. docs/slurm.md lists the intended differences.
"""

import os
import re
from concurrent.futures import ThreadPoolExecutor

from cluster import step, wait_for
from hosts import Network

SLURM_CONF = """
ClusterName=mesos
SlurmctldHost=n1(127.0.0.1)
SlurmUser=root
AuthInfo=socket=/run/slurm/munge.socket
StateSaveLocation=/run/slurm/state
SlurmdSpoolDir=/run/slurm/spool
ProctrackType=proctrack/linuxproc
SelectType=select/cons_tres
SelectTypeParameters=CR_CPU_Memory
DefMemPerCPU=512
SlurmdParameters=config_overrides
SchedulerParameters=batch_sched_delay=0,sched_min_interval=0,sched_interval=1
NodeName=n1 NodeAddr=127.0.0.1 CPUs=4 RealMemory=2048
PartitionName=main Nodes=ALL Default=YES
"""
# Slurm resolves no address while 127.0.0.1 is the only one on loopback.
START_SLURM = """
mount -t overlay overlay -o "lowerdir=$REAL_SLURM/usr:/usr" /usr
ip address add 127.0.0.2/8 dev lo
mkdir -p /etc/slurm /run/slurm/state /run/slurm/spool
cat >/etc/slurm/slurm.conf
cd /run/slurm
mungekey -c -k key
munged -f --key-file $PWD/key --socket $PWD/munge.socket --pid-file $PWD/pid --seed-file $PWD/seed --log-file $PWD/log
setsid slurmctld-wlm -D >$DISK/slurmctld.log 2>&1 &
setsid slurmd-wlm -D >$DISK/slurmd.log 2>&1 &
"""
START_OURS = """
mesos slurm link /run/links
setsid mesos master --ip 127.0.0.1 --work_dir $DISK/master >$DISK/master.log 2>&1 &
export MESOS_HOSTNAME=n1 MESOS_MASTER=127.0.0.1:5050
until mesos agents; do sleep 0.2; done
setsid mesos agent --ip 127.0.0.1 --work_dir $DISK/agent --resources 'cpus:4;mem:2048' >$DISK/agent.log 2>&1 &
setsid mesos start batch >$DISK/batch.log 2>&1 &
"""
PROLOGUE = """
set +e; mkdir -p /run/work; cd /run/work; export PATH=/run/links:$PATH MESOS_MASTER=127.0.0.1:5050
await() {
    for _ in $(seq 300); do [ "$(squeue -h "${@:2}" | wc -l)" = "$1" ] && return; sleep 0.2; done
    echo "timed out: $*"
}
"""
KEYS = "JobId|JobName|JobState|Reason|Requeue|Restarts|ExitCode|TimeLimit|Partition|NodeList|NumCPUs|WorkDir|Comment"

# Slurm gives an array's tasks numbers of their own, so the array comes last.
SCRIPTS = [
    "sinfo; sinfo -N; sinfo -s; sinfo -o %P; sinfo -h -o '%n|%c|%m|%G|%t|%T|%a|%l|%D|%C|%R'; sinfo -p other; squeue",
    "sbatch --mem 100 -t 0:03 -J a-long-name --comment 'a b' --wrap 'echo start; sleep 1000'; await 1 -t R",
    "sbatch -H --wrap true; sbatch -d afterok:1 --wrap true; sbatch --begin now+1hour --no-requeue --wrap true",
    "sbatch -J a-long-name -d singleton --parsable --wrap true; sbatch -c4 --mem 1G --wrap true; sleep 3; squeue | sort",
    "squeue -o '%i|%A|%F|%K|%j|%u|%t|%T|%l|%D|%C|%P|%R|%r|%N|%Z|%o|%k|%a|%q|%y' | sort; squeue -h -j 1,6 -o %m | sort",
    "squeue -j 1 -O jobid,name:10,state:.12,reason; squeue -j 1 -O 'JobID:|,UserName:|,Partition'",
    "squeue -l -j 1 | tail -n +2",
    "squeue -o '%.5i %3j %.3T x' --noh -n a-long-name | sort; squeue --me -t R -h; squeue -u nobody",
    "squeue -h -j 999,1; sinfo",
    "squeue -j 999",
    f"scontrol show job 1 | grep -oE '\\b({KEYS})=\\S*' | sort",
    "scontrol show job 999",
    "scontrol requeue 999",
    "scancel",
    "scancel x",
    "scancel 999",
    "scancel -t PENDING -n wrap; scancel 5; await 1; squeue -t all -o '%i %T' | sort; squeue -j 2",
    "scancel 1; await 0; head -n 1 slurm-1.out",
    "srun -n2 -l sh -c 'echo $SLURM_PROCID $SLURM_NTASKS $SLURM_JOB_NAME $SLURM_JOB_PARTITION $PWD' </dev/null | sort",
    "srun sh -c 'echo out; echo error >&2; exit 3' </dev/null 2>errors; echo $?; grep -x error errors",
    "echo data >input; srun -i input -o output cat </dev/null; cat output",
    "printf '#!/bin/sh\\nA=1 B=2 srun --export=B /usr/bin/env | grep ^[AB]=' >job.sh",
    "sbatch -W -o out --nice job.sh 2>/dev/null; cat out",
    "sbatch -W --wrap 'exit 200' 2>/dev/null",
    """sbatch -o out --wrap 'trap "sleep 6; echo saved; exit" TERM; echo ready; sleep 1000 & wait'
    until grep -q ready out; do sleep 0.2; done; scancel 12; await 0; grep saved out""",
    "sbatch -H --wrap 'echo released'; scontrol release 13; await 0; cat slurm-13.out",
    """sbatch -W -o out --wrap 'kill -KILL $$' 2>/dev/null; echo $?; sbatch -W -o out --wrap 'exit 137' 2>/dev/null""",
    "seq 3 | srun tac",
    """printf '%s\\n' '#!/bin/sh' '#SBATCH -J new -t 5' \\
        '#PBS -N old -o pbs.out -l nodes=1:ppn=2,walltime=0:02:00,mem=100mb' \\
        'squeue -h -j $SLURM_JOB_ID -o "%j %T %l %C %m"' | sbatch -W 2>/dev/null; cat pbs.out""",
    """sbatch -W --exclusive --mem 100 -o out --wrap 'echo $SLURM_CPUS_ON_NODE $SLURM_JOB_CPUS_PER_NODE; sleep 3; sinfo
        sbatch -d afterok:$SLURM_JOB_ID -o next --wrap "echo next"' 2>/dev/null; await 0; cat out next""",
    "sbatch -a 1-6%2 --wrap 'sleep 1000'; await 2 -t R; sleep 3; squeue | sort",
    "squeue -r -o '%i %F %K %T' -j 20 | sort",
    "scancel '20_[5-6]' 20_1; await 1 -t R -j 20_3; await 3; squeue -o '%i %T' -r | sort",
    """sbatch -Q -d afterany:20_2 -o out --wrap 'echo after'; sleep 3; squeue -h -n wrap -t PD -o %r | sort
    scancel 20_2; until grep after out; do sleep 0.2; done; scancel -u root; await 0""",
]


def result(host, script):
    """Elapsed times differ."""
    return re.sub(r"\b0:\d\d\b", "0:00", host.run(f"{PROLOGUE}{script}\necho status $?"))


with ThreadPoolExecutor() as pool, Network() as network:
    real = network.add("real", "10.0.0.1")
    ours = network.add("ours", "10.0.0.2")
    real.run(f"hostname n1; REAL_SLURM={os.environ['REAL_SLURM']}; {START_SLURM}", input=SLURM_CONF)
    ours.run(f"hostname n1; {START_OURS}")
    for host in (real, ours):
        wait_for(f"the node of {host.name}", lambda host=host: result(host, "sinfo -h -o %t").startswith("idle"))
    differences = []
    for script in SCRIPTS:
        step(f"{script:.120}")
        expected, actual = pool.map(result, (real, ours), (script, script))
        if actual != expected or "timed out" in actual:
            differences.append(f"$ {script}\n--- Slurm\n{expected}--- ours\n{actual}")
    assert not differences, "\n".join(differences)

    step("sacct, by its manual")
    assert result(ours, "sacct -j 11,20_5 -j 11.batch").splitlines() == [
        "JobID           JobName  Partition    Account  AllocCPUS      State ExitCode ",
        "------------ ---------- ---------- ---------- ---------- ---------- -------- ",
        "11                 wrap       main                     1     FAILED    200:0 ",
        "11.batch          batch                                1     FAILED    200:0 ",
        "20_[5%2]           wrap       main                     1  CANCELLED      0:0 ",
        "status 0",
    ]
    named = result(ours, "sacct -nXP --name a-long-name -o jobid,state,comment")
    assert named == "1|CANCELLED|a b\n5|CANCELLED|\nstatus 0\n", named

    step("what we lack is refused by name")
    for command in ("squeue --sort", "squeue -o %W", "sacct -o AveRSS", "scancel 1 --signal", "scontrol update"):
        refusal = result(ours, command)
        assert command.split()[-1] in refusal and refusal.endswith("status 1\n"), refusal
    ours.refuses("mkdir /run/other; touch /run/other/srun; mesos slurm link /run/other", "is no link to mesos")

    # Slurm delays a requeued job by two minutes.
    step("a requeued job stops, and runs again")
    script = """sbatch -Q -o again --open-mode append --wrap 'n=${SLURM_RESTART_COUNT:-0}; echo $n; [ $n = 1 ] || sleep 1000'
        until [ -s again ]; do sleep 0.2; done
        scontrol requeue 22; await 0; grep '^[0-9]' again; sacct -nXP -j 22 -o state"""
    assert result(ours, script) == "0\n1\nCOMPLETED\nstatus 0\n"

    step("a job submits its successor during an outage")
    script = """sbatch -Q --wrap 'touch waiting; until [ -e down ]; do sleep 0.2; done
        sbatch -o successor --wrap "echo ran"'
        until [ -e waiting ]; do sleep 0.2; done"""
    result(ours, script)
    ours.run("pkill -KILL -f '^mesos start batch'; touch /run/work/down; sleep 50")
    ours.run("MESOS_MASTER=127.0.0.1:5050 setsid mesos start batch >>$DISK/batch.log 2>&1 &")
    assert result(ours, "await 0; cat successor") == "ran\nstatus 0\n"
