#!/bin/bash
# srun inside a job of `mesos sbatch`: runs a command's tasks on this host.
# Its variables start with an underscore, because an assignment would change an exported variable of the same name.

set +eu
# shellcheck source=redirect.sh
source "$MESOS_SBATCH_FILES/redirect.sh"
# shellcheck source=/dev/null
source "$MESOS_SBATCH_STATE/variables"

# The job then fails, even if its script goes on.
refuse() {
    echo "srun: $1" | tee "$MESOS_SBATCH_STATE/refused" >&2
    exit 1
}

# Prints "rank: " before each line.
label() { sed -u "s/^/$SLURM_PROCID: /"; }

# Waits until the other steps leave enough CPUs. Each CPU is a lock, which lasts until this step ends.
take_cpus() {
    local wanted=$1 cpu lock turn
    exec {turn}>"$MESOS_SBATCH_STATE/turn"
    flock "$turn" || refuse "flock is missing; install util-linux on the agents"
    while true; do
        for ((cpu = 0; cpu < SLURM_CPUS_ON_NODE && wanted > 0; cpu++)); do
            exec {lock}>"$MESOS_SBATCH_STATE/cpu.$cpu"
            if flock -n "$lock"; then wanted=$((wanted - 1)) && _locks+=("$lock"); else exec {lock}>&-; fi
        done
        if ((wanted == 0)); then break; fi
        sleep 0.2
    done
    exec {turn}>&-
}

# Whether one of the command's first words is a program that links to MPI, or a script that imports it.
uses_mpi() {
    local word file
    if [[ $_mpi ]]; then [[ $_mpi != none ]]; return; fi
    for word in "${@:1:6}"; do
        file=$(type -P -- "$word") || file=$word
        [[ -f $file ]] || continue
        if { head -c 1M -- "$file" && [[ -x $file ]] && ldd -- "$file"; } 2>/dev/null | grep -aqE 'libmpi\w*\.so|mpi4py'; then return; fi
    done
    false
}

# Runs in a subshell.
run_task() {
    trap - INT QUIT
    # A daemon that the task leaves behind must not keep the CPUs.
    for _lock in "${_locks[@]}"; do exec {_lock}>&-; done
    redirect "$_input" "$_output" "$_error" || exit
    if [[ $_has_labels ]]; then exec > >(label) 2> >(label >&2); fi
    if [[ $_gpus && $CUDA_VISIBLE_DEVICES && -z $_is_mpi ]]; then
        CUDA_VISIBLE_DEVICES=$(cut -sd, -f "$((SLURM_PROCID * _gpus + 1))-$(((SLURM_PROCID + 1) * _gpus))" <<<"$CUDA_VISIBLE_DEVICES,")
    fi
    if [[ $_export && ,${_export^^}, != *,ALL,* ]]; then
        for _variable in $(compgen -e); do
            [[ $_variable =~ ^(SLURM|MESOS_SBATCH_|CUDA_VISIBLE_DEVICES$|PMI_FD$) || ,$_export, == *,"$_variable"[,=]* ]] || export -n "${_variable?}"
        done
    fi
    SLURM_LOCALID=$SLURM_PROCID SLURM_TASK_PID=$BASHPID exec -- "$@"
}

# srun.rs reads these lists too.
_applied=ntasks:,ntasks-per-node:,tasks-per-node:,cpus-per-task:,gpus-per-task:,nodes:,input:,output:,error:,open-mode:,chdir:
_applied+=,export:,mpi:,label,overlap,overcommit,kill-on-bad-exit::
# These only place or describe tasks within the job's resources.
_without_effect=exclusive::,exact,unbuffered,verbose,quiet,oversubscribe,preserve-env,no-kill,wait:,job-name:,partition:,account:
_without_effect+=,qos:,nodelist:,mem:,mem-per-cpu:,gres:,gpus:,gpus-per-node:,cpu-bind:,cpu_bind:,mem-bind:,gpu-bind:,hint:
_without_effect+=,distribution:,threads-per-core:,ntasks-per-core:,ntasks-per-socket:,resv-ports::,constraint:,jobid:,pty
_short=n:c:N:i:o:e:D:lOK::uvQsEkW:J:p:A:q:w:G:m:C:
_words=$(getopt -n '' -o "+$_short" -l "$_applied,$_without_effect" -- "$@" 2>&1) ||
    refuse "this option is not supported${_words%%$'\n'*}"
eval "set -- $_words"
_cpus=${SRUN_CPUS_PER_TASK:-${SLURM_CPUS_PER_TASK:-1}}
_gpus=${SLURM_GPUS_PER_TASK##*:}
_locks=()
while [[ $1 != -- ]]; do
    case $1 in
    -n | --ntasks) _tasks=$2 ;;
    --ntasks-per-node | --tasks-per-node) _tasks=${_tasks:-$2} ;;
    -c | --cpus-per-task) _cpus=$2 && export SLURM_CPUS_PER_TASK=$2 ;;
    --gpus-per-task) _gpus=${2##*:} ;;
    -N | --nodes) [[ ${2%-*} == 1 ]] || refuse "the job has one host; use --nodes=1" ;;
    -i | --input) _input=$2 ;;
    -o | --output) _output=$2 ;;
    -e | --error) _error=$2 ;;
    --open-mode) _mode=$2 ;;
    -D | --chdir) cd -- "$2" || exit ;;
    --mpi) _mpi=$2 ;;
    --export)
        _export=$2
        IFS=, read -ra _variables <<<"$2"
        for _variable in "${_variables[@]}"; do
            if [[ $_variable == *=* ]]; then declare -x -- "$_variable"; fi
        done
        ;;
    -K | --kill-on-bad-exit) _kills=${2:-1} ;;
    -l | --label) _has_labels=true ;;&
    -O | --overcommit | --overlap) _overlaps=true ;;&
    -[lOuvQsEk] | --label | --over* | --exact | --unbuffered | --verbose | --quiet | --preserve-env | --no-kill | --pty)
        shift
        continue
        ;;
    esac
    shift 2
done
shift
_tasks=${_tasks:-${SLURM_NTASKS:-1}}
[[ $# -gt 0 && $_tasks:$_cpus =~ ^[1-9][0-9]*:[1-9][0-9]*$ ]] || refuse "expected numbers of tasks and CPUs, and a command"
# Unlike a shell, srun also looks in the current directory.
if [[ $1 != */* && -f $1 && -x $1 ]]; then set -- "./$1" "${@:2}"; fi

if [[ -z $_overlaps && -z $SLURM_STEP_ID ]]; then
    ((_tasks * _cpus <= SLURM_CPUS_ON_NODE)) ||
        refuse "$_tasks tasks need $((_tasks * _cpus)) CPUs, and the job has $SLURM_CPUS_ON_NODE; raise its --ntasks"
    take_cpus $((_tasks * _cpus))
fi
SLURM_STEP_ID=$({ flock 3 && wc -l <"$MESOS_SBATCH_STATE/steps" && echo >&3; } 3>>"$MESOS_SBATCH_STATE/steps")
export SLURM_STEP_ID SLURM_STEPID=$SLURM_STEP_ID SLURM_STEP_NODELIST=$SLURM_NODELIST SLURM_STEP_NUM_NODES=1
export SLURM_NTASKS=$_tasks SLURM_NPROCS=$_tasks SLURM_STEP_NUM_TASKS=$_tasks SLURM_TASKS_PER_NODE=$_tasks
export SLURM_STEP_TASKS_PER_NODE=$_tasks SLURM_LAUNCH_NODE_IPADDR=127.0.0.1

if uses_mpi "$@" && type mpiexec &>/dev/null; then
    [[ $_output$_error != *%*t* && -z $_has_labels ]] || refuse "the ranks of an MPI program share their output; remove %t and --label"
    export OMPI_MCA_hwloc_base_binding_policy=none OMPI_ALLOW_RUN_AS_ROOT=1 OMPI_ALLOW_RUN_AS_ROOT_CONFIRM=1
    # shellcheck disable=SC2016
    set -- mpiexec -n "$_tasks" "$BASH" -c 'SLURM_PROCID=${PMI_RANK:-$PMIX_RANK}; SLURM_LOCALID=$SLURM_PROCID exec "$@"' srun "$@"
    _is_mpi=true
    _tasks=1
elif ((_tasks > 1)); then
    # An MPI program that was not recognised must fail, and not run several times as rank 0. Open MPI does so by itself.
    export PMI_FD=999
    # Each task gets all of stdin.
    if [[ -z $_input && (-p /dev/stdin || -f /dev/stdin) ]]; then
        _input=$MESOS_SBATCH_STATE/stdin.$SLURM_STEP_ID.%t
        mapfile -t _pipes < <(seq -f "${_input%t}g" 0 $((_tasks - 1)))
        mkfifo "${_pipes[@]}" || exit
        tee -p "${_pipes[@]:1}" <&0 >"${_pipes[0]}" &
        _copier=$!
        trap 'kill "$_copier" 2>/dev/null' EXIT
    fi
fi

for ((SLURM_PROCID = 0; SLURM_PROCID < _tasks; SLURM_PROCID++)); do
    create_files "$_mode" "$_output" "$_error" || exit
done
_pids=()
for _signal in TERM INT HUP USR1 USR2; do
    # shellcheck disable=SC2064
    trap "kill -s $_signal \"\${_pids[@]}\" 2>/dev/null" "$_signal"
done
for ((SLURM_PROCID = 0; SLURM_PROCID < _tasks; SLURM_PROCID++)); do
    (run_task "$@") <&0 &
    _pids+=($!)
    : >"$MESOS_SBATCH_STATE/tasks/$!"
done
_highest=0
while ((${#_pids[@]} > 0)); do
    for _rank in "${!_pids[@]}"; do
        if kill -0 "${_pids[_rank]}" 2>/dev/null; then continue; fi
        wait "${_pids[_rank]}"
        _status=$?
        rm -f "$MESOS_SBATCH_STATE/tasks/${_pids[_rank]}"
        unset '_pids[_rank]'
        if ((_status == 0)); then continue; fi
        echo "srun: error: task $_rank exited with status $_status" >&2
        if ((_status > _highest)); then _highest=$_status; fi
        if [[ $_kills == 1 ]]; then kill "${_pids[@]}" 2>/dev/null; fi
    done
    if [[ $_kills == 1 ]]; then sleep 0.2; elif ((${#_pids[@]} > 0)); then wait "${_pids[@]}"; fi
done
exit "$_highest"
