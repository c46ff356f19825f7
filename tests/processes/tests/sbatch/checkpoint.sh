#!/bin/bash
#SBATCH --time=10 --signal=B:USR1@590
#SBATCH --output=checkpoint.out --open-mode=append

trap 'echo saved; exit 0' USR1
srun sleep 1000 &
wait
