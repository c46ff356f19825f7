//! `squeue`.

use clap::Parser;
use jiff::ZonedDateTime;
use mesos_client::{failure::Failure, output};

use super::{
    columns::{Field, Format, field},
    fail,
    rows::{Row, State, date, memory, now, short_duration},
    selection::{Id, Owners, Selection},
};
use crate::commands::batch::{client::Client, flags::SchedulerFlags, slurm::agent_names};

const DEFAULT_FORMAT: &str = "%.18i %.9P %.8j %.8u %.2t %.10M %.6D %R";
const LONG_FORMAT: &str = "%.18i %.9P %.8j %.8u %.8T %.10M %.9l %.6D %R";
/// In seconds: for how long `--states` can show a job that has ended.
pub(super) const MIN_JOB_AGE: f64 = 300.0;
pub(super) const UNKNOWN_JOB: &str = "slurm_load_jobs error: Invalid job id specified";
const NULL: &str = "(null)";

const FIELDS: &[Field<Row>] = &[
    field('i', "JobArrayID", "JOBID", Row::id),
    field('A', "JobID", "JOBID", Row::raw_id),
    field('F', "ArrayJobID", "ARRAY_JOB_ID", |row| row.job.id.to_string()),
    field('K', "ArrayTaskID", "ARRAY_TASK_ID", |row| row.task_id().unwrap_or("N/A".to_owned())),
    field('j', "Name", "NAME", |row| row.job.spec.name.clone()),
    field('u', "UserName", "USER", |row| row.job.submitter.clone()),
    field('t', "StateCompact", "ST", |row| row.state.code().to_owned()),
    field('T', "State", "STATE", |row| row.state.name().to_owned()),
    field('r', "Reason", "REASON", |row| row.reason().to_owned()),
    field('R', "ReasonList", "NODELIST(REASON)", host_or_reason),
    field('N', "NodeList", "NODELIST", |row| row.host().unwrap_or_default()),
    field('B', "BatchHost", "EXEC_HOST", |row| row.host().unwrap_or("n/a".to_owned())),
    field('P', "Partition", "PARTITION", |row| row.job.partition().to_owned()),
    field('M', "TimeUsed", "TIME", |row| short_duration(row.elapsed())),
    field('l', "TimeLimit", "TIME_LIMIT", |row| row.time_limit(short_duration)),
    field('L', "TimeLeft", "TIME_LEFT", time_left),
    field('V', "SubmitTime", "SUBMIT_TIME", |row| date(Some(row.job.submitted), "N/A")),
    field('S', "StartTime", "START_TIME", |row| date(row.start().or(row.job.spec.not_before), "N/A")),
    field('e', "EndTime", "END_TIME", |row| date(expected_end(row), "N/A")),
    field('D', "NumNodes", "NODES", |_| "1".to_owned()),
    field('C', "NumCPUs", "CPUS", Row::cpus),
    field('c', "MinCpus", "MIN_CPUS", Row::cpus),
    field('m', "MinMemory", "MIN_MEMORY", |row| memory(row.job.spec.mem)),
    field('b', "tres-per-node", "TRES_PER_NODE", gpus),
    field('y', "Nice", "NICE", |row| row.job.spec.priority.saturating_neg().to_string()),
    field('Z', "WorkDir", "WORK_DIR", |row| row.variable("MESOS_SBATCH_DIRECTORY", NULL)),
    field('o', "Command", "COMMAND", script),
    field('k', "Comment", "COMMENT", |row| row.variable("MESOS_SBATCH_COMMENT", NULL)),
    field('a', "Account", "ACCOUNT", |row| row.variable("SLURM_JOB_ACCOUNT", NULL)),
    field('q', "QOS", "QOS", |row| row.variable("SLURM_JOB_QOS", NULL)),
    field(' ', "RestartCnt", "RESTART_COUNT", |row| row.tasks.first.attempt.to_string()),
];

fn host_or_reason(row: &Row) -> String {
    match row.state {
        State::Pending | State::Failed | State::Timeout | State::OutOfMemory => format!("({})", row.reason()),
        _ => row.host().unwrap_or_default(),
    }
}

fn time_left(row: &Row) -> String {
    row.job.spec.time_limit.map_or("UNLIMITED".to_owned(), |limit| short_duration(limit - row.elapsed()))
}

pub(super) fn expected_end(row: &Row) -> Option<f64> {
    row.end().or_else(|| Some(row.start()? + row.job.spec.time_limit?))
}

fn gpus(row: &Row) -> String {
    match row.job.spec.gpus {
        0 => "N/A".to_owned(),
        count => format!("gres:gpu:{count}"),
    }
}

pub(super) fn script(row: &Row) -> String {
    row.job.variable("MESOS_SBATCH_SCRIPT").filter(|path| !path.is_empty()).unwrap_or(NULL).to_owned()
}

/// List the batch jobs that wait or run.
#[derive(Parser)]
pub(super) struct Squeue {
    /// Only these jobs, as in 7,8_3.
    #[arg(short, long, alias = "job")]
    jobs: Vec<String>,
    /// Only the jobs with these names.
    #[arg(short, long = "name", value_delimiter = ',')]
    names: Vec<String>,
    /// Only the jobs that have named one of these partitions.
    #[arg(short, long = "partition", value_delimiter = ',')]
    partitions: Vec<String>,
    /// Only these states, or all.
    #[arg(short = 't', long, value_delimiter = ',')]
    states: Vec<String>,
    /// Only the jobs on these hosts.
    #[arg(short = 'w', long, value_delimiter = ',')]
    nodelist: Vec<String>,
    #[command(flatten)]
    owners: Owners,
    /// The columns, as in "%.10i %T".
    #[arg(short = 'o', long, env = "SQUEUE_FORMAT")]
    format: Option<String>,
    /// The columns, as in JobID,State:12.
    #[arg(short = 'O', long = "Format", env = "SQUEUE_FORMAT2")]
    long_format: Option<String>,
    /// Show the time limits too.
    #[arg(short, long)]
    long: bool,
    /// Print no heading.
    #[arg(short = 'h', long)]
    noheader: bool,
    /// Give each task of an array a line.
    #[arg(short = 'r', long)]
    array: bool,
    /// Include hidden partitions, of which there are none.
    #[arg(short, long)]
    all: bool,
}

pub(super) fn run(args: &Squeue, scheduler: &SchedulerFlags) -> Result<(), Failure> {
    let format = match (&args.long_format, &args.format) {
        (Some(text), _) => Format::long(text, FIELDS)?,
        (None, Some(text)) => Format::short(text, FIELDS)?,
        (None, None) => Format::short(if args.long { LONG_FORMAT } else { DEFAULT_FORMAT }, FIELDS)?,
    };
    let states = State::parse_list(&args.states)?;
    let shows_ended = !args.states.is_empty() && states.iter().any(|state| state.has_ended());
    let selection = Selection {
        ids: Id::parse_lists(&args.jobs)?,
        names: args.names.clone(),
        partitions: args.partitions.clone(),
        ended_since: shows_ended.then(|| now() - MIN_JOB_AGE),
        expands_arrays: args.array,
        ..args.owners.selection(false)
    };
    let mut rows = Client::with(scheduler, async |client| {
        let rows = selection.rows(client).await?;
        if rows.is_empty() && selection.ids.len() == 1 {
            let any_time = Selection { ids: selection.ids.clone(), ended_since: Some(0.0), ..Selection::default() };
            if any_time.rows(client).await?.is_empty() {
                return Err(fail(UNKNOWN_JOB, 1));
            }
        }
        Ok(rows)
    })?;
    let is_on_wanted_host = |row: &Row| {
        args.nodelist.is_empty() || row.host().is_some_and(|host| args.nodelist.iter().any(|name| agent_names(name) == host))
    };
    rows.retain(|row| states.contains(&row.state) && is_on_wanted_host(row));
    rows.sort_by_key(|row| (row.state, row.reason() == "JobHeldUser"));
    if args.long && !args.noheader {
        output::line(ZonedDateTime::now().strftime("%a %b %d %H:%M:%S %Y").to_string())?;
    }
    format.print(&rows, !args.noheader)
}
