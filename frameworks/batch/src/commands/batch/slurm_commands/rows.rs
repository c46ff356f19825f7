//! A job's tasks as the jobs of Slurm.

use std::{collections::BTreeMap, rc::Rc};

use jiff::{Timestamp, tz::TimeZone};
use mesos_client::failure::Failure;

use super::PARTITION;
use crate::model::{
    INDEX_RANGE, JobState, TaskState,
    search::{FoundJob, FoundTasks, Obstacle},
};

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum State {
    Pending,
    Running,
    Completing,
    Completed,
    Cancelled,
    Failed,
    Timeout,
    OutOfMemory,
}

const STATES: [(State, &str, &str); 8] = [
    (State::Pending, "PD", "PENDING"),
    (State::Running, "R", "RUNNING"),
    (State::Completing, "CG", "COMPLETING"),
    (State::Completed, "CD", "COMPLETED"),
    (State::Cancelled, "CA", "CANCELLED"),
    (State::Failed, "F", "FAILED"),
    (State::Timeout, "TO", "TIMEOUT"),
    (State::OutOfMemory, "OOM", "OUT_OF_MEMORY"),
];
/// Slurm's other states, which select no job.
const UNUSED_STATES: &str = "S SUSPENDED NF NODE_FAIL PR PREEMPTED BF BOOT_FAIL DL DEADLINE CF CONFIGURING RS RESIZING RQ REQUEUED \
                             RH REQUEUE_HOLD RF REQUEUE_FED RV REVOKED SI SIGNALING SE SPECIAL_EXIT SO STAGE_OUT ST STOPPED";

impl State {
    pub(super) fn code(self) -> &'static str {
        STATES[self as usize].1
    }

    pub(super) fn name(self) -> &'static str {
        STATES[self as usize].2
    }

    pub(super) fn has_ended(self) -> bool {
        self >= State::Completed
    }

    /// Without names, it returns all states.
    pub(super) fn parse_list(names: &[String]) -> Result<Vec<State>, Failure> {
        let mut states = Vec::new();
        for name in names {
            let wanted = name.to_uppercase();
            let count = states.len();
            states.extend(
                STATES.iter().filter(|(_, code, long)| [code, long, &"ALL"].contains(&&&*wanted)).map(|entry| entry.0),
            );
            if states.len() == count && !UNUSED_STATES.split_whitespace().any(|unused| unused == wanted) {
                return Err(Failure::new(format!("Invalid job state specified: {name:.40}")));
            }
        }
        Ok(if names.is_empty() { STATES.map(|entry| entry.0).into() } else { states })
    }

    fn of(job: &FoundJob, tasks: &FoundTasks) -> State {
        let task = &tasks.first;
        match task.state {
            TaskState::Running if job.state == JobState::Stopping => State::Completing,
            TaskState::Running => State::Running,
            TaskState::Waiting if job.state == JobState::Stopping => State::Completing,
            TaskState::Waiting => State::Pending,
            TaskState::Succeeded => State::Completed,
            TaskState::Failed if task.timed_out => State::Timeout,
            TaskState::Failed if task.exceeded.as_deref() == Some("memory") => State::OutOfMemory,
            TaskState::Failed => State::Failed,
            // Its executors have failed.
            TaskState::Cancelled if job.state == JobState::Failed && job.started.is_some() && !job.is_array() => {
                State::Failed
            }
            TaskState::Cancelled => State::Cancelled,
        }
    }
}

impl FoundJob {
    pub(super) fn variable(&self, name: &str) -> Option<&str> {
        self.spec.env.get(name).map(String::as_str)
    }

    pub(super) fn partition(&self) -> &str {
        self.variable("SLURM_JOB_PARTITION").unwrap_or(PARTITION)
    }

    pub(super) fn is_array(&self) -> bool {
        self.spec.array.is_some() || self.spec.total() > 1
    }
}

pub(super) struct Row {
    pub(super) job: Rc<FoundJob>,
    /// The first of its tasks.
    pub(super) tasks: FoundTasks,
    pub(super) state: State,
    /// Ascending.
    pub(super) indexes: Vec<u64>,
    /// It stands for an array's tasks that have not started.
    pub(super) is_range: bool,
}

pub(super) fn of_job(job: Rc<FoundJob>, is_wanted: impl Fn(u64) -> bool, expands_arrays: bool) -> Vec<Row> {
    let mut rows = Vec::new();
    let mut ranges = BTreeMap::new();
    for tasks in &job.tasks {
        let state = State::of(&job, tasks);
        let row = |indexes, is_range| Row { job: job.clone(), tasks: tasks.clone(), state, indexes, is_range };
        let positions = tasks.first.position..tasks.first.position + tasks.count;
        let has_not_started =
            tasks.first.sandbox.is_none() && matches!(tasks.first.state, TaskState::Waiting | TaskState::Cancelled);
        for index in positions.map(|position| job.spec.index_at(position)).filter(|index| is_wanted(*index)) {
            if has_not_started && job.is_array() && !expands_arrays {
                ranges.entry(state).or_insert_with(|| row(Vec::new(), true)).indexes.push(index);
            } else {
                rows.push(row(vec![index], false));
            }
        }
    }
    rows.extend(ranges.into_values());
    rows
}

/// Ascending indexes as `N` and `FIRST-LAST`.
pub(super) fn ranges(indexes: &[u64]) -> Vec<String> {
    let text = |run: &[u64]| match run {
        [first, .., last] => format!("{first}-{last}"),
        _ => run[0].to_string(),
    };
    indexes.chunk_by(|index, next| index + 1 == *next).map(text).collect()
}

pub(super) fn now() -> f64 {
    Timestamp::now().as_duration().as_secs_f64()
}

/// In the local time zone. `otherwise` stands for an unknown time.
pub(super) fn date(seconds: Option<f64>, otherwise: &str) -> String {
    let time = seconds.and_then(|seconds| Timestamp::from_second(seconds as i64).ok());
    time.map_or(otherwise.to_owned(), |time| {
        time.to_zoned_datetime(TimeZone::system()).strftime("%Y-%m-%dT%H:%M:%S").to_string()
    })
}

/// `[DAYS-]HH:MM:SS`
pub(super) fn long_duration(seconds: f64) -> String {
    let seconds = seconds as u64;
    let clock = format!("{:02}:{:02}:{:02}", seconds / 3600 % 24, seconds / 60 % 60, seconds % 60);
    if seconds < 86_400 { clock } else { format!("{}-{clock}", seconds / 86_400) }
}

/// `[[DAYS-]HOURS:]MINUTES:SS`
pub(super) fn short_duration(seconds: f64) -> String {
    match seconds as u64 {
        seconds @ ..3600 => format!("{}:{:02}", seconds / 60, seconds % 60),
        seconds @ ..86_400 => format!("{}:{:02}:{:02}", seconds / 3600, seconds / 60 % 60, seconds % 60),
        _ => long_duration(seconds),
    }
}

/// From MiB.
pub(super) fn memory(size: f64) -> String {
    match size as u64 {
        size if size > 0 && size.is_multiple_of(1024) => format!("{}G", size / 1024),
        size => format!("{size}M"),
    }
}

impl Row {
    /// As in `3` or `3-6%2`.
    pub(super) fn task_id(&self) -> Option<String> {
        let limit = self.job.spec.max_running.filter(|limit| self.is_range && *limit > 0);
        let limit = limit.map(|limit| format!("%{limit}")).unwrap_or_default();
        self.job.is_array().then(|| ranges(&self.indexes).join(",") + &limit)
    }

    pub(super) fn id(&self) -> String {
        match self.task_id() {
            Some(tasks) if self.is_range => format!("{}_[{tasks}]", self.job.id),
            Some(task) => format!("{}_{task}", self.job.id),
            None => self.job.id.to_string(),
        }
    }

    /// As in Slurm, the last task of an array has the job's own number.
    pub(super) fn raw_id(&self) -> String {
        let spec = &self.job.spec;
        match self.indexes[..] {
            [.., index] if index != spec.index_at(spec.total() - 1) && index < INDEX_RANGE => {
                format!("{}{index:07}", self.job.id)
            }
            _ => self.job.id.to_string(),
        }
    }

    pub(super) fn variable(&self, name: &str, otherwise: &str) -> String {
        self.job.variable(name).unwrap_or(otherwise).to_owned()
    }

    pub(super) fn host(&self) -> Option<String> {
        Some(self.tasks.first.sandbox.as_ref()?.host.clone())
    }

    pub(super) fn cpus(&self) -> String {
        self.job.spec.cpus.ceil().to_string()
    }

    pub(super) fn reason(&self) -> &'static str {
        match (self.state, self.job.waits_for) {
            (State::Pending, Obstacle::Release) => "JobHeldUser",
            (State::Pending, Obstacle::Dependency) => "Dependency",
            (State::Pending, Obstacle::StartTime) => "BeginTime",
            (State::Pending, Obstacle::TaskLimit) => "JobArrayTaskLimit",
            (State::Pending, Obstacle::Resources) => "Resources",
            (State::Failed, _) => "NonZeroExitCode",
            (State::Timeout, _) => "TimeLimit",
            (State::OutOfMemory, _) => "OutOfMemory",
            _ => "None",
        }
    }

    /// The scheduler keeps only the duration of each ended task of an array.
    pub(super) fn end(&self) -> Option<f64> {
        (self.state.has_ended() && !self.job.is_array()).then(|| self.job.ended.unwrap_or_else(now))
    }

    pub(super) fn start(&self) -> Option<f64> {
        let task = &self.tasks.first;
        let of_job = self.job.started.filter(|_time| !self.job.is_array() && task.sandbox.is_some());
        match task.usage {
            Some(usage) => Some(self.end()? - usage.seconds),
            None if task.attempt == 0 => of_job.or(self.tasks.started),
            None => self.tasks.started.or(of_job),
        }
    }

    pub(super) fn elapsed(&self) -> f64 {
        match (self.tasks.first.usage, self.start()) {
            (Some(usage), _) => usage.seconds,
            (None, Some(start)) => self.end().unwrap_or_else(now) - start,
            (None, None) => 0.0,
        }
    }

    pub(super) fn time_limit(&self, format: fn(f64) -> String) -> String {
        self.job.spec.time_limit.map_or("UNLIMITED".to_owned(), format)
    }

    /// `STATUS:SIGNAL`
    pub(super) fn exit_code(&self) -> String {
        match self.state {
            State::OutOfMemory => "0:125".to_owned(),
            State::Failed => format!("{}:0", self.tasks.first.exit_code.unwrap_or(1)),
            _ => "0:0".to_owned(),
        }
    }
}
