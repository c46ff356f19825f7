//! `mesos job show` and `mesos why job`.

use mesos_client::{
    failure::Failure,
    logs::excerpt::{self, FailedTask},
    output,
    remote::{escaped, on},
    table::printable,
};
use serde_json::{Value, json};

use super::{
    JobArgs,
    replies::{JobRow, Timeline},
    run_table,
};

const SHOWN_RUNS: usize = 5;

/// Each with its label.
const SHOWN_MEMBERS: [(&str, &str); 7] = [
    ("command", "/command"),
    ("image", "/container/image"),
    ("schedule", "/schedule"),
    ("time zone", "/scheduleTimeZone"),
    ("cpus", "/cpus"),
    ("mem", "/mem"),
    ("retries", "/retries"),
];

/// The definition, and the state with the runs.
fn fetch(job: &JobArgs) -> Result<(Value, JobRow), Failure> {
    job.chronos.with(async |api| {
        let definition = api.get(&job.path("job")?).await?;
        let Timeline { rows } = api.read(&format!("/v1/scheduler/ui/timeline?name={}", escaped(&job.name))).await?;
        let row = rows.into_iter().next().ok_or_else(|| Failure::new(format!("{} has just been removed", job.name)))?;
        Ok((definition, row))
    })
}

/// What the job is doing, and what starts it next.
fn reasons(state: &JobRow) -> Vec<String> {
    let active = state.runs.iter().filter(|run| run.ended.is_none());
    let mut reasons: Vec<_> = active.map(|run| format!("a run is {}", run.describe())).collect();
    reasons.extend(state.runs.iter().find(|run| run.ended.is_some()).map(|run| format!("last result: {}", run.describe())));
    reasons.push(match &state.next_run {
        _ if state.disabled => "it is disabled; enable it with `mesos restart NAME`".to_owned(),
        Some(time) => format!("the next run is at {time}"),
        None if !state.parents.is_empty() => format!("it runs {}, once each has succeeded", state.trigger()),
        None => "its schedule has no further run; start one with `mesos job run`".to_owned(),
    });
    reasons
}

fn summary(state: &JobRow) -> String {
    format!("{}: {}\n  {}", state.name, state.state, reasons(state).join("\n  "))
}

pub(super) fn show(job: &JobArgs, as_json: bool) -> Result<(), Failure> {
    let (definition, state) = fetch(job)?;
    if !as_json {
        output::line(summary(&state))?;
        for (label, pointer) in SHOWN_MEMBERS {
            if let Some(value) = definition.pointer(pointer).filter(|value| *value != "") {
                output::line(printable(&format!("{label:9} {value}")))?;
            }
        }
        output::line("")?;
    }
    output::show(as_json, &definition, || run_table(state.runs.into_iter().take(SHOWN_RUNS)), "no runs yet")
}

pub(crate) fn why(job: &JobArgs, as_json: bool) -> Result<(), Failure> {
    let (_, state) = fetch(job)?;
    // Runs are skipped while a failed one waits for its retry.
    let last_task = state.runs.iter().find(|run| run.ended.is_some() && run.task_id.is_some());
    let failure = last_task.filter(|run| run.status == "failure").map(|run| {
        let task = run.task_id.clone().unwrap_or_default();
        let output = on(&job.chronos.remote, async |cluster| Ok(excerpt::read(cluster, &task).await)).unwrap_or_default();
        FailedTask { task, message: Some(run.message.clone()), output }
    });
    if as_json {
        return output::json(
            &json!({ "name": job.name, "state": state.state, "reasons": reasons(&state), "failure": failure }),
        );
    }
    output::line(summary(&state) + &excerpt::of_failure(failure.as_ref()))
}
