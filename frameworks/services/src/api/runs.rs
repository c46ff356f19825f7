//! Lists runs, starts jobs and commands, and keeps a command's task for its client.

use mesos_driver::access::Caller;
use mesos_framework::prelude::*;

use super::{conflict, find, find_to_change};
use crate::{
    Services,
    deployment::Deployment,
    model::{EndRequest, RunKind, RunRequest, RunView, Size, StartedRun},
    service::{
        Service,
        launch::command_prologue,
        runs::{Ending, MAX_COMMANDS, Run},
    },
    stack::suggestion,
};

fn view(run: &Run, stack: &Deployment, step: &Step) -> RunView {
    let progress = run.view.ended.is_none().then(|| run.progress(stack.name(), step));
    RunView { progress, ..run.view.clone() }
}

pub(super) fn list(services: &Services, stack: &Deployment, step: &Step) -> Vec<RunView> {
    services.runs_of(stack).into_iter().map(|run| view(run, stack, step)).collect()
}

pub(super) fn describe(services: &Services, stack: &Deployment, id: &str, step: &Step) -> Result<RunView, ApiError> {
    Ok(view(find_run(services, stack, id)?, stack, step))
}

pub(super) fn find_run<'a>(services: &'a Services, stack: &'a Deployment, id: &str) -> Result<&'a Run, ApiError> {
    let unknown = || format!("the stack {0} has no run {id:.60?}; `mesos service runs {0}` lists them", stack.name());
    services.runs_of(stack).into_iter().find(|run| run.view.id == id).ok_or_else(|| ApiError::not_found(unknown()))
}

pub(super) fn start(service: &mut Service, call: &Call<'_>, step: &mut Step) -> Result<StartedRun, ApiError> {
    let RunRequest { job, size } = call.json()?;
    let author = Caller::of(call.request).name().map(str::to_owned);
    let spec = service.spec.clone();
    let Some(job) = job else {
        check_size(size)?;
        if service.active_runs(RunKind::Command).count() >= MAX_COMMANDS {
            let why = format!("{} has {MAX_COMMANDS} commands already; wait until one has ended", spec.group());
            return Err(ApiError::new(429, why));
        }
        let run = service.start_run(RunKind::Command, None, spec.revision, author, size, step);
        return Ok(StartedRun { run, prologue: Some(command_prologue(&spec)) });
    };
    if size != Size::default() {
        return Err(ApiError::bad_request("size: a job has the size of its service's instances; omit it"));
    }
    if !spec.service.jobs.contains_key(&job) {
        let advice = suggestion(&job, spec.service.jobs.keys().map(String::as_str));
        return Err(ApiError::not_found(format!("{} has no job {job:.60?}{advice}", spec.group())));
    }
    if service.conditions.is_unreleased {
        return Err(conflict(format!("{} waits for the hook release; start the job after that", spec.group())));
    }
    if let Some(run) = service.run_of_job(&job) {
        return Err(conflict(format!("the job {job} has the run {} already; wait until that has ended", run.view.id)));
    }
    Ok(StartedRun { run: service.start_job(&job, author, step), prologue: None })
}

fn check_size(Size { cpus, mem, disk }: Size) -> Result<(), ApiError> {
    for (member, size, least) in [("cpus", cpus, 0.001), ("mem", mem, 1.0), ("disk", disk, 0.0)] {
        if size.is_some_and(|size| !(least..=1e9).contains(&size)) {
            return Err(ApiError::bad_request(format!("{member}: expected a number from {least} to 1,000,000,000")));
        }
    }
    Ok(())
}

/// `action` is `renew` or `end`. Neither changes a run that has ended.
pub(super) fn change(
    services: &mut Services,
    call: &Call<'_>,
    stack_name: &str,
    id: &str,
    action: &str,
    step: &mut Step,
) -> Result<RunView, ApiError> {
    find_to_change(services, call, stack_name)?;
    let run = find_run(services, find(services, call, stack_name)?, id)?.view.clone();
    if run.ended.is_none()
        && let Some(service) = services.change(&format!("{stack_name}.{}", run.service))
    {
        if action == "renew" {
            service.renew_lease(id, step);
        } else {
            let ending = match call.json()? {
                EndRequest { exit_code: None } => Ending::Failed("it was cancelled".to_owned()),
                _ if run.kind != RunKind::Command => return Err(ApiError::bad_request("exit_code: only a command has one")),
                EndRequest { exit_code: Some(0) } => Ending::Succeeded,
                EndRequest { exit_code: Some(code) } => Ending::Failed(format!("Command exited with status {code}")),
            };
            service.stop_run(id, ending, step);
        }
    }
    services.before_commit(step);
    let Ok(stack) = find(services, call, stack_name) else { return Ok(run) };
    Ok(describe(services, stack, id, step).unwrap_or(run))
}
