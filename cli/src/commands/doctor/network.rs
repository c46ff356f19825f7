//! Checks of the connections from this host to the masters and agents.

use std::{
    fs,
    io::{self, BufRead, BufReader, Read, Write},
    net::{SocketAddr, TcpStream},
    os::unix::fs::DirBuilderExt,
    path::Path,
    time::Duration,
};

use jiff::{Timestamp, fmt::rfc2822::DateTimeParser};
use libprocess::{
    AskError, Node, RELAYING_MASTER, Role, collections::Collect, http::Request, is_virtual, keys::ClusterKey, os::blocking,
    time::secs,
};
use mesos_detector::Detector;
use mesos_protocol::messages::leadership;
use serde_json::Value;
use tempfile::TempDir;

use super::{Finding, Verdict};
use crate::{
    commands::list,
    node_flags::KeyFlags,
    remote::{ANSWER_MAX, all},
    rest::Trusted,
    table::printable,
};

/// The number of agents probed, which is also the number of threads for blocking calls.
const MAX_AGENTS: usize = 32;

/// HTTP dates have whole seconds, and a reply may be delayed.
const MAX_SKEW: Duration = secs(5);

#[derive(Default)]
pub(super) struct Report {
    pub(super) findings: Vec<Finding>,
    /// The number of agents that the leader knows.
    pub(super) agents: usize,
}

/// Without other credentials, it uses the identity of the agent whose work directory is `agent_dir`.
pub(super) async fn check(masters: &str, key: &KeyFlags, agent_dir: Option<&Path>) -> Report {
    let failed = |finding| Report { findings: vec![finding], agents: 0 };
    let (addresses, detector) = match Detector::new(masters).and_then(|detector| Ok((detector.addresses()?, detector))) {
        Ok(found) => found,
        Err(error) => return failed(Finding::error("masters", error)),
    };
    let has_credentials = key.options().has_identity || matches!(ClusterKey::resolve(None, false), Ok(Some(_)));
    let copy = match agent_dir {
        Some(directory) if !has_credentials => copy_identity(directory).unwrap_or(None),
        _ => None,
    };
    let started = match &copy {
        Some(copy) => agent_node(&key.of_agent(masters, copy.path()), addresses[0]).await,
        None => key.operator(addresses[0]).await,
    };
    let node = match started {
        Ok(node) => node,
        Err(why) => return failed(Finding::error(if addresses.contains(&RELAYING_MASTER) { "relay" } else { "key" }, why)),
    };
    let report = Prober { node: &node, key }.cluster(&detector, addresses).await;
    // The second call skips the wait for unreachable peers.
    all([secs(1), Duration::ZERO].map(|timeout| node.shut_down(timeout))).await;
    report
}

/// A certificate names a port, so another node must get its own, and must not replace the agent's. `None` if the agent has not
/// joined with a token.
fn copy_identity(agent_dir: &Path) -> io::Result<Option<TempDir>> {
    let identity: Value = serde_json::from_slice(&fs::read(agent_dir.join("identity/identity.json"))?)?;
    if identity["grant"].is_null() {
        return Ok(None);
    }
    let copy = tempfile::tempdir()?;
    fs::DirBuilder::new().mode(0o700).create(copy.path().join("identity"))?;
    for file in ["identity/key", "identity/identity.json"] {
        fs::copy(agent_dir.join(file), copy.path().join(file))?;
    }
    Ok(Some(copy))
}

async fn agent_node(key: &KeyFlags, master: SocketAddr) -> Result<Node, String> {
    let bind = SocketAddr::new(mesos_detector::local_ip_towards(master), 0);
    key.start(key.builder(bind, Role::Agent)?.threads(1), Role::Agent).await
}

struct Prober<'a> {
    node: &'a Node,
    key: &'a KeyFlags,
}

impl Prober<'_> {
    async fn cluster(&self, detector: &Detector, configured: Vec<SocketAddr>) -> Report {
        let leader = detector.find(self.node).await;
        let members = Detector::new(&detector.members().join(",")).and_then(|members| members.addresses());
        let mut masters = configured.into_iter().chain(members.unwrap_or_default()).collect_set();
        let mut relay = None;
        if masters.remove(&RELAYING_MASTER) {
            let found = self.node.relay_masters().await;
            masters.extend(found.iter().flatten());
            relay = Some(match found.as_deref() {
                Ok([.., master]) => Finding::ok("relay", format!("the master at {master} relays for this host")),
                _ => Finding::error("relay", found.err().map(|error| error.to_string()).unwrap_or_default()),
            });
        }
        // Daemons listen on IPv4 by default, and `localhost` also resolves to ::1.
        let has_ipv4 = masters.iter().any(SocketAddr::is_ipv4);
        let is_ipv4 = if is_virtual(self.node.address()) { has_ipv4 } else { self.node.address().is_ipv4() };
        masters.retain(|master| master.is_ipv4() == is_ipv4);
        let probes = all(masters.iter().map(|master| self.master(*master))).await;
        let mut report = Report { findings: relay.into_iter().chain(probes.into_iter().flatten()).collect(), agents: 0 };
        // An agent may not inspect the cluster.
        let is_operator = self.node.role() != Role::Agent;
        // A master whose actors are stuck may not reply to the search for the leader.
        let linked = self.node.connections().into_iter().find(|connection| connection.linked);
        if is_operator && let Some(master) = leader.as_ref().ok().copied().or(linked.map(|connection| connection.peer)) {
            report.findings.extend(super::actors::check(self.node, master).await);
        }
        match leader {
            Ok(leader) => {
                report.findings.push(Finding::ok("leader", format!("{leader} leads")));
                if is_operator {
                    self.agents(leader, &mut report).await;
                    report.findings.extend(self.paths(leader).await);
                }
            }
            Err(mesos_detector::Error::NoLeader(master)) => {
                let message = match mesos_client::remote::why_master_waits(self.node, master).await {
                    Some(failure) => failure.why,
                    None => mesos_detector::Error::NoLeader(master).to_string(),
                };
                report.findings.push(Finding::error("leader", message));
            }
            Err(_) => report.findings.push(Finding::error("leader", "no master answers")),
        }
        report
    }

    /// Which way the connections to the masters, the checked agents and the schedulers take.
    async fn paths(&self, leader: SocketAddr) -> Vec<Finding> {
        let response = self.node.fetch(leader, Request::get("/master/trusted-frameworks"), ANSWER_MAX).await.ok();
        let trusted: Trusted = response.and_then(|response| serde_json::from_slice(&response.body).ok()).unwrap_or_default();
        let schedulers = trusted.frameworks.iter().take(MAX_AGENTS);
        all(schedulers.map(|scheduler| self.node.fetch(scheduler.address, Request::get("/health"), ANSWER_MAX))).await;
        let connections = self.node.connections();
        let mut findings = Vec::new();
        for (is_relayed, path) in [(false, "direct"), (true, "relayed")] {
            let peers = connections.iter().filter(|one| one.linked && self.node.is_relayed(one.peer) == is_relayed);
            let peers = Vec::from_iter(peers.map(|one| format!("{} {}", one.role, one.peer)));
            if !peers.is_empty() {
                findings.push(Finding::ok("path", format!("{path}: {}", peers.join(", "))));
            }
        }
        findings
    }

    async fn master(&self, address: SocketAddr) -> Vec<Finding> {
        let resolved = self.node.connect::<leadership::Request>(format!("{}@{address}", leadership::ACTOR));
        let Some(advertised) = resolved.await.ok().map(|pid| pid.address().node).filter(|found| *found != address) else {
            return self.probe("master", address).await;
        };
        let message = format!("the master at {address} advertises {advertised}");
        let is_local = advertised.ip().is_loopback() && !address.ip().is_loopback();
        vec![match is_local || tcp(advertised).await.is_err() {
            true => Finding::failed(
                "address",
                format!("{message}, where this host cannot reach it"),
                "set its --ip, or --advertise_ip and --advertise_port, to an address that all nodes can reach",
            ),
            false => Finding::warning("address", message, format!("use {advertised} in --master and --masters")),
        }]
    }

    async fn agents(&self, leader: SocketAddr, report: &mut Report) {
        let response = self.node.fetch(leader, Request::get("/master/slaves"), ANSWER_MAX).await.ok();
        let listing = response.filter(|response| response.is_success());
        let Some(listing) = listing.and_then(|response| serde_json::from_slice::<Value>(&response.body).ok()) else {
            let fix = "run `mesos agents` to see why";
            return report.findings.push(Finding::warning("agents", "the leader does not list its agents", fix));
        };
        let mut agents: Vec<_> = list(&listing, "slaves").collect();
        agents.sort_by_key(|agent| agent["active"] == true && agent["unhealthy"] != true);
        report.agents = agents.len();
        let addresses = agents.iter().filter_map(|agent| agent["agent_address"].as_str()?.parse::<SocketAddr>().ok());
        let probes = all(addresses.take(MAX_AGENTS).map(|agent| self.agent(agent, leader))).await;
        let healthy = probes.iter().filter(|probe| probe.iter().all(|finding| finding.verdict == Verdict::Ok)).count();
        let summary = format!("{} registered, {} checked, {healthy} without problems", agents.len(), probes.len());
        report.findings.push(Finding::ok("agents", summary));
        report.findings.extend(probes.into_iter().flatten().filter(|finding| finding.verdict != Verdict::Ok));
    }

    async fn agent(&self, address: SocketAddr, leader: SocketAddr) -> Vec<Finding> {
        if address.ip().is_loopback() && !leader.ip().is_loopback() {
            let message = format!("an agent advertises {address}, which no other host can reach");
            return vec![Finding::warning("address", message, "set that agent's --ip to its host's address")];
        }
        self.probe("agent", address).await
    }

    /// Compares what QUIC and TCP reach on one port.
    async fn probe(&self, role: &str, address: SocketAddr) -> Vec<Finding> {
        let probing = tcp(address);
        let quic = self.node.fetch(address, Request::get("/ready"), ANSWER_MAX).await;
        let is_relayed = self.node.is_relayed(address);
        let tcp = if is_relayed { Ok(None) } else { probing.await };
        let (name, port) = (format!("the {role} at {address}"), address.port());
        let skew = tcp.as_ref().ok().copied().flatten();
        let condition = quic.as_ref().ok().filter(|response| response.status == 503).map(|response| {
            let message = format!("{name} is not ready: {}", printable(String::from_utf8_lossy(&response.body).trim()));
            Finding::failed("condition", message, "`mesos status` and the daemon's log have the cause and the remedy")
        });
        let connection = match (quic, tcp) {
            (Ok(_), _) if is_relayed && is_virtual(self.node.address()) => {
                Finding::ok("network", format!("{name} answers through the relay"))
            }
            (Ok(_), _) if is_relayed => Finding::warning(
                "network",
                format!("{name} answers through the relay, but not on UDP"),
                format!("commands work, but a daemon on this host needs UDP port {port} to be open"),
            ),
            (Ok(_), Ok(_)) => Finding::ok("network", format!("{name} answers on UDP and TCP")),
            (Err(AskError::Refused), _) if self.node.has_certificate_date_error(address) => {
                Finding::failed("network", format!("{name} refuses this host's certificate"), "correct the clocks")
            }
            (Err(AskError::Refused), _) => Finding::failed("key", format!("{name} refuses this host"), self.key.advice()),
            (Ok(_), Err(error)) => Finding::failed(
                "network",
                format!("{name} answers on UDP, but not on TCP: {error}"),
                format!("open TCP port {port}; HTTP and the fast detection of crashes need it"),
            ),
            (Err(_), Ok(_)) => Finding::failed(
                "network",
                format!("{name} answers on TCP, but not on UDP"),
                format!("open UDP port {port} in firewalls, security groups and port mappings; nodes talk over QUIC"),
            ),
            (Err(_), Err(error)) => Finding::failed(
                "network",
                format!("{name} answers neither on UDP nor on TCP: {error}"),
                format!(
                    "start it, check that its --ip or --advertise_ip is this address (the default is loopback), and open \
                     port {port} for UDP and TCP"
                ),
            ),
        };
        let clock = skew.map(|skew| match skew > MAX_SKEW {
            false => Finding::ok("clock", format!("{name} agrees with this host's clock")),
            true => Finding::warning(
                "clock",
                format!("the clock of {name} differs from this host's by {} s", skew.as_secs()),
                "run NTP on every host, for example with `timedatectl set-ntp true`",
            ),
        });
        [connection].into_iter().chain(condition).chain(clock).collect()
    }
}

/// Connects over TCP. Returns the difference between the clocks, if the port speaks plain HTTP.
fn tcp(address: SocketAddr) -> impl Future<Output = io::Result<Option<Duration>>> {
    blocking::run(move || Ok(clock_skew(TcpStream::connect_timeout(&address, ANSWER_MAX)?, address)))
}

fn clock_skew(mut stream: TcpStream, address: SocketAddr) -> Option<Duration> {
    stream.set_read_timeout(Some(ANSWER_MAX)).ok()?;
    stream.write_all(format!("GET /health HTTP/1.1\r\nHost: {address}\r\nConnection: close\r\n\r\n").as_bytes()).ok()?;
    let mut head = BufReader::new(stream.take(8192)).lines().map_while(Result::ok).take_while(|line| !line.is_empty());
    let date = head
        .find_map(|line| Some(line.split_once(':').filter(|(name, _)| name.eq_ignore_ascii_case("date"))?.1.to_owned()))?;
    let theirs = DateTimeParser::new().parse_timestamp(date.trim()).ok()?;
    Some(Timestamp::now().duration_since(theirs).unsigned_abs())
}
