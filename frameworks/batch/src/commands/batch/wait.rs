//! `mesos batch wait`, and `--wait` of `submit`, `get` and `retry`.

use std::{
    cell::Cell,
    io::{self, Write},
    time::Duration,
};

use futures_util::future::try_join;
use libprocess::{os::blocking, time::millis};
use mesos_client::{
    failure::Failure,
    output,
    signals::{self, Inbox},
};
use serde::Serialize;
use serde_json::json;

use super::{
    client::Client,
    flags::SchedulerFlags,
    get::{Collector, Copied, Destination},
    progress,
    views::Report,
};
use crate::model::{JobId, JobState};

/// How often the copying looks whether the wait has seen progress.
const COPY_INTERVAL: Duration = millis(50);

/// Waits for the job that `start` names, and reports its result. A signal ends the wait, but not the job.
pub(super) fn run(
    scheduler: &SchedulerFlags,
    destination: Option<&Destination>,
    as_json: bool,
    start: impl AsyncFnOnce(&Client) -> Result<JobId, Failure>,
) -> Result<(), Failure> {
    signals::hold_back()?;
    let signals = Inbox::watch()?;
    let awaited = Cell::new(None);
    let work = Client::run(scheduler, async |client| {
        let id = start(client).await?;
        awaited.set(Some(id));
        wait_for_shutdown(client, id, destination, as_json).await
    });
    match blocking::wait(signals.unless_signalled(work)) {
        Some(report) => print(report?, as_json),
        None => {
            let why = match awaited.get() {
                Some(id) if destination.is_some() => format!(
                    "stopped waiting, but job {id} goes on; use `mesos batch get {id} --wait` or `mesos batch cancel {id}`"
                ),
                Some(id) => format!(
                    "stopped waiting, but job {id} goes on; use `mesos batch wait {id}` or `mesos batch cancel {id}`"
                ),
                None => "interrupted; `mesos batch list` shows whether the scheduler has the job".to_owned(),
            };
            Err(Failure::new(why).with_code(signals.first().map_or(1, signals::exit_code)))
        }
    }
}

async fn wait_for_shutdown(
    client: &Client,
    id: JobId,
    destination: Option<&Destination>,
    as_json: bool,
) -> Result<(Report, Option<Copied>), Failure> {
    client.extend_timeout();
    let has_progress = Cell::new(false);
    let has_ended = Cell::new(false);
    let waiting = async {
        let mut counts = None;
        let polled = client.wait(id, |wait, job, remaining| {
            if counts.replace(job.counts) != Some(job.counts) {
                has_progress.set(true);
            }
            if !as_json {
                progress::show(wait, job, remaining);
            }
        });
        let job = polled.await?;
        has_ended.set(true);
        Report::of(client, job).await
    };
    let copying = async {
        let Some(destination) = destination else { return Ok(None) };
        let mut collector = Collector::new(client, &client.job(id).await?, destination)?;
        while !has_ended.get() {
            if has_progress.take() {
                collector.copy_ended().await?;
            }
            client.node().sleep(COPY_INTERVAL).await;
        }
        collector.finish().await.map(Some)
    };
    try_join(waiting, copying).await
}

fn print((report, copied): (Report, Option<Copied>), as_json: bool) -> Result<(), Failure> {
    let job = &report.job;
    if as_json {
        output::json(&json!(Waited { report: &report, files: copied.as_ref() }))?;
    } else {
        let mut text = report.text();
        if copied.is_none() && job.spec.as_ref().is_some_and(|spec| !spec.collect.is_empty()) {
            text += &format!("\n`mesos batch get {}` copies the collected files here", job.id);
        }
        // The exit status tells the result even if stderr is closed.
        let _ = writeln!(io::stderr(), "{text}");
    }
    if let Some(copied) = copied {
        copied.report(job, as_json)?;
    }
    if job.state == JobState::Succeeded { Ok(()) } else { Err(Failure::silent(1)) }
}

#[derive(Serialize)]
struct Waited<'a> {
    #[serde(flatten)]
    report: &'a Report,
    #[serde(skip_serializing_if = "Option::is_none")]
    files: Option<&'a Copied>,
}
