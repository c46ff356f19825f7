# Repeats real-process tests that fail, and lists in $scratch/flaky those that then pass. Sourced by tests/run, which sets
# $scratch and $retries.
# shellcheck shell=bash disable=SC2154

note_flaky() { # test; reads the first failure
    echo "FLAKY: $1"$'\n'"$(sed 's/^/    /')" >>"$scratch/flaky"
}

# For a test runner that repeats tests by itself, and writes a report.
with_flaky_report() { # report, command...
    local status=0
    rm -f "$1"
    "${@:2}" || status=1
    if [ -e "$1" ]; then
        python3 tests/runner/flaky.py "$1" >>"$scratch/flaky" || status=1
    fi
    return $status
}

# For a command that is one test.
with_retry() { # command, test, arguments...
    local output
    output=$(mktemp -p "$scratch")
    "$@" 2>&1 | tee "$output" && return
    [ "$retries" != 0 ] || return 1
    echo "== $2 failed, and runs once more"
    "$@" || return
    tail -n 30 "$output" | note_flaky "$2"
}

# Runs the Rust tests without cargo-nextest. Only those of tests/processes are repeated.
test_with_cargo() { # arguments of cargo test...
    local output=$scratch/cargo-test failed_targets names name
    cargo test --workspace --lib --bins --tests --no-fail-fast --quiet --color=never "$@" 2>&1 | tee "$output" && return
    failed_targets=$(sed -n 's/^error: test failed, to rerun pass .\(.*\).$/\1/p' "$output")
    [ "$retries" != 0 ] && [ "$failed_targets" = "-p mesos-conformance --test conformance" ] || return 1
    mapfile -t names < <(sed -n 's/^---- \(.*\) stdout ----$/\1/p' "$output" | sort -u)
    # Without a result line, the executable crashed, and some tests did not run.
    [ ${#names[@]} -gt 0 ] && grep -q '^test result: FAILED' "$output" || return 1
    cargo test --workspace --test conformance --quiet -- --exact "${names[@]}" || return
    for name in "${names[@]}"; do
        grep --max-count=1 --after-context=30 --fixed-strings -- "---- $name stdout ----" "$output" | note_flaky "$name"
    done
}
