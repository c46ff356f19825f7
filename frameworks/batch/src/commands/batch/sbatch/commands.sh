#!/bin/bash
# A job's sacct, sbatch, scancel, scontrol, sinfo and squeue. It is started through a link with the command's name.

name=${0##*/}
if [[ $name == scontrol && $* == *'show hostname'* ]]; then
    echo "$SLURMD_NODENAME"
    exit
fi

if [[ $name == scontrol && $* == *'show job'* ]] && [[ -z $MESOS_JOB_TOKEN || " $* " == *[\ =]"$SLURM_JOB_ID "* ]]; then
    # Scripts find their own directory in this way, which must also work while the scheduler is down.
    if [[ $MESOS_JOB_TOKEN ]] && timeout 30 "$MESOS_JOB_PROGRAM" slurm -- scontrol "$@"; then exit; fi
    echo "JobId=$SLURM_JOB_ID JobName=$SLURM_JOB_NAME"
    echo "   JobState=RUNNING NodeList=$SLURMD_NODENAME NumNodes=1 NumCPUs=$SLURM_CPUS_ON_NODE NumTasks=${SLURM_NTASKS:-1}"
    echo "   Command=$MESOS_SBATCH_SCRIPT"
    echo "   WorkDir=$MESOS_SBATCH_DIRECTORY"
    exit
fi

if [[ $MESOS_JOB_TOKEN ]]; then exec -a "$name" "$MESOS_JOB_PROGRAM" "$@"; fi

# Agents and schedulers of 0.5.0 give a job no token. The user may have links that work with a login.
PATH=${PATH//"$MESOS_SBATCH_STATE/bin:"/}
if [[ $name != scontrol ]] && type -P "$name" >/dev/null; then exec "$name" "$@"; fi
refusal="$name: this job has no token; upgrade the agent $HOSTNAME and the batch scheduler, and submit it again"
echo "$refusal" >&2
# The script may go on and succeed with a wrong result. Snakemake asks for the configuration, and does without it.
if [[ $* != 'show config' ]]; then echo "$refusal" >"$MESOS_SBATCH_STATE/refused"; fi
exit 1
