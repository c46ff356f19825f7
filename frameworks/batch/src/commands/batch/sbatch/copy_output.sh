# Copies the start and the end of a job's output files into its sandbox, for `mesos logs` and the web UI.
# shellcheck shell=bash

# The tasks of an array may share a file, and each of them copies it, so these must be small.
copied_start=$((1 << 20))
copied_end=$((64 << 10))

# Sets `position`.
tell() { # descriptor
    read -r _ position <"/proc/$BASHPID/fdinfo/$1"
}

copy_new_bytes() { # descriptor, the position at which to stop
    local position
    tell "$1"
    if ((position < $2)); then head -c $(($2 - position)) <&"$1"; fi
}

copy_end() { # descriptor
    local position size
    tell "$1"
    size=$(stat -L -c %s "/dev/fd/$1")
    if ((size - position > copied_end)); then printf '\n[%d bytes are left out here]\n' $((size - position - copied_end)); fi
    if ((size > position)); then tail -c "$copied_end" <&"$1"; fi
}

# Opens a file at its end. Anything but a regular file counts as empty.
open_at_end() { # descriptor, file
    local file=/dev/null
    if [[ -f $2 && -r $2 && $2 != /dev/std* ]]; then file=$2; fi
    if [[ $1 == 3 ]]; then exec 3<"$file"; else exec 4<"$file"; fi
    dd bs=1 skip="$(stat -L -c %s -- "$file")" count=0 status=none <&"$1"
}

# Copies from the descriptors 3 and 4 until stdin ends.
copy_output() {
    local position output_limit errors_limit status=129 interval=1
    trap '' TERM
    tell 3
    output_limit=$((position + copied_start))
    tell 4
    errors_limit=$((position + copied_start))
    # The status is above 128 after a timeout.
    while ((status > 128)); do
        read -rt "$interval"
        status=$?
        copy_new_bytes 3 "$output_limit"
        copy_new_bytes 4 "$errors_limit" >&2
        if ((interval < 5)); then ((interval += 1)); fi
    done
    copy_end 3
    copy_end 4 >&2
}
