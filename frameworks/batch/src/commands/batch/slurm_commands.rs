//! `mesos slurm`: the commands of Slurm besides `sbatch`. They keep no state, and each reads its own command line as Slurm does.

mod columns;
mod link;
mod rows;
mod sacct;
mod scancel;
mod scontrol;
mod selection;
mod sinfo;
mod squeue;
mod srun;

use std::{os::unix::process::CommandExt, path::Path, process::Command};

use clap::{Arg, ArgAction, Args, CommandFactory, FromArgMatches};
use mesos_client::{failure::Failure, table::printable};

use super::flags::SchedulerFlags;

/// The default partition, which has all hosts.
pub(super) const PARTITION: &str = "main";
const CLUSTER: &str = "mesos";

#[derive(Args, Debug)]
#[command(after_help = "Examples:\n  mesos slurm link ~/.local/bin\n  mesos slurm squeue --me\n  mesos slurm sacct --help")]
pub(crate) struct SlurmArgs {
    #[command(flatten)]
    scheduler: SchedulerFlags,
    /// squeue, sacct, scancel, sinfo, scontrol or srun, with its arguments; or `link DIRECTORY`, which installs those and sbatch.
    #[arg(required = true, trailing_var_arg = true, value_name = "COMMAND")]
    words: Vec<String>,
}

pub(crate) fn run(SlurmArgs { mut scheduler, words }: SlurmArgs, as_json: bool) -> Result<(), Failure> {
    scheduler.prefer_job_token();
    if as_json {
        return Err(Failure::new("the commands of Slurm have no JSON; use `mesos batch`").with_code(2));
    }
    let result = match words[0].as_str() {
        "link" => return link::run(&parse(&words)?),
        "sacct" => parse(&words).and_then(|args| sacct::run(&args, &scheduler)),
        "scancel" => parse(&words).and_then(|args| scancel::run(&args, &scheduler)),
        "scontrol"
            if words.join(" ").contains("show hostname")
                && let Some(state) = std::env::var_os("MESOS_SBATCH_STATE") =>
        {
            Err(Failure::new(Command::new(Path::new(&state).join("bin/scontrol")).args(&words[1..]).exec()))
        }
        "scontrol" => parse(&words).and_then(|args| scontrol::run(&args, &scheduler)),
        "sinfo" => parse(&words).and_then(|args| sinfo::run(&args, &scheduler)),
        "squeue" => parse(&words).and_then(|args| squeue::run(&args, &scheduler)),
        "srun" => srun::run(&words, &scheduler),
        other => {
            let why = format!("there is no command {other:.40?}; use squeue, sacct, scancel, sinfo, scontrol, srun or link");
            return Err(Failure::new(why).with_code(2));
        }
    };
    result.map_err(|failure| match failure.why.as_str() {
        "" => failure,
        why => fail(&format!("{}: error: {why}", words[0]), failure.code),
    })
}

/// Prints a message without the name of `mesos`, since tools look for Slurm's own words.
fn fail(message: &str, code: u8) -> Failure {
    for line in message.lines() {
        eprintln!("{}", printable(line));
    }
    Failure::silent(code)
}

/// As in Slurm, `-h` is free for other uses, the last of an option counts, and a long option may be abbreviated.
fn parse<T: CommandFactory + FromArgMatches>(words: &[String]) -> Result<T, Failure> {
    let help = Arg::new("help").long("help").action(ArgAction::Help).help("Print help");
    let version = concat!("(mesos) ", env!("CARGO_PKG_VERSION"));
    let command = T::command().name(words[0].clone()).version(version).disable_help_flag(true).arg(help);
    let matches = command.infer_long_args(true).args_override_self(true).try_get_matches_from(words);
    matches.and_then(|matches| T::from_arg_matches(&matches)).map_err(|error| {
        // The exit status tells the result even if the stream is closed.
        let _ = error.print();
        Failure::silent(error.use_stderr().into())
    })
}
