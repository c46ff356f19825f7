//! `mesos cluster join`: configures this host for the daemon that a token names. It writes nothing until a master has
//! accepted the token.

use std::{io::Read, net::SocketAddr, path::Path};

use clap::Args;
use libprocess::{Node, keys::ClusterKey, os::blocking, time::secs};
use mesos_access::security::Security;
use mesos_daemon::{
    LoopbackFlags, files,
    issuer::{self, HostCertificate},
};
use mesos_detector::{Detector, local_ip_towards};

use super::{
    Daemon,
    authority::{HttpsAuthority, have_one_key},
    balancer::{self, BalancerFlags},
    frameworks,
    host::{Host, HostFlags},
    start::start,
    token::HostToken,
};
use crate::{config::values, failure::Failure, remote::FAILOVER_TIMEOUT};

const TOKEN_MAX: u64 = 16 << 10;

#[derive(Args, Debug)]
pub(crate) struct JoinArgs {
    /// A token from `mesos cluster init` or `join-commands`. To keep it from other users of this host, pass file://PATH, or
    /// - for standard input.
    token: String,
    #[command(flatten)]
    host: HostFlags,
    #[command(flatten)]
    balancer: BalancerFlags,
}

pub(crate) fn run(args: &JoinArgs, as_json: bool) -> Result<(), Failure> {
    let join = || -> Result<(), String> {
        let token = read_token(&args.token)?;
        if token.join.expires() <= super::now() {
            return Err(
                "the token has expired; create one with `mesos cluster join-commands` on a master, or correct this \
                        host's clock if it is ahead"
                    .to_owned(),
            );
        }
        let detector = Detector::new(&token.masters).map_err(|error| error.to_string())?;
        let route = detector.route().map_err(|error| error.to_string())?;
        let settings = args.balancer.settings(token.daemon, args.host.root())?;
        let host = Host::with_settings(token.daemon, &args.host, Some(local_ip_towards(route)), &settings)?;
        let frameworks = frameworks::beside(&host, &args.host)?;
        blocking::wait(async {
            let node = enrol(&host, &token).await?;
            let outcome = configure(&host, &settings, &token, &node, &detector).await;
            node.shut_down(secs(1)).await;
            outcome
        })?;
        frameworks::configure(&frameworks, &host)?;
        start(&host, &frameworks, args.host.no_start, as_json)
    };
    join().map_err(Failure::new)
}

fn read_token(argument: &str) -> Result<HostToken, String> {
    if let Some(path) = argument.strip_prefix("file://") {
        return values::read_value(Path::new(path))?.parse();
    }
    if argument != "-" {
        return argument.parse();
    }
    let mut bytes = Vec::new();
    let read = std::io::stdin().take(TOKEN_MAX).read_to_end(&mut bytes);
    read.map_err(|error| format!("cannot read the token from standard input: {error}"))?;
    values::decode(&bytes).map_err(|why| format!("cannot read the token from standard input: {why}"))?.parse()
}

/// Starts a temporary node on the daemon's IP address. The daemon's own port and identity may be in use.
async fn enrol(host: &Host, token: &HostToken) -> Result<Node, String> {
    let masters = token.masters.clone();
    let builder = Node::builder().bind(SocketAddr::new(host.address.ip(), 0).to_string()).threads(1);
    let builder = builder.role(token.join.role()).join_token(token.join.clone());
    let builder = builder.enrol_at(move || mesos_driver::masters(&masters)).prepare(|node| {
        node.set_gate(Security::for_client());
        Ok(())
    });
    LoopbackFlags::default().apply(builder).start().await.map_err(|error| error.to_string())
}

async fn find_leader(node: &Node, detector: &Detector) -> Result<SocketAddr, String> {
    let deadline = node.clock().now() + FAILOVER_TIMEOUT;
    loop {
        match detector.find(node).await {
            Err(error) if !error.is_refusal() && node.clock().now() < deadline => node.sleep(secs(1)).await,
            found => return found.map_err(|error| error.to_string()),
        }
    }
}

async fn configure(
    host: &Host,
    settings: &[(&str, String)],
    token: &HostToken,
    node: &Node,
    detector: &Detector,
) -> Result<(), String> {
    let leader = find_leader(node, detector).await?;
    // The group may have changed since the token was created.
    let masters = if host.daemon == Daemon::Master {
        detector.members().join(",")
    } else {
        detector.members_with_addresses().join(",")
    };
    if host.daemon == Daemon::Master {
        let keys = issuer::request_master_keys(node, leader).await?;
        let key = ClusterKey::from_text(&keys.cluster_key).ok_or("the master sent a malformed cluster key")?;
        let authority = HttpsAuthority::from_pem(&keys.https_authority)?;
        check_same_cluster(host, &authority.certificate())?;
        authority.check_host(host.address.ip(), host.hostname.as_deref())?;
        // Written first, because a master that has the key but no list would start a cluster of its own.
        host.set_masters(&masters)?;
        return host.configure_master(&key, &authority);
    }
    if host.daemon == Daemon::Balancer {
        balancer::check_grant(node, leader).await?;
        host.set_masters(&masters)?;
        host.set_join_token(&token.join.to_string())?;
        return balancer::configure(host, settings);
    }
    let HostCertificate { pem, trust } = issuer::request_certificate(node, leader, host.hostname.clone()).await?;
    check_same_cluster(host, &trust.ca)?;
    host.set_masters(&masters)?;
    host.set_join_token(&token.join.to_string())?;
    host.configure(&trust.cluster_authority, &trust.ca, &pem)
}

/// The HTTPS authority identifies a cluster, because it survives a rotation of the cluster key.
fn check_same_cluster(host: &Host, ca: &str) -> Result<(), String> {
    let file = host.ca_file();
    match files::read(&file)? {
        Some(known) if !have_one_key(&known, ca) => Err(format!(
            "this host belongs to another cluster than the token; to leave that cluster, stop its daemons, move their work \
             directories away, and remove {}",
            file.display()
        )),
        _ => Ok(()),
    }
}
