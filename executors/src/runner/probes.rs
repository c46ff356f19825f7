//! Command and HTTP probes that run from the executor's own process.

use std::{
    error::Error,
    fs::File,
    io,
    os::{fd::AsFd, unix::fs::FileExt},
    process::ExitStatus,
    time::Duration,
};

use libprocess::os::{
    blocking,
    process::{Launch, Output, ProcessId, Signal, kill_tree},
};
use mesos_http_client::Proxy;
use nix::{sys::signal::killpg, unistd::Pid};
use reqwest::{
    Method,
    blocking::{ClientBuilder, Response},
};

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
    run(launch.stdout(stderr).stderr(Output::Inherit)).await
}

/// Like [`command`], but the standard output goes to an empty file. Returns its last 2 KiB.
pub(super) async fn capture(launch: Launch, output: File) -> io::Result<(ExitStatus, String)> {
    let status = run(launch.stdout(Output::Descriptor(output.try_clone()?.into())).stderr(Output::Inherit)).await?;
    Ok((status, read_tail(&output)?))
}

/// Like [`capture`], for the standard error.
pub(crate) async fn capture_errors(launch: Launch, errors: File) -> io::Result<(ExitStatus, String)> {
    let status = run(launch.stderr(Output::Descriptor(errors.try_clone()?.into()))).await?;
    Ok((status, read_tail(&errors)?))
}

fn read_tail(output: &File) -> io::Result<String> {
    let mut tail = [0; 2048];
    let length = output.read_at(&mut tail, output.metadata()?.len().saturating_sub(2048))?;
    Ok(String::from_utf8_lossy(&tail[..length]).into_owned())
}

async fn run(launch: Launch) -> io::Result<ExitStatus> {
    let launch = launch.dies_with_parent(Signal::SIGKILL);
    let (_cleanup, child) = blocking::run(move || launch.spawn().map(|child| (Cleanup(child.id()), child))).await?;
    child.wait().await
}

/// A client for servers on this host. It uses no proxy and verifies no certificates.
fn local_client() -> ClientBuilder {
    mesos_http_client::blocking_builder(Proxy::None).tls_danger_accept_invalid_certs(true)
}

/// Returns the status after following redirects. Blocks.
pub(crate) fn http(url: &str, timeout: Duration) -> io::Result<u16> {
    request(Method::GET, url, timeout).map(|response| response.status().as_u16())
}

/// Sends a request without a body, and follows redirects. Blocks.
pub(crate) fn request(method: Method, url: &str, timeout: Duration) -> io::Result<Response> {
    request_with(method, url, &[], timeout)
}

pub(super) fn request_with(
    method: Method,
    url: &str,
    headers: &[(String, String)],
    timeout: Duration,
) -> io::Result<Response> {
    let response = local_client().timeout(timeout).build().and_then(|client| {
        let mut request = client.request(method.clone(), url);
        for (name, value) in headers {
            request = request.header(name, value);
        }
        // Some servers refuse a POST that states no length.
        if method == Method::POST { request.header("content-length", 0).send() } else { request.send() }
    });
    response.map_err(|error| {
        let mut cause: &dyn Error = &error;
        while let Some(source) = cause.source() {
            cause = source;
        }
        io::Error::other(format!("{method} {url}: {cause}"))
    })
}
