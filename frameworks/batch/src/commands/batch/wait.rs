//! `mesos batch wait`, and `--wait` of `submit` and `retry`.

use std::{
    cell::Cell,
    io::{self, Write},
};

use libprocess::os::blocking;
use mesos_client::{
    failure::Failure,
    output,
    signals::{self, Inbox},
};

use super::{client::Client, flags::SchedulerFlags, progress::Display, views::Report};
use crate::model::{JobId, JobState};

/// Waits for the job that `start` names, and reports its result. A signal ends the wait, but not the job.
pub(super) fn run(
    scheduler: &SchedulerFlags,
    as_json: bool,
    start: impl AsyncFnOnce(&Client) -> Result<JobId, Failure>,
) -> Result<(), Failure> {
    signals::hold_back()?;
    let signals = Inbox::watch()?;
    let awaited = Cell::new(None);
    let work = Client::run(scheduler, async |client| {
        let id = start(client).await?;
        awaited.set(Some(id));
        until_ended(client, id, as_json).await
    });
    match blocking::wait(signals.unless_signalled(work)) {
        Some(report) => print(&report?, as_json),
        None => {
            let why = match awaited.get() {
                Some(id) => format!(
                    "stopped waiting, but job {id} goes on; use `mesos batch wait {id}` or `mesos batch cancel {id}`"
                ),
                None => "interrupted; `mesos batch list` shows whether the scheduler has the job".to_owned(),
            };
            Err(Failure::new(why).with_code(signals.first().map_or(1, signals::exit_code)))
        }
    }
}

async fn until_ended(client: &Client, id: JobId, as_json: bool) -> Result<Report, Failure> {
    let clock = client.node().clock();
    let mut display = Display::new(clock.now());
    let waited = client.wait(id, |job, remaining| {
        if !as_json {
            display.update(clock.now(), job, remaining);
        }
    });
    Report::of(client, waited.await?).await
}

fn print(report: &Report, as_json: bool) -> Result<(), Failure> {
    if as_json {
        output::json(&report.json())?;
    } else {
        // The exit status tells the result even if stderr is closed.
        let _ = writeln!(io::stderr(), "{}", report.text());
    }
    if report.job.state == JobState::Succeeded { Ok(()) } else { Err(Failure::silent(1)) }
}
