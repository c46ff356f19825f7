//! `mesos cluster init`: creates a cluster on this host. Every step can be repeated.

use std::{net::SocketAddr, path::PathBuf, time::Duration};

use clap::Args;
use libprocess::{Node, Role, http::Request, keys::ClusterKey, os::blocking, time::secs};
use mesos_access::policy::Grant;
use mesos_daemon::{KeyFlags, LoopbackFlags};
use serde_json::{Value, json};

use super::{
    Daemon,
    authority::HttpsAuthority,
    commands, frameworks,
    host::{Host, HostFlags},
    scope::{Name, Scope},
    start::start,
};
use crate::{
    commands::list,
    daemons::{lock_master_dir, with_master_stopped},
    embedded::SHUTDOWN_TIMEOUT,
    failure::Failure,
    frameworks::BUILT_IN,
    password,
    remote::Remote,
    rest::json_of,
};

const REQUEST_TIMEOUT: Duration = secs(60);
const DEFAULT_ADMINISTRATOR: &str = "admin";

#[derive(Args, Debug)]
pub(crate) struct InitArgs {
    /// Name of the first administrator [default: admin].
    #[arg(long, value_name = "NAME")]
    admin: Option<String>,
    /// File with the administrator's password, or - for standard input [default: ask on the terminal].
    #[arg(long = "password-file", value_name = "FILE")]
    password_file: Option<PathBuf>,
    /// On a master whose state is lost and cannot be restored: start an empty cluster with the same keys.
    #[arg(long = "new-cluster")]
    new_cluster: bool,
    /// Further domains and networks for which the HTTPS authority may sign, separated by commas [default: the private ones,
    /// and the domain of --hostname].
    #[arg(long = "https_names", value_name = "NAMES", value_delimiter = ',')]
    https_names: Vec<Name>,
    #[command(flatten)]
    host: HostFlags,
}

pub(crate) fn run(args: &InitArgs, as_json: bool) -> Result<(), Failure> {
    let host = Host::new(Daemon::Master, &args.host, None).map_err(Failure::new)?;
    let frameworks = frameworks::beside(&host, &args.host)?;
    let own = host.address.to_string();
    let has_keys = host.authority_file().exists();
    if !has_keys && host.ca_file().exists() {
        return Err(Failure::new(format!(
            "this host has joined a cluster; add a master to it with `mesos cluster join`, or remove {} to leave it",
            host.ca_file().display()
        )));
    }
    check_state(&host, args.new_cluster)?;
    // The list of masters is written last.
    let is_complete = host.masters().is_some() && !args.new_cluster;
    let mut administrator = None;
    if is_complete {
        if let Some(name) = &args.admin
            && !blocking::wait(is_administrator(&host, name))
        {
            return Err(Failure::new(format!(
                "this host's master is set up already, and does not list the administrator {name}; omit --admin, and run \
                 `mesos user add {name} --administrator` while the master is up"
            )));
        }
        eprintln!("this host's master is set up already; its keys and users are unchanged");
    } else {
        let name = args.admin.as_deref().unwrap_or(DEFAULT_ADMINISTRATOR);
        if crate::frameworks::named(name).is_some() {
            return Err(Failure::new(format!("the user {name} is for the framework; set another --admin")));
        }
        administrator = Some((name, password::read_new(args.password_file.as_deref(), name)?));
    }

    let scope = Scope::around(host.address.ip(), host.hostname.as_deref());
    let (key, mut authority) = if has_keys || is_complete || host.has_state() {
        let key = ClusterKey::load(host.key_file()).map_err(Failure::new)?;
        (key, HttpsAuthority::load(&host.authority_file()).map_err(Failure::new)?)
    } else {
        // The key that a package has generated may be on every host that was cloned from the same image.
        (ClusterKey::generate(), HttpsAuthority::generate(scope.clone(), super::now()).map_err(Failure::new)?)
    };
    if !args.https_names.is_empty() {
        authority = authority.with_names(&args.https_names, scope, super::now()).map_err(Failure::new)?;
    }
    authority.check_host(host.address.ip(), host.hostname.as_deref()).map_err(Failure::new)?;
    host.configure_master(&key, &authority).map_err(Failure::new)?;
    if let Some((name, password)) = &administrator {
        host.remove_masters().map_err(Failure::new)?;
        blocking::wait(create_users(&host, &key, name, password))?;
        host.set_masters(&own).map_err(Failure::new)?;
    }
    frameworks::configure(&frameworks, &host)?;
    let user = administrator.map(|(name, _)| name);
    commands::print(&key, &host.masters().unwrap_or(own), host.public_url(), user, None, as_json)?;
    eprintln!("HTTPS clients verify the cluster with {}", host.ca_file().display());
    start(&host, &frameworks, args.host.no_start, as_json).map_err(Failure::new)
}

/// A master that is set up starts an empty cluster only on request, and only if it has no state.
fn check_state(host: &Host, wants_new_cluster: bool) -> Result<(), Failure> {
    let (Some(masters), work_dir) = (host.masters(), &host.work_dir) else { return Ok(()) };
    let shown = work_dir.display();
    if wants_new_cluster && with_master_stopped(work_dir, async |node| mesos_master::holds_state(node, work_dir).await)? {
        return Err(Failure::new(format!("{shown} holds a cluster's state; move it away, or leave out --new-cluster")));
    }
    let name = host.hostname.as_ref().map(|name| format!("{name}:{}", host.address.port()));
    let is_only_master = masters == host.address.to_string() || Some(masters) == name;
    // A master writes this file as soon as it holds a group.
    if !wants_new_cluster && is_only_master && !work_dir.join("registry").exists() {
        return Err(Failure::new(format!(
            "this host has the cluster's only master, and {shown} holds no state; mount its disk, run `mesos registry restore \
             FILE`, or add --new-cluster to give up the users, secrets and workloads"
        )));
    }
    Ok(())
}

/// False also if the masters do not answer.
async fn is_administrator(host: &Host, name: &str) -> bool {
    let Ok(key) = ClusterKey::load(host.key_file()) else { return false };
    let address = SocketAddr::new(host.address.ip(), 0);
    let builder = Node::builder().bind(address.to_string()).role(Role::Operator).key(key).threads(1);
    let Ok(node) = LoopbackFlags::default().apply(builder).start().await else { return false };
    let Ok(cluster) = Remote::new(node, &host.address.to_string(), KeyFlags::default()) else { return false };
    let listing = cluster.json(cluster.master, "/master/users").await.unwrap_or_default();
    cluster.close().await;
    let administrator = json!(Grant::Administrator);
    let mut users = list(&listing, "users");
    users.any(|user| user["name"] == name && list(user, "grants").any(|grant| *grant == administrator))
}

/// Writes the first users into the log through a master on loopback, so the real one never runs without a policy.
async fn create_users(host: &Host, key: &ClusterKey, administrator: &str, password: &str) -> Result<(), Failure> {
    let _lock = lock_master_dir(&host.work_dir, "stop it, and run this command again")?;
    let start_node = async |role| {
        let builder = Node::builder().bind("127.0.0.1:0").role(role).key(key.clone()).threads(1);
        LoopbackFlags::default().apply(builder).start().await.map_err(Failure::new)
    };
    let (master, client) = (start_node(Role::Master).await?, start_node(Role::Operator).await?);
    let mut config = mesos_master::Config::from(mesos_master::Flags::default());
    config.flags.work_dir = Some(host.work_dir.clone());
    let outcome = match mesos_master::start(&master, config).await {
        Ok(_supervisor) => add_users(&client, &master, administrator, password).await,
        Err(exit) => Err(exit.into()),
    };
    client.shut_down(SHUTDOWN_TIMEOUT).await;
    master.shut_down(SHUTDOWN_TIMEOUT).await;
    outcome
}

async fn add_users(client: &Node, master: &Node, administrator: &str, password: &str) -> Result<(), Failure> {
    let call = async |request: Request| -> Result<Value, Failure> {
        let failed = |cause: &str| Failure::new(format!("cannot create the first users: {}", cause.trim()));
        match client.fetch(master.address(), request, REQUEST_TIMEOUT).await {
            Ok(response) if response.is_success() => json_of(&response),
            Ok(response) => Err(failed(&String::from_utf8_lossy(&response.body))),
            Err(error) => Err(failed(&error.to_string())),
        }
    };
    // An interrupted run may have added some.
    let existing = call(Request::get("/master/users")).await?;
    let exists = |name: &str| list(&existing, "users").any(|user| user["name"] == name);
    let request = if exists(administrator) {
        Request::post("/master/auth/password", &json!({ "name": administrator, "password": password }))
    } else {
        let user = json!({ "name": administrator, "password": password, "grants": [Grant::Administrator] });
        Request::post("/master/users/add", &user)
    };
    call(request).await?;
    for framework in BUILT_IN.iter().filter(|framework| !exists(framework.name)) {
        call(Request::post("/master/users/add", &json!({ "name": framework.name, "grants": [Grant::Framework] }))).await?;
    }
    Ok(())
}
