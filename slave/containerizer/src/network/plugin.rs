//! Runs CNI plug-ins. Must run on the reactor.

use std::{
    io,
    path::{Path, PathBuf},
    time::Duration,
};

use libprocess::os::process::Launch;
use mesos_os::{context, subprocess};
use mesos_protocol::{ids::ContainerId, units::display_duration};
use serde::{Deserialize, Serialize};
use serde_json::Value;
use tokio::sync::Mutex;

use crate::{isolator::refuse, prepare::DEFAULT_PATH};

const RESULT_MAX: u64 = 1 << 20;

/// Whether a plug-in has mapped a port. The first call of `portmap` creates iptables chains, and a concurrent one would fail.
static HAS_MAPPED_PORT: Mutex<bool> = Mutex::const_new(false);

/// One interface of a container.
#[derive(Serialize, Deserialize)]
pub(super) struct Attachment {
    pub(super) network: String,
    pub(super) interface: String,
    /// The complete configuration of each plug-in, in the order of ADD.
    pub(super) plugins: Vec<Value>,
}

pub(super) struct Runner<'a> {
    pub(super) container: &'a ContainerId,
    pub(super) plugin_path: &'a str,
    /// `None` if the namespace is gone.
    pub(super) namespace: Option<PathBuf>,
    pub(super) timeout: Duration,
}

impl Runner<'_> {
    /// Returns the last plug-in's result.
    pub(super) async fn add(&self, attachment: &Attachment) -> io::Result<Value> {
        let mut result = None;
        for plugin in &attachment.plugins {
            let maps_port = plugin["type"] == "portmap" && !plugin["runtimeConfig"]["portMappings"][0].is_null();
            let mut first_mapping = if maps_port { Some(HAS_MAPPED_PORT.lock().await) } else { None };
            // Later calls release the lock at once.
            first_mapping.take_if(|has_mapped| **has_mapped);
            let output = self.run("ADD", attachment, plugin, result.as_ref()).await?;
            if let Some(mut has_mapped) = first_mapping {
                *has_mapped = true;
            }
            let invalid = context(format!("the plug-in {} gave an invalid result", plugin["type"]));
            result = Some(serde_json::from_slice(&output).map_err(invalid)?);
        }
        Ok(result.unwrap_or_default())
    }

    /// Runs all plug-ins, so that one that fails does not keep the others' addresses and rules.
    pub(super) async fn delete(&self, attachment: &Attachment, result: Option<&Value>) -> io::Result<()> {
        let mut outcome = Ok(());
        for plugin in attachment.plugins.iter().rev() {
            let result = result.filter(|_| plugin["cniVersion"].as_str() >= Some("0.4"));
            outcome = outcome.and(self.run("DEL", attachment, plugin, result).await.map(drop));
        }
        outcome
    }

    async fn run(
        &self,
        command: &str,
        attachment: &Attachment,
        plugin: &Value,
        result: Option<&Value>,
    ) -> io::Result<Vec<u8>> {
        let kind = plugin["type"].as_str().unwrap_or_default();
        let launch = Launch::new(find(self.plugin_path, kind)?)
            .env("PATH", search_path())
            .env("CNI_COMMAND", command)
            .env("CNI_CONTAINERID", self.container.as_str())
            .env("CNI_NETNS", self.namespace.as_deref().unwrap_or(Path::new("")))
            .env("CNI_IFNAME", &attachment.interface)
            .env("CNI_PATH", self.plugin_path);
        let mut input = plugin.clone();
        if let Some(result) = result {
            input["prevResult"] = result.clone();
        }
        let stdout = mesos_os::subprocess::memory_file(&[])?;
        let ran = within(self.timeout, subprocess::run_into(launch, serde_json::to_vec(&input)?, stdout.try_clone()?)).await;
        let output = mesos_os::subprocess::tail(&stdout, RESULT_MAX)?;
        let Err(error) = ran else { return Ok(output) };
        let reported: Value = serde_json::from_slice(&output).unwrap_or_default();
        let parts: Vec<_> = ["msg", "details"].iter().filter_map(|member| reported[member].as_str()).collect();
        let cause = if parts.is_empty() { error.to_string() } else { parts.join(": ") };
        refuse(format!("the plug-in {kind} failed: {cause:.2000}"))
    }
}

pub(super) fn find(plugin_path: &str, kind: &str) -> io::Result<PathBuf> {
    let candidates = plugin_path.split(':').filter(|directory| !directory.is_empty() && !kind.contains('/'));
    match candidates.map(|directory| Path::new(directory).join(kind)).find(|path| path.is_file()) {
        Some(path) => std::path::absolute(path),
        None => refuse(format!(
            "the CNI plug-in {kind:?} is not in {plugin_path}; install containernetworking-plugins, or set \
             --network_cni_plugins_dir"
        )),
    }
}

/// Plug-ins run `iptables`, which a service's `PATH` may lack.
pub(super) fn search_path() -> String {
    std::env::var("PATH").map_or(DEFAULT_PATH.into(), |own| format!("{own}:{DEFAULT_PATH}"))
}

#[allow(clippy::disallowed_methods, reason = "real containers are never simulated")]
pub(super) async fn within<T>(timeout: Duration, work: impl Future<Output = io::Result<T>>) -> io::Result<T> {
    let late = |_| refuse(format!("no result after {}; see --network_cni_timeout", display_duration(timeout)));
    tokio::time::timeout(timeout, work).await.unwrap_or_else(late)
}
