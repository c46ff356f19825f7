//! `/master/terminal`: the web UI's terminal into a task.
//!
//! The master runs the same session on the agent as `mesos exec -it`, in the caller's name, so the agent decides who may
//! enter. The response has one JSON line for each state of the screen, and closing it ends the session. The line `{}` is a
//! heartbeat.

mod screen;

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use futures_util::FutureExt;
use futures_util::future::{Either, select};
use libprocess::Node;
use libprocess::http::{Reader, Request, Response, Writer, pipe};
use libprocess::wire::address::escape;
use mesos_access::acl::Action;
use mesos_access::security::audit;
use mesos_access::{Approver, Caller};
use mesos_http::session;
use mesos_protocol::container::TtyInfo;
use mesos_protocol::ids::ContainerId;
use mesos_protocol::task::CommandInfo;
use mesos_v1::agent::ProcessIo;
use mesos_v1::{pb, record_io};
use parking_lot::Mutex;
use serde::Deserialize;
use serde_json::{Value, json};

use super::{Services, agent_proxy, body, ui};
use screen::{Screen, Size};

pub(super) const OPEN: &str = "/master/terminal";
pub(super) const INPUT: &str = "/master/terminal/input";

const TERMINALS_MAX: usize = 64;
const TERMINALS_PER_CALLER_MAX: usize = 16;
const RECORD_MAX: usize = 1 << 20;
const TIMEOUT: Duration = Duration::from_secs(20);
/// Proxies close a silent response: nginx by default after 60 s.
const HEARTBEAT_INTERVAL: Duration = Duration::from_secs(5);

/// Together they limit the rate of output. A faster command waits.
const FRAME_BYTES: usize = 16 << 10;
const FRAME_INTERVAL: Duration = Duration::from_millis(20);

/// The open terminals. Clones share their state.
#[derive(Clone, Default)]
pub(super) struct Terminals {
    open: Arc<Mutex<BTreeMap<String, Terminal>>>,
    /// Held while output is interpreted, so that all terminals together take one thread at most.
    emulating: Arc<futures_util::lock::Mutex<()>>,
}

#[derive(Clone)]
struct Terminal {
    caller: Caller,
    agent: SocketAddr,
    container: ContainerId,
    size: Size,
}

/// Removes its terminal when it is dropped.
struct Registration {
    terminals: Terminals,
    id: String,
}

impl Drop for Registration {
    fn drop(&mut self) {
        self.terminals.open.lock().remove(&self.id);
    }
}

impl Terminals {
    fn register(&self, id: String, terminal: Terminal) -> Result<Registration, Response> {
        let mut open = self.open.lock();
        let of_caller = open.values().filter(|other| other.caller == terminal.caller).count();
        if open.len() >= TERMINALS_MAX || of_caller >= TERMINALS_PER_CALLER_MAX {
            return Err(Response::error(503, "too many terminals are open; close one, or use `mesos exec`"));
        }
        open.insert(id.clone(), terminal);
        Ok(Registration { terminals: self.clone(), id })
    }
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Open {
    framework_id: String,
    task_id: String,
    command: Vec<String>,
    size: Size,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Input {
    id: String,
    #[serde(default)]
    text: String,
    size: Size,
}

pub(super) async fn open(services: Services, request: Request) -> Result<Response, Response> {
    let Open { framework_id, task_id, command, size } = crate::access::body(&request)?;
    let Some((program, arguments)) = command.split_first() else {
        return Err(Response::error(400, "the command is empty; name a shell such as sh"));
    };
    let node = services.node.clone();
    let (agent, parent) = locate(&services, &request, &framework_id, &task_id).await?;
    let id = format!("terminal-{:016x}", node.random().bits());
    let container = parent.child(&id).map_err(mesos_http::invalid)?;
    let command = CommandInfo::program(program, arguments).env("TERM", "xterm-256color");
    let launch = session::launch(&container, &command, Some(TtyInfo { window: Some(size.window()) }));
    let registration = services.terminals.register(id, Terminal { caller: Caller::of(&request), agent, container, size })?;

    let launched = accepted(agent, node.fetch_stream(agent, Caller::relay(&request, launch), TIMEOUT).await)?;
    let output =
        launched.stream.ok_or_else(|| Response::error(502, "the agent sent no output stream; check its version"))?;
    audit(&request, "opening a terminal", &task_id);
    let (writer, reader) = pipe();
    services.node.spawn_future(async move {
        let failure =
            match select(pin!(show(&node, &registration, size, &output, &writer)), pin!(writer.reader_closed())).await {
                Either::Left((outcome, _)) => outcome.err(),
                Either::Right(_) => None,
            };
        drop(output);
        if let Some(why) = failure {
            // The failure may be that the client is gone.
            let _ = write_line(&node, &writer, json!({ "error": why })).await;
        }
        writer.close();
    });
    let mut response = Response::stream("application/x-ndjson", reader);
    response.headers.insert("x-accel-buffering".into(), "no".into());
    Ok(response)
}

/// The agent and the container of a running task.
async fn locate(
    Services { node, enforcing_agents, .. }: &Services,
    caller: &Request,
    framework: &str,
    id: &str,
) -> Result<(SocketAddr, ContainerId), Response> {
    let approver = Approver::of(node, caller);
    let not_running = || Response::error(409, "the task is not running; choose one that is");
    let framework = escape(framework).to_string();
    let tasks = ui::read(node, caller, &format!("/master/tasks?framework_id={framework}&task_id={}", escape(id))).await?;
    let Some(task) = ui::list(&tasks["tasks"]).find(|task| task["state"] == "TASK_RUNNING") else {
        if tasks["tasks"][0].is_null() {
            approver.check_all(Action::LaunchNestedContainerSessionsAsUser)?;
        }
        return Err(not_running());
    };
    let agent = task["agent_address"].as_str().and_then(|address| address.parse().ok()).ok_or_else(not_running)?;
    if !enforcing_agents.contains(agent, node.clock().now()) {
        return Err(Response::error(
            409,
            "the task's agent does not enforce the access policy; upgrade it, or use `mesos exec`",
        ));
    }
    let agent_id = escape(task["slave_id"].as_str().unwrap_or("")).to_string();
    // For a caller over HTTP, a command task's executor id is empty, as in Mesos.
    let executor = task["executor_id"].as_str().filter(|executor| !executor.is_empty()).unwrap_or(id);
    let executor = escape(executor).to_string();
    let path = format!("{}/{agent_id}/containers?framework_id={framework}&executor_id={executor}", agent_proxy::PATH);
    let containers = ui::read(node, caller, &path).await?;
    let executor = ContainerId::new(containers[0]["container_id"].as_str().unwrap_or("")).map_err(|_| not_running())?;
    Ok((agent, session::task_container(task, executor)))
}

pub(super) async fn input(Services { node, terminals, .. }: Services, request: Request) -> Result<Response, Response> {
    let Input { id, text, size } = crate::access::body(&request)?;
    let Terminal { agent, container, .. } = match terminals.open.lock().get_mut(&id) {
        Some(terminal) if terminal.caller == Caller::of(&request) => {
            terminal.size = size;
            terminal.clone()
        }
        _ => return Err(Response::error(404, "you have no such terminal; connect again")),
    };
    let mut batch = vec![session::resize(Some(size.window()))];
    if !text.is_empty() {
        batch.push(session::stdin(text.as_bytes()));
    }
    accepted(agent, node.fetch(agent, Caller::relay(&request, session::input(&container, batch)), TIMEOUT).await)?;
    Ok(mesos_http::empty(200))
}

fn accepted(agent: SocketAddr, outcome: Result<Response, libprocess::AskError>) -> Result<Response, Response> {
    match outcome {
        Ok(response) if response.is_success() => Ok(response),
        Ok(refusal) => Err(super::as_text(&refusal)),
        Err(error) => Err(Response::error(502, &format!("the agent at {agent} did not respond: {error}"))),
    }
}

/// Sends the terminal's id, and then its screens until the output ends.
async fn show(node: &Node, registration: &Registration, size: Size, output: &Reader, writer: &Writer) -> Result<(), String> {
    let Registration { terminals, id } = registration;
    write_line(node, writer, json!({ "id": id })).await?;
    let mut screen = Screen::new(size);
    let mut records = record_io::Decoder::new(RECORD_MAX);
    while let Some(bytes) = with_heartbeats(node, writer, read_output(output, &mut records)).await? {
        for part in bytes.chunks(FRAME_BYTES).map(<[u8]>::to_vec) {
            let size = terminals.open.lock().get(id).map_or(size, |terminal| terminal.size);
            let turn = terminals.emulating.clone().lock_owned().await;
            let emulate = move || {
                screen.process(size, &part);
                let frame = screen.to_json();
                drop(turn);
                (screen, frame)
            };
            let (updated, frame) =
                node.offload(emulate).await.map_err(|error| format!("cannot show the output: {error}"))?;
            screen = updated;
            write_line(node, writer, frame).await?;
            node.sleep(FRAME_INTERVAL).await;
        }
    }
    Ok(())
}

/// Sends heartbeats until `work` completes.
async fn with_heartbeats<T>(
    node: &Node,
    writer: &Writer,
    work: impl Future<Output = Result<T, String>>,
) -> Result<T, String> {
    let mut work = pin!(work);
    loop {
        if let Either::Left((result, _)) = select(work.as_mut(), pin!(node.sleep(HEARTBEAT_INTERVAL))).await {
            return result;
        }
        write_line(node, writer, json!({})).await?;
    }
}

/// Waits for output, and adds what else has arrived. Returns `None` at its end.
async fn read_output(output: &Reader, records: &mut record_io::Decoder) -> Result<Option<Vec<u8>>, String> {
    fn lost(why: impl std::fmt::Display) -> String {
        format!("lost the session: {why}")
    }
    let mut bytes = Vec::new();
    // The agent's own heartbeats have no output.
    while bytes.is_empty() {
        let Some(mut chunk) = output.read().await.map_err(lost)? else { return Ok(None) };
        while chunk.len() < FRAME_BYTES
            && let Some(Ok(Some(more))) = output.read().now_or_never()
        {
            chunk.extend(more);
        }
        records.push(&chunk);
        while let Some(record) = records.next_record().map_err(lost)? {
            bytes.extend(pb::decode::<ProcessIo>(record).map_err(lost)?.data.and_then(|data| data.data).unwrap_or_default());
        }
    }
    Ok(Some(bytes))
}

async fn write_line(node: &Node, writer: &Writer, line: Value) -> Result<(), String> {
    body::write(node, writer, format!("{line}\n").as_bytes()).await.map_err(|error| error.to_string())
}

#[cfg(test)]
mod tests {
    use futures_util::future::join3;
    use libprocess::testing::{seeds, simulate};
    use libprocess::time::secs;
    use mesos_v1::Encoding;

    use super::*;

    #[test]
    fn silent_terminal_sends_heartbeats() {
        simulate(seeds(1), async |sim| {
            let node = sim.node("10.0.0.1:5050").start().await;
            let registration = Registration { terminals: Terminals::default(), id: "silent".to_owned() };
            let (from_agent, output) = pipe();
            let (writer, response) = pipe();
            let agent = async {
                // As with --http_heartbeat_interval=2secs.
                for _ in 0..100 {
                    node.sleep(secs(2)).await;
                    from_agent.write(mesos_http::record(Encoding::Protobuf, &ProcessIo::default())).await.unwrap();
                }
                from_agent.write(mesos_http::record(Encoding::Protobuf, &session::stdin(b"awake"))).await.unwrap();
                from_agent.close();
            };
            let master = async {
                show(&node, &registration, Size::try_from((24, 80)).unwrap(), &output, &writer).await.unwrap();
                writer.close();
            };
            let proxy = async {
                let mut received = Vec::new();
                let mut last_read = node.clock().now();
                while let Some(chunk) = response.read().await.unwrap() {
                    assert!(node.clock().now() - last_read < secs(10), "a proxy would have closed the response");
                    last_read = node.clock().now();
                    received.extend(chunk);
                }
                String::from_utf8(received).unwrap()
            };
            let ((), (), received) = join3(agent, master, proxy).await;
            let lines: Vec<&str> = received.lines().filter(|line| *line != "{}").collect();
            assert!(lines.len() == 2 && lines[0].contains("silent") && lines[1].contains("awake"), "{received}");
        });
    }
}
