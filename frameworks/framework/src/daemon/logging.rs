//! Sets up the log of a command: its level, and a daemon's `--log_dir`.

use std::{
    fs::{self, File},
    io::{self, Write},
    os::unix::fs::OpenOptionsExt,
    path::{Path, PathBuf},
    sync::{Mutex, PoisonError},
};

use clap::{Args, ValueEnum};
use mesos_driver::logging;
use tracing::Level;

use crate::args::{Cli, Command};

/// A log file is rotated at this size.
const FILE_MAX: u64 = 100 << 20;

/// The logging flags of Apache Mesos.
#[derive(Args, Clone, Debug, Default)]
pub(crate) struct LogFlags {
    /// Directory for log files, which are written in addition to stderr.
    #[arg(long = "log_dir", value_name = "DIR")]
    log_dir: Option<PathBuf>,
    /// Lowest severity to log. --log-level takes precedence.
    #[arg(long = "logging_level", value_name = "LEVEL", ignore_case = true)]
    logging_level: Option<Severity>,
    /// Log only errors to stderr. Does not affect --log_dir.
    #[arg(long)]
    quiet: bool,
}

#[derive(Clone, Copy, Debug, ValueEnum)]
#[value(rename_all = "UPPER")]
enum Severity {
    Info,
    #[value(alias = "WARN")]
    Warning,
    Error,
}

/// Starts logging, and logs the warnings of the configuration loader.
pub(crate) fn start(cli: &Cli) -> Result<(), String> {
    let (flags, program) = match &cli.command {
        Command::Chronos(args) => (&args.daemon.log, "chronos"),
        Command::Lb(args) => (&args.log, "lb"),
        Command::Dns(args) => (&args.log, "dns"),
        Command::Master(args) => (&args.bind.log, "mesos-master"),
        Command::Agent(args) if crate::program_name() == "mesos-slave" => (&args.bind.log, "mesos-slave"),
        Command::Agent(args) => (&args.bind.log, "mesos-agent"),
        Command::Marathon(args) => (&args.daemon.log, "marathon"),
        Command::Local(args) => (&args.log, "mesos-local"),
        _ => (&LogFlags::default(), "mesos"),
    };
    let default = match (flags.logging_level, &cli.command) {
        (Some(Severity::Info), _) | (None, Command::Master(_) | Command::Agent(_)) => {
            "info,actix_server=warn,zookeeper_client=off"
        }
        (None, _) if !program.starts_with("mesos") => "info,actix_server=warn,hickory_server=error,zookeeper_client=off",
        (Some(Severity::Warning), _) | (None, Command::Config(_)) => "warn",
        (Some(Severity::Error), _) => "error",
        // A node that shuts down breaks connections, which is logged but means nothing to the user of a command.
        (None, _) => concat!("error,actix_server=off,", module_path!(), "=warn"),
    };
    let level = cli.common.log_level.clone().map_or_else(|| default.parse(), Ok)?;
    let directory = flags.log_dir.as_deref();
    let (files, quiet) =
        (directory.map(|directory| open_all(directory, program)).transpose()?.unwrap_or_default(), flags.quiet);
    if files.is_empty() && !quiet {
        logging::to_stderr(&level, cli.common.log_json);
    } else {
        let stderr_level = if quiet { Level::ERROR } else { Level::TRACE };
        logging::to_stderr_and(&level, cli.common.log_json, stderr_level, move |level, line| {
            for (_, file) in files.iter().filter(|(most_verbose, _)| level <= *most_verbose) {
                // A full disk loses log lines, and must not stop the daemon.
                let _ = file.lock().unwrap_or_else(PoisonError::into_inner).append(line);
            }
        });
    }
    cli.config.warnings.iter().for_each(|warning| tracing::warn!("{warning}"));
    Ok(())
}

fn open_all(directory: &Path, program: &str) -> Result<Vec<(Level, Mutex<LogFile>)>, String> {
    let one = |(level, suffix)| {
        let path = directory.join(format!("{program}.{suffix}"));
        match fs::create_dir_all(directory).and_then(|()| open(&path)) {
            Ok(file) => Ok((level, Mutex::new(LogFile { path, file }))),
            Err(error) => Err(format!("cannot open {}: {error}; set --log_dir to a writable directory", path.display())),
        }
    };
    [(Level::TRACE, "INFO"), (Level::WARN, "WARNING"), (Level::ERROR, "ERROR")].into_iter().map(one).collect()
}

fn open(path: &Path) -> io::Result<File> {
    File::options().append(true).create(true).mode(0o640).open(path)
}

struct LogFile {
    path: PathBuf,
    file: File,
}

impl LogFile {
    fn append(&mut self, line: &[u8]) -> io::Result<()> {
        self.file.write_all(line)?;
        if self.file.metadata()?.len() >= FILE_MAX {
            // Fails if the file was already moved away.
            let _ = fs::rename(&self.path, self.path.with_added_extension("1"));
            self.file = open(&self.path)?;
        }
        Ok(())
    }
}
