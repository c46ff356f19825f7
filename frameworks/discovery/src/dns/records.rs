//! The actor that rebuilds the zone from each snapshot, and serves Mesos-DNS' HTTP API.

use std::{
    collections::BTreeMap,
    net::{SocketAddr, ToSocketAddrs},
    sync::Arc,
    time::Duration,
};

use libprocess::{
    http::{Access, Request, Response},
    os::{blocking, names},
    prelude::*,
};
use mesos_access::{Approver, Denied, acl::Action, security::Security};
use mesos_detector::Detector;
use serde_json::{Value, json};
use tokio::sync::watch;

use super::{
    Config,
    zone::{Data, Environment, Hosts, Zone, scheduler_hosts},
};
use crate::watcher::Snapshot;

/// Interval between lookups of the schedulers' host names.
const LOOKUP_INTERVAL: Duration = secs(60);

#[derive(Debug)]
pub(super) enum Message {
    Snapshot(Snapshot),
    Resolved(Hosts),
    Http(Request, Reply<Response>),
}

impl From<Snapshot> for Message {
    fn from(snapshot: Snapshot) -> Message {
        Message::Snapshot(snapshot)
    }
}

#[derive(Clone)]
pub(super) struct Records {
    config: Arc<Config>,
    detector: Detector,
    /// `None` until the first snapshot.
    zone: watch::Sender<Option<Arc<Zone>>>,
    hosts: Hosts,
    /// When the last lookup of `hosts` began, since the epoch.
    looked_up: Duration,
    /// The latest state, while a lookup runs.
    awaiting_hosts: Option<Arc<Value>>,
}

impl Actor for Records {
    type Args = Records;
    type Message = Message;

    async fn start(records: Records, ctx: &mut Context<Self>) -> Result<Self, Exit> {
        if records.config.httpon {
            ctx.route("/v1/hosts", Access::Open, "The addresses of /v1/hosts/NAME.", Message::Http);
            ctx.route("/v1/services", Access::Open, "The SRV records of /v1/services/NAME.", Message::Http);
            Security::of(&ctx.node()).trust_handler("/v1");
            ctx.route("/v1", Access::Read, "/v1/version, /v1/config, /v1/axfr and /v1/enumerate.", Message::Http);
        }
        Ok(records)
    }

    async fn handle(&mut self, message: Message, ctx: &mut Context<Self>) -> Result<(), Exit> {
        let current = self.zone.borrow().clone();
        match (message, current) {
            (Message::Snapshot(Snapshot(state, reply, _)), _) => {
                let state = Arc::new(state);
                self.rebuild(state.clone(), ctx).await?;
                self.look_up_hosts(state, ctx);
                reply.send(());
            }
            (Message::Resolved(hosts), _) => {
                let Some(state) = self.awaiting_hosts.take() else { return Ok(()) };
                if hosts != self.hosts {
                    self.hosts = hosts;
                    self.rebuild(state.clone(), ctx).await?;
                }
                self.look_up_hosts(state, ctx);
            }
            (Message::Http(request, reply), Some(zone)) => {
                let allowed = authorize(&ctx.node(), &request);
                reply.send(allowed.map_or_else(Response::from, |()| respond(&request.path, &zone, &self.config)));
            }
            (Message::Http(_, reply), None) => {
                reply.send(Response::error(503, "no master has answered yet; check --master"))
            }
        }
        Ok(())
    }
}

impl Records {
    pub(super) fn new(config: Arc<Config>, detector: Detector, zone: watch::Sender<Option<Arc<Zone>>>) -> Records {
        Records { config, detector, zone, hosts: Hosts::new(), looked_up: Duration::ZERO, awaiting_hosts: None }
    }

    async fn rebuild(&mut self, state: Arc<Value>, ctx: &mut Context<Self>) -> Result<(), Exit> {
        let previous = self.zone.borrow().clone().unwrap_or_default();
        let (config, members, hosts) = (self.config.clone(), self.detector.members(), self.hosts.clone());
        let own_ip = if config.listener.is_unspecified() { ctx.node().address().ip() } else { config.listener };
        let now = ctx.clock().since_epoch().as_secs();
        let zone = blocking::run(move || {
            let masters = members.iter().flat_map(|member| member.to_socket_addrs()).flatten().collect();
            let zone = Zone::build(&state, &Environment { masters, own_ip, hosts, now }, &previous, &config);
            for conflict in zone.owners.conflicts.difference(&previous.owners.conflicts) {
                tracing::warn!("{conflict}");
            }
            Ok(zone)
        });
        self.zone.send_replace(Some(Arc::new(zone.await?)));
        Ok(())
    }

    /// Runs in the background, so that a slow resolver does not delay the records of tasks.
    fn look_up_hosts(&mut self, state: Arc<Value>, ctx: &mut Context<Self>) {
        if self.awaiting_hosts.is_some() {
            self.awaiting_hosts = Some(state);
            return;
        }
        let (names, now) = (scheduler_hosts(&state), ctx.clock().since_epoch());
        if names.iter().eq(self.hosts.keys()) && now.abs_diff(self.looked_up) < LOOKUP_INTERVAL {
            return;
        }
        self.looked_up = now;
        self.awaiting_hosts = Some(state);
        let mut old = self.hosts.clone();
        let lookups = async move {
            let mut hosts = Hosts::new();
            for name in names {
                let host = name.clone();
                let ips = match blocking::run(move || names::addresses_of(&host, 0)).await {
                    Ok(addresses) => addresses.iter().map(SocketAddr::ip).collect(),
                    // The last known addresses outlast a failure of the resolver.
                    Err(_) => old.remove(&name).unwrap_or_default(),
                };
                hosts.insert(name, ips);
            }
            hosts
        };
        ctx.pipe(lookups, Message::Resolved);
    }
}

/// `hosts` and `services` tell no more than a DNS query, which has no caller.
fn authorize(node: &Node, request: &Request) -> Result<(), Denied> {
    let required: &[Action] = match request.path.split('/').nth(2) {
        Some("hosts" | "services" | "version") => return Ok(()),
        Some("config") => &[Action::ViewFlags],
        _ => &[Action::ViewFrameworks, Action::ViewTasks],
    };
    let approver = Approver::of(node, request);
    for action in required {
        approver.check_all(*action)?;
    }
    Ok(())
}

fn respond(path: &str, zone: &Zone, config: &Config) -> Response {
    let mut segments = path.splitn(4, '/').skip(2);
    let (endpoint, name) = (segments.next().unwrap_or_default(), segments.next().unwrap_or_default());
    let host = format!("{}.", name.trim_end_matches('.').to_lowercase());
    let service = |data: &Data| match data {
        Data::Service { target, port } => {
            Some(json!({ "service": name, "host": target, "ip": zone.addresses(target).next(), "port": port.to_string() }))
        }
        Data::Address(_) | Data::Alias(_) => None,
    };
    Response::json(&match endpoint {
        "version" => json!({ "Service": "Mesos-DNS", "Version": env!("CARGO_PKG_VERSION") }),
        "config" => json!(config),
        "hosts" => zone.addresses(&host).map(|ip| json!({ "host": host, "ip": ip })).collect(),
        "services" => zone.get(&host).filter_map(service).collect(),
        "axfr" => transfer(zone, config),
        "enumerate" => enumerate(zone),
        _ => return Response::error(404, "no such endpoint; /help lists them"),
    })
}

fn type_and_value(data: &Data) -> (&'static str, String) {
    match data {
        Data::Address(ip) => (if ip.is_ipv4() { "A" } else { "AAAA" }, ip.to_string()),
        Data::Alias(target) => ("CNAME", target.clone()),
        Data::Service { target, port } => ("SRV", format!("{target}:{port}")),
    }
}

fn transfer(zone: &Zone, config: &Config) -> Value {
    let mut records: BTreeMap<String, BTreeMap<&str, Vec<String>>> = BTreeMap::new();
    for (name, all) in &zone.names {
        for (kind, value) in all.iter().map(type_and_value) {
            records.entry(format!("{kind}s")).or_default().entry(name).or_default().push(value);
        }
    }
    json!({
        "TTL": config.ttl, "Serial": zone.serial, "RefreshSeconds": config.refresh_seconds,
        "Mname": config.soamname, "Rname": config.soarname, "Domain": config.domain, "Records": records,
    })
}

fn enumerate(zone: &Zone) -> Value {
    let mut frameworks: BTreeMap<&str, Vec<Value>> = BTreeMap::new();
    for task in &zone.tasks {
        let records = task.records.iter().map(|(name, data)| (name, type_and_value(data)));
        let records: Value =
            records.map(|(name, (kind, value))| json!({ "name": name, "host": value, "rtype": kind })).collect();
        frameworks.entry(&task.framework).or_default().push(json!({ "id": task.id, "name": task.name, "records": records }));
    }
    json!({ "frameworks": frameworks.iter().map(|(name, tasks)| json!({ "name": name, "tasks": tasks })).collect::<Value>() })
}
