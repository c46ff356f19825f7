//! The REST API, served below both `/scheduler` and `/v1/scheduler`.

mod access;
mod preview;
mod stats;
pub(crate) mod ui;
mod views;
pub(crate) mod workloads;

use libprocess::http::Response;
use mesos_driver::{
    access::{Caller, Denied},
    json,
};
use mesos_framework::{
    Step,
    http::Call,
    plan::{IF_PLAN, OUTDATED_STATUS},
};
use serde::Deserialize;
use serde_json::{Value, json};

use self::access::View;
use crate::{
    DUE_HEADER, SKIPPED_HEADER,
    definition::Counters,
    history::Outcome,
    job::{Job, name_of_task},
    jobs::Jobs,
    time,
};

/// The Chronos release whose API this is.
const API_VERSION: &str = "3.0.2";
const MAX_ARGUMENT_BYTES: usize = 1024;

#[derive(Debug, thiserror::Error)]
enum Error {
    #[error(transparent)]
    Input(#[from] json::Error),
    #[error("Job '{0}' not found")]
    UnknownJob(String),
    #[error("Task '{0}' is not active")]
    UnknownTask(String),
    #[error("{0}")]
    Invalid(&'static str),
    #[error("there is no endpoint {0}")]
    NoRoute(String),
    #[error("{0}")]
    Forbidden(String),
    #[error("Job '{0}' was changed meanwhile; review it, and save again")]
    Changed(String),
    #[error("the change now has other effects than its plan; get the plan again")]
    Outdated,
}

impl From<Denied> for Error {
    fn from(denied: Denied) -> Error {
        Error::Forbidden(denied.to_string())
    }
}

pub(crate) fn respond(jobs: &mut Jobs, call: &Call<'_>, step: &mut Step) -> Response {
    let view = View::new(jobs, call, step);
    let result = match (call.method, call.path) {
        ("GET", ["v1", "scheduler", rest @ ..] | ["scheduler", rest @ ..]) => read(view, rest, call),
        (_, ["v1", "scheduler", rest @ ..] | ["scheduler", rest @ ..]) => write(jobs, rest, call, step),
        ("GET", ["metrics"]) => Ok(Response::json(&stats::metrics(view))),
        ("GET", ["leader"]) => read(view, call.path, call),
        _ => Err(no_route(call)),
    };
    result.unwrap_or_else(|error| {
        let (status, reason) = match error {
            Error::NoRoute(_) => (404, "Not Found"),
            Error::Forbidden(_) => (403, "Forbidden"),
            Error::Changed(_) => (409, "Conflict"),
            Error::Outdated => (OUTDATED_STATUS, "Precondition Failed"),
            // Clients expect 400 for an unknown job.
            _ => (400, "Bad Request"),
        };
        Response { status, ..Response::json(&json!({ "message": error.to_string(), "status": reason })) }
    })
}

fn no_route(call: &Call<'_>) -> Error {
    Error::NoRoute(format!("{} {}", call.request.method, call.request.path))
}

fn read(jobs: View<'_>, path: &[&str], call: &Call<'_>) -> Result<Response, Error> {
    let request = call.request;
    let body: Value = match *path {
        ["jobs"] => jobs.iter().map(|job| jobs.to_json(job)).collect(),
        ["jobs", "search"] => views::search(jobs, &json::from_value(&json!(request.query))?),
        ["jobs", "summary"] => json!({ "jobs": jobs.iter().map(|job| views::summary(jobs, job)).collect::<Value>() }),
        ["jobs", "overview"] => views::overview(jobs),
        ["job", name] => jobs.to_json(jobs.find(name)?),
        ["job", name, "history"] if name != "stat" || jobs.get("history").is_none() => {
            views::history(jobs, jobs.find(name)?)
        }
        ["job", "stat", name] => stats::of_job(jobs, jobs.find(name)?),
        ["stats", statistic] => stats::ranking(jobs, statistic).ok_or_else(|| no_route(call))?,
        ["graph", "dot"] => return Ok(Response::text(views::dot(jobs))),
        ["graph", "csv"] => return Ok(Response::text(views::csv(jobs))),
        ["ui", view @ ("jobs" | "timeline" | "graph")] => return Ok(ui::page(jobs, view, request)),
        ["ui", "job", name] => {
            let job = jobs.find(name)?;
            json!({ "definition": jobs.to_json(job), "version": preview::version(job) })
        }
        ["leader"] => json!({ "leader": call.leader }),
        ["info"] => json!({ "version": API_VERSION }),
        _ => return Err(no_route(call)),
    };
    Ok(Response::json(&body))
}

fn write(jobs: &mut Jobs, path: &[&str], call: &Call<'_>, step: &mut Step) -> Result<Response, Error> {
    let request = call.request;
    let mut response = Response { status: 204, ..Response::text("") };
    match (call.method, path) {
        ("POST" | "PUT", ["iso8601"]) => put(jobs, call, step, &json::parse(&request.body)?)?,
        ("POST" | "PUT", ["dependency"]) => {
            let document = json::parse(&request.body)?;
            if document["parents"][0].is_null() {
                return Err(json::Error::at("/parents", "expected an array with at least one job name").into());
            }
            put(jobs, call, step, &document)?;
        }
        ("POST", ["plan"]) => response = Response::json(&preview::of(jobs, call, step)?),
        ("PUT", ["job", name]) => {
            let skipped = run_now(jobs, call, step, name, call.query("arguments").unwrap_or_default())?;
            response.headers.insert(DUE_HEADER.to_owned(), time::iso(time::now(step)));
            response.headers.extend(skipped.map(|reason| (SKIPPED_HEADER.to_owned(), reason.to_owned())));
        }
        ("PUT", ["job", "success", name]) => {
            View::new(jobs, call, step).find_to_change(name)?;
            jobs.change(name, step, |job, change| job.succeed(change.now));
            response = Response::text(format!("marked job {name} as successful: true"));
        }
        ("DELETE", ["job", name]) => {
            View::new(jobs, call, step).find_to_change(name)?;
            jobs.delete(name, step);
        }
        ("DELETE", ["task", "kill", name]) => {
            View::new(jobs, call, step).find_to_change(name)?;
            jobs.change(name, step, Job::kill);
        }
        ("PUT", ["task", id]) => report_result(jobs, call, step, id, &json::from_slice(&request.body)?)?,
        ("POST", ["job", name, "task", id, "progress"]) => {
            report_progress(jobs, call, step, name, id, &json::from_slice(&request.body)?)?
        }
        _ => return Err(no_route(call)),
    }
    Ok(response)
}

fn put(jobs: &mut Jobs, call: &Call<'_>, step: &mut Step, document: &Value) -> Result<(), Error> {
    let definition = View::new(jobs, call, step).admit(document)?;
    if let Some(expected) = call.query("ifVersion")
        && jobs.get(&definition.name).is_none_or(|job| preview::version(job) != expected)
    {
        return Err(Error::Changed(definition.name));
    }
    if call.query(IF_PLAN).is_some() && preview::of(jobs, call, step)?.effects.check(call.request).is_err() {
        return Err(Error::Outdated);
    }
    jobs.check_share(&definition, call.approver)?;
    let name = definition.name.clone();
    jobs.put(definition, Counters::read(document)?, step)?;
    jobs.change(&name, step, |job, _| job.state.author = Caller::of(call.request).name().map(str::to_owned));
    Ok(())
}

fn run_now(
    jobs: &mut Jobs,
    call: &Call<'_>,
    step: &mut Step,
    name: &str,
    arguments: &str,
) -> Result<Option<&'static str>, Error> {
    if View::new(jobs, call, step).find_to_change(name)?.definition.disabled {
        return Err(Error::Invalid("the job is disabled; enable it with `mesos restart NAME`, or set \"disabled\": false"));
    }
    if arguments.len() > MAX_ARGUMENT_BYTES || arguments.contains(char::is_control) {
        return Err(Error::Invalid("arguments must be one line of at most 1,024 bytes"));
    }
    Ok(jobs.change(name, step, |job, change| job.run_now(arguments, change)).flatten())
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct TaskResult {
    status_code: i64,
}

fn report_result(jobs: &mut Jobs, call: &Call<'_>, step: &mut Step, id: &str, result: &TaskResult) -> Result<(), Error> {
    let job = View::new(jobs, call, step).find_to_change(name_of_task(id)).map_err(|error| match error {
        Error::UnknownJob(_) => Error::UnknownTask(id.to_owned()),
        other => other,
    })?;
    if !job.definition.is_async {
        return Err(Error::Invalid("only a job with \"async\": true takes a reported result"));
    }
    let outcome = if result.status_code == 0 { Outcome::Success } else { Outcome::Failure };
    let finished = jobs.change(name_of_task(id), step, |job, change| {
        let (index, _) = job.task_mut(id)?;
        job.finish(index, outcome, &format!("reported status code {}", result.status_code), change);
        Some(())
    });
    finished.flatten().ok_or_else(|| Error::UnknownTask(id.to_owned()))
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct Progress {
    num_additional_elements_processed: u64,
}

fn report_progress(
    jobs: &mut Jobs,
    call: &Call<'_>,
    step: &mut Step,
    name: &str,
    id: &str,
    progress: &Progress,
) -> Result<(), Error> {
    if !View::new(jobs, call, step).find_own(name)?.definition.data_processing_job_type {
        return Err(Error::Invalid("only a job with \"dataProcessingJobType\": true takes progress reports"));
    }
    let counted = jobs.change(name, step, |job, _| {
        let (_, task) = job.task_mut(id)?;
        task.elements = task.elements.saturating_add(progress.num_additional_elements_processed);
        Some(())
    });
    counted.flatten().ok_or_else(|| Error::UnknownTask(id.to_owned()))
}
