//! The REST API, served below both `/scheduler` and `/v1/scheduler`.

mod stats;
pub(crate) mod ui;
mod views;

use libprocess::http::{Request, Response};
use mesos_driver::json;
use serde::Deserialize;
use serde_json::{Value, json};

use crate::{
    SKIPPED_HEADER,
    history::Outcome,
    job::{Job, name_of_task},
    jobs::Jobs,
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
}

pub(crate) fn respond(jobs: &mut Jobs, request: &Request, leader: &str) -> Response {
    let path: Vec<&str> = request.path.split('/').filter(|segment| !segment.is_empty()).collect();
    let is_read = matches!(request.method.as_str(), "GET" | "HEAD");
    let result = match &path[..] {
        ["v1", "scheduler", rest @ ..] | ["scheduler", rest @ ..] if is_read => read(jobs, rest, request, leader),
        ["v1", "scheduler", rest @ ..] | ["scheduler", rest @ ..] => write(jobs, rest, request),
        ["metrics"] if is_read => Ok(Response::json(&stats::metrics(jobs))),
        ["leader"] if is_read => read(jobs, &path, request, leader),
        _ => Err(no_route(request)),
    };
    result.unwrap_or_else(|error| {
        // Clients expect 400 for an unknown job.
        let (status, reason) = if matches!(error, Error::NoRoute(_)) { (404, "Not Found") } else { (400, "Bad Request") };
        Response { status, ..Response::json(&json!({ "message": error.to_string(), "status": reason })) }
    })
}

fn no_route(request: &Request) -> Error {
    Error::NoRoute(format!("{} {}", request.method, request.path))
}

fn find<'a>(jobs: &'a Jobs, name: &str) -> Result<&'a Job, Error> {
    jobs.get(name).ok_or_else(|| Error::UnknownJob(name.to_owned()))
}

fn read(jobs: &Jobs, path: &[&str], request: &Request, leader: &str) -> Result<Response, Error> {
    let body: Value = match *path {
        ["jobs"] => jobs.iter().map(Job::to_json).collect(),
        ["jobs", "search"] => views::search(jobs, &json::from_value(&json!(request.query))?),
        ["jobs", "summary"] => json!({ "jobs": jobs.iter().map(views::summary).collect::<Value>() }),
        ["jobs", "overview"] => views::overview(jobs),
        ["job", name] => find(jobs, name)?.to_json(),
        ["job", name, "history"] if name != "stat" || jobs.get("history").is_none() => {
            views::history(jobs, find(jobs, name)?)
        }
        ["job", "stat", name] => stats::of_job(jobs, find(jobs, name)?),
        ["stats", statistic] => stats::ranking(jobs, statistic).ok_or_else(|| no_route(request))?,
        ["graph", "dot"] => return Ok(Response::text(views::dot(jobs))),
        ["graph", "csv"] => return Ok(Response::text(views::csv(jobs))),
        ["ui", view @ ("jobs" | "timeline" | "graph")] => return Ok(ui::page(jobs, view, request)),
        ["leader"] => json!({ "leader": leader }),
        ["info"] => json!({ "version": API_VERSION }),
        _ => return Err(no_route(request)),
    };
    Ok(Response::json(&body))
}

fn write(jobs: &mut Jobs, path: &[&str], request: &Request) -> Result<Response, Error> {
    let unknown = |name: &str| Error::UnknownJob(name.to_owned());
    let mut response = Response { status: 204, ..Response::text("") };
    match (request.method.as_str(), path) {
        ("POST" | "PUT", ["iso8601"]) => jobs.put(&json::parse(&request.body)?)?,
        ("POST" | "PUT", ["dependency"]) => {
            let document = json::parse(&request.body)?;
            if document["parents"][0].is_null() {
                return Err(json::Error::at("/parents", "expected an array with at least one job name").into());
            }
            jobs.put(&document)?;
        }
        ("PUT", ["job", name]) => {
            let skipped = run_now(jobs, name, request.query.get("arguments").map_or("", String::as_str))?;
            response.headers.extend(skipped.map(|reason| (SKIPPED_HEADER.to_owned(), reason.to_owned())));
        }
        ("PUT", ["job", "success", name]) => {
            jobs.change(name, |job, step| job.succeed(step.now)).ok_or_else(|| unknown(name))?;
            response = Response::text(format!("marked job {name} as successful: true"));
        }
        ("DELETE", ["job", name]) => jobs.delete(name).ok_or_else(|| unknown(name))?,
        ("DELETE", ["task", "kill", name]) => jobs.change(name, Job::kill).ok_or_else(|| unknown(name))?,
        ("PUT", ["task", id]) => report_result(jobs, id, &json::from_slice(&request.body)?)?,
        ("POST", ["job", name, "task", id, "progress"]) => {
            report_progress(jobs, name, id, &json::from_slice(&request.body)?)?
        }
        _ => return Err(no_route(request)),
    }
    Ok(response)
}

fn run_now(jobs: &mut Jobs, name: &str, arguments: &str) -> Result<Option<&'static str>, Error> {
    if find(jobs, name)?.definition.disabled {
        return Err(Error::Invalid("the job is disabled; set \"disabled\": false to run it"));
    }
    if arguments.len() > MAX_ARGUMENT_BYTES || arguments.contains(char::is_control) {
        return Err(Error::Invalid("arguments must be one line of at most 1,024 bytes"));
    }
    Ok(jobs.change(name, |job, step| job.run_now(arguments, step)).flatten())
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct TaskResult {
    status_code: i64,
}

fn report_result(jobs: &mut Jobs, id: &str, result: &TaskResult) -> Result<(), Error> {
    if jobs.get(name_of_task(id)).is_some_and(|job| !job.definition.is_async) {
        return Err(Error::Invalid("only a job with \"async\": true takes a reported result"));
    }
    let outcome = if result.status_code == 0 { Outcome::Success } else { Outcome::Failure };
    let finished = jobs.change(name_of_task(id), |job, step| {
        let (index, _) = job.task_mut(id)?;
        job.finish(index, outcome, &format!("reported status code {}", result.status_code), step);
        Some(())
    });
    finished.flatten().ok_or_else(|| Error::UnknownTask(id.to_owned()))
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct Progress {
    num_additional_elements_processed: u64,
}

fn report_progress(jobs: &mut Jobs, name: &str, id: &str, progress: &Progress) -> Result<(), Error> {
    if !find(jobs, name)?.definition.data_processing_job_type {
        return Err(Error::Invalid("only a job with \"dataProcessingJobType\": true takes progress reports"));
    }
    let counted = jobs.change(name, |job, _| {
        let (_, task) = job.task_mut(id)?;
        task.elements = task.elements.saturating_add(progress.num_additional_elements_processed);
        Some(())
    });
    counted.flatten().ok_or_else(|| Error::UnknownTask(id.to_owned()))
}
