//! An earlier release as the baseline.

use std::{
    path::{Path, PathBuf},
    process::Command,
};

use super::{
    side::Side,
    table::{Measurement, Subject},
};
use crate::{
    rounds,
    suites::{UNKNOWN_ROUND, tasks},
};

pub(super) struct Release {
    /// Such as `mesos 0.2.0`.
    name: String,
    mesos: PathBuf,
    bench: PathBuf,
}

impl Release {
    pub(super) fn open(program: &Path) -> Result<Release, String> {
        let cannot_run = |error| format!("cannot run {}: {error}; --against takes the path of a mesos", program.display());
        let mesos = program.canonicalize().map_err(cannot_run)?;
        let output = Command::new(&mesos).arg("--version").output().map_err(cannot_run)?;
        let name = String::from_utf8_lossy(&output.stdout).trim().to_owned();
        if !name.starts_with("mesos ") {
            return Err(format!("{} prints no version of mesos; --against takes the path of a mesos", program.display()));
        }
        Ok(Release { name, bench: mesos.with_file_name("mesos-bench"), mesos })
    }

    /// Fails with the reason if the release lacks what the measurement needs.
    pub(super) fn check_support(&self, measurement: &Measurement) -> Result<(), String> {
        match measurement.subject {
            Subject::Runtime => {
                if !self.bench.exists() {
                    return Err(format!("{} is missing", self.bench.display()));
                }
                let probe = rounds::run(&rounds::of_program(&self.bench, &[measurement.round, "1"]));
                if probe.is_err_and(|error| error.contains(UNKNOWN_ROUND)) {
                    return Err(format!("the mesos-bench of {} does not measure it", self.name));
                }
            }
            Subject::Batch => {
                let probe = Command::new(&self.mesos).args(["batch", "--help"]).output();
                if probe.is_ok_and(|output| !output.status.success()) {
                    return Err(format!("{} has no batch jobs", self.name));
                }
            }
            Subject::Daemons | Subject::Containers => {}
        }
        Ok(())
    }

    /// This program drives the release's daemons, so that both sides get the same load.
    pub(super) fn side(&self, measurement: &Measurement, size: u64) -> Result<Side, String> {
        let words = [measurement.round, &size.to_string()];
        let contestant = match measurement.subject {
            Subject::Runtime => rounds::of_program(&self.bench, &words),
            _ => rounds::ours(&words)?.with_variable(tasks::PROGRAM, &self.mesos),
        };
        Ok(Side::new(&self.name, move || rounds::run(&contestant)))
    }
}
