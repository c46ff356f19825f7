//! The flags that locate the batch scheduler, and those of every command that submits a job.

use std::{path::PathBuf, time::Duration};

use clap::Args;
use libprocess::collections::Collect;
use mesos_access::secrets::SecretName;
use mesos_client::{
    failure::Failure,
    remote::RemoteFlags,
    values::{parse_cpus, parse_size, parse_use, parse_variable},
};
use mesos_driver::placement::Constraint;
use mesos_protocol::{
    roles::Role,
    values::{MiB, Scalar},
};

use super::{slurm::parse_time_limit, submission::Submission};
use crate::model::{JobId, JobSpec, Resize};

#[derive(Args, Clone, Debug)]
pub(crate) struct SchedulerFlags {
    /// The batch scheduler's instances, separated by commas, or any one of them [default: ask the master].
    #[arg(long, value_name = "HOST:PORT")]
    pub(crate) batch: Option<String>,
    #[command(flatten)]
    pub(crate) remote: RemoteFlags,
    /// It replaces the other flags.
    #[arg(skip)]
    pub(crate) job_token: Option<String>,
}

impl SchedulerFlags {
    /// Uses the token of the job in which this command runs, if there is one.
    pub(super) fn prefer_job_token(&mut self) {
        self.job_token = std::env::var(mesos_executors::batch::calls::TOKEN_VARIABLE).ok();
    }
}

/// What a job's tasks need, whatever their number.
#[derive(Args, Clone, Debug)]
pub(crate) struct JobFlags {
    /// Display name of the job [default: the start of the command].
    #[arg(long)]
    pub(crate) name: Option<String>,
    /// CPUs per task.
    #[arg(long, default_value = "1", value_parser = parse_cpus)]
    pub(crate) cpus: Scalar,
    /// Memory limit of each task, in MB or with a unit: 32, 512MB, 2GB [default: 128 are reserved, and it may use free memory].
    #[arg(long, value_name = "SIZE", value_parser = parse_size)]
    pub(crate) mem: Option<MiB>,
    /// Disk space of each task, in MB or with a unit.
    #[arg(long, default_value = "0", value_name = "SIZE", value_parser = parse_size)]
    pub(crate) disk: MiB,
    /// GPUs per task.
    #[arg(long, default_value_t = 0, value_name = "NUMBER")]
    pub(crate) gpus: u32,
    /// Run in this Docker or OCI image. The agent needs root.
    #[arg(long, value_name = "NAME")]
    pub(crate) image: Option<String>,
    /// Have the agents fetch a URL, or a path of their own, into the sandbox. Archives are extracted. Can be repeated.
    #[arg(long, value_name = "URI")]
    pub(crate) fetch: Vec<String>,
    /// Copy a file or a directory from this machine into the sandbox. Can be repeated.
    #[arg(long, value_name = "PATH")]
    pub(crate) upload: Vec<PathBuf>,
    /// Set an environment variable for the command. Can be repeated.
    #[arg(long = "env", value_name = "NAME=VALUE", value_parser = parse_variable)]
    pub(crate) variables: Vec<(String, String)>,
    /// Set an environment variable to a secret from `mesos secret put`. Can be repeated.
    #[arg(long = "secret-env", visible_alias = "secret", value_name = "VARIABLE=SECRET", value_parser = parse_use)]
    pub(crate) secrets: Vec<(String, SecretName)>,
    /// Use only agents that match, as in rack:IS:r1 or hostname:UNLIKE:db.*. Can be repeated.
    #[arg(long = "constraint", value_name = "FIELD:OPERATOR[:VALUE]", value_parser = parse_constraint)]
    pub(crate) constraints: Vec<Constraint>,
    /// Start only when these jobs have succeeded.
    #[arg(long, value_name = "JOB,...", value_delimiter = ',', value_parser = parse_job)]
    pub(crate) after: Vec<JobId>,
    /// How often a failed task, or a failed gang, is run again.
    #[arg(long, default_value_t = 0, value_name = "NUMBER")]
    pub(crate) retries: u8,
    /// Kill a task that runs longer than this, such as 90secs, 2hrs or 02:00:00.
    #[arg(long = "time-limit", value_name = "DURATION", visible_alias = "time", value_parser = parse_time_limit)]
    pub(crate) time_limit: Option<Duration>,
    /// Higher priorities go first among your own jobs.
    #[arg(long, default_value_t = 0, value_name = "NUMBER", allow_negative_numbers = true)]
    pub(crate) priority: i32,
    /// Role to use resources from [default: a member's only role, or else the scheduler's].
    #[arg(long)]
    pub(crate) role: Option<Role>,
    /// User to run the command as [default: a member's only run-as user, or else the current user].
    #[arg(long)]
    pub(crate) user: Option<String>,
}

impl JobFlags {
    /// A job of one task that runs a shell command. Reads the files to upload.
    pub(crate) fn submission(&self, command: String) -> Result<Submission, Failure> {
        let mut submission = Submission::new(JobSpec {
            name: self.name.clone().unwrap_or_default(),
            command,
            after: self.after.clone(),
            cpus: self.cpus.as_f64(),
            disk: self.disk.0 as f64,
            gpus: self.gpus,
            image: self.image.clone(),
            fetch: self.fetch.clone(),
            env: self.variables.iter().cloned().collect_map(),
            secrets: self.secrets.iter().map(|(variable, secret)| (variable.clone(), secret.to_string())).collect_map(),
            constraints: self.constraints.clone(),
            retries: self.retries,
            time_limit: self.time_limit.map(|limit| limit.as_secs_f64()),
            priority: self.priority,
            role: self.role.clone(),
            user: self.user.clone(),
            ..JobSpec::default()
        });
        if let Some(mem) = self.mem {
            submission.spec.set_mem(mem.0 as f64);
        }
        for path in &self.upload {
            submission.upload(path).map_err(|why| Failure::new(format!("--upload {}: {why}", path.display())))?;
        }
        Ok(submission)
    }
}

/// New sizes for the tasks of a job that is retried. They have variables of their own, so that defaults for `submit` change no job.
#[derive(Args, Debug)]
pub(crate) struct ResizeFlags {
    /// Change the CPUs of each task.
    #[arg(long, env = "MESOS_RETRY_CPUS", value_parser = parse_cpus)]
    cpus: Option<Scalar>,
    /// Change the memory of each task.
    #[arg(long, env = "MESOS_RETRY_MEM", value_name = "SIZE", value_parser = parse_size)]
    mem: Option<MiB>,
    /// Change the disk space of each task.
    #[arg(long, env = "MESOS_RETRY_DISK", value_name = "SIZE", value_parser = parse_size)]
    disk: Option<MiB>,
    /// Change the time limit.
    #[arg(long, env = "MESOS_RETRY_TIME_LIMIT", alias = "time", value_name = "DURATION", value_parser = parse_time_limit)]
    time_limit: Option<Duration>,
}

impl ResizeFlags {
    pub(super) fn request(&self) -> Option<Resize> {
        let resize = Resize {
            cpus: self.cpus.map(Scalar::as_f64),
            mem: self.mem.map(|size| size.0 as f64),
            disk: self.disk.map(|size| size.0 as f64),
            time_limit: self.time_limit.map(|limit| limit.as_secs_f64()),
        };
        (resize != Resize::default()).then_some(resize)
    }
}

/// Reads Slurm's `JOB_INDEX`.
pub(super) fn job_and_index(text: &str) -> Option<(JobId, u64)> {
    let (job, index) = text.split_once('_')?;
    job.parse().ok().zip(index.parse().ok())
}

pub(super) fn parse_job(text: &str) -> Result<JobId, String> {
    if let Some((job, index)) = job_and_index(text) {
        return Err(format!(
            "a dependency names a whole job; to wait for that task, use --array {index} --after-each {job}"
        ));
    }
    text.parse().map_err(|_| "expected a job's number; `mesos batch list` shows them".to_owned())
}

fn parse_constraint(text: &str) -> Result<Constraint, String> {
    if !text.contains(':') {
        return Err("write FIELD:OPERATOR or FIELD:OPERATOR:VALUE, as in rack:IS:r1".to_owned());
    }
    Constraint::new(text.splitn(3, ':')).map_err(|error| error.to_string())
}

/// A shell command that passes each word as one argument.
pub(crate) fn shell_words(words: &[impl AsRef<str>]) -> String {
    let quote = |word: &str| {
        let is_plain = !word.is_empty() && word.chars().all(|c| c.is_ascii_alphanumeric() || "_-./:,+@".contains(c));
        if is_plain { word.to_owned() } else { format!("'{}'", word.replace('\'', r"'\''")) }
    };
    words.iter().map(|word| quote(word.as_ref())).collect::<Vec<_>>().join(" ")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn quoted_words_reach_the_program_unchanged() {
        let words = ["", "a b", "it's", "$HOME", "`id`", "*", "~", "#", "a=b", "\\", "\"", "x\ny", ";", "é", "-n"];
        let command = shell_words(&[&["printf", "%s\\0"][..], &words].concat());
        let printed = std::process::Command::new("sh").args(["-c", &command]).output().unwrap().stdout;
        assert_eq!(String::from_utf8(printed).unwrap().split_terminator('\0').collect::<Vec<_>>(), words);
        assert_eq!(shell_words(&["./train.py", "--rate", "0.1"]), "./train.py --rate 0.1");
    }

    #[test]
    fn a_constraint_value_may_have_colons() {
        assert_eq!(parse_constraint("zone:like:(?:a|b)").unwrap().to_string(), "zone:LIKE:(?:a|b)");
        assert!(parse_constraint("rack=r1").unwrap_err().contains("rack:IS:r1"));
    }
}
