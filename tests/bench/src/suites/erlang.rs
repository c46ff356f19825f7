//! Actors beside Erlang/OTP: messages between two nodes, and supervised starts.

use std::{fs, path::Path, process::Command};

use super::{
    ROUNDS,
    ha::daemons::{Outcome, Process},
    isolation,
};
use crate::{
    figure::{Figure, Goal, median},
    rounds,
};

pub(super) const TELL: &str = "erlang_tell";
pub(super) const ASK: &str = "erlang_ask";
pub(super) const SPAWN: &str = "erlang_spawn";

struct Comparison {
    name: &'static str,
    unit: &'static str,
    our_round: &'static str,
    their_round: &'static str,
    size: u64,
    goal: Goal,
}

const COMPARISONS: [Comparison; 3] = [
    Comparison {
        name: "remote_100B_erlang",
        unit: "/s",
        our_round: "remote_100B",
        their_round: TELL,
        size: 2_000_000,
        goal: Goal::TimesPeer(10.0),
    },
    Comparison {
        name: "remote_ask_erlang",
        unit: "ns",
        our_round: "remote_ask_p50",
        their_round: ASK,
        size: 20_000,
        goal: Goal::WithinPeer(1.0),
    },
    Comparison {
        name: "spawn_erlang",
        unit: "/s",
        our_round: "spawn_each",
        their_round: SPAWN,
        size: 200_000,
        goal: Goal::TimesPeer(5.0),
    },
];

pub(super) fn figures(quick: bool, only: &str) -> Outcome<Vec<Figure>> {
    if !rounds::is_on_path("erl") {
        return Err("erl is not on PATH; install Erlang/OTP with its ssl application".into());
    }
    let mut figures = Vec::new();
    for comparison in COMPARISONS.iter().filter(|comparison| comparison.name.starts_with(only)) {
        let (mut ours, mut theirs) = (Vec::new(), Vec::new());
        for _ in 0..if quick { 1 } else { ROUNDS } {
            ours.extend(rounds::run(&rounds::ours(&[comparison.our_round, &comparison.size.to_string()])?)?);
            theirs.extend(isolation::run(comparison.their_round, comparison.size)?);
        }
        let figure = Figure::new(comparison.name, median(ours), comparison.unit);
        figures.push(figure.beside("Erlang", median(theirs)).goal(comparison.goal));
    }
    Ok(figures)
}

pub(super) fn round(name: &str, size: u64) -> Option<Result<Vec<f64>, String>> {
    [TELL, ASK, SPAWN].contains(&name).then(|| run(name, size).map_err(|error| error.to_string()))
}

fn run(round: &str, size: u64) -> Outcome<Vec<f64>> {
    // Nodes listen on all interfaces.
    isolation::require()?;
    let scratch = tempfile::tempdir()?;
    let directory = scratch.path();
    fs::write(directory.join("bench.erl"), include_str!("erlang/bench.erl"))?;
    output_of(Command::new("erlc").current_dir(directory).args(["-Werror", "bench.erl"]))?;
    let measure = ["-run", "bench", "main", round, &size.to_string()];
    if round == SPAWN {
        return Ok(vec![output_of(erl(directory, "0,1").args(measure))?.parse()?]);
    }
    let mut flags = vec!["-setcookie", "bench", "-start_epmd", "false", "-erl_epmd_port", "4370"];
    if round == ASK {
        output_of(erl(directory, "0").args(["-run", "bench", "write_tls_options"]))?;
        flags.extend(["-proto_dist", "inet_tls", "-ssl_dist_optfile", "tls.conf"]);
    }
    let mut server = Process::spawn_with_stderr(erl(directory, "1").args(&flags).args(["-sname", "server@localhost"]))?;
    let printed = output_of(
        erl(directory, "0").args(&flags).args(["-sname", "client@localhost", "-dist_listen", "false"]).args(measure),
    );
    server.kill();
    Ok(vec![printed?.parse()?])
}

fn erl(directory: &Path, cores: &str) -> Command {
    let mut command = Command::new("taskset");
    command.current_dir(directory).args(["-c", cores, "erl", "-noinput"]);
    command
}

fn output_of(command: &mut Command) -> Outcome<String> {
    let output = command.output()?;
    let text = String::from_utf8_lossy(&output.stdout);
    if !output.status.success() {
        return Err(format!("{command:?} failed: {text}{}", String::from_utf8_lossy(&output.stderr)).into());
    }
    Ok(text.trim().to_owned())
}
