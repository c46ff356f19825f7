//! `sacct`. A job that has started has one step, `batch`, which covers all its processes.

use clap::Parser;
use jiff::ZonedDateTime;
use mesos_client::{failure::Failure, output, table::printable};

use super::{
    CLUSTER,
    columns::{FormatError, aligned, parse_width},
    rows::{Row, State, date, long_duration, memory},
    selection::{Id, Owners, Selection},
};
use crate::commands::batch::{client::Client, flags::SchedulerFlags, slurm::dates};

const DEFAULT_FORMAT: &str = "JobID,JobName,Partition,Account,AllocCPUS,State,ExitCode";
const BRIEF_FORMAT: &str = "JobID,State,ExitCode";
const STEP: &str = "batch";

/// The lines on which a field has a value.
#[derive(Clone, Copy)]
enum Value {
    Job(fn(&Row) -> String),
    Step(fn(&Row) -> String),
    Both(fn(&Row) -> String),
    /// The flag is true on the step's line.
    Each(fn(&Row, bool) -> String),
}

use Value::{Both, Each, Job, Step};

/// The name, the default width, which is negative for a left-aligned field, and the value. An abbreviation means the first match.
const FIELDS: &[(&str, i32, Value)] = &[
    ("JobID", -12, Each(|row, is_step| with_step(row.id(), is_step))),
    ("JobIDRaw", -12, Each(|row, is_step| with_step(row.raw_id(), is_step))),
    ("JobName", 10, Each(|row, is_step| if is_step { STEP.to_owned() } else { row.job.spec.name.clone() })),
    ("State", 10, Each(state)),
    ("ExitCode", 8, Both(Row::exit_code)),
    ("Reason", 22, Job(|_| "None".to_owned())),
    ("Account", 10, Both(|row| row.variable("SLURM_JOB_ACCOUNT", ""))),
    ("Partition", 10, Job(|row| row.job.partition().to_owned())),
    ("QOS", 10, Job(|row| row.variable("SLURM_JOB_QOS", ""))),
    ("Comment", 14, Job(|row| row.variable("MESOS_SBATCH_COMMENT", ""))),
    ("Cluster", 10, Both(|_| CLUSTER.to_owned())),
    ("User", 9, Job(|row| row.job.submitter.clone())),
    ("WorkDir", 20, Job(|row| row.variable("MESOS_SBATCH_DIRECTORY", ""))),
    ("NodeList", 15, Both(|row| row.host().unwrap_or("None assigned".to_owned()))),
    ("NNodes", 8, Both(|_| "1".to_owned())),
    ("AllocNodes", 10, Both(|_| "1".to_owned())),
    ("NCPUS", 10, Both(Row::cpus)),
    ("AllocCPUS", 10, Both(Row::cpus)),
    ("ReqCPUS", 8, Both(Row::cpus)),
    ("NTasks", 8, Step(|_| "1".to_owned())),
    ("ReqMem", 10, Job(|row| memory(row.job.spec.mem))),
    ("AllocTRES", 10, Both(resources)),
    ("ReqTRES", 10, Job(resources)),
    ("Submit", 19, Both(|row| date(Some(row.job.submitted), "Unknown"))),
    ("Start", 19, Both(|row| date(row.start(), "Unknown"))),
    ("End", 19, Both(|row| date(row.end(), "Unknown"))),
    ("Elapsed", 10, Both(|row| long_duration(row.elapsed()))),
    ("ElapsedRaw", 10, Both(|row| (row.elapsed() as u64).to_string())),
    ("Timelimit", 10, Job(|row| row.time_limit(long_duration))),
    ("TimelimitRaw", 12, Job(|row| row.time_limit(|seconds| (seconds / 60.0).ceil().to_string()))),
    ("CPUTime", 10, Both(|row| long_duration(reserved_cpu_time(row)))),
    ("CPUTimeRAW", 10, Both(|row| reserved_cpu_time(row).to_string())),
    ("TotalCPU", 10, Both(used_cpu_time)),
    (
        "MaxRSS",
        10,
        Step(|row| row.tasks.first.usage.map(|usage| format!("{:.0}K", usage.peak_mem * 1024.0)).unwrap_or_default()),
    ),
];

fn with_step(id: String, is_step: bool) -> String {
    if is_step { format!("{id}.{STEP}") } else { id }
}

/// Accounting has no state for a cancelled job whose processes are still ending.
fn job_state(row: &Row) -> State {
    if row.state == State::Completing { State::Cancelled } else { row.state }
}

fn state(row: &Row, is_step: bool) -> String {
    let state = if is_step && row.state == State::Timeout { State::Cancelled } else { job_state(row) };
    state.name().to_owned()
}

fn resources(row: &Row) -> String {
    let spec = &row.job.spec;
    let gpus = if spec.gpus > 0 { format!("gres/gpu={},", spec.gpus) } else { String::new() };
    format!("cpu={},{gpus}mem={},node=1", row.cpus(), memory(spec.mem))
}

fn reserved_cpu_time(row: &Row) -> f64 {
    row.elapsed().max(0.0).floor() * row.job.spec.cpus.ceil()
}

fn used_cpu_time(row: &Row) -> String {
    match row.tasks.first.usage.map_or(0.0, |usage| usage.cpu_seconds) {
        seconds if seconds > 0.0 && seconds < 3600.0 => format!("{:02}:{:06.3}", (seconds / 60.0).floor(), seconds % 60.0),
        seconds => long_duration(seconds),
    }
}

struct Column {
    name: &'static str,
    width: usize,
    is_right_aligned: bool,
    value: Value,
}

impl Column {
    /// Reads `NAME[%[-]WIDTH]`.
    fn parse(text: &str) -> Result<Column, FormatError> {
        let (wanted, size) = text.trim().split_once('%').map_or((text.trim(), None), |(name, size)| (name, Some(size)));
        let is_meant = |name: &str| !wanted.is_empty() && name.to_lowercase().starts_with(&wanted.to_lowercase());
        let &(name, default, value) =
            FIELDS.iter().find(|(name, ..)| is_meant(name)).ok_or_else(|| FormatError::UnknownField {
                field: wanted.to_owned(),
                known: Vec::from_iter(FIELDS.iter().map(|(name, ..)| *name)).join(", "),
            })?;
        Ok(match size {
            Some(size) => {
                let width = parse_width(size.strip_prefix('-').unwrap_or(size))?;
                Column { name, width, is_right_aligned: !size.starts_with('-'), value }
            }
            None => Column { name, width: default.unsigned_abs() as usize, is_right_aligned: default > 0, value },
        })
    }

    fn value(&self, row: &Row, is_step: bool) -> String {
        match (self.value, is_step) {
            (Job(value), false) | (Step(value), true) | (Both(value), _) => printable(&value(row)),
            (Each(value), _) => printable(&value(row, is_step)),
            _ => String::new(),
        }
    }

    /// A value that is too long ends in `+`.
    fn fit(&self, text: &str) -> String {
        match self.width.checked_sub(1) {
            Some(kept) if text.chars().count() > self.width => format!("{text:.kept$}+"),
            _ => aligned(text, self.width, self.is_right_aligned),
        }
    }
}

/// List batch jobs with their results.
#[derive(Parser)]
pub(super) struct Sacct {
    /// Only these jobs, as in 7,8_3 [default: your own since midnight].
    #[arg(short, long, alias = "job")]
    jobs: Vec<String>,
    /// Only the jobs with these names.
    #[arg(long = "name", value_delimiter = ',')]
    names: Vec<String>,
    /// Only the jobs that have named one of these partitions.
    #[arg(short = 'r', long = "partition", value_delimiter = ',')]
    partitions: Vec<String>,
    /// Only the jobs that are in these states now.
    #[arg(short, long = "state", value_delimiter = ',')]
    states: Vec<String>,
    /// Leave out the jobs that had ended by this time.
    #[arg(short = 'S', long)]
    starttime: Option<String>,
    /// Leave out the jobs that were submitted after this time.
    #[arg(short = 'E', long)]
    endtime: Option<String>,
    #[command(flatten)]
    owners: Owners,
    /// The jobs of all users.
    #[arg(short, long)]
    allusers: bool,
    /// The columns, as in JobID,State%20.
    #[arg(short = 'o', long, alias = "fields", env = "SACCT_FORMAT", value_delimiter = ',')]
    format: Vec<String>,
    /// Only the ID, the state and the exit code.
    #[arg(short, long)]
    brief: bool,
    /// List the fields.
    #[arg(short = 'e', long)]
    helpformat: bool,
    /// Leave out the steps.
    #[arg(short = 'X', long)]
    allocations: bool,
    /// Print no heading.
    #[arg(short, long)]
    noheader: bool,
    /// End each value with the delimiter.
    #[arg(short, long)]
    parsable: bool,
    /// Separate the values with the delimiter.
    #[arg(short = 'P', long)]
    parsable2: bool,
    /// For --parsable and --parsable2.
    #[arg(long, default_value = "|")]
    delimiter: String,
}

impl Sacct {
    fn columns(&self) -> Result<Vec<Column>, FormatError> {
        let default = if self.brief { BRIEF_FORMAT } else { DEFAULT_FORMAT };
        let format = if self.format.is_empty() { default.to_owned() } else { self.format.join(",") };
        format.split(',').map(Column::parse).collect()
    }

    fn print(&self, columns: &[Column], text_of: impl Fn(&Column) -> String) -> Result<(), Failure> {
        output::line(if self.parsable || self.parsable2 {
            let end = if self.parsable2 { "" } else { &self.delimiter };
            Vec::from_iter(columns.iter().map(text_of)).join(&self.delimiter) + end
        } else {
            columns.iter().map(|column| column.fit(&text_of(column)) + " ").collect()
        })
    }
}

pub(super) fn run(args: &Sacct, scheduler: &SchedulerFlags) -> Result<(), Failure> {
    if args.helpformat {
        return FIELDS.iter().try_for_each(|(name, ..)| output::line(name));
    }
    let columns = args.columns()?;
    let states = State::parse_list(&args.states)?;
    let ids = Id::parse_lists(&args.jobs)?;
    let now = ZonedDateTime::now();
    let time = |text: &str| dates::parse(text, &now, dates::Tense::Past).map_err(Failure::new);
    let since = match &args.starttime {
        Some(text) => time(text)?,
        None if ids.is_empty() => time("today")?,
        None => 0.0,
    };
    let until = args.endtime.as_deref().map_or(Ok(f64::INFINITY), time)?;
    let owners = args.owners.selection(ids.is_empty() && !args.allusers);
    let selection = Selection {
        ids,
        names: args.names.clone(),
        partitions: args.partitions.clone(),
        ended_since: Some(since),
        ..owners
    };
    let rows = Client::with(scheduler, async |client| selection.rows(client).await)?;

    if !args.noheader {
        args.print(&columns, |column| column.name.to_owned())?;
        if !args.parsable && !args.parsable2 {
            args.print(&columns, |column| "-".repeat(column.width))?;
        }
    }
    // The steps of srun have no records, so their numbers select nothing.
    let names_other_step = |id: &Id| id.step.as_ref().is_some_and(|step| step != STEP);
    for row in rows.iter().filter(|row| states.contains(&job_state(row)) && row.job.submitted.floor() <= until) {
        let mut own = selection.ids.iter().filter(|id| id.job == row.job.id).peekable();
        if own.peek().is_some() && own.all(names_other_step) {
            continue;
        }
        args.print(&columns, |column| column.value(row, false))?;
        if !args.allocations && row.host().is_some() {
            args.print(&columns, |column| column.value(row, true))?;
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn every_field_takes_any_case_and_width(number in 0..FIELDS.len(), sign in "-?", width in 1..40usize, value in "[a-zé]{0,50}") {
            let name = FIELDS[number].0;
            let column = Column::parse(&format!("{}%{sign}{width}", name.to_uppercase())).unwrap();
            prop_assert_eq!((column.name, column.is_right_aligned), (name, sign.is_empty()));
            let shown = column.fit(&value);
            prop_assert_eq!((shown.chars().count(), shown.ends_with('+')), (width, value.chars().count() > width));
        }
    }
}
