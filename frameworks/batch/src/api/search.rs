//! Finds jobs with their tasks. A search for numbers does not look at other jobs.

use std::collections::BTreeSet;

use mesos_driver::access::Caller;
use mesos_framework::prelude::*;

use super::{views, workload};
use crate::{
    Batch,
    job::Job,
    model::{
        JobSpec, JobState, TaskState, TaskView, is_slurm_setting,
        search::{Cursor, FoundJob, FoundTasks, Obstacle, Search, SearchPage},
    },
};

/// These two limit a page.
const MAX_JOBS: usize = 500;
const MAX_ENTRIES: usize = 5000;
const MAX_VARIABLE_BYTES: usize = 4096;

pub(super) fn search(batch: &Batch, call: &Call<'_>, is_in_scope: impl Fn(&Job) -> bool) -> Result<SearchPage, ApiError> {
    let mut search: Search = call.json()?;
    if let Some(user) = search.own_user.as_ref().and_then(|user| search.submitters.take(user)) {
        search.submitters.insert(Caller::of(call.request).name().map_or(user, str::to_owned));
    }
    let candidates: Box<dyn Iterator<Item = &Job>> = if search.jobs.is_empty() {
        Box::new(batch.jobs.range(search.from.job..).map(|(_, job)| job))
    } else {
        Box::new(search.jobs.range(search.from.job..).filter_map(|id| batch.jobs.get(id)))
    };
    let mut page = SearchPage::default();
    let mut room = MAX_ENTRIES;
    for job in
        candidates.filter(|job| is_match(job, &search) && is_in_scope(job) && call.approver.sees_workload(&workload(job)))
    {
        if page.jobs.len() == MAX_JOBS {
            page.next = Some(Cursor { job: job.id, position: 0 });
            break;
        }
        let from = if job.id == search.from.job { search.from.position } else { 0 };
        let (tasks, next) = tasks_of(job, from, search.ended_since.is_some(), room);
        room -= tasks.len();
        page.jobs.push(describe(job, tasks));
        if let Some(position) = next {
            page.next = Some(Cursor { job: job.id, position });
            break;
        }
    }
    Ok(page)
}

fn is_match(job: &Job, search: &Search) -> bool {
    let allows = |list: &BTreeSet<String>, value: &String| list.is_empty() || list.contains(value);
    job.state.ended.is_none_or(|end| search.ended_since.is_some_and(|since| end.as_secs_f64() >= since))
        && allows(&search.names, &job.spec().name)
        && allows(&search.submitters, &job.definition.submitter)
}

/// Also returns the first position for which there is no room.
fn tasks_of(job: &Job, from: u32, includes_ended: bool, room: usize) -> (Vec<FoundTasks>, Option<u32>) {
    let running = job.executors.running_positions();
    let starts = job.executors.start_times();
    let mut found: Vec<FoundTasks> = Vec::new();
    for (position, mut cell) in job.progress.cells(from) {
        let state = views::state_of(job, position, cell, &running);
        if !includes_ended && !matches!(state, TaskState::Waiting | TaskState::Running) {
            continue;
        }
        if state == TaskState::Waiting {
            cell.executor = 0;
        }
        if let Some(last) = found.last_mut()
            && (last.first.state, last.first.position + last.count) == (state, position)
            && matches!(state, TaskState::Waiting | TaskState::Cancelled)
            && cell.executor == 0
            && last.first.sandbox.is_none()
        {
            last.count += 1;
        } else if found.len() == room {
            return (found, Some(position));
        } else {
            let first = TaskView { tail: None, line: None, ..views::view(job, position, cell, state) };
            found.push(FoundTasks { first, count: 1, started: starts.get(&position).map(|time| time.as_secs_f64()) });
        }
    }
    (found, None)
}

fn describe(job: &Job, tasks: Vec<FoundTasks>) -> FoundJob {
    let mut spec = JobSpec { command: String::new(), uploads: Vec::new(), fetch: Vec::new(), ..job.spec().clone() };
    spec.env.retain(|name, value| is_slurm_setting(name) && value.len() <= MAX_VARIABLE_BYTES);
    FoundJob {
        id: job.id,
        state: job.stage(),
        submitter: job.definition.submitter.clone(),
        submitted: job.definition.submitted.as_secs_f64(),
        started: job.state.started.map(|time| time.as_secs_f64()),
        ended: job.state.ended.map(|time| time.as_secs_f64()),
        waits_for: obstacle(job),
        spec,
        tasks,
    }
}

fn obstacle(job: &Job) -> Obstacle {
    let slots = job.executors.slots();
    match job.spec().max_running {
        Some(0) => Obstacle::Release,
        _ if job.state.waits_until.is_some() && job.state.waits_for.is_empty() => Obstacle::StartTime,
        _ if job.stage() == JobState::Blocked => Obstacle::Dependency,
        _ if slots >= job.progress.runnable() => Obstacle::Launch,
        Some(limit) if slots >= limit => Obstacle::TaskLimit,
        _ => Obstacle::Resources,
    }
}
