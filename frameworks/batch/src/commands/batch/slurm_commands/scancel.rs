//! `scancel`.

use clap::Parser;
use mesos_client::failure::Failure;

use super::{
    rows::{self, Row, State},
    selection::{Id, Owners, Selection},
};
use crate::{
    commands::batch::{client::Client, flags::SchedulerFlags},
    model::{Indexes, JobId},
};

/// Of one request.
const MAX_RANGES: usize = 200;

/// Cancel batch jobs, or tasks of an array.
#[derive(Parser)]
pub(super) struct Scancel {
    /// As in 7, 8_3 or 8_[4-9] [default: your own that match the options].
    jobs: Vec<String>,
    /// Only the jobs with this name.
    #[arg(short, long, alias = "jobname")]
    name: Option<String>,
    /// Only the jobs that have named this partition.
    #[arg(short, long)]
    partition: Option<String>,
    /// Only the jobs in this state: PENDING or RUNNING.
    #[arg(short = 't', long)]
    state: Option<String>,
    #[command(flatten)]
    owners: Owners,
    /// Say nothing about jobs that have ended, which is the default.
    #[arg(short = 'Q', long)]
    quiet: bool,
}

/// The tasks of these rows, which are of one job, in parts that fit a request.
pub(super) fn index_lists(rows: &[Row]) -> Result<Vec<Indexes>, Failure> {
    let mut indexes = Vec::from_iter(rows.iter().flat_map(|row| &row.indexes).copied());
    indexes.sort_unstable();
    rows::ranges(&indexes).chunks(MAX_RANGES).map(|part| Ok(part.join(",").parse()?)).collect()
}

pub(super) fn run(args: &Scancel, scheduler: &SchedulerFlags) -> Result<(), Failure> {
    let ids = Id::parse_lists(&args.jobs)?;
    let Owners { users, me, accounts, .. } = &args.owners;
    let has_filter = *me || !users.is_empty() || !accounts.is_empty();
    if ids.is_empty() && !has_filter && [&args.name, &args.partition, &args.state].iter().all(|filter| filter.is_none()) {
        return Err(Failure::new("No job identification provided"));
    }
    if ids.iter().any(|id| id.step.is_some()) {
        return Err(Failure::new("a step cannot be cancelled by itself; name its job"));
    }
    let states = State::parse_list(args.state.as_slice())?;
    let owners = args.owners.selection(ids.is_empty());
    let names = Vec::from_iter(args.name.clone());
    let selection = Selection { ids, names, partitions: Vec::from_iter(args.partition.clone()), ..owners };
    let names_whole_job =
        |job: JobId| selection.ids.is_empty() || selection.ids.iter().any(|id| id.job == job && id.indexes.is_none());
    Client::with(scheduler, async |client| {
        let mut rows = selection.rows(client).await?;
        rows.retain(|row| states.contains(&row.state));
        // Dependents go first, so that the end of their dependency does not start them.
        rows.reverse();
        let mut failures = Vec::new();
        for rows in rows.chunk_by(|row, next| row.job.id == next.job.id) {
            let job = &rows[0].job;
            let is_whole = !job.is_array() || (args.state.is_none() && names_whole_job(job.id));
            if let Err(failure) = cancel(client, rows, is_whole).await {
                failures.push(format!("Kill job error on job id {}: {}", job.id, failure.why));
            }
        }
        if failures.is_empty() { Ok(()) } else { Err(Failure::new(failures.join("\n"))) }
    })
}

async fn cancel(client: &Client, rows: &[Row], is_whole: bool) -> Result<(), Failure> {
    let job = rows[0].job.id;
    if is_whole {
        return client.cancel(job).await.map(drop);
    }
    for indexes in index_lists(rows)? {
        client.cancel_tasks(job, &indexes).await?;
    }
    Ok(())
}
