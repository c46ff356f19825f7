//! `mesos kubernetes`.

use std::collections::BTreeMap;

use clap::{Args, Subcommand};
use libprocess::{Node, os::blocking};
use mesos_client::{
    commands::{Commands, Run, Subcommands},
    failure::Failure,
    output,
    remote::RemoteFlags,
    rest::{Rest, typed},
    table::Table,
};
use mesos_daemon::{LogFlags, run_until_stopped};
use mesos_framework::Framework;
use serde::Deserialize;
use serde_json::{Value, json};

use crate::{Kubernetes, client::escape, host, namespaces::Mapping};

pub const COMMANDS: Commands = Commands { main: Some(Subcommands::of::<Main>()), ..Commands::NONE };

const DAEMON: &str = "kubernetes-node";

#[derive(Subcommand, Debug)]
enum Main {
    /// Map the namespaces of a Kubernetes cluster to roles and users.
    #[command(subcommand)]
    Kubernetes(Command),
}

#[derive(Subcommand, Debug)]
enum Command {
    /// List the namespaces that may run pods.
    Namespaces(BridgeFlags),
    /// Let a namespace run pods, or replace its mapping.
    #[command(after_help = "Examples:\n  mesos kubernetes map shop eng:web=1001,batch\n  \
        mesos kubernetes map logging ops:root:hostNetwork,hostPath=/var/log")]
    Map {
        /// The Kubernetes namespace.
        namespace: String,
        /// ROLE:USER[=UID],…[:GRANT,…]. The grants are hostNetwork, hostPath and hostPath=/DIRECTORY.
        mapping: String,
        #[command(flatten)]
        flags: BridgeFlags,
    },
    /// Remove a namespace's mapping. Its running pods stay.
    Unmap {
        /// The Kubernetes namespace.
        namespace: String,
        #[command(flatten)]
        flags: BridgeFlags,
    },
    /// Run the pod network and the DNS server of this host. The package `kubernetes` does that for you.
    Node {
        #[command(flatten)]
        flags: host::Flags,
        #[command(flatten)]
        log: LogFlags,
    },
}

#[derive(Args, Debug)]
struct BridgeFlags {
    /// The name of the Kubernetes cluster's stack or framework.
    #[arg(long, value_name = "NAME", default_value = "kubernetes", conflicts_with = "bridge")]
    name: String,
    /// The bridge's instances, separated by commas, or any one of them [default: ask the master].
    #[arg(long, value_name = "HOST:PORT")]
    bridge: Option<String>,
    #[command(flatten)]
    remote: RemoteFlags,
}

#[derive(Deserialize)]
struct Overview {
    namespaces: Vec<Mapping>,
}

impl BridgeFlags {
    fn call(&self, method: &'static str, path: &str, body: Option<&Value>) -> Result<Value, Failure> {
        let send = async |api: &Rest| api.call(method, path, body).await;
        Rest::with_flag(&self.name, "bridge", self.bridge.as_deref(), Kubernetes::DESCRIPTOR.port, &self.remote, send)
    }
}

impl Run for Main {
    fn run(self: Box<Self>, _shown: BTreeMap<String, String>, as_json: bool) -> Result<(), Failure> {
        let Main::Kubernetes(command) = *self;
        let path = |namespace: &str| format!("/v1/bridge/namespaces/{}", escape(namespace));
        match command {
            Command::Namespaces(flags) => list(&flags, as_json),
            Command::Map { namespace, mapping, flags } => {
                let reply = flags.call("PUT", &path(&namespace), Some(&json!({ "mapping": mapping })))?;
                if as_json { output::json(&reply) } else { output::line(format!("mapped {namespace} to {mapping}")) }
            }
            Command::Unmap { namespace, flags } => {
                let reply = flags.call("DELETE", &path(&namespace), None)?;
                if as_json { output::json(&reply) } else { output::line(format!("unmapped {namespace}")) }
            }
            Command::Node { flags, .. } => run_node(flags),
        }
    }

    fn daemon_log(&self) -> Option<(&LogFlags, &'static str)> {
        match self {
            Main::Kubernetes(Command::Node { log, .. }) => Some((log, DAEMON)),
            Main::Kubernetes(_) => None,
        }
    }
}

fn list(flags: &BridgeFlags, as_json: bool) -> Result<(), Failure> {
    let reply = flags.call("GET", "/v1/bridge", None)?;
    let mut table = Table::new(&["NAMESPACE", "ROLE", "USERS", "GRANTS"]);
    for mapping in typed::<Overview>(&reply)?.namespaces {
        let users = Vec::from_iter(mapping.users.iter().map(|user| match user.uid {
            Some(uid) if user.name != "root" => format!("{}={uid}", user.name),
            _ => user.name.clone(),
        }));
        table.row([mapping.name.clone(), mapping.role.to_string(), users.join(","), mapping.grants().join(",")]);
    }
    output::show(as_json, &reply, || table, "no namespace is mapped to your roles")
}

fn run_node(flags: host::Flags) -> Result<(), Failure> {
    mesos_client::signals::hold_back()?;
    let node = blocking::wait(Node::builder().minimal().start()).map_err(Failure::new)?;
    let top = blocking::wait(host::start(&node, flags))?;
    Ok(run_until_stopped(DAEMON, &node, &top)?)
}
