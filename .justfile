# What people do here; `just` alone lists it.

set positional-arguments

_list:
    @"{{just_executable()}}" --list --unsorted

# Types and lints of everything, quickly.
check:
    cargo fmt --all --check
    cargo clippy --workspace --all-targets -- -D warnings

# All tests as the project's checks run them, or one step: just test lints.
test *args:
    tests/run "$@"

# Simulated tests under fresh seeds, once or for a while: just chaos --minutes 10. More: just chaos --help.
chaos *args:
    tests/chaos/run "$@"

# Figures beside the peers': runtime, remote, durable, sim, soak, tasks, ha, allocator or v1.
bench suite="runtime":
    cargo build --release
    cargo run --release -p mesos-bench -- {{suite}} --check

# The program itself: just run local --agents 3.
run *args:
    cargo run --release -- "$@"
