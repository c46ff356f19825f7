//! [`ScriptedRunner`]: a command as a script that takes virtual time, for the simulator.
//!
//! Steps are separated by `;` or line breaks: `echo TEXT`, `sleep DURATION` (`5secs`, or a bare number of seconds), `exit N`, `true`,
//! `false`, `trap` (from here on SIGTERM is ignored), `abort N` (ends by that signal). Any other step ends the script as a
//! shell ends that does not know a command: status 127, and a line on the error output. `cd`, `mkdir`, `export`, `set`,
//! `exec 2>&1` and lines that start with `if ` are skipped.
//!
//! For checks, `listen PORT [HTTP STATUS]` opens a port and `close PORT` closes it. A check's command is a script too: its
//! `test NAME` exits with 1 unless the task has run `touch NAME`, and no `rm NAME` since.

use std::{
    collections::{BTreeMap, BTreeSet},
    io,
    net::SocketAddr,
    os::unix::process::ExitStatusExt,
    process::ExitStatus,
    sync::Arc,
    time::Duration,
};

use libprocess::{Node, Reply};
use mesos_protocol::units::parse_duration;
use parking_lot::Mutex;

use super::{Boxed, Runner, Started, TaskCommand};

/// Receives a script's output: the sandbox file name and the bytes.
pub type Write = Arc<dyn Fn(&str, &[u8]) + Send + Sync>;

/// Follows scripts, on the clock of a node.
pub struct ScriptedRunner {
    node: Node,
    write: Write,
    running: Arc<Mutex<Running>>,
}

#[derive(Default)]
struct Running {
    /// Receives the wait status; `None` when no script is running.
    ended: Option<Reply<i32>>,
    ignores_terminate: bool,
    files: BTreeSet<String>,
    /// The HTTP status of each open port.
    ports: BTreeMap<u16, u16>,
}

impl Running {
    /// Ends the script with a status, as `wait` gives it.
    fn end(&mut self, status: i32) {
        if let Some(ended) = self.ended.take() {
            ended.send(status);
        }
    }
}

impl ScriptedRunner {
    /// On this node's clock.
    pub fn new(node: Node, write: Write) -> ScriptedRunner {
        ScriptedRunner { node, write, running: Arc::default() }
    }
}

/// One step of a script.
#[derive(Clone, Debug, PartialEq, Eq)]
enum Step {
    Echo(String),
    Sleep(Duration),
    Trap,
    Listen(u16, u16),
    Close(u16),
    Touch(String),
    Remove(String),
    Test(String),
    /// Ends with this status, as `wait` gives it.
    End(i32),
    Unknown(String),
}

fn parse(script: &str) -> Vec<Step> {
    let step = |text: &str| -> Step {
        let text = text.strip_prefix("exec ").unwrap_or(text);
        let (word, rest) = text.split_once(' ').unwrap_or((text, ""));
        let rest = rest.trim();
        let seconds = || rest.parse().ok().map(Duration::from_secs);
        let known = match word {
            "echo" => Some(Step::Echo(format!("{rest}\n"))),
            "sleep" => seconds().or_else(|| parse_duration(rest).ok()).map(Step::Sleep),
            "exit" => rest.parse::<u8>().ok().map(|code| Step::End(i32::from(code) << 8)),
            "abort" => {
                rest.parse::<u8>().ok().filter(|signal| (1..65).contains(signal)).map(|signal| Step::End(signal.into()))
            }
            "true" => Some(Step::Sleep(Duration::ZERO)),
            "false" => Some(Step::End(1 << 8)),
            "trap" => Some(Step::Trap),
            "listen" => {
                let (port, status) = rest.split_once(' ').unwrap_or((rest, "200"));
                port.parse().ok().zip(status.parse().ok()).map(|(port, status)| Step::Listen(port, status))
            }
            "close" => rest.parse().ok().map(Step::Close),
            "touch" => Some(Step::Touch(rest.to_owned())),
            "rm" => Some(Step::Remove(rest.to_owned())),
            "test" => Some(Step::Test(rest.to_owned())),
            _ => None,
        };
        known.unwrap_or_else(|| Step::Unknown(word.to_owned()))
    };
    let has_effect = |text: &&str| {
        !text.is_empty() && !["cd ", "mkdir ", "export ", "set ", "exec 2>"].iter().any(|start| text.starts_with(start))
    };
    let lines = script.lines().filter(|line| !line.starts_with("if "));
    lines.flat_map(|line| line.split(';')).map(str::trim).filter(has_effect).map(step).collect()
}

impl Runner for ScriptedRunner {
    fn start(&self, task: TaskCommand) -> Boxed<Result<Started, String>> {
        let Some(script) = task.command.value else {
            return Box::pin(async { Err("the task's command has no value; write a script".to_owned()) });
        };
        let (reply, answer) = Reply::pair();
        *self.running.lock() = Running { ended: Some(reply), ..Running::default() };
        self.node.spawn_future(follow(parse(&script), self.node.clone(), self.write.clone(), self.running.clone()));
        let ended = Box::pin(async move {
            let status = answer.await.map_err(|error| error.to_string())?;
            Ok(ExitStatus::from_raw(status))
        });
        Box::pin(async move { Ok(Started { pid: None, ended }) })
    }

    fn terminate(&self) -> Boxed<()> {
        let mut running = self.running.lock();
        if !running.ignores_terminate {
            running.end(15);
        }
        Box::pin(async {})
    }

    fn kill(&self) -> Boxed<()> {
        self.running.lock().end(9);
        Box::pin(async {})
    }

    fn check_command(&self, check: TaskCommand) -> Boxed<io::Result<ExitStatus>> {
        let (reply, answer) = Reply::pair();
        let running = Running { ended: Some(reply), files: self.running.lock().files.clone(), ..Running::default() };
        let steps = parse(&check.command.value.unwrap_or_default());
        let script = follow(steps, self.node.clone(), Arc::new(|_: &str, _: &[u8]| ()), Arc::new(Mutex::new(running)));
        Box::pin(async move {
            script.await;
            answer.await.map(ExitStatus::from_raw).map_err(io::Error::other)
        })
    }

    fn check_http(&self, _scheme: &str, address: SocketAddr, _path: &str, _timeout: Duration) -> Boxed<io::Result<u16>> {
        let status = self.running.lock().ports.get(&address.port()).copied();
        Box::pin(async move { status.ok_or_else(|| io::ErrorKind::ConnectionRefused.into()) })
    }

    fn check_tcp(&self, address: SocketAddr, timeout: Duration) -> Boxed<io::Result<()>> {
        let status = self.check_http("http", address, "/", timeout);
        Box::pin(async move { status.await.map(drop) })
    }

    fn tidy(&self) -> Boxed<()> {
        Box::pin(async {})
    }
}

async fn follow(steps: Vec<Step>, node: Node, write: Write, running: Arc<Mutex<Running>>) {
    for step in steps {
        if running.lock().ended.is_none() {
            return;
        }
        match step {
            Step::Echo(text) => write("stdout", text.as_bytes()),
            Step::Sleep(time) => node.sleep(time).await,
            Step::Trap => running.lock().ignores_terminate = true,
            Step::Listen(port, status) => drop(running.lock().ports.insert(port, status)),
            Step::Close(port) => drop(running.lock().ports.remove(&port)),
            Step::Touch(name) => drop(running.lock().files.insert(name)),
            Step::Remove(name) => drop(running.lock().files.remove(&name)),
            Step::Test(name) if running.lock().files.contains(&name) => {}
            Step::Test(_) => return running.lock().end(1 << 8),
            Step::End(status) => return running.lock().end(status),
            Step::Unknown(word) => {
                write("stderr", format!("sh: 1: {word}: not found\n").as_bytes());
                return running.lock().end(127 << 8);
            }
        }
    }
    running.lock().end(0);
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn scripts_are_read_step_by_step() {
        let steps = parse("echo hi  there; exec sleep 5; sleep 20ms; trap; exit 3");
        let sleep = |millis| Step::Sleep(Duration::from_millis(millis));
        let echo = Step::Echo("hi  there\n".into());
        assert_eq!(steps, [echo, sleep(5000), sleep(20), Step::Trap, Step::End(3 << 8)]);
        assert_eq!(parse("nonsense 3"), [Step::Unknown("nonsense".into())]);
        assert_eq!(parse("sleep long"), [Step::Unknown("sleep".into())]);
        assert_eq!(parse("abort 9;"), [Step::End(9)]);
    }
}
