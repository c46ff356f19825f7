#!/bin/bash -l
#SBATCH --nodes=1 --ntasks=2
#SBATCH --export=NONE
#SBATCH --output=steps.out

echo line | srun --label --cpu-bind=cores cat | sort
srun -o 'task-%s-%t' printenv SLURM_PROCID
cat task-1-*
srun -K sh -c "test \$SLURM_PROCID = 0 && exit 200; sleep 1000" 2>/dev/null
echo "status $?"
# Each of these needs all CPUs, so they must take turns.
for _ in 1 2 3; do
    srun --exclusive -n1 -c2 sh -c 'mkdir busy && sleep 0.3 && rmdir busy' &
done
wait
test "$(scontrol show hostnames "$SLURM_JOB_NODELIST")" = "$(hostname -s)"
