//! `mesos logs`, `mesos-cat` and `mesos-tail`: print or follow a file in a task's sandbox.

pub mod archive;
pub mod excerpt;
mod flags;
pub mod merged;
pub mod sink;

use std::{
    net::SocketAddr,
    sync::{Arc, mpsc},
    time::Duration,
};

use libprocess::{Node, Pid, http::Request, time::secs};
use serde_json::json;

use self::archive::{Archived, OwnAgent};
pub use self::flags::OutputFlags;
use crate::{
    failure::Failure,
    output::{self, GivenUp, Print, Printer, READER_GONE, Stream},
    remote::{ANSWER_MAX, Remote, RemoteFlags, escaped, replies::Task},
    tail::{self, Ended, Tail},
    workloads::Target,
};

/// Whose output.
#[derive(clap::Args, Clone, Debug)]
pub struct LogsArgs {
    #[command(flatten)]
    pub remote: RemoteFlags,
    /// A workload, an instance or a task.
    #[arg(value_name = "NAME")]
    pub task: String,
    /// The framework's id or name, needed if several frameworks have such a task.
    #[arg(long, value_name = "ID")]
    pub framework: Option<String>,
    #[command(flatten)]
    pub output: OutputFlags,
    /// Read the agents' log archive even if the sandbox still exists. It also has the output that rotation has dropped.
    #[arg(long, conflicts_with = "follow")]
    pub archived: bool,
}

#[derive(clap::Args, Debug)]
pub struct FileArgs {
    #[command(flatten)]
    pub remote: RemoteFlags,
    /// The framework's id or name, needed if several frameworks have such a task.
    #[arg(long, value_name = "ID")]
    framework: Option<String>,
    /// The task's id, a unique start of it, or its name.
    #[arg(long, value_name = "ID")]
    task: String,
    /// The file, relative to the task's sandbox.
    #[arg(long, value_name = "PATH", default_value = "stdout")]
    file: String,
}

pub async fn print(cluster: &Remote, args: &LogsArgs, as_json: bool) -> Result<(), Failure> {
    args.output.each_stream(as_json, async |stream| print_stream(cluster, args, stream, as_json).await).await
}

async fn print_stream(cluster: &Remote, args: &LogsArgs, stream: Stream, as_json: bool) -> Result<(), Failure> {
    let Some(task) = known(cluster, &args.task, args.framework.as_deref()).await? else {
        return forgotten(cluster, &args.task, args.framework.clone())
            .await?
            .ok_or_else(|| unknown(&args.task))?
            .print(cluster, stream.file(), args.output, as_json)
            .await;
    };
    if let Some(archived) = instead_of_sandbox(cluster, &task, args.archived).await? {
        return archived.print(cluster, stream.file(), args.output, as_json).await;
    }
    if args.archived {
        return Err(Failure::new(format!("no log archive has the task {}; see the agents' --log_archive", args.task)));
    }
    let file = locate(cluster, &task, stream.file()).await?;
    copy(cluster, &task, file, stream, args.output, as_json).await
}

/// The archived logs of a task that the master does not know.
pub async fn forgotten(cluster: &Remote, id: &str, framework: Option<String>) -> Result<Option<Archived>, Failure> {
    let mut query = vec![("task_id", id.to_owned())];
    query.extend(framework.map(|id| ("framework_id", id)));
    archive::find(cluster, &query, OwnAgent::Unknown).await
}

/// The archived logs of a task that the master knows, if they are `wanted` or its sandbox is out of reach.
async fn instead_of_sandbox(cluster: &Remote, task: &Task, wanted: bool) -> Result<Option<Archived>, Failure> {
    let query = [("task_id", &task.id), ("framework_id", &task.framework_id), ("agent_id", &task.agent_id)];
    let query = query.map(|(name, value)| (name, value.clone()));
    let Some(agent) = task.agent_address else {
        return archive::find(cluster, &query, OwnAgent::Unknown).await;
    };
    if wanted {
        return archive::find(cluster, &query, OwnAgent::At(agent)).await;
    }
    if !task.is_over() {
        return Ok(None);
    }
    let sandbox = tail::path(&task.framework_id, &task.executor_id, "");
    // Reading a directory fails, but with 404 only if it does not exist.
    let probe = Request::get(&format!("/files/read?path={}", escaped(&sandbox)));
    match cluster.node.fetch(agent, probe, ANSWER_MAX).await {
        Ok(response) if response.status == 404 => archive::find(cluster, &query, OwnAgent::At(agent)).await,
        Ok(_) => Ok(None),
        // The agent may only be restarting, and then has more than an incomplete archive.
        Err(_) => {
            let found = archive::find(cluster, &query, OwnAgent::Unreachable(agent)).await;
            Ok(found.ok().flatten().filter(Archived::is_complete))
        }
    }
}

/// `mesos-cat` and `mesos-tail`. Unlike a task's output, the file must already exist.
pub async fn print_file(cluster: &Remote, args: &FileArgs, follow: bool, as_json: bool) -> Result<(), Failure> {
    let flags = OutputFlags { follow, stdout: true, ..OutputFlags::default() };
    let Some(task) = Target::find(cluster, &args.task, args.framework.as_deref()).await?.task else {
        return forgotten(cluster, &args.task, args.framework.clone())
            .await?
            .ok_or_else(|| unknown(&args.task))?
            .print(cluster, &args.file, flags, as_json)
            .await;
    };
    if let Some(archived) = instead_of_sandbox(cluster, &task, false).await? {
        return archived.print(cluster, &args.file, flags, as_json).await;
    }
    let (agent, path) = locate(cluster, &task, &args.file).await?;
    cluster.get(agent, &format!("/files/read?path={}", escaped(&path))).await?;
    copy(cluster, &task, (agent, path), Stream::Out, flags, as_json).await
}

/// The agent and the virtual path of a task's file.
pub async fn locate(cluster: &Remote, task: &Task, file: &str) -> Result<(SocketAddr, String), Failure> {
    let id = &task.id;
    let agent = task
        .agent_address
        .ok_or_else(|| Failure::new(format!("the agent of {id} is gone, so its output is unavailable")))?;
    let path = |file: &str| tail::path(&task.framework_id, &task.executor_id, file);
    // Each task of a group has its own sandbox inside the executor's, even if the two have the same id.
    let own = path(&format!("tasks/{id}"));
    let in_group = cluster.get(agent, &format!("/files/browse?path={}", escaped(&own))).await.is_ok();
    Ok((agent, if in_group { format!("{own}/{file}") } else { path(file) }))
}

async fn copy(
    cluster: &Remote,
    task: &Task,
    (agent, path): (SocketAddr, String),
    stream: Stream,
    flags: OutputFlags,
    as_json: bool,
) -> Result<(), Failure> {
    // It tells the actors of simultaneous copies apart.
    let name = stream.file();
    let start = match flags.lines {
        Some(count) => mesos_framework::sandbox::File { node: &cluster.node, agent, path: &path }
            .start_of_last_lines(count)
            .await
            .map_err(|error| error.to_string())?,
        None => 0,
    };
    if as_json {
        return whole(cluster, agent, &path, start).await;
    }
    let node = &cluster.node;
    let printer = node
        .spawn::<Printer>(format!("print-{name}"), (flags.destination(stream), GivenUp::default()))
        .blocking()
        .await
        .map_err(Failure::new)?;
    let finished = (!flags.follow || task.is_over()).then_some(tail::SHORT_RETRY);
    let (ends, end) = mpsc::channel();
    let on_end: tail::OnEnd = Arc::new(move |how| drop(ends.send(how)));
    let tail =
        node.spawn::<Tail>(name.to_owned(), tail::Args { agent, path, start, printer: printer.clone(), finished, on_end });
    let tail = tail.await.map_err(Failure::new)?;
    let watched = tail.clone();
    // Detect a closed stdout even while the task is silent. The send may fail if the tail has exited.
    output::watch_reader(move || drop(watched.tell(tail::Message::ReaderGone)))?;
    if finished.is_none() {
        finish_with_task(cluster, task, name, &tail).await;
    }
    node.wait_for_exit(&tail).await;
    outcome(node, &printer, end.try_recv().unwrap_or(Ended::Complete)).await
}

/// Finds the task, preferring a running one, then the newest terminal one.
pub async fn find(cluster: &Remote, id: &str, framework: Option<&str>) -> Result<Task, Failure> {
    known(cluster, id, framework).await?.ok_or_else(|| unknown(id))
}

fn unknown(id: &str) -> Failure {
    Failure::new(format!("there is no task {id}; `mesos tasks --all` lists the known tasks"))
}

pub async fn known(cluster: &Remote, id: &str, framework: Option<&str>) -> Result<Option<Task>, Failure> {
    let (mut id, mut framework) = (id.to_owned(), framework.map(str::to_owned));
    cluster.resolve_task(&mut id, &mut framework).await?;
    let mut query = vec![("task_id", id.as_str())];
    query.extend(framework.as_deref().map(|id| ("framework_id", id)));
    let mut tasks = cluster.tasks(&query).await?;
    let running = tasks.iter().rposition(|task| !task.is_over());
    let at = running.or_else(|| tasks.len().checked_sub(1));
    Ok(at.map(|at| tasks.swap_remove(at)))
}

/// Watches the task, and tells the tail when nothing more can come. Ends early if the tail does.
async fn finish_with_task(cluster: &Remote, task: &Task, name: &str, tail: &Pid<tail::Message>) {
    while cluster.node.find::<tail::Message>(name).is_some() {
        cluster.node.sleep(secs(1)).await;
        // Errors are ignored: the output comes from the agent, also while there is no leader.
        if let Ok(Some(retry)) = has_ended(cluster, task).await
            && tail.tell(tail::Message::Finish(retry)).is_ok()
        {
            return;
        }
    }
}

/// If the task has ended, how long to wait for its agent.
async fn has_ended(cluster: &Remote, task: &Task) -> Result<Option<Duration>, Failure> {
    let query = [("task_id", task.id.as_str()), ("framework_id", task.framework_id.as_str())];
    let mut known = cluster.tasks(&query).await?;
    if known.is_empty() {
        // A new leader knows neither completed tasks nor those of agents that have yet to reregister.
        if cluster.recovering_agents().await?.contains(&task.agent_id) {
            return Ok(None);
        }
        known = cluster.tasks(&query).await?;
    }
    let state = known.last().and_then(|task| task.state.parse().ok());
    Ok(known.iter().all(|task| task.is_over()).then(|| state.map_or(tail::SHORT_RETRY, tail::retry_after)))
}

async fn outcome(node: &Node, printer: &Pid<Print>, how: Ended) -> Result<(), Failure> {
    let _ = printer.ask(Print::Flush, secs(3600)).await;
    node.stop(printer, secs(1)).await;
    match how {
        Ended::Complete => Ok(()),
        Ended::ReaderGone => Err(Failure::silent(READER_GONE)),
        Ended::Lost(why) => Err(Failure::new(why)),
    }
}

/// Prints the whole file as one JSON value.
async fn whole(cluster: &Remote, agent: SocketAddr, path: &str, mut offset: u64) -> Result<(), Failure> {
    let mut bytes = Vec::new();
    loop {
        let piece = cluster.get(agent, &tail::piece(path, offset)).await?;
        if piece.body.is_empty() {
            return output::json(&json!({ "path": path, "data": String::from_utf8_lossy(&bytes) }));
        }
        offset = tail::File::start_of(&piece, offset) + piece.body.len() as u64;
        bytes.extend(piece.body);
    }
}
