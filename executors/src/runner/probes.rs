//! Command and HTTP probes that run from the executor's own process.

use std::{error::Error, io, os::fd::AsFd, process::ExitStatus, time::Duration};

use libprocess::os::{
    blocking,
    process::{Launch, Output, ProcessId, Signal, kill_tree},
};
use nix::{sys::signal::killpg, unistd::Pid};
use reqwest::blocking::{Client, ClientBuilder};

use super::process::KILL_MAX;

/// Kills what is left of a probe, also if it is cancelled.
struct Cleanup(ProcessId);

impl Drop for Cleanup {
    fn drop(&mut self) {
        let root = self.0;
        // An empty process group is the usual case, and saves a scan of `/proc`.
        if killpg(Pid::from_raw(root.pid), None).is_ok() {
            drop(blocking::run(move || kill_tree(root, KILL_MAX)));
        }
    }
}

/// Runs a program whose output goes to the executor's standard error. Dropping the future kills its process tree.
pub(crate) async fn command(launch: Launch) -> io::Result<ExitStatus> {
    let stderr = Output::Descriptor(io::stderr().as_fd().try_clone_to_owned()?);
    let launch = launch.stdout(stderr).stderr(Output::Inherit).dies_with_parent(Signal::SIGKILL);
    let (_cleanup, child) = blocking::run(move || launch.spawn().map(|child| (Cleanup(child.id()), child))).await?;
    child.wait().await
}

/// A client for servers on this host. It uses no proxy and verifies no certificates.
pub(crate) fn local_client() -> ClientBuilder {
    // This fails only if a provider is already installed.
    let _ = rustls::crypto::ring::default_provider().install_default();
    Client::builder().no_proxy().tls_danger_accept_invalid_certs(true)
}

/// Returns the status after following redirects. Blocks.
pub(crate) fn http(url: &str, timeout: Duration) -> io::Result<u16> {
    let response = local_client().timeout(timeout).build().and_then(|client| client.get(url).send());
    response.map(|response| response.status().as_u16()).map_err(|error| {
        let mut cause: &dyn Error = &error;
        while let Some(source) = cause.source() {
            cause = source;
        }
        io::Error::other(format!("GET {url}: {cause}"))
    })
}
