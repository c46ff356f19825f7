//! Jobs in the form that all frameworks share.

use mesos_framework::{
    plan::{Action, Effect},
    prelude::{ApiError, Call, Framework, Step},
    workloads::{Change, InstanceView, Problem, SecretUse, State, WorkloadView},
};

use super::View;
use crate::{history::Outcome, job::Job, jobs::Jobs, time::iso};

const MAX_NAMED_CHILDREN: usize = 20;

pub(crate) fn describe(jobs: &Jobs, call: &Call<'_>, step: &Step) -> Vec<WorkloadView> {
    let jobs = View::new(jobs, call, step);
    jobs.iter().map(|job| describe_job(jobs, job, step)).collect()
}

pub(crate) fn change(
    jobs: &mut Jobs,
    name: &str,
    change: Change,
    call: &Call<'_>,
    step: &mut Step,
) -> Result<String, ApiError> {
    let job = View::new(jobs, call, step).find_to_change(name).map_err(|error| ApiError::new(403, error.to_string()))?;
    // A job's name may have spaces.
    let word = if name.contains(' ') { format!("'{name}'") } else { name.to_owned() };
    match change {
        Change::Stop => {
            jobs.stop_workload(name, step);
            Ok(format!("run `mesos restart {word}`"))
        }
        Change::Restart if job.definition.disabled => {
            let mut definition = job.definition.clone();
            definition.disabled = false;
            let counters = job.state.counters.clone();
            jobs.put(definition, counters, step)?;
            Ok(format!("run `mesos stop {word}`"))
        }
        Change::Remove { .. } => Ok(remove(jobs, name, step)),
        Change::Rollback => Err(change.refuse("a job keeps no versions; run `mesos deploy` with the earlier file")),
        _ => Err(change.refuse(format!("a job runs on its schedule; `mesos job run {word}` starts a run now"))),
    }
}

/// Names the children that [`remove`] disables, as far as the caller may see them.
pub(crate) fn side_effects(jobs: &Jobs, name: &str, change: Change, call: &Call<'_>, step: &Step) -> Vec<Effect> {
    let children = jobs.children(name);
    if !matches!(change, Change::Remove { .. }) || children.is_empty() {
        return Vec::new();
    }
    let view = View::new(jobs, call, step);
    let visible = children.iter().filter(|child| view.find(child).is_ok());
    let names = Vec::from_iter(visible.take(MAX_NAMED_CHILDREN).map(String::as_str));
    let list = match children.len() - names.len() {
        0 => names.join(", "),
        unnamed if names.is_empty() => format!("{unnamed} of other roles"),
        unnamed => format!("{} and {unnamed} more", names.join(", ")),
    };
    let description = format!("disable the jobs that run after {name}: {list}");
    vec![Effect::implied(Action::Stop, list, description)]
}

/// Chronos's own route lets the children go on without the job. Here they are disabled, since they may need its results.
fn remove(jobs: &mut Jobs, name: &str, step: &mut Step) -> String {
    let children = jobs.children(name);
    for child in &children {
        jobs.change(child, step, |job, change| {
            job.definition.disabled = true;
            job.drop_waiting(&format!("its parent {name} was removed"), change);
        });
    }
    jobs.delete(name, step);
    if children.is_empty() {
        return "deploy its file again".to_owned();
    }
    "deploy its file again, and then those of the jobs that ran after it".to_owned()
}

/// Chronos's own name for a job's state, and the shared one.
pub(super) fn state(job: &Job) -> (&'static str, State) {
    let counters = &job.state.counters;
    match () {
        () if job.tasks().next().is_some() => ("running", State::Running),
        () if !job.state.runs.is_empty() => ("queued", State::Waiting),
        () if job.definition.disabled => ("disabled", State::Stopped),
        () if counters.errors_since_last_success > 0 => (counters.status(), State::Failed),
        () if counters.success_count > 0 => (counters.status(), State::Succeeded),
        () => (counters.status(), State::Idle),
    }
}

fn describe_job(jobs: View<'_>, job: &Job, step: &Step) -> WorkloadView {
    let name = &job.definition.name;
    let mut view = WorkloadView::new("job", name, state(job).1);
    view.page = vec!["jobs".to_owned(), name.clone()];
    view.keywords.push(format!("{:.200}", job.definition.command));
    view.secrets = SecretUse::of_names(job.definition.secret_names());
    view.wanted = job.state.runs.len() as u32;
    view.instances = step.tasks_of(name).map(InstanceView::of).collect();
    view.ready = view.instances.iter().filter(|run| run.state == State::Running).count() as u32;
    if step.wanted(name) > 0 {
        view.report_wait(jobs.why_waiting(job));
    }
    let retry = job.state.runs.iter().find_map(|run| run.not_before);
    if let Some((run, task)) = jobs.history(job).find_map(|run| Some((run, run.task.as_ref()?))) {
        view.last_task = Some(task.id.clone());
        // A user can mark a failed job as successful, or disable it.
        let is_unresolved =
            retry.is_some() || (job.state.counters.errors_since_last_success > 0 && !job.definition.disabled);
        if is_unresolved && matches!(run.outcome, Outcome::Failure | Outcome::Lost) {
            view.failed_task = Some(task.id.clone());
            view.report(Problem::Failing, format!("the last run failed on {}: {}", task.host, run.message));
        }
    }
    let parents = Vec::from_iter(jobs.parents(job).map(String::as_str));
    if let Some(time) = retry {
        view.reasons.push(format!("the next attempt is at {}", iso(time)));
    } else if job.definition.disabled {
        view.reasons.push("it is disabled".to_owned());
    } else if let Some(time) = job.next_run() {
        view.reasons.push(format!("the next run is at {}", iso(time)));
    } else if !parents.is_empty() {
        view.reasons.push(format!("it runs after {}", parents.join(", ")));
    }
    view
}
