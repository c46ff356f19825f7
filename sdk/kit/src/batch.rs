//! The items of a batch job as scripts.
//!
//! The job's command is a script for [`ScriptedRunner`], in which `$NAME` is replaced with the item's variable. So
//! `exit $MESOS_ARRAY_INDEX` works, and with the command `$MESOS_ARRAY_LINE` each line of input is a script. `cat NAME` as the
//! whole script runs the uploaded file of that name.

use std::{collections::BTreeMap, io, sync::Arc};

use libprocess::{Clock, Node};
use mesos_containerizer::ContainerConfig;
use mesos_executors::{
    batch::{
        Commands, Outcome,
        protocol::{Item, Upload},
    },
    runner::{Boxed, Runner, ScriptedRunner, TaskCommand, Write},
};
use mesos_protocol::task::CommandInfo;
use parking_lot::Mutex;

use crate::ledger::{ItemStart, Ledger};

pub(crate) struct ScriptedItems {
    node: Node,
    config: ContainerConfig,
    ledger: Ledger,
    write: Write,
    script: String,
    environment: BTreeMap<String, String>,
    uploads: BTreeMap<String, Vec<u8>>,
    runners: BTreeMap<u16, ScriptedRunner>,
}

impl ScriptedItems {
    pub(crate) fn new(node: Node, config: ContainerConfig, ledger: Ledger, write: Write) -> ScriptedItems {
        ScriptedItems {
            node,
            config,
            ledger,
            write,
            script: String::new(),
            environment: BTreeMap::new(),
            uploads: BTreeMap::new(),
            runners: BTreeMap::new(),
        }
    }

    fn script_for(&self, environment: &BTreeMap<String, String>) -> String {
        let uploaded = self.script.strip_prefix("cat ").and_then(|name| self.uploads.get(name));
        let mut script = uploaded.map_or(self.script.clone(), |bytes| String::from_utf8_lossy(bytes).into_owned());
        // In reverse, so that a name comes before its prefixes.
        for (name, value) in environment.iter().rev() {
            if script.contains('$') {
                script = script.replace(&format!("${name}"), value);
            }
        }
        script
    }
}

impl Commands for ScriptedItems {
    fn prepare(&mut self, command: &str, environment: Vec<(String, String)>) -> io::Result<()> {
        self.script = command.to_owned();
        self.environment = environment.into_iter().collect();
        Ok(())
    }

    fn write_file(&mut self, file: &Upload, _offset: u64, bytes: &[u8]) -> io::Result<()> {
        self.uploads.entry(file.name.clone()).or_default().extend_from_slice(bytes);
        Ok(())
    }

    fn start(&mut self, runner: u16, item: Item) -> Boxed<Outcome> {
        let mut environment = self.environment.clone();
        environment.extend(item.environment);
        let command = CommandInfo::shell(self.script_for(&environment));
        let entry = self.ledger.item_began(ItemStart {
            executor_id: self.config.executor_id.clone(),
            agent: self.config.agent,
            user: self.config.user.clone(),
            environment,
            at: self.node.clock().now(),
            ended: None,
        });
        let running = Running { ledger: self.ledger.clone(), entry, clock: self.node.clock() };

        let output = Arc::<Mutex<Vec<u8>>>::default();
        let (write, tail) = (self.write.clone(), output.clone());
        let write: Write = Arc::new(move |file, bytes| {
            output.lock().extend_from_slice(bytes);
            write(file, bytes);
        });
        let scripted = ScriptedRunner::new(self.node.clone(), write);
        let started = scripted.start(TaskCommand { command, environment: Vec::new(), sandbox: self.config.sandbox.path() });
        self.runners.insert(runner, scripted);
        Box::pin(async move {
            let _running = running;
            match async { started.await?.ended.await }.await {
                Ok(status) => Outcome::of(status, tail.lock().clone()),
                Err(cause) => Outcome::not_started(cause),
            }
        })
    }

    fn terminate(&mut self, runner: u16) {
        // A scripted runner acts before it returns its future.
        drop(self.runners.get(&runner).map(Runner::terminate));
    }

    fn kill(&mut self, runner: u16) {
        drop(self.runners.get(&runner).map(Runner::kill));
    }
}

/// Records the item's end, also if the machine ends first.
struct Running {
    ledger: Ledger,
    entry: usize,
    clock: Clock,
}

impl Drop for Running {
    fn drop(&mut self) {
        self.ledger.item_ended(self.entry, self.clock.now());
    }
}
