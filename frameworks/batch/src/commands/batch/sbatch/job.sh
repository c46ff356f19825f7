#!/bin/bash
# The command of a job of `mesos sbatch`. It starts in the sandbox, and gets the script's arguments.

export MESOS_SBATCH_FILES=$PWD
# shellcheck source=redirect.sh
source ./redirect.sh
# shellcheck source=copy_output.sh
source ./copy_output.sh

# Whether the current directory is the submitter's, and not only one of the same name.
is_shared() {
    local type device inode boot local_types own_type
    read -r type device inode boot local_types <<<"$MESOS_SBATCH_IDENTITY"
    own_type=$(stat -f -c %t .)
    # FUSE, SMB and 9P choose their own inode numbers.
    if [[ "$type $own_type" =~ 65735546|f[ef]534d42|1021997 ]]; then
        [[ $type == "$own_type" || " $local_types " != *" $own_type "* ]]
    elif [[ $(stat -c %i .) != "$inode" ]]; then
        false
    elif [[ " $local_types " != *" $type "* || " $local_types " != *" $own_type "* ]]; then
        true
    elif [[ $(</proc/sys/kernel/random/boot_id) == "$boot" ]]; then
        [[ $(stat -c %d .) == "$device" ]]
    else
        [[ $HOSTNAME == "$SLURM_SUBMIT_HOST" ]]
    fi
}

set_variables() {
    # As in Slurm, it is a number that differs between the tasks of an array.
    if [[ $SLURM_ARRAY_TASK_ID ]]; then printf -v SLURM_JOB_ID %d%07d "$MESOS_JOB_ID" "$SLURM_ARRAY_TASK_ID"; fi
    SLURM_CPUS_PER_TASK=$MESOS_SBATCH_CPUS_PER_TASK
    if [[ -z $SLURM_CPUS_PER_TASK ]]; then unset SLURM_CPUS_PER_TASK; fi
    export SLURM_JOBID=$SLURM_JOB_ID SLURM_SUBMIT_DIR=$MESOS_SBATCH_SUBMIT_DIR SLURM_CLUSTER_NAME=mesos
    export SLURMD_NODENAME=${HOSTNAME%%.*} SLURM_JOB_NUM_NODES=1 SLURM_NNODES=1
    export SLURM_JOB_NODELIST=$SLURMD_NODENAME SLURM_NODELIST=$SLURMD_NODENAME
    export SLURM_NODEID=0 SLURM_PROCID=0 SLURM_LOCALID=0 SLURM_GTIDS=0 ENVIRONMENT=BATCH
    IFS=: read -r USER _ _ _ _ HOME _ < <(getent passwd "$UID")
    export HOSTNAME HOME USER LOGNAME=$USER SLURM_JOB_USER=$USER SLURM_JOB_UID=$UID
    if [[ $SLURM_GPUS_ON_NODE ]]; then export SLURM_JOB_GPUS=$CUDA_VISIBLE_DEVICES; fi
    if [[ $MESOS_SBATCH_PBS ]]; then
        export PBS_O_WORKDIR=$SLURM_SUBMIT_DIR
        if [[ $SLURM_ARRAY_TASK_ID ]]; then export PBS_ARRAYID=$SLURM_ARRAY_TASK_ID PBS_ARRAY_INDEX=$SLURM_ARRAY_TASK_ID; fi
    fi
    # This path also works for a process that has closed its descriptors. /proc may be that of another PID namespace.
    local own_id
    read -r own_id _ </proc/self/stat
    export MESOS_JOB_PROGRAM=/proc/$own_id/fd/$MESOS_JOB_PROGRAM_FD
    # MPICH and Intel MPI would start their daemons with srun.
    export HYDRA_LAUNCHER=fork I_MPI_HYDRA_BOOTSTRAP=fork
}

# The files are in the sandbox. A link gives them a path that is short enough for Unix sockets.
create_state() {
    local name
    state=$(mktemp -d "$MESOS_SBATCH_FILES/task.XXXXXX") || return
    export MESOS_SBATCH_STATE=/tmp/mesos-$SLURM_JOB_ID.${state##*.}
    ln -sT "$state" "$MESOS_SBATCH_STATE" || return
    trap 'rm -rf "$state" "$MESOS_SBATCH_STATE"' EXIT
    export TMPDIR=$MESOS_SBATCH_STATE/tmp SLURM_TMPDIR=$MESOS_SBATCH_STATE/tmp
    # A script may unset these, as Snakemake does, and its steps get them all the same.
    declare -p "${!SLURM_JOB_@}" SLURM_CPUS_ON_NODE SLURM_NODELIST SLURM_NODEID SLURM_NNODES SLURM_PROCID >"$state/variables"
    mkdir "$state"/{tmp,bin,tasks} && ln -s ../../srun.sh "$state/bin/srun" || return
    for name in sacct sbatch scancel scontrol sinfo squeue; do ln -s ../../commands.sh "$state/bin/$name" || return; done
}

# These remain if the script or its profile replaces PATH.
srun() { "$MESOS_SBATCH_FILES/srun.sh" "$@"; }
sacct() { "$MESOS_SBATCH_STATE/bin/sacct" "$@"; }
sbatch() { "$MESOS_SBATCH_STATE/bin/sbatch" "$@"; }
scancel() { "$MESOS_SBATCH_STATE/bin/scancel" "$@"; }
scontrol() { "$MESOS_SBATCH_STATE/bin/scontrol" "$@"; }
sinfo() { "$MESOS_SBATCH_STATE/bin/sinfo" "$@"; }
squeue() { "$MESOS_SBATCH_STATE/bin/squeue" "$@"; }
export -f srun sacct sbatch scancel scontrol sinfo squeue

# Runs in a subshell. The submitter's variables may replace any of ours, so the command is built in the arguments.
run_script() {
    trap - INT QUIT
    redirect "$MESOS_SBATCH_INPUT" "$output" "$MESOS_SBATCH_ERROR" || exit
    set -- "$MESOS_SBATCH_FILES/slurm_script" "$@"
    # On most clusters sh is bash, which these two commands need.
    if [[ $(head -n 1 "$1") =~ ^#!\ *(/usr)?/bin/sh\ *(-[a-z]+)?\ *$ ]] && grep -Eq '^\s*(module|source) ' "$1"; then
        set -- "$BASH" ${BASH_REMATCH[2]:+"${BASH_REMATCH[2]}"} "$@"
    fi
    if [[ $MESOS_SBATCH_LOGIN == true ]]; then
        # shellcheck disable=SC2016
        set -- "$BASH" -lc 'cd -- "$MESOS_SBATCH_DIRECTORY" && PATH=$MESOS_SBATCH_STATE/bin:$PATH exec "$@"' sbatch "$@"
    fi
    # Others can read a process's arguments, so env gets only what bash cannot set, such as functions.
    while IFS= read -rd '' MESOS_VARIABLE; do
        declare -gx -- "$MESOS_VARIABLE" 2>/dev/null || set -- "$MESOS_VARIABLE" "$@"
    done <"$MESOS_SBATCH_FILES/environment"
    if [[ ! -d $TMPDIR || ! -w $TMPDIR ]]; then TMPDIR=$SLURM_TMPDIR; fi
    PATH=$MESOS_SBATCH_STATE/bin:$PATH SLURM_TASK_PID=$BASHPID exec /usr/bin/env -- "$@"
}

report_end() {
    local text="mesos: job $MESOS_JOB_ID was cancelled or requeued, or has reached its time limit"
    if [[ $errors ]]; then echo "$text" >>"$errors"; else echo "$text" >&6; fi
    echo "$text" >>"$state/messages"
}

forward_warning() {
    local task
    if [[ $MESOS_SBATCH_SIGNAL == B:* ]]; then
        kill -s "$warning" "$script"
    else
        for task in "$state"/tasks/*; do kill -s "$warning" "${task##*/}" 2>/dev/null; done
    fi
}

if ! cd -- "$MESOS_SBATCH_DIRECTORY" || ! is_shared; then
    echo "$HOSTNAME does not share $MESOS_SBATCH_DIRECTORY with $(id -un); $MESOS_SBATCH_ADVICE" >&2
    exit 1
fi
set_variables
create_state || exit
umask "$MESOS_SBATCH_UMASK"
# The output of an attached job stays in the sandbox, from where srun shows it.
output='' errors=''
if [[ -z $MESOS_SBATCH_ATTACHED ]]; then
    output=${MESOS_SBATCH_OUTPUT:-slurm-%A${SLURM_ARRAY_TASK_ID:+_%a}.out}
    errors=$(file_name "${MESOS_SBATCH_ERROR:-$output}")
    if ! create_files "$MESOS_SBATCH_OPEN_MODE" "$output" "$MESOS_SBATCH_ERROR"; then
        echo "$USER cannot create the job's output files from $PWD; change --output and --error, or the permissions" >&2
        exit 1
    fi
    output_file=$(file_name "$output")
    if [[ $output_file != /dev/std* ]]; then echo "the output is in $(realpath -- "$output_file")"; fi
    open_at_end 3 "$output_file"
    if [[ $errors -ef $output_file ]]; then open_at_end 4 /dev/null; else open_at_end 4 "$errors"; fi
    # The copier must be no child: if a signal and the script's end coincide, bash waits for another child to end.
    mkfifo "$state"/{running,copying} || exit
    (copy_output <"$state/running" 7>"$state/copying" &)
    exec 5>"$state/running" 7<"$state/copying" 3<&- 4<&-
fi

# The executor sends SIGTERM to all processes, and the warning only to this one.
trap report_end TERM
if [[ $MESOS_SBATCH_SIGNAL ]]; then
    warning=${MESOS_SBATCH_SIGNAL#B:}
    warning=${warning%@*}
    trap forward_warning "$warning"
fi
# Only a message, from bash or from the trap, tells a death by a signal from an exit with such a status.
exec 6>&2
{
    (exec 2>&6 5>&- 6>&- 7<&- && run_script "$@") &
    script=$!
    # A signal interrupts the wait.
    while kill -0 "$script" 2>/dev/null; do wait "$script"; done
    wait "$script"
    status=$?
} 2>"$state/messages"
# Bash loses the status if one SIGTERM has ended the script and interrupted the wait.
if ((status < 0)); then status=143; fi
if [[ -z $MESOS_SBATCH_ATTACHED ]]; then
    exec 5>&-
    read -ru 7
fi
if [[ -s $state/refused ]]; then
    cat "$state/refused" >&2
    exit 1
fi
if ((status > 128)) && [[ -s $state/messages ]]; then
    printf '\nthe script was ended by signal %d\n' $((status - 128)) >&2
fi
exit "$status"
