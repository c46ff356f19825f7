# Connects a script or a task of srun to its files.
# shellcheck shell=bash

# Prints the file name for a pattern of sbatch(1), such as %x-%3a.out.
file_name() {
    local rest=$1 name='' width value
    if [[ $rest == *\\* ]]; then
        printf %s "${rest//\\/}"
        return
    fi
    while [[ $rest =~ ^([^%]*)%([0-9]*)(.)(.*)$ ]]; do
        name+=${BASH_REMATCH[1]}
        width=${BASH_REMATCH[2]}
        rest=${BASH_REMATCH[4]}
        case ${BASH_REMATCH[3]} in
        %) value=% ;;
        A) value=${SLURM_ARRAY_JOB_ID:-$SLURM_JOB_ID} ;;
        a) value=${SLURM_ARRAY_TASK_ID:-4294967294} ;;
        b) value=$((${SLURM_ARRAY_TASK_ID:-4294967294} % 10)) ;;
        j) value=$SLURM_JOB_ID ;;
        J) value=$SLURM_JOB_ID${SLURM_STEP_ID:+.$SLURM_STEP_ID} ;;
        N) value=$SLURMD_NODENAME ;;
        n) value=0 ;;
        s) value=${SLURM_STEP_ID:-batch} ;;
        t) value=$SLURM_PROCID ;;
        u) value=$SLURM_JOB_USER ;;
        x) value=$SLURM_JOB_NAME ;;
        *) value=%$width${BASH_REMATCH[3]} ;;
        esac
        if [[ $width && $value != *[^0-9]* ]]; then
            printf -v value '%0*d' $((10#$width)) $((10#$value))
        fi
        name+=$value
    done
    printf %s "$name$rest"
}

# Takes an open mode, and patterns.
create_files() {
    local pattern name
    for pattern in "${@:2}"; do
        [[ $pattern ]] || continue
        name=$(file_name "$pattern")
        if [[ $name == */* ]]; then mkdir -p -- "${name%/*}/" || return; fi
        if [[ $1 == append ]]; then : >>"$name"; else : >"$name"; fi || return
    done
}

# Takes the patterns of stdin, stdout and stderr, which may be empty.
redirect() {
    if [[ $1 ]]; then exec <"$(file_name "$1")" || return; fi
    if [[ $2 ]]; then exec >>"$(file_name "$2")" || return; fi
    if [[ ${3:-$2} ]]; then exec 2>>"$(file_name "${3:-$2}")"; fi
}
