#!/bin/bash
# The two uses of scontrol by which a script learns about its own job.

case $* in
*'show hostname'*) echo "$SLURMD_NODENAME" ;;
*'show job'*)
    echo "JobId=$SLURM_JOB_ID JobName=$SLURM_JOB_NAME"
    echo "   JobState=RUNNING NodeList=$SLURMD_NODENAME NumNodes=1 NumCPUs=$SLURM_CPUS_ON_NODE NumTasks=${SLURM_NTASKS:-1}"
    echo "   Command=$MESOS_SBATCH_SCRIPT"
    echo "   WorkDir=$MESOS_SBATCH_DIRECTORY"
    ;;
# Snakemake asks for this at each start, and does without it. So the job does not fail.
'show config')
    echo "scontrol: a job cannot show the configuration" >&2
    exit 1
    ;;
*)
    echo "scontrol: only \`show job\` and \`show hostnames\` work; use \`mesos batch\`" | tee "$MESOS_SBATCH_STATE/refused" >&2
    exit 1
    ;;
esac
