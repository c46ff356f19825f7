//! The clusters that tests start: one master, a group of masters, or `mesos local`.

use std::process::Command;

use crate::{Ended, Program, TIMEOUT, Testbed, ports};

/// A Raft group on loopback.
#[derive(Debug)]
pub struct Masters {
    /// The processes.
    pub programs: Vec<Program>,
    /// Each as `host:port`.
    pub addresses: Vec<String>,
    /// The value for `--master`.
    pub list: String,
}

impl Testbed {
    /// Starts `mesos` with the cluster key in the file `key`.
    pub fn start_with_key(&self, words: &[&str]) -> Program {
        let mut command = self.command(words);
        command.env("MESOS_CLUSTER_KEY", self.path("key"));
        self.launch(command)
    }

    /// Starts a master or agent with that key. Its work directory is named after its port.
    pub fn daemon(&self, port: u16, words: &[&str]) -> Program {
        let work_dir = format!("--work_dir={}", self.path(&port.to_string()).display());
        self.start_with_key(&[words, &[&format!("--port={port}"), &work_dir]].concat())
    }

    /// Starts a master on each port as a [`daemon`](Testbed::daemon), and waits until all listen.
    pub fn masters(&self, ports: impl IntoIterator<Item = u16>, flags: &[&str]) -> Masters {
        let ports = Vec::from_iter(ports);
        let addresses = Vec::from_iter(ports.iter().map(|port| format!("127.0.0.1:{port}")));
        let list = addresses.join(",");
        let words = [&["master", "--cluster-key=key", "--masters", &list], flags].concat();
        let mut programs = Vec::from_iter(ports.iter().map(|port| self.daemon(*port, &words)));
        for master in &mut programs {
            master.wait_for("master at", TIMEOUT);
        }
        Masters { programs, addresses, list }
    }

    /// Starts one master with these flags on a free port, and returns it with its address when it listens.
    pub fn master_with(&self, flags: &[&str]) -> (Program, String) {
        let port = ports::free().to_string();
        let mut master = self.start(&[&["master", "--port", &port], flags].concat());
        master.wait_for("master at", TIMEOUT);
        (master, format!("127.0.0.1:{port}"))
    }
}

/// `mesos local`, and commands that use it.
#[derive(Debug)]
pub struct Local {
    /// The cluster's process.
    pub program: Program,
    /// The master's address.
    pub master: String,
    /// Its directory.
    pub testbed: Testbed,
}

impl Local {
    /// Returns when all agents are registered.
    pub fn start(agents: usize, flags: &[&str]) -> Local {
        let testbed = Testbed::default();
        let (program, master) = testbed.local(agents, flags);
        Local { program, master, testbed }
    }

    /// `mesos` with the words of `line`.
    pub fn command(&self, line: &str) -> Command {
        let mut command = self.testbed.command(&Vec::from_iter(line.split(' ')));
        command.env("MESOS_MASTER", &self.master);
        command
    }

    /// Starts that command.
    pub fn start_command(&self, line: &str) -> Program {
        self.testbed.launch(self.command(line))
    }

    /// Runs that command, and returns its stdout.
    ///
    /// # Panics
    /// If it exits with another status, or its output lacks one of the texts.
    #[track_caller]
    pub fn expect(&self, line: &str, status: i32, texts: &[&str]) -> String {
        let ended: Ended = self.start_command(line).wait(TIMEOUT);
        let output = format!("{}{}", ended.stdout, ended.stderr);
        assert!(ended.status == status && texts.iter().all(|text| output.contains(text)), "{line}: {texts:?} in {ended:?}");
        ended.stdout
    }
}
