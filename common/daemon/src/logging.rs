//! Sets up the log of a command: its level, and a daemon's `--log_dir`.

use std::{
    fs::{self, File},
    io::{self, Write},
    os::unix::fs::OpenOptionsExt,
    path::{Path, PathBuf},
    sync::{Mutex, PoisonError},
};

use clap::{Args, ValueEnum};
use libprocess::logging::subscriber as logging;
use tracing::Level;

/// A log file is rotated at this size.
const FILE_MAX: u64 = 100 << 20;

/// The filter of a daemon that logs at the level info.
pub const INFO_FILTER: &str = "info,actix_server=warn,hickory_server=error,zookeeper_client=off";

/// What every command takes.
#[derive(Args, Clone, Debug)]
#[command(next_help_heading = "Global options")]
pub struct CommonFlags {
    /// Print JSON instead of text.
    #[arg(long, global = true)]
    pub json: bool,
    /// Log level: error, warn, info, debug, trace, or a filter such as `libprocess=debug,warn` [default: info for daemons,
    /// otherwise error].
    #[arg(long = "log-level", env = "MESOS_LOG_LEVEL", value_name = "LEVEL", global = true)]
    pub log_level: Option<logging::Level>,
    /// Write the log as one JSON object per line.
    #[arg(long = "log-json", env = "MESOS_LOG_JSON", global = true)]
    pub log_json: bool,
}

/// The logging flags of Apache Mesos.
#[derive(Args, Clone, Debug, Default)]
pub struct LogFlags {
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

impl LogFlags {
    /// Starts logging. `program` names the log files, and `default_filter` applies if no flag sets a level.
    pub fn start(&self, common: &CommonFlags, program: &str, default_filter: &str) -> Result<(), String> {
        let filter = match self.logging_level {
            Some(Severity::Info) => INFO_FILTER,
            Some(Severity::Warning) => "warn",
            Some(Severity::Error) => "error",
            None => default_filter,
        };
        let level = common.log_level.clone().map_or_else(|| filter.parse(), Ok)?;
        let directory = self.log_dir.as_deref();
        let (files, quiet) =
            (directory.map(|directory| open_all(directory, program)).transpose()?.unwrap_or_default(), self.quiet);
        if files.is_empty() && !quiet {
            logging::to_stderr(&level, common.log_json);
        } else {
            let stderr_level = if quiet { Level::ERROR } else { Level::TRACE };
            logging::to_stderr_and(&level, common.log_json, stderr_level, move |level, line| {
                for (_, file) in files.iter().filter(|(most_verbose, _)| level <= *most_verbose) {
                    // A full disk loses log lines, and must not stop the daemon.
                    let _ = file.lock().unwrap_or_else(PoisonError::into_inner).append(line);
                }
            });
        }
        Ok(())
    }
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
