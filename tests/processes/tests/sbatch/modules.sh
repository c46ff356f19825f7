#!/bin/sh
#SBATCH -J align --partition=short --mail-type=END
#SBATCH --cpus-per-task 2
#SBATCH --mem-per-cpu=100M
#SBATCH -o logs/%x.%3j.out
#SBATCH -e logs/%x.err

module purge
module load aligner
echo "version $ALIGNER, $SLURM_CPUS_PER_TASK threads, $SLURM_MEM_PER_NODE MB, ${MESOS_SOME_TOKEN:-no token}"
printf '[%s]' "$@" "${output:-}"
echo failed >&2
exit 3
