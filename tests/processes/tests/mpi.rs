//! `mesos mpi` with Debian's MPICH and Open MPI on `mesos local`. `ha/mpi.rs` kills the daemons.

use std::{
    fs::{self, File},
    os::unix::fs::symlink,
};

use mesos_conformance::{Ended, Program, TIMEOUT, Testbed, clusters::Local, skip::needs_program};
use nix::sys::signal::Signal;
use serde_json::Value;

/// Builds `allreduce` in the test's directory, with the compiler of `mpich` or `openmpi`.
pub(crate) fn compile(testbed: &Testbed, implementation: &str) -> Option<()> {
    let compiler = needs_program(&format!("mpicc.{implementation}"))?;
    fs::write(testbed.path("allreduce.c"), include_str!("mpi/allreduce.c")).unwrap();
    let compiled = testbed.launch(testbed.command_at(compiler, &["allreduce.c", "-o", "allreduce"])).wait(TIMEOUT);
    assert_eq!(compiled.status, 0, "{}", compiled.stderr);
    Some(())
}

#[track_caller]
pub(crate) fn assert_sum(ended: &Ended, status: i32, sum: u32) {
    let mut lines: Vec<_> = ended.stdout.lines().filter(|line| line.contains(": sum ")).collect();
    lines.sort_unstable();
    assert_eq!(lines, [0, 1, 2, 3].map(|rank| format!("rank {rank} of 4: sum {sum}")), "{ended:?}");
    assert_eq!(ended.status, status, "{ended:?}");
    assert!(ended.stderr.contains("a line on stderr"), "{ended:?}");
}

pub(crate) fn await_ranks(client: &mut Program) {
    client.wait_until("four ranks are ready", TIMEOUT, |client| client.stdout().matches("is ready").count() == 4);
}

/// Waits until no client, guard, mpiexec, daemon or rank is left.
#[track_caller]
pub(crate) fn await_no_processes(testbed: &Testbed) {
    let is_of_mpi = |command: &str| {
        [" mpi ", "mpiexec", "hydra_pmi_proxy", "orted ", ".mpi-rank", "allreduce"].iter().any(|word| command.contains(word))
    };
    let left = || Vec::from_iter(testbed.processes().into_iter().filter(|process| is_of_mpi(&process.command)));
    assert!(testbed.eventually(TIMEOUT, || left().is_empty()), "{:#?}", left());
    assert!(!testbed.leftovers().iter().any(|name| name.starts_with("mesos-mpi-")), "{:?}", testbed.leftovers());
}

/// Three agents with two CPUs each, so that four ranks need several agents.
struct Cluster(Local);

impl std::ops::Deref for Cluster {
    type Target = Local;

    fn deref(&self) -> &Local {
        &self.0
    }
}

impl Cluster {
    fn new(implementation: &str) -> Option<Cluster> {
        let cluster = Cluster(Local::start(3, &["--with=batch", "--batch_port=0", "--resources=cpus:2;mem:1024"]));
        compile(&cluster.testbed, implementation)?;
        assert!(cluster.testbed.eventually(TIMEOUT, || cluster.jobs().is_some()));
        Some(cluster)
    }

    fn start(&self, words: &[&str]) -> Program {
        self.testbed.start(&[&["mpi", "--master", &self.master, "-n", "4"], words].concat())
    }

    fn run(&self, words: &[&str]) -> Ended {
        self.start(words).wait(TIMEOUT)
    }

    fn jobs(&self) -> Option<Vec<Value>> {
        let listing = self.testbed.json(&["batch", "list", "--master", &self.master])?;
        listing.get("jobs").unwrap_or(&listing).as_array().cloned()
    }

    /// Waits until the newest job has one of these states, and nothing of it is left.
    #[track_caller]
    fn await_end(&self, states: &[&str]) {
        let has_ended = || self.jobs().is_some_and(|jobs| states.iter().any(|state| jobs[0]["state"] == *state));
        assert!(self.testbed.eventually(TIMEOUT, has_ended), "{:#?}", self.jobs());
        await_no_processes(&self.testbed);
    }
}

fn returns_output_and_status(implementation: &str) {
    let Some(cluster) = Cluster::new(implementation) else { return };
    let testbed = &cluster.testbed;

    symlink(testbed.mesos(), testbed.path("mpiexec-mesos")).unwrap();
    fs::write(testbed.path("input"), "32\n").unwrap();
    let mut original =
        testbed.command_at(testbed.path("mpiexec-mesos"), &["-n", "4", &cluster.master, "./allreduce", "read"]);
    original.stdin(File::open(testbed.path("input")).unwrap());
    assert_sum(&testbed.launch(original).wait(TIMEOUT), 0, 42);
    cluster.await_end(&["succeeded"]);

    assert_sum(&cluster.run(&["./allreduce", "exit", "7"]), 7, 10);
    cluster.await_end(&["failed"]);

    // The other ranks would wait for ever: after MPI_Init, and then in it.
    let crashed = cluster.run(&["./allreduce", "crash", "7"]);
    assert!(crashed.status == 7 && crashed.stderr.contains("mesos: rank 3 on "), "{crashed:?}");
    cluster.await_end(&["failed"]);
    let mpiexec = format!("--mpiexec=mpiexec.{implementation}");
    let script = "echo \"$RANK $GIVEN ${PRIVATE:-hidden} $1\"; [ $RANK != 1 ] || exit 9; exec ./allreduce";
    let flags = ["mpi", "--master", &cluster.master, "-n2", &mpiexec, "--upload=allreduce", "--env=GIVEN=given"];
    let mut early = testbed.command(&[&flags[..], &["sh", "-c", script, "sh", ":"]].concat());
    early.env("PRIVATE", "leaked");
    let early = testbed.launch(early).wait(TIMEOUT);
    assert!(early.status == 9 && early.stdout.contains("1 given hidden :\n"), "{early:?}");
    cluster.await_end(&["failed"]);

    let mut killed = cluster.start(&["./allreduce", "wait", "/nonexistent"]);
    await_ranks(&mut killed);
    killed.signal(Signal::SIGKILL);
    cluster.await_end(&["cancelled", "failed"]);
}

#[test]
fn mpich_returns_output_and_status() {
    returns_output_and_status("mpich");
}

#[test]
fn open_mpi_returns_output_and_status() {
    returns_output_and_status("openmpi");
}

#[test]
fn threads_and_failed_ranks() {
    let Some(cluster) = Cluster::new("mpich") else { return };
    rank_that_skips_finalize_is_named(&cluster);
    threads_follow_cpus_unless_set(&cluster);
}

fn rank_that_skips_finalize_is_named(cluster: &Cluster) {
    let ended = cluster.run(&["./allreduce", "crash", "0"]);
    let is_named = |line: &str| line.starts_with("mesos: rank 3 on ") && line.ends_with("without calling MPI_Finalize");
    assert!(ended.status == 1 && ended.stderr.lines().any(is_named), "{ended:?}");
    cluster.await_end(&["failed"]);
    cluster.expect("batch logs 1", 0, &["output went to `mesos mpi`"]);
}

fn threads_follow_cpus_unless_set(cluster: &Cluster) {
    for (flags, threads) in [("-c0.5", "1\n"), ("-c2", "2\n"), ("-c2 --env=OMP_NUM_THREADS=7", "7\n")] {
        assert_eq!(
            cluster.expect(&format!("mpi --mpiexec=mpiexec.mpich {flags} printenv OMP_NUM_THREADS"), 0, &[]),
            threads
        );
    }
}

#[test]
fn waits_for_resources_and_leaves_nothing_behind() {
    let Some(cluster) = Cluster::new("mpich") else { return };
    let mut running = cluster.start(&["./allreduce", "wait", "/nonexistent"]);
    await_ranks(&mut running);
    let mut queued = cluster.start(&["./allreduce"]);
    queued.wait_for("job 2 has not started: ", TIMEOUT);
    running.interrupt();
    assert_eq!(running.wait(TIMEOUT).status, 130);
    assert_sum(&queued.wait(TIMEOUT), 0, 10);
    cluster.await_end(&["succeeded"]);

    // This job never fits. The signal goes to the whole process group, as from a shell.
    let mut killed = cluster.start(&["--cpus=2", "./allreduce"]);
    killed.wait_for("job 3 has not started: ", TIMEOUT);
    nix::sys::signal::killpg(nix::unistd::Pid::from_raw(killed.pid()), Signal::SIGKILL).unwrap();
    cluster.await_end(&["cancelled"]);

    let mut cancelled = cluster.start(&["./allreduce", "wait", "/nonexistent"]);
    await_ranks(&mut cancelled);
    cluster.testbed.json(&["batch", "cancel", "4", "--master", &cluster.master]).unwrap();
    let cancelled = cancelled.wait(TIMEOUT);
    assert!(cancelled.status == 125 && cancelled.stderr.contains("job 4 was cancelled"), "{cancelled:?}");
    cluster.await_end(&["cancelled"]);

    for (flag, error) in [
        ("--mpiexec=mpiexec.openmpi", "belongs to Open MPI, but the program is linked with MPICH"),
        ("--mpiexec=/bin/true", "belongs neither to MPICH nor to Open MPI"),
        ("--path=/nonexistent", "cannot find mpiexec in /nonexistent; install MPICH"),
        ("--mpiexec-arg=-nonsense", "before it started a rank"),
    ] {
        let refused = cluster.run(&[flag, "./allreduce"]);
        assert!(refused.status == 125 && refused.stderr.contains(error), "{refused:?}");
    }
    assert_eq!(cluster.jobs().unwrap().len(), 4);
}
