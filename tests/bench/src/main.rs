//! Measures what the project promises, beside its peers: `mesos-bench <suite> [--tsv] [--quick] [--check]`.
//!
//! Every round of every figure is a process of its own (this program, or the one under `peers/`), ours and the peers' in
//! turn, so that machine drift affects all equally. Figures are medians of the rounds.

#![allow(clippy::disallowed_methods, reason = "benches are an edge to the real world: they read the machine's clock")]

mod figure;
mod plot;
mod rounds;
mod suites;

use std::{path::PathBuf, process::ExitCode};

use clap::{Parser, ValueEnum};

/// Measures what the project promises, beside its peers.
#[derive(Parser)]
struct Arguments {
    /// What to measure.
    suite: Suite,
    /// One line per figure, separated by tabs: name, ours, unit, peer, its figure, ratio ours/peer.
    #[arg(long)]
    tsv: bool,
    /// Fewer and shorter rounds.
    #[arg(long)]
    quick: bool,
    /// Fail if a figure misses its goal, or with --against, if it is more than a tenth worse.
    #[arg(long)]
    check: bool,
    /// Only figures whose names begin so.
    #[arg(long, default_value = "")]
    only: String,
    /// Write an SVG plot: of the ratios for headline, and of the growth with size for scale and allocator.
    #[arg(long, value_name = "FILE")]
    plot: Option<PathBuf>,
    /// For headline: compare with this `mesos` of an earlier release, and the `mesos-bench` beside it, instead of the peers.
    #[arg(long, value_name = "PROGRAM")]
    against: Option<PathBuf>,
    /// Used by this program itself: one round of one figure.
    #[arg(long, hide = true, num_args = 1.., allow_hyphen_values = true)]
    round: Option<Vec<String>>,
}

impl Arguments {
    /// Refuses flags that would have no effect.
    fn validate(&self) -> Result<(), &'static str> {
        if self.against.is_some() && self.suite != Suite::Headline {
            return Err("--against applies only to the suite headline");
        }
        if self.check && self.suite == Suite::Headline && self.against.is_none() {
            return Err("headline --check needs --against; to check a figure's goal, run its own suite");
        }
        Ok(())
    }
}

#[derive(Clone, Copy, PartialEq, Eq, ValueEnum)]
enum Suite {
    /// The README's figures, beside the peers that are installed or an earlier release.
    Headline,
    /// Actors in one process.
    Runtime,
    /// Actors of two processes.
    Remote,
    /// Actors beside Erlang/OTP. Needs erl on PATH.
    Erlang,
    /// Actors whose state is on the disk.
    Durable,
    /// Simulated nodes.
    Sim,
    /// Memory at full load, with restarts, for ten minutes.
    Soak,
    /// Tasks on a cluster.
    Tasks,
    /// Users' own actors as tasks: deployment, membership and identities.
    Actors,
    /// Keyed actors on three nodes, beside Restate if restate-server is on PATH, and their streams beside Redis.
    Keyed,
    /// A framework's typed tasks, beside Dask if the python3 on PATH has it.
    Framework,
    /// Batch jobs of short tasks, and ordinary tasks in few slots.
    Batch,
    /// Stacks of services on emulated agents, and Singularity beside the original server.
    Platform,
    /// Spark beside its standalone cluster, and the memory of libmesos. Needs SPARK_HOME and a JDK.
    Spark,
    /// YARN and Kubernetes on Mesos. Needs root, micromamba, and the checkout that it was built from.
    Sharing,
    /// Commands and uploads on slow links. Needs root, and the checkout that it was built from.
    Network,
    /// The event service beside Kafka alone. Needs kafka-storage.sh and kafka-server-start.sh on PATH.
    Events,
    /// Three masters with up to 100,000 emulated agents.
    Scale,
    /// Start time, throughput and memory of isolated tasks. Needs root.
    Containers,
    /// Marathon: deploying, replacing an instance, and many apps.
    Services,
    /// Failover, replicated writes and agent recovery.
    Ha,
    /// The master's HTTP APIs.
    Http,
    /// The web UI's task list.
    Ui,
    /// Who gets what next, and the arithmetic of resources.
    Allocator,
    /// Messages of the v1 API.
    V1,
}

fn main() -> ExitCode {
    mesos_memory::settle();
    if let Some(status) = suites::run_hook_if_started().or_else(suites::run_framework_if_started) {
        return status;
    }
    let arguments = Arguments::parse();
    if let Some(round) = &arguments.round {
        return match suites::round(round) {
            Ok(values) => {
                let values: Vec<String> = values.iter().map(f64::to_string).collect();
                println!("{}", values.join(" "));
                ExitCode::SUCCESS
            }
            Err(error) => {
                eprintln!("mesos-bench: {error}");
                ExitCode::FAILURE
            }
        };
    }
    run(&arguments).unwrap_or_else(|error| {
        eprintln!("mesos-bench: {error}");
        ExitCode::FAILURE
    })
}

fn run(arguments: &Arguments) -> Result<ExitCode, String> {
    arguments.validate()?;
    if arguments.suite != Suite::Headline {
        let figures = suites::run(arguments.suite, arguments.quick, &arguments.only)?;
        let status = report(&figures, arguments);
        if arguments.plot.is_some() && figures.iter().all(|figure| figure.growth.len() < 2) {
            eprintln!("mesos-bench: the plot is empty, because no figure was measured at several sizes");
        }
        write_plot(&plot::growth(&figures), arguments)?;
        return Ok(status);
    }
    let results = suites::headline::run(arguments.quick, &arguments.only, arguments.against.as_deref())?;
    let status = report(&results.figures, arguments);
    write_plot(&plot::ratios(&results.bars), arguments)?;
    if !results.failed.is_empty() {
        return Err(format!("these measurements failed, see above: {}", results.failed.join(", ")));
    }
    Ok(status)
}

fn write_plot(svg: &str, arguments: &Arguments) -> Result<(), String> {
    let Some(file) = &arguments.plot else { return Ok(()) };
    std::fs::write(file, svg).map_err(|error| format!("cannot write the plot {}: {error}", file.display()))
}

fn report(figures: &[figure::Figure], arguments: &Arguments) -> ExitCode {
    let mut missed = false;
    for figure in figures {
        let verdict = figure.verdict();
        missed |= verdict.is_err();
        if arguments.tsv {
            println!("{}", figure.tsv());
        } else if !figure.name.contains('@') {
            println!("{figure}");
        }
        if let Err(why) = verdict {
            eprintln!("  missed: {why}");
        }
    }
    if arguments.check && missed { ExitCode::FAILURE } else { ExitCode::SUCCESS }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn refuses_flags_without_effect() {
        let validate = |line: &str| Arguments::parse_from(format!("mesos-bench {line}").split(' ')).validate();
        assert!(validate("headline --against=old --check --plot=file").is_ok());
        for line in ["ha --against=old", "headline --check"] {
            assert!(validate(line).is_err(), "{line}");
        }
    }
}
