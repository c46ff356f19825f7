//! Measures what the project promises, beside its peers: `mesos-bench <suite> [--tsv] [--quick] [--check]`.
//!
//! Every round of every figure is a process of its own (this program, or the one under `peers/`), ours and the peers' in
//! turn, so that machine drift affects all equally. Figures are medians of the rounds.

#![allow(clippy::disallowed_methods, reason = "benches are an edge to the real world: they read the machine's clock")]

mod figure;
mod plot;
mod rounds;
mod suites;

use std::process::ExitCode;

use clap::{Parser, ValueEnum};

/// Measures what the project promises, beside its peers.
#[derive(Parser)]
struct Arguments {
    /// What to measure.
    suite: Suite,
    /// One line per figure, separated by tabs: name, ours, unit, peer, its figure, ratio ours/peer.
    #[arg(long)]
    tsv: bool,
    /// Fewer and shorter rounds: a suite in at most 45 s.
    #[arg(long)]
    quick: bool,
    /// End with an error if a promised figure is missed.
    #[arg(long)]
    check: bool,
    /// Only figures whose names begin so.
    #[arg(long, default_value = "")]
    only: String,
    /// Write an SVG plot of the figures that were measured at several sizes.
    #[arg(long, value_name = "FILE")]
    plot: Option<std::path::PathBuf>,
    /// Used by this program itself: one round of one figure.
    #[arg(long, hide = true, num_args = 1.., allow_hyphen_values = true)]
    round: Option<Vec<String>>,
}

#[derive(Clone, Copy, PartialEq, Eq, ValueEnum)]
enum Suite {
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
    /// Keyed actors on three nodes, beside Restate if restate-server is on PATH.
    Keyed,
    /// Batch jobs of short tasks, and ordinary tasks in few slots.
    Batch,
    /// Stacks of services on emulated agents, and Singularity beside the original server.
    Platform,
    /// Spark beside its standalone cluster, and the memory of libmesos. Needs SPARK_HOME and a JDK.
    Spark,
    /// YARN and Kubernetes on Mesos. Needs root, micromamba, and the checkout that it was built from.
    Sharing,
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
    match suites::run(arguments.suite, arguments.quick, &arguments.only) {
        Ok(figures) => {
            let status = report(&figures, &arguments);
            match arguments.plot.map_or(Ok(()), |file| std::fs::write(file, plot::svg(&figures))) {
                Ok(()) => status,
                Err(error) => {
                    eprintln!("mesos-bench: cannot write the file of --plot: {error}");
                    ExitCode::FAILURE
                }
            }
        }
        Err(error) => {
            eprintln!("mesos-bench: {error}");
            ExitCode::FAILURE
        }
    }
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
