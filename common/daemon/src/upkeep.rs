//! The actor `upkeep`: keeps the files current that `mesos cluster init` or `join` wrote, which are the list of masters, the
//! HTTPS certificate and the cluster's authority. On a new master, it also asks the leader to add it to the group.

use std::{
    net::SocketAddr,
    path::{Path, PathBuf},
    time::Duration,
};

use clap::Args;
use libprocess::{
    Actor, Context, Exit, Node, Role, backoff,
    http::{Https, Request},
    time::{hours, millis, mins, secs},
};
use mesos_detector::Detector;
use serde_json::json;

use super::{
    config::values::read_value,
    files,
    issuer::{self, CLUSTER_AUTHORITY, HostCertificate, dns_name},
};

const ROUND: &str = "round";
/// The delay between rounds doubles from this value, so that a daemon that has just started catches up soon.
const FIRST_DELAY: Duration = millis(250);
const RENEWAL_INTERVAL: Duration = hours(24);
/// Longer than the 30 s after which the leader gives up on a request.
const ADD_TIMEOUT: Duration = secs(35);

#[derive(Args, Clone, Debug)]
pub struct UpkeepFlags {
    /// File with a list of masters, which the daemon rewrites when the group changes. A master that it does not list asks
    /// them to add it. Set by `mesos cluster init` and `join`.
    #[arg(long = "masters_file", value_name = "FILE")]
    masters_file: Option<PathBuf>,
}

impl UpkeepFlags {
    /// `certificate` is `--ssl_cluster_cert_file`.
    pub async fn start(&self, node: &Node, certificate: Option<&Path>) -> Result<(), String> {
        let Some(masters) = self.masters_file.clone() else { return Ok(()) };
        let files = Files { masters, certificate: certificate.map(Path::to_owned) };
        node.spawn::<Upkeep>("upkeep", files).await.map(drop).map_err(|error| error.to_string())
    }
}

#[derive(Clone)]
struct Files {
    masters: PathBuf,
    certificate: Option<PathBuf>,
}

#[derive(Debug)]
enum Message {
    RoundDue,
    /// After a renewal, the id of the cluster key whose authority was stored.
    RoundFinished(Result<Option<String>, String>),
}

struct Upkeep {
    files: Files,
    delay: Duration,
    next_renewal: Duration,
    /// A rotation of the cluster key makes a renewal due.
    stored_key_id: Option<String>,
    /// An error is logged once.
    last_error: Option<String>,
}

impl Actor for Upkeep {
    type Args = Files;
    type Message = Message;

    async fn start(files: Files, ctx: &mut Context<Self>) -> Result<Self, Exit> {
        let now = ctx.clock().now();
        ctx.after(FIRST_DELAY, ROUND, Message::RoundDue);
        Ok(Upkeep { files, delay: FIRST_DELAY, next_renewal: now, stored_key_id: None, last_error: None })
    }

    async fn handle(&mut self, message: Message, ctx: &mut Context<Self>) -> Result<(), Exit> {
        let (node, now) = (ctx.node(), ctx.clock().now());
        match message {
            Message::RoundDue => {
                let is_due = now >= self.next_renewal || node.cluster_key_ids().first() != self.stored_key_id.as_ref();
                let certificate = if is_due { self.files.certificate.clone() } else { None };
                ctx.pipe(round(node, self.files.masters.clone(), certificate), Message::RoundFinished);
            }
            Message::RoundFinished(outcome) => {
                self.record(outcome, now);
                // There are few masters, but there may be thousands of agents.
                let longest = if node.role() == Role::Master { secs(5) } else { mins(1) };
                self.delay = backoff::doubled(self.delay, longest);
                ctx.after(self.delay, ROUND, Message::RoundDue);
            }
        }
        Ok(())
    }
}

impl Upkeep {
    fn record(&mut self, outcome: Result<Option<String>, String>, now: Duration) {
        if let Ok(Some(key_id)) = &outcome {
            self.stored_key_id = Some(key_id.clone());
            self.next_renewal = now + RENEWAL_INTERVAL;
        }
        let error = outcome.err();
        if error != self.last_error
            && let Some(error) = &error
        {
            tracing::warn!("{error}");
        }
        self.last_error = error;
    }
}

async fn round(node: Node, masters_file: PathBuf, certificate: Option<PathBuf>) -> Result<Option<String>, String> {
    let leader = update_masters(&node, masters_file).await?;
    match leader.zip(certificate) {
        Some((leader, file)) => renew(&node, leader, file).await.map(Some),
        None => Ok(None),
    }
}

/// Returns the leader, if there is one.
async fn update_masters(node: &Node, file: PathBuf) -> Result<Option<SocketAddr>, String> {
    let path = file.clone();
    let listed = offload(node, move || read_value(&path)).await?;
    let detector = Detector::new(&listed).map_err(|error| format!("{}: {error}", file.display()))?;
    let own = node.address().to_string();
    let is_master = node.role() == Role::Master;
    let own_name = dns_name(node.flags().get("hostname")).map(|name| format!("{name}:{}", node.address().port()));
    let is_own = |master: &str| master == own || Some(master) == own_name.as_deref();
    let is_new_master = is_master && !detector.spec().split(',').any(is_own);
    let leader = match detector.find(node).await {
        Ok(leader) => leader,
        Err(error) if is_new_master => return Err(format!("cannot join the group of masters: {error}")),
        // The daemon itself reports that there is no leader.
        Err(_) => return Ok(None),
    };
    let members = detector.members();
    if is_master && !members.iter().any(|member| is_own(member)) {
        // A master that was removed stays in its own list, and so does not come back.
        if is_new_master {
            join_group(node, leader).await?;
        }
        return Ok(Some(leader));
    }
    let is_listed_by_address = is_master && members.contains(&own);
    let members = if is_master { members } else { detector.members_with_addresses() }.join(",");
    if !members.is_empty() && members != listed && !listed.starts_with("zk://") {
        offload(node, move || files::write_public(&file, &format!("{members}\n"))).await?;
    }
    if is_listed_by_address && let Some(name) = own_name {
        list_by_name(node, leader, name).await;
    }
    Ok(Some(leader))
}

/// Has the group list this master by its host name, so that all nodes find it again at a new address.
async fn list_by_name(node: &Node, leader: SocketAddr, name: String) {
    let request = Request::post("/master/masters/move", &json!({ "address": node.address(), "to": name }));
    let found = offload(node, move || mesos_node::masters(&name)).await.unwrap_or_default();
    if found.contains(&node.address()) {
        let request = Request { role: Some(Role::Master), ..request };
        // The leader checks the name too. After a failure, the next round tries again.
        let _ = node.fetch(leader, request, ADD_TIMEOUT).await;
    }
}

/// Returns the id of the cluster key that the leader signs with.
async fn renew(node: &Node, leader: SocketAddr, file: PathBuf) -> Result<String, String> {
    let renewed = issuer::request_certificate(node, leader, dns_name(node.flags().get("hostname"))).await;
    let HostCertificate { pem, trust } = renewed.map_err(|why| format!("cannot renew the HTTPS certificate: {why}"))?;
    // A keystore takes precedence over the cluster's certificate.
    if !node.flags().contains_key("ssl_keystore_path") {
        node.replace_https_certificate(&Https::from_pem(&pem, &pem)?);
    }
    offload(node, move || {
        files::write_secret(&file, &pem)?;
        files::write_public(&file.with_file_name(CLUSTER_AUTHORITY), &format!("{}\n", trust.cluster_authority))?;
        Ok(trust.key_id)
    })
    .await
}

async fn join_group(node: &Node, leader: SocketAddr) -> Result<(), String> {
    let request = Request::post("/master/masters/add", &json!({ "address": node.address().to_string() }));
    let cause = match node.fetch(leader, request, ADD_TIMEOUT).await {
        Ok(response) if response.is_success() => return Ok(()),
        Ok(response) => String::from_utf8_lossy(&response.body).trim().to_owned(),
        Err(error) => error.to_string(),
    };
    Err(format!("cannot join the group of masters at {leader}: {cause}"))
}

async fn offload<T: Send + 'static>(
    node: &Node,
    work: impl FnOnce() -> Result<T, String> + Send + 'static,
) -> Result<T, String> {
    node.offload(work).await.map_err(|error| error.to_string())?
}
