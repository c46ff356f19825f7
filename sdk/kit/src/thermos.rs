//! The processes of a Thermos task as scripts.
//!
//! Each `cmdline` is a script for [`ScriptedRunner`]. A port that a running script has opened with `listen` answers every
//! request with its status, and with `ok` if that is 200. A shell health check passes if it passes beside any running script.
//! The ledger has one entry for the whole task.

use std::{
    io,
    net::{Ipv4Addr, SocketAddr},
    os::unix::process::ExitStatusExt,
    process::ExitStatus,
    sync::{Arc, OnceLock, Weak},
    time::Duration,
};

use libprocess::Node;
use mesos_executors::{
    runner::{Boxed, Runner, ScriptedRunner, Started, TaskCommand, Write},
    thermos::{Host, Logs, Method},
};
use parking_lot::Mutex;

use crate::{
    ledger::{Ledger, Start},
    machine::Ends,
};

pub(crate) struct ScriptedProcesses {
    node: Node,
    write: Write,
    ledger: Ledger,
    start: Start,
    entry: OnceLock<Ends>,
    /// A runner lives until the executor has seen its script end.
    runners: Mutex<Vec<Weak<ScriptedRunner>>>,
}

impl ScriptedProcesses {
    pub(crate) fn new(node: Node, write: Write, ledger: Ledger, start: Start) -> ScriptedProcesses {
        ScriptedProcesses { node, write, ledger, start, entry: OnceLock::new(), runners: Mutex::default() }
    }

    fn running(&self) -> Vec<Arc<ScriptedRunner>> {
        let mut runners = self.runners.lock();
        runners.retain(|runner| runner.strong_count() > 0);
        runners.iter().filter_map(Weak::upgrade).collect()
    }
}

impl Host for ScriptedProcesses {
    fn start(&self, command: TaskCommand, logs: Logs) -> Boxed<Result<Started, String>> {
        self.entry.get_or_init(|| Ends::begin(&self.ledger, &self.start, self.node.clock()));
        let write = self.write.clone();
        let write: Write = Arc::new(move |file, bytes| {
            if let Some(directory) = &logs.directory {
                write(&format!("{directory}/{file}"), bytes);
            }
            if logs.console {
                write(file, bytes);
            }
        });
        let runner = Arc::new(ScriptedRunner::new(self.node.clone(), write));
        self.runners.lock().push(Arc::downgrade(&runner));
        Box::pin(async move {
            let Started { pid, ended } = runner.start(command).await?;
            let ended = Box::pin(async move {
                let _runner = runner;
                ended.await
            });
            Ok(Started { pid, ended })
        })
    }

    fn terminate(&self) -> Boxed<()> {
        // A scripted runner acts before it returns its future.
        self.running().iter().for_each(|runner| drop(runner.terminate()));
        Box::pin(async {})
    }

    fn kill(&self) -> Boxed<()> {
        self.running().iter().for_each(|runner| drop(runner.kill()));
        Box::pin(async {})
    }

    fn has_processes(&self) -> Boxed<bool> {
        Box::pin(std::future::ready(!self.running().is_empty()))
    }

    fn check_command(&self, command: TaskCommand) -> Boxed<io::Result<ExitStatus>> {
        let checks: Vec<_> = self.running().iter().map(|runner| runner.check_command(command.clone())).collect();
        Box::pin(async move {
            let mut status = ExitStatus::from_raw(1 << 8);
            for check in checks {
                status = check.await?;
                if status.success() {
                    break;
                }
            }
            Ok(status)
        })
    }

    fn request(&self, _method: Method, port: u16, path: &str, timeout: Duration) -> Boxed<io::Result<(u16, String)>> {
        let address = SocketAddr::from((Ipv4Addr::LOCALHOST, port));
        let replies: Vec<_> =
            self.running().iter().map(|runner| runner.check_http("http", address, path, timeout)).collect();
        Box::pin(async move {
            for reply in replies {
                if let Ok(status) = reply.await {
                    return Ok((status, if status == 200 { "ok".into() } else { String::new() }));
                }
            }
            Err(io::ErrorKind::ConnectionRefused.into())
        })
    }

    fn log(&self, line: &str) {
        (self.write)("stderr", format!("thermos: {line}\n").as_bytes());
    }
}
