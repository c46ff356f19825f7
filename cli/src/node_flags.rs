//! Flags of the nodes of masters and agents: where they listen, and how they authenticate.

use std::{
    net::{IpAddr, Ipv4Addr, SocketAddr},
    process::Command,
    time::Duration,
};

use clap::Args;
use libprocess::{Node, Role, membership::Seed, spans::OtlpHttp};
pub(crate) use mesos_daemon::KeyFlags;
use mesos_daemon::{LogFlags, LoopbackFlags, TlsFlags, UpkeepFlags};

use crate::{
    args::ShownFlags,
    config::ConfigFlags,
    failure::Failure,
    http_flags::{self, HttpFlags},
    security_flags::{AccessFlags, DaemonSecurity},
};

/// Where a daemon listens.
#[derive(Args, Clone, Debug)]
pub(crate) struct BindFlags {
    /// IP address to listen on. Any address other than loopback requires a cluster key or a join token.
    #[arg(long, env = "MESOS_IP", default_value_t = IpAddr::V4(Ipv4Addr::LOCALHOST))]
    ip: IpAddr,
    /// Shell command that prints the IP address to listen on, as an alternative to --ip.
    #[arg(long = "ip_discovery_command", value_name = "COMMAND", conflicts_with = "ip")]
    ip_discovery_command: Option<String>,
    /// Port for QUIC (UDP) and HTTP (TCP); 0 picks a free port [default: 5050 for a master, 5051 for an agent].
    #[arg(long, env = "MESOS_PORT")]
    port: Option<u16>,
    /// IP address that other nodes connect to, if it differs from --ip.
    #[arg(long = "advertise_ip", env = "MESOS_ADVERTISE_IP", value_name = "IP")]
    advertise_ip: Option<IpAddr>,
    /// Port that other nodes connect to, if it differs from --port.
    #[arg(long = "advertise_port", env = "MESOS_ADVERTISE_PORT", value_name = "PORT")]
    advertise_port: Option<u16>,
    /// Comma-separated seed nodes of an actor cluster, whose members share actor names, groups and topics. Host names are
    /// resolved on every attempt.
    #[arg(long, env = "MESOS_JOIN", value_name = "HOST:PORT", value_delimiter = ',')]
    join: Vec<Seed>,
    /// Interval between heartbeats to each connected node, from 1secs to 5secs. A node that is silent for ten intervals is
    /// lost. Above 1,024 agents, masters stretch the interval between them and their agents.
    #[arg(long = "node_heartbeat_interval", value_name = "DURATION", default_value = "1secs", value_parser = heartbeat)]
    heartbeat: Duration,
    #[command(flatten)]
    pub(crate) key: KeyFlags,
    #[command(flatten)]
    http: HttpFlags,

    #[command(flatten)]
    access: AccessFlags,

    #[command(flatten)]
    tls: TlsFlags,
    #[command(flatten)]
    upkeep: UpkeepFlags,
    #[command(flatten)]
    spans: SpanFlags,
    #[command(flatten)]
    loopback: LoopbackFlags,
    #[command(flatten)]
    pub(crate) log: LogFlags,
    #[command(flatten)]
    config: ConfigFlags,
}

/// Where the spans of messages go.
#[derive(Args, Clone, Debug)]
struct SpanFlags {
    /// OpenTelemetry collector for message spans, as `http://HOST:PORT` (OTLP JSON, posted to /v1/traces). For HTTPS,
    /// forward through a local collector.
    #[arg(long = "trace_endpoint", env = "MESOS_TRACE_ENDPOINT", value_name = "URL")]
    endpoint: Option<String>,
    /// Start a trace for one in every NUMBER untraced messages. With 0, only continue the traces of other nodes.
    #[arg(long = "trace_sample", env = "MESOS_TRACE_SAMPLE", value_name = "NUMBER", default_value_t = 1000)]
    sample: u64,
}

impl SpanFlags {
    /// The collector, if one is named.
    fn sink(&self, role: Role) -> Result<Option<OtlpHttp>, Failure> {
        let sink = |endpoint: &String| OtlpHttp::new(&format!("mesos-{role}"), endpoint);
        let sink = self.endpoint.as_ref().map(sink).transpose();
        sink.map_err(|why| Failure::new(format!("--trace_endpoint: {why}")))
    }
}

impl BindFlags {
    /// Starts the node of a daemon.
    pub(crate) async fn start(
        &self,
        role: Role,
        default_port: u16,
        flags: ShownFlags,
        security: DaemonSecurity,
    ) -> Result<Node, Failure> {
        let ip = self.ip_discovery_command.as_deref().map_or(Ok(self.ip), discover_ip)?;
        let bind = SocketAddr::new(ip, self.port.unwrap_or(default_port));
        let mut builder = self.key.builder(bind, role)?.daemon().flags(flags).seeds(self.join.iter().cloned());
        builder = builder.heartbeat(self.heartbeat).peer_timeout(10 * self.heartbeat);
        if self.advertise_ip.is_some() || self.advertise_port.is_some() {
            let ip = self.advertise_ip.unwrap_or(ip);
            builder = builder.advertise(SocketAddr::new(ip, self.advertise_port.unwrap_or(bind.port())));
        }
        let [readonly, readwrite] = http_flags::realms(role);
        let (guard, sink, sample) = (self.http.guard(role)?, self.spans.sink(role)?, self.spans.sample);
        let (access, http) = (self.access.clone(), self.http.clone());
        let builder = self.tls.apply(builder)?.realms(readonly, readwrite).prepare(move |node| {
            if let Some(sink) = sink {
                node.export_spans(sample, sink);
            }
            access.install(&security, &http, node)?;
            guard.set(node)
        });
        let node = self.loopback.apply(builder).start().await.map_err(Failure::new)?;
        self.upkeep.start(&node, self.tls.cluster_certificate()).await?;
        Ok(node)
    }
}

/// Nodes with the default, such as frameworks and executors, would give up a peer whose interval is close to ten seconds.
fn heartbeat(text: &str) -> Result<Duration, String> {
    let interval = mesos_protocol::units::parse_duration(text).map_err(|error| error.to_string())?;
    match (Duration::from_secs(1)..=Duration::from_secs(5)).contains(&interval) {
        true => Ok(interval),
        false => Err("choose an interval from 1secs to 5secs".to_owned()),
    }
}

fn discover_ip(command: &str) -> Result<IpAddr, Failure> {
    let failed = |why: String| Failure::new(format!("--ip_discovery_command {why}"));
    let output =
        Command::new("/bin/sh").args(["-c", command]).output().map_err(|error| failed(format!("failed: {error}")))?;
    if !output.status.success() {
        return Err(failed(format!("failed ({}): {}", output.status, String::from_utf8_lossy(&output.stderr).trim())));
    }
    let printed = String::from_utf8_lossy(&output.stdout);
    printed.trim().parse().map_err(|_| failed(format!("printed {:?}; it must print one IP address", printed.trim())))
}

#[cfg(test)]
mod tests {
    use mesos_detector::local_ip_towards;

    use super::*;

    #[test]
    fn spans_go_to_a_collector_by_http_only() {
        let sink = |endpoint: &str| {
            let spans = SpanFlags { endpoint: Some(endpoint.to_owned()), sample: 1 };
            spans.sink(Role::Master).map(|sink| sink.is_some()).map_err(|failure| failure.why)
        };
        assert_eq!(sink("http://127.0.0.1:4318"), Ok(true));
        let why = sink("https://collector.example:4318").unwrap_err();
        assert!(why.contains("--trace_endpoint") && why.contains("https is not supported"), "{why}");
        assert!(SpanFlags { endpoint: None, sample: 0 }.sink(Role::Agent).is_ok_and(|sink| sink.is_none()));
    }

    #[test]
    fn heartbeat_interval_is_bounded() {
        assert_eq!(heartbeat("5secs"), Ok(Duration::from_secs(5)));
        for text in ["0secs", "6secs"] {
            assert!(heartbeat(text).unwrap_err().contains("from 1secs to 5secs"));
        }
    }

    #[test]
    fn a_node_is_bound_where_its_cluster_is_reached() {
        assert_eq!(local_ip_towards(([127, 0, 0, 5], 5050).into()), IpAddr::from([127, 0, 0, 5]));
        assert!(local_ip_towards("[::1]:5050".parse().unwrap()).is_loopback());
    }
}
