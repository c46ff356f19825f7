//! `mesos cluster`: set-up, the cluster key, join tokens and revocation.

mod admit;

use std::{
    net::IpAddr,
    path::{Path, PathBuf},
    time::Duration,
};

use clap::{Args, Subcommand, ValueEnum};
use libprocess::{
    Role,
    http::Request,
    identity::JoinToken,
    keys::{ClusterKey, KEY_FILE, RotationStep},
    time::hours,
};
use mesos_protocol::units::{display_duration, parse_duration};
use serde_json::{Value, json};

use super::{list, on, text};
use crate::{
    failure::Failure,
    output,
    remote::{ANSWER_MAX, Remote, RemoteFlags, all, node_at},
    rest::json_of,
    setup,
    table::{self, Table},
};

#[derive(Subcommand, Debug)]
pub(crate) enum ClusterCommand {
    /// Create a cluster with this host as its first master, and print the commands for the other hosts.
    #[command(
        after_help = "It starts the master through systemd if the unit is installed, and otherwise in the foreground.\n\n\
        Examples:\n  mesos cluster init --ip 10.0.0.1\n  mesos cluster init --ip 10.0.0.1 --with batch"
    )]
    Init(setup::init::InitArgs),
    /// Configure this host as a master, an agent, a framework or a load balancer, as its token says, and start that daemon.
    #[command(after_help = "Examples:\n  mesos cluster join host1.agent.MTAuMC4...\n  \
        mesos cluster join file:///root/token --hostname a7.example.org --no-start")]
    Join(setup::join::JoinArgs),
    /// Print the commands for other hosts again, with new tokens. Run it on a master.
    #[command(after_help = "Example:\n  mesos cluster join-commands --ttl 10mins")]
    JoinCommands(setup::JoinCommandsArgs),
    /// Let the agents of another cluster join, after the masters have lost their state. It kills their tasks, and keeps their volumes.
    #[command(after_help = "Examples:\n  mesos cluster admit\n  mesos cluster admit db-7 --yes")]
    Admit(admit::AdmitArgs),
    /// Generate a cluster key in a file that only you can read. Copy it to every master.
    #[command(after_help = "Example:\n  mesos cluster new-key /etc/mesos/cluster-key")]
    NewKey {
        /// The file to create. It must not exist.
        file: PathBuf,
    },
    /// Print a join token, with which a node enrols without the cluster key. Run it where the key is.
    #[command(after_help = "Examples:\n  mesos cluster token --role agent --principal rack-7\n  \
        mesos cluster token --role operator --principal ada --ttl 30days")]
    Token(TokenArgs),
    /// Revoke a principal's existing tokens and certificates, and disconnect its nodes.
    #[command(after_help = "Example:\n  mesos cluster revoke rack-7 --master m1,m2,m3")]
    Revoke {
        /// The principal, as shown by `mesos cluster status`.
        principal: String,
        #[command(flatten)]
        remote: RemoteFlags,
    },
    /// Show the masters' keys, the connected nodes, revoked principals and the owners of state namespaces.
    #[command(after_help = "Example:\n  mesos cluster status --master m1,m2,m3")]
    Status(RemoteFlags),
    /// Remove the owner of a state namespace, or give the namespace to another principal.
    #[command(after_help = "Example:\n  mesos cluster disown marathon --to task/services/marathon --master m1,m2,m3")]
    Disown {
        /// The namespace, as shown by `mesos cluster status`.
        namespace: String,
        /// The new owner. A namespace that holds state needs one before another principal can use it.
        #[arg(long, value_name = "PRINCIPAL")]
        to: Option<String>,
        #[command(flatten)]
        remote: RemoteFlags,
    },
    /// Replace the cluster key in three steps. After each, copy the file to every holder of the key; none needs a restart.
    #[command(after_help = "Example:\n  mesos cluster rotate-key prepare /etc/mesos/cluster-key")]
    RotateKey {
        /// The step to apply.
        step: Step,
        /// The key file.
        #[arg(env = "MESOS_CLUSTER_KEY", default_value = KEY_FILE)]
        file: PathBuf,
    },
}

#[derive(Args, Debug)]
pub(crate) struct TokenArgs {
    /// What its nodes may do.
    #[arg(long)]
    role: TokenRole,
    /// The name by which its nodes are authorised and revoked [default: the role and a random suffix].
    #[arg(long, value_name = "NAME")]
    principal: Option<String>,
    /// How long the token can be used [default: 1days for agents, which need it only once; otherwise 90days].
    #[arg(long, value_name = "DURATION", value_parser = parse_duration)]
    ttl: Option<Duration>,
    /// The IP address that its nodes must advertise. Needed if the masters see them at another address, as behind NAT.
    #[arg(long, value_name = "IP")]
    address: Option<IpAddr>,
    /// Cluster key file [default: /etc/mesos/cluster-key, or else this user's key for clusters on loopback].
    #[arg(long = "cluster-key", env = "MESOS_CLUSTER_KEY", value_name = "FILE")]
    cluster_key: Option<PathBuf>,
}

#[derive(ValueEnum, Clone, Copy, Debug)]
enum TokenRole {
    Agent,
    Framework,
    Operator,
}

#[derive(ValueEnum, Clone, Copy, Debug)]
pub(crate) enum Step {
    /// Add a new key, which is accepted but signs nothing.
    Prepare,
    /// Sign with the new key. Enrolled nodes renew their certificates.
    Switch,
    /// Remove the old key. Its tokens and certificates stop working.
    Finish,
}

pub(super) fn run(command: &ClusterCommand, as_json: bool) -> Result<(), Failure> {
    let report = |value: Value, line: String| if as_json { output::json(&value) } else { output::line(line) };
    match command {
        ClusterCommand::Init(args) => setup::init::run(args, as_json),
        ClusterCommand::Join(args) => setup::join::run(args, as_json),
        ClusterCommand::JoinCommands(args) => setup::print_join_commands(args, as_json),
        ClusterCommand::Admit(args) => admit::run(args, as_json),
        ClusterCommand::NewKey { file } => {
            ClusterKey::generate().write(file).map_err(Failure::new)?;
            let line = format!("{} holds a new key; copy it to all masters, readable by its owner only", file.display());
            report(json!({ "file": file }), line)
        }
        ClusterCommand::Token(args) => token(args, as_json),
        ClusterCommand::Revoke { principal, remote } => on(remote, async |cluster| {
            let request = Request::post("/master/identities/revoke", &json!({ "principal": principal }));
            let result = json_of(&cluster.operate(request).await?)?;
            let line = format!("revoked {principal}; nodes disconnected: {}", list(&result, "disconnected").count());
            report(result, line)
        }),
        ClusterCommand::Status(remote) => on(remote, async |cluster| status(cluster, as_json).await),
        ClusterCommand::Disown { namespace, to, remote } => on(remote, async |cluster| {
            let change = json!({ "namespace": namespace, "to": to });
            cluster.operate(Request::post("/master/identities/disown", &change)).await?;
            let line = match to {
                Some(owner) => format!("the namespace {namespace} belongs to {owner} now"),
                None => format!("the namespace {namespace} has no owner now"),
            };
            report(change, line)
        }),
        ClusterCommand::RotateKey { step, file } => {
            let (changed, line) = rotate(*step, file)?;
            report(json!({ "file": file, "changed": changed }), line)
        }
    }
}

fn token(args: &TokenArgs, as_json: bool) -> Result<(), Failure> {
    let (role, ttl) = match args.role {
        TokenRole::Agent => (Role::Agent, hours(24)),
        TokenRole::Framework => (Role::Framework, hours(90 * 24)),
        TokenRole::Operator => (Role::Operator, hours(90 * 24)),
    };
    // Without /etc/mesos/cluster-key, the masters can only be on loopback. An unreadable one must not be passed over.
    let file = args.cluster_key.as_deref().or(Some(Path::new(KEY_FILE)).filter(|file| file.exists()));
    let key = ClusterKey::resolve(file, true).map_err(Failure::new)?.ok_or_else(|| Failure::new("no cluster key"))?;
    let principal = args.principal.clone().unwrap_or_else(|| format!("{role}-{}", random_suffix()));
    let ttl = args.ttl.unwrap_or(ttl);
    let token = JoinToken::issue(&key, role, &principal, ttl, args.address).map_err(Failure::new)?;
    if as_json {
        let (role, expires) = (role.to_string(), token.expires().as_secs());
        return output::json(
            &json!({ "token": token.to_string(), "role": role, "principal": principal, "expires": expires }),
        );
    }
    let key = file.map_or("this user's key for loopback".into(), |file| file.display().to_string());
    eprintln!("{role} token for the principal {principal}, valid for {}, signed with {key}", display_duration(ttl));
    output::line(token.to_string())
}

#[allow(clippy::disallowed_methods, reason = "the command runs without a node")]
pub(crate) fn random_suffix() -> String {
    use std::hash::BuildHasher;
    format!("{:08x}", std::hash::RandomState::new().hash_one(0) >> 32)
}

fn rotate(step: Step, file: &Path) -> Result<(bool, String), Failure> {
    let (step, next) = match step {
        Step::Prepare => (RotationStep::Prepare, ", and run the step `switch` when `mesos cluster status` shows both keys"),
        Step::Switch => (RotationStep::Switch, ", and run the step `finish` when no node or token uses the old key"),
        Step::Finish => (RotationStep::Finish, ""),
    };
    let mut next = next.to_owned();
    if step == RotationStep::Finish
        && let Some(retired) = mesos_master::keep_retired_key(file).map_err(Failure::new)?
    {
        next = format!(", and {} to the masters, which need it for secrets in older backups", retired.display());
    }
    let changed = ClusterKey::rotate(file, step).map_err(Failure::new)?;
    let state = if changed { "is updated" } else { "needs no change" };
    Ok((changed, format!("{} {state}; copy it to every holder of the key{next}", file.display())))
}

async fn status(cluster: &Remote, as_json: bool) -> Result<(), Failure> {
    const PATH: &str = "/master/identities";
    let mut status = cluster.json(cluster.master, PATH).await?;
    let group = cluster.json(cluster.master, "/master/masters").await?;
    let addresses: Vec<String> = list(&group, "masters").map(|master| text(master, "address")).collect();
    let keys_of = async |address: &String| {
        let response = cluster.node.fetch(node_at(address).ok()?, Request::get(PATH), ANSWER_MAX).await.ok()?;
        Some(json_of(&response).ok()?["keys"].take())
    };
    let keys = all(addresses.iter().map(keys_of)).await;
    status["masters"] =
        addresses.iter().zip(keys).map(|(address, keys)| json!({ "address": address, "keys": keys })).collect();
    let own = cluster.node.address().to_string();
    status["nodes"] = list(&status, "nodes").filter(|node| node["address"] != own).cloned().collect();
    if as_json {
        return output::json(&status);
    }
    let tables = tables(&status).into_iter().filter(|table| !table.is_empty()).map(|table| table.text(table::colours()));
    output::line(tables.collect::<Vec<_>>().join("\n\n"))
}

fn tables(status: &Value) -> [Table; 4] {
    let or = |value: &Value, absent: &str| value.as_str().unwrap_or(absent).to_owned();
    let mut masters = Table::new(&["MASTER", "SIGNS WITH", "ALSO ACCEPTS"]);
    for master in list(status, "masters") {
        masters.row([text(master, "address"), or(&master["keys"][0], "(unreachable)"), or(&master["keys"][1], "-")]);
    }
    let mut nodes = Table::new(&["NODE", "ROLE", "PRINCIPAL", "SIGNED WITH"]);
    for node in list(status, "nodes") {
        let (principal, key) = (or(&node["principal"], "(cluster key)"), or(&node["cluster_key"], "(needs an upgrade)"));
        nodes.row([text(node, "address"), text(node, "role").to_lowercase(), principal, key]);
    }
    let entries = |field: &str| status[field].as_object().into_iter().flatten();
    let mut revoked = Table::new(&["REVOKED PRINCIPAL"]);
    for (principal, _) in entries("revoked") {
        revoked.row([principal.clone()]);
    }
    let mut owners = Table::new(&["NAMESPACE", "OWNER"]);
    for (namespace, owner) in entries("owners") {
        owners.row([namespace.clone(), or(owner, "")]);
    }
    [masters, nodes, revoked, owners]
}
