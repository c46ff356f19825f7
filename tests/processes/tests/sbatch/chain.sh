#!/bin/bash
#SBATCH --job-name=chain --output=chain.out --open-mode=append --mem=256
# Submits its successor, and ends with its own accounting.
set -e
round=${1:-1}
echo "round $round: $(squeue -h -j "$SLURM_JOB_ID" -o '%j %T') on $(sinfo -h -n "$SLURMD_NODENAME" -o %c) CPUs"
touch "$TMPDIR/scratch"
if ((round < 3)); then
    script=$(scontrol show job "$SLURM_JOB_ID" | sed -n 's/ *Command=//p')
    env sbatch --quiet --dependency="afterok:$SLURM_JOB_ID" "$script" $((round + 1))
fi
sacct -nXP -j "$SLURM_JOB_ID" -o jobid,state || true
