//! Three Restate servers as a baseline. They run in a network namespace that has only loopback, because Restate contacts
//! other hosts by default.

use std::{
    fs,
    net::SocketAddr,
    path::Path,
    process::Command,
    time::{Duration, Instant},
};

use libprocess::time::{millis, mins};
use mesos_http_client::Proxy;
use serde_json::{Value, json};

use super::{
    CALL_TIMEOUT, NODES, PARTITIONS,
    application::{self, Handler, Server},
    hosts::Hosts,
    load::{self, Counters, Readable},
};
use crate::{
    rounds,
    suites::{
        durable,
        ha::daemons::{Outcome, Process},
        isolation,
    },
};

pub(super) const ROUND: &str = "restate_speed";
pub(super) const HOT_ROUND: &str = "restate_hot";
pub(super) const ZONES_ROUND: &str = "restate_zones";
pub(super) const APPLICATION_ROUND: &str = "restate_application";

const SERVER: &str = "restate-server";
const HANDLER: &str = "restate-counter";
const HANDLER_PORT: u16 = 9080;

// The ports of the first server. The other servers use the following ones.
const NODE_PORT: u16 = 5122;
const INGRESS_PORT: u16 = 8080;
const ADMIN_PORT: u16 = 9070;

/// Returns whether Restate is installed, and if so builds the handler, which needs the network.
pub(super) fn prepare() -> Outcome<bool> {
    if !rounds::is_on_path(SERVER) {
        eprintln!("keyed: no comparison, because {SERVER} is not on PATH; see docs/benchmarks.md");
        return Ok(false);
    }
    rounds::build(HANDLER)?;
    Ok(true)
}

pub(super) async fn speed(duration: Duration) -> Outcome<Vec<f64>> {
    load::speed(&Servers::start().await?, duration).await
}

pub(super) async fn hot_key_and_reads(duration: Duration) -> Outcome<Vec<f64>> {
    load::hot_key_and_reads(&Servers::start().await?, duration).await
}

pub(super) async fn application(duration: Duration) -> Outcome<Vec<f64>> {
    application::rates(&Servers::start().await?, duration).await
}

pub(super) async fn zones(duration: Duration) -> Outcome<Vec<f64>> {
    let servers = Servers::start_on(Hosts::in_zones()?).await?;
    load::hot_rate_and_latency(&servers, &servers, duration).await
}

struct Servers {
    client: reqwest::Client,
    processes: Vec<Process>,
    hosts: Hosts,
    _directory: tempfile::TempDir,
}

impl Servers {
    async fn start() -> Outcome<Servers> {
        isolation::require()?;
        Servers::start_on(Hosts::Loopback).await
    }

    async fn start_on(hosts: Hosts) -> Outcome<Servers> {
        let handler = SocketAddr::new(hosts.caller_ip(), HANDLER_PORT).to_string();
        let directory = durable::folder()?;
        let mut processes = vec![Process::spawn_with_stderr(Command::new(rounds::built(HANDLER)).arg(&handler))?];
        for index in 0..NODES {
            processes.push(start_server(&hosts, directory.path(), index)?);
        }
        let client = mesos_http_client::builder(Proxy::None).http2_prior_knowledge().timeout(CALL_TIMEOUT).build()?;
        let servers = Servers { client, processes, hosts, _directory: directory };

        let deployment = json!({ "uri": format!("http://{handler}") });
        let admin = SocketAddr::new(servers.hosts.server_ip(0), ADMIN_PORT);
        servers.post_until_accepted(&format!("http://{admin}/deployments"), &deployment).await?;
        // Enough keys to reach every partition through every server.
        for key in 0..usize::from(10 * NODES * PARTITIONS) {
            let url = format!("http://{}/Counter/probe-{key}/add", servers.ingress(key));
            servers.post_until_accepted(&url, &json!(1)).await?;
        }
        Ok(servers)
    }

    fn ingress(&self, key: usize) -> SocketAddr {
        let server = (key % usize::from(NODES)) as u16;
        SocketAddr::new(self.hosts.server_ip(server), INGRESS_PORT + server)
    }

    fn url(&self, key: usize, handler: &str) -> String {
        format!("http://{}/Counter/{key}/{handler}", self.ingress(key))
    }

    async fn post(&self, url: &str, body: &Value) -> Outcome<String> {
        let response = self.client.post(url).json(body).send().await?;
        let status = response.status();
        let text = response.text().await?;
        if status.is_success() { Ok(text) } else { Err(format!("{url} returned {status}: {text}").into()) }
    }

    async fn post_until_accepted(&self, url: &str, body: &Value) -> Outcome<()> {
        let started = Instant::now();
        while let Err(error) = self.post(url, body).await {
            if started.elapsed() > mins(2) {
                return Err(format!("Restate did not become ready: {error}").into());
            }
            tokio::time::sleep(millis(200)).await;
        }
        Ok(())
    }
}

impl Counters for Servers {
    async fn increment(&self, key: usize) -> Outcome<u64> {
        Ok(self.post(&self.url(key, "add"), &json!(1)).await?.parse()?)
    }
}

impl Readable for Servers {
    async fn read(&self, key: usize) -> Outcome<u64> {
        let response = self.client.get(self.url(key, "get")).send().await?;
        Ok(response.error_for_status()?.text().await?.parse()?)
    }
}

impl Server for Servers {
    fn request(&self, key: usize, handler: Handler) -> reqwest::RequestBuilder {
        let name = match handler {
            Handler::Add => "add",
            Handler::Transfer => "transfer",
        };
        self.client.post(self.url(key, name))
    }
}

impl Drop for Servers {
    fn drop(&mut self) {
        self.processes.iter_mut().for_each(Process::kill);
    }
}

/// A replication of 2 commits once two of the three servers have synced, as Raft does. Restate would keep the journal of each
/// finished call for a day, which keyed actors do not, so that is turned off.
fn start_server(hosts: &Hosts, directory: &Path, index: u16) -> Outcome<Process> {
    let [node_port, ingress_port, admin_port] = [NODE_PORT, INGRESS_PORT, ADMIN_PORT].map(|first| first + index);
    let is_first = index == 0;
    let ip = hosts.server_ip(index);
    let first_ip = hosts.server_ip(0);
    let config = format!(
        r#"
        node-name = "node{index}"
        listen-mode = "tcp"
        bind-address = "{ip}:{node_port}"
        advertised-address = "http://{ip}:{node_port}"
        ingress.bind-address = "{ip}:{ingress_port}"
        admin.bind-address = "{ip}:{admin_port}"
        metadata-client.addresses = ["http://{first_ip}:{NODE_PORT}"]
        auto-provision = {is_first}
        default-num-partitions = {PARTITIONS}
        default-replication = 2
        default-journal-retention = "0s"
        bifrost.default-provider = "replicated"
        log-server.rocksdb-disable-wal-fsync = false
        log-filter = "error"
        disable-telemetry = true
        "#
    );
    let file = format!("{index}.toml");
    fs::write(directory.join(&file), config)?;
    let mut command = hosts.command(index, SERVER);
    command.env("RESTATE_DISABLE_TELEMETRY", "true").env("DO_NOT_TRACK", "true");
    Process::spawn_with_stderr(command.current_dir(directory).args(["--config-file", &file]))
}
