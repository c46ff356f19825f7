#!/bin/bash
#SBATCH --array=1-3%2
#SBATCH --time=0-01:00

set -eu
sed -n "${SLURM_ARRAY_TASK_ID}p" samples >"$TMPDIR/$((SLURM_JOB_ID))"
cd "$TMPDIR"
cat ./*
echo "$TMPDIR" >"$SLURM_SUBMIT_DIR/scratch"
