//! `mesos service runs`.

use clap::Args;
use libprocess::time::secs;
use mesos_client::{
    failure::Failure,
    logs::excerpt,
    output,
    remote::escaped,
    rest::Wait,
    table::{Table, printable},
};
use mesos_protocol::units::display_duration;
use serde_json::json;

use super::client::{Client, SchedulerFlags};
use crate::model::{EndRequest, RunKind, RunRequest, RunView, Size, StartedRun};

#[derive(Args, Debug)]
pub(crate) struct RunsArgs {
    /// A stack, or STACK.SERVICE.
    name: String,
    /// Run this job of the service now, and wait for its result.
    #[arg(long, value_name = "JOB")]
    start: Option<String>,
    /// Do not wait.
    #[arg(long, short, requires = "start")]
    detach: bool,
    /// Stop the run with this id.
    #[arg(long, value_name = "ID", conflicts_with = "start")]
    cancel: Option<String>,
    #[command(flatten)]
    scheduler: SchedulerFlags,
}

pub(super) fn run(args: &RunsArgs, as_json: bool) -> Result<(), Failure> {
    let runs = Client::with(&args.scheduler, async |client| {
        let stack = escaped(args.name.split('.').next().unwrap_or_default());
        if let Some(job) = &args.start {
            return Ok(vec![run_job(client, args, job).await?]);
        }
        if let Some(id) = &args.cancel {
            let path = format!("stacks/{stack}/runs/{}/end", escaped(id));
            return Ok(vec![client.send_once("POST", &path, &EndRequest { exit_code: None }).await?]);
        }
        let mut runs: Vec<RunView> = client.list(&format!("stacks/{stack}/runs")).await?;
        if args.name.contains('.') {
            let (_, service, _) = client.find_service(&args.name).await?;
            runs.retain(|run| run.service == service.name);
        }
        Ok(runs)
    })?;
    output::show(as_json, &json!(runs), || table(&runs), "no runs of a hook release, a job or `mesos run --like`")
}

fn table(runs: &[RunView]) -> Table {
    let mut table = Table::new(&["ID", "REQUESTED", "SERVICE", "RUNS", ">REVISION", "BY", ">TOOK", "TASK", "RESULT"]);
    for run in runs.iter().cloned() {
        let what = match run.kind {
            RunKind::Release => "hook release".to_owned(),
            RunKind::Job => format!("job {}", run.job.unwrap_or_default()),
            RunKind::Command => "command".to_owned(),
        };
        let took = run.started.zip(run.ended).map(|(started, ended)| display_duration(secs(ended.saturating_sub(started))));
        table.row([
            run.id,
            jiff::Timestamp::from_second(run.requested.cast_signed()).unwrap_or_default().to_string(),
            run.service,
            what,
            run.revision.to_string(),
            run.author.unwrap_or_else(|| "-".to_owned()),
            took.map_or_else(|| "-".to_owned(), |took| took.to_string()),
            run.task.map_or_else(|| "-".to_owned(), |task| task.to_string()),
            run.failure.map(|why| format!("failed: {why}")).or(run.progress).unwrap_or("succeeded".to_owned()),
        ]);
    }
    table
}

pub(super) async fn start(client: &Client, name: &str, request: &RunRequest) -> Result<(String, StartedRun), Failure> {
    let (stack, service, None) = client.find_service(name).await? else {
        return Err(Failure::new(format!("{name}: expected a service; to enter one of its instances, use `mesos exec`")));
    };
    let started = client.send_once("POST", &format!("stacks/{stack}/services/{}/run", service.name), request).await?;
    Ok((stack, started))
}

async fn run_job(client: &Client, args: &RunsArgs, job: &str) -> Result<RunView, Failure> {
    let (stack, started) =
        start(client, &args.name, &RunRequest { job: Some(job.to_owned()), size: Size::default() }).await?;
    let mut run = RunView { progress: Some("waiting".to_owned()), ..started.run };
    let mut wait = Wait::new(&client.cluster().node, None);
    while let Some(progress) = &run.progress
        && !args.detach
    {
        wait.report("it goes on:", format!("the job {job} is {}", printable(progress))).await?;
        run = client.poll(&format!("stacks/{stack}/runs/{}", run.id)).await?;
    }
    match &run.failure {
        Some(why) => Err(failure_of(client, &stack, &run, &format!("the job {job} has failed: {why}")).await),
        None => Ok(run),
    }
}

pub(super) async fn failure_of(client: &Client, stack: &str, run: &RunView, why: &str) -> Failure {
    Failure::new(printable(why) + &output_of(client, stack, run).await)
}

/// The end of a run's output, as further lines of a message.
async fn output_of(client: &Client, stack: &str, run: &RunView) -> String {
    let task = client.get(&format!("stacks/{stack}/runs/{}/output", run.id)).await.unwrap_or(None);
    excerpt::of_failure(task.as_ref())
}

/// The output of a revision's hook `release`, unless that has succeeded since it last failed.
pub(super) async fn failed_release_output(client: &Client, stack: &str, revision: u64) -> Option<String> {
    let runs: Vec<RunView> = client.list(&format!("stacks/{stack}/runs")).await.ok()?;
    let last = runs.iter().rfind(|run| run.kind == RunKind::Release && run.revision == revision && run.ended.is_some())?;
    last.failure.as_ref()?;
    Some(output_of(client, stack, last).await)
}
