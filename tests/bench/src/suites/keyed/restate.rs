//! Three Restate servers as a baseline. They run in a network namespace that has only loopback, because Restate contacts
//! other hosts by default.

use std::{
    fs,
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
pub(super) const APPLICATION_ROUND: &str = "restate_application";

const SERVER: &str = "restate-server";
const HANDLER: &str = "restate-counter";
const HANDLER_ADDRESS: &str = "127.0.0.1:9080";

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

struct Servers {
    client: reqwest::Client,
    processes: Vec<Process>,
    _directory: tempfile::TempDir,
}

impl Servers {
    async fn start() -> Outcome<Servers> {
        isolation::require()?;
        let directory = durable::folder()?;
        let mut processes = vec![Process::spawn_with_stderr(Command::new(rounds::built(HANDLER)).arg(HANDLER_ADDRESS))?];
        for index in 0..NODES {
            processes.push(start_server(directory.path(), index)?);
        }
        let client = mesos_http_client::builder(Proxy::None).http2_prior_knowledge().timeout(CALL_TIMEOUT).build()?;
        let servers = Servers { client, processes, _directory: directory };

        let deployment = json!({ "uri": format!("http://{HANDLER_ADDRESS}") });
        servers.post_until_accepted(ADMIN_PORT, "deployments", &deployment).await?;
        // Enough keys to reach every partition through every server.
        for key in 0..10 * NODES * PARTITIONS {
            servers.post_until_accepted(INGRESS_PORT + key % NODES, &format!("Counter/probe-{key}/add"), &json!(1)).await?;
        }
        Ok(servers)
    }

    async fn post(&self, port: u16, path: &str, body: &Value) -> Outcome<String> {
        let response = self.client.post(format!("http://127.0.0.1:{port}/{path}")).json(body).send().await?;
        let status = response.status();
        let text = response.text().await?;
        if status.is_success() { Ok(text) } else { Err(format!("/{path} returned {status}: {text}").into()) }
    }

    async fn post_until_accepted(&self, port: u16, path: &str, body: &Value) -> Outcome<()> {
        let started = Instant::now();
        while let Err(error) = self.post(port, path, body).await {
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
        let port = INGRESS_PORT + (key % usize::from(NODES)) as u16;
        Ok(self.post(port, &format!("Counter/{key}/add"), &json!(1)).await?.parse()?)
    }
}

impl Readable for Servers {
    async fn read(&self, key: usize) -> Outcome<u64> {
        let port = INGRESS_PORT + (key % usize::from(NODES)) as u16;
        let response = self.client.get(format!("http://127.0.0.1:{port}/Counter/{key}/get")).send().await?;
        Ok(response.error_for_status()?.text().await?.parse()?)
    }
}

impl Server for Servers {
    fn request(&self, key: usize, handler: Handler) -> reqwest::RequestBuilder {
        let name = match handler {
            Handler::Add => "add",
            Handler::Transfer => "transfer",
        };
        let port = INGRESS_PORT + (key % usize::from(NODES)) as u16;
        self.client.post(format!("http://127.0.0.1:{port}/Counter/{key}/{name}"))
    }
}

impl Drop for Servers {
    fn drop(&mut self) {
        self.processes.iter_mut().for_each(Process::kill);
    }
}

/// A replication of 2 commits once two of the three servers have synced, as Raft does. Restate would keep the journal of each
/// finished call for a day, which keyed actors do not, so that is turned off.
fn start_server(directory: &Path, index: u16) -> Outcome<Process> {
    let [node_port, ingress_port, admin_port] = [NODE_PORT, INGRESS_PORT, ADMIN_PORT].map(|first| first + index);
    let is_first = index == 0;
    let config = format!(
        r#"
        node-name = "node{index}"
        listen-mode = "tcp"
        bind-address = "127.0.0.1:{node_port}"
        advertised-address = "http://127.0.0.1:{node_port}"
        ingress.bind-address = "127.0.0.1:{ingress_port}"
        admin.bind-address = "127.0.0.1:{admin_port}"
        metadata-client.addresses = ["http://127.0.0.1:{NODE_PORT}"]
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
    let mut command = Command::new(SERVER);
    command.env("RESTATE_DISABLE_TELEMETRY", "true").env("DO_NOT_TRACK", "true");
    Process::spawn_with_stderr(command.current_dir(directory).args(["--config-file", &file]))
}
