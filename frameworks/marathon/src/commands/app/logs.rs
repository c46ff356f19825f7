//! `mesos app logs`.

use mesos_client::{
    failure::Failure,
    logs::{self, LogsArgs, OutputFlags, excerpt, merged},
    remote::on,
    table::printable,
};

use super::{AppArgs, explain, last_failure, replies::AppState, views::summary};

/// The tasks that have started, oldest first; or else the last failed one.
fn tasks(state: &AppState) -> Vec<String> {
    let mut started: Vec<_> = state.tasks.iter().filter(|task| task.started_at.is_some()).collect();
    if started.is_empty() {
        return Vec::from_iter(state.failed_task());
    }
    started.sort_by_key(|task| &task.started_at);
    started.iter().map(|task| task.id.clone()).collect()
}

pub(super) fn print_newest(app: &AppArgs, output: OutputFlags, as_json: bool) -> Result<(), Failure> {
    let args = app.marathon.with(async |rest| {
        let state = explain(rest, &app.id).await?;
        if state.wanted == 0 && tasks(&state).is_empty() {
            return Err(Failure::new(format!("{0} is stopped; `mesos logs {0}` prints its last task", state.id)));
        }
        let task = tasks(&state).pop().ok_or_else(|| Failure::new(format!("no task has started\n{}", summary(&state))))?;
        // The newest task may not have crashed yet.
        if state.is_failing && !output.names_streams() && !as_json {
            let cause = printable(state.failure_message());
            eprintln!(
                "mesos: a task has failed: {cause}{}",
                excerpt::of_failure(last_failure(rest, &app.id).await.as_ref())
            );
        }
        Ok(LogsArgs { remote: app.marathon.cluster(rest).await?, task, framework: None, output, archived: false })
    })?;
    on(&args.remote, async |cluster| logs::print(cluster, &args, as_json).await)
}

pub(super) fn print_all(app: &AppArgs, output: OutputFlags, as_json: bool) -> Result<(), Failure> {
    app.marathon.with(async |rest| {
        let cluster = app.marathon.cluster(rest).await?.connect().await?;
        let current = async || Ok(tasks(&explain(rest, &app.id).await?).into_iter().map(|id| (id.clone(), id)).collect());
        let result = merged::print(&cluster, output.both_by_default(), as_json, current).await;
        cluster.close().await;
        result
    })
}
