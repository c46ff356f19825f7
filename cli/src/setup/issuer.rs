//! The actor `issuer`, on every master that has an HTTPS authority. It signs the daemons' HTTPS certificates, and hands the
//! cluster key to new masters. Both work over QUIC only, where the caller's certificate authenticates its principal and address.

use std::{net::IpAddr, path::PathBuf, sync::Arc, time::Duration};

use clap::Args;
use libprocess::{
    Actor, Context, Exit, Node, Reply, Role, Sender, Supervisor,
    http::{self, Access, Response},
    identity::ClusterAuthority,
    os::names,
};
use mesos_access::{policy::Policy, security::Security};
use mesos_daemon::issuer::{ACTOR, MasterKeys, Request, Signed, Trust};

use super::{
    authority::{self, HttpsAuthority},
    token::key_access_until,
};
use crate::failure::Failure;

/// Host names that are being resolved.
const MAX_LOOKUPS: usize = 32;

#[derive(Args, Debug)]
pub(crate) struct IssuerFlags {
    /// The cluster's HTTPS authority, from `mesos cluster init`. With it, the master serves `mesos cluster join`.
    #[arg(long = "https_authority", value_name = "FILE", conflicts_with = "insecure")]
    https_authority: Option<PathBuf>,
}

impl IssuerFlags {
    /// Whether the master belongs to a cluster from `mesos cluster init`.
    pub(crate) fn has_authority(&self) -> bool {
        self.https_authority.is_some()
    }

    /// Starts the actor if the master has an authority.
    pub(crate) async fn start(&self, control: &Supervisor) -> Result<(), Failure> {
        let Some(file) = &self.https_authority else { return Ok(()) };
        let authority = Arc::new(HttpsAuthority::load(file).map_err(Failure::new)?);
        control.child::<Issuer>(ACTOR, authority).start().await.map(drop).map_err(Failure::new)
    }
}

#[derive(Debug)]
enum Message {
    Node(Sender, Request),
    Ca(http::Request, Reply<Response>),
    LookupFinished,
}

struct Issuer {
    authority: Arc<HttpsAuthority>,
    lookups: usize,
}

impl Actor for Issuer {
    type Args = Arc<HttpsAuthority>;
    type Message = Message;

    async fn start(authority: Arc<HttpsAuthority>, ctx: &mut Context<Self>) -> Result<Self, Exit> {
        ctx.port(Message::Node);
        ctx.route("/master/https-ca", Access::Read, "the certificate of the cluster's HTTPS authority, as PEM", Message::Ca);
        Ok(Issuer { authority, lookups: 0 })
    }

    async fn handle(&mut self, message: Message, ctx: &mut Context<Self>) -> Result<(), Exit> {
        match message {
            Message::Node(sender, Request::MasterKeys { reply }) => reply.send(self.master_keys(&sender, &ctx.node())),
            Message::Node(sender, Request::Certificate { public_key, hostname, reply }) => {
                self.certify(&sender, public_key, hostname, reply, ctx);
            }
            Message::Ca(request, reply) => reply.send(self.serve_ca(&request).unwrap_or_else(|refusal| refusal)),
            Message::LookupFinished => self.lookups -= 1,
        }
        Ok(())
    }
}

impl Issuer {
    fn serve_ca(&self, request: &http::Request) -> Result<Response, Response> {
        if !request.rest.is_empty() {
            return Err(Response::error(404, &format!("no endpoint at {}; /help lists the endpoints", request.path)));
        }
        mesos_http::require_method(request, &["GET"])?;
        Ok(Response::text(self.authority.certificate()))
    }

    fn master_keys(&self, sender: &Sender, node: &Node) -> Result<MasterKeys, String> {
        check_key_access(sender.principal(), node.clock().since_epoch())?;
        let key = node.cluster_key().ok_or("this master has no cluster key")?;
        let (principal, address) = (sender.principal(), sender.address.map(|address| address.to_string()));
        tracing::info!(target: "audit", principal, address, "handing the cluster key to a new master");
        Ok(MasterKeys { cluster_key: key.to_text(), https_authority: self.authority.to_pem() })
    }

    fn trust(&self, node: &Node) -> Result<Trust, String> {
        // Read first: if the key is switched in between, the caller sees an old id and asks again.
        let key_id = node.cluster_key_ids().into_iter().next().unwrap_or_default();
        let key = node.cluster_key().ok_or("this master has no cluster key")?;
        let cluster_authority = ClusterAuthority::of_key(&key).map_err(|error| error.to_string())?.to_string();
        Ok(Trust { ca: self.authority.certificate(), cluster_authority, key_id })
    }

    fn certify(
        &mut self,
        sender: &Sender,
        public_key: Vec<u8>,
        hostname: Option<String>,
        reply: Reply<Result<Signed, String>>,
        ctx: &mut Context<Self>,
    ) {
        let node = ctx.node();
        if let Err(why) = check_certificate_access(sender.role, sender.principal(), &Security::of(&node).policy()) {
            return reply.send(Err(why));
        }
        let trust = self.trust(&node);
        let Some(ip) = sender.address.map(|address| address.ip()) else {
            return reply.send(Err("the caller has no address to certify".to_owned()));
        };
        let name_to_verify = if sender.principal().is_some() { hostname.clone() } else { None };
        let (authority, now) = (self.authority.clone(), node.clock().since_epoch());
        let sign = move || -> Result<Signed, String> {
            let certificate = authority.sign(&public_key, ip, hostname.as_deref(), now)?;
            tracing::info!(%ip, hostname, "issuing an HTTPS certificate");
            Ok(Signed { certificate, trust: trust? })
        };
        let Some(name) = name_to_verify else { return reply.send(sign()) };
        if self.lookups >= MAX_LOOKUPS {
            return reply.send(Err("the master is resolving too many host names; retry later".to_owned()));
        }
        self.lookups += 1;
        let lookup = async move {
            let signed = node.offload(move || check_name_resolves(&name, ip).and_then(|()| sign())).await;
            reply.send(signed.unwrap_or_else(|error| Err(error.to_string())));
        };
        // The count must fall even if the caller has given up.
        ctx.without_deadline(|ctx| ctx.pipe(lookup, |()| Message::LookupFinished));
    }
}

/// Not even an administrator gets the key, because its holders can be neither restricted nor revoked.
fn check_key_access(principal: Option<&str>, now: Duration) -> Result<(), String> {
    let fix = "create one with `mesos cluster join-commands` on a master";
    match principal.and_then(key_access_until) {
        Some(expiry) if now < expiry => Ok(()),
        Some(_) => Err(format!("the token for a new master has expired; {fix}")),
        None => Err(format!("only the token for a new master can fetch the cluster key; {fix}")),
    }
}

/// A certificate covers every port of an address, and any user can enrol from a task on a host that runs a daemon. So only
/// daemons get one.
fn check_certificate_access(role: Role, principal: Option<&str>, policy: &Policy) -> Result<(), String> {
    match (role, principal) {
        (Role::Master | Role::Agent, _) | (Role::Framework, None) => Ok(()),
        (Role::Framework, Some(name)) if policy.users.get(name).is_some_and(|user| user.serves_all_roles()) => Ok(()),
        (Role::Framework, Some(name)) => Err(format!(
            "an HTTPS certificate needs the grant `framework`, which {name} lacks; run `mesos grant {name} framework`, or \
             `mesos user add {name} --framework --no-password`"
        )),
        _ => Err("only masters, agents and frameworks get HTTPS certificates".to_owned()),
    }
}

/// A host chooses its own name, so the master's resolver must confirm it. Blocks.
fn check_name_resolves(name: &str, ip: IpAddr) -> Result<(), String> {
    authority::check_hostname(name)?;
    let fix = "correct the DNS record, or set --hostname to this host's IP address";
    let addresses =
        names::addresses_of(name, 0).map_err(|error| format!("the master cannot resolve {name}: {error}; {fix}"))?;
    match addresses.iter().any(|address| address.ip() == ip) {
        true => Ok(()),
        false => Err(format!("on the master, {name} does not resolve to {ip}; {fix}")),
    }
}

#[cfg(test)]
mod tests {
    use libprocess::time::secs;
    use mesos_access::policy::{Grant, User};

    use super::*;

    #[test]
    fn only_an_unexpired_master_token_gets_the_key() {
        assert_eq!(check_key_access(Some("new-master:100"), secs(99)), Ok(()));
        assert!(check_key_access(Some("new-master:100"), secs(100)).unwrap_err().contains("expired"));
        for principal in [None, Some("admin"), Some("new-master"), Some("new-master:"), Some("agent-100")] {
            assert!(check_key_access(principal, secs(1)).unwrap_err().contains("only the token"), "{principal:?}");
        }
    }

    #[test]
    fn only_daemons_get_certificates() {
        let member = Grant::Member { role: "eng".parse().unwrap(), run_as: ["nobody".to_owned()].into() };
        let mut policy = Policy::default();
        for (name, grant) in [("admin", Grant::Administrator), ("marathon", Grant::Framework), ("bob", member)] {
            let mut user = User::default();
            user.grant(&grant);
            policy.users.insert(name.to_owned(), Arc::new(user));
        }
        let allows = |role, principal| check_certificate_access(role, principal, &policy).is_ok();
        assert!(allows(Role::Master, None) && allows(Role::Agent, Some("agent-1")));
        assert!(allows(Role::Framework, Some("marathon")));
        assert!(!allows(Role::Framework, Some("bob")) && !allows(Role::Framework, Some("removed")));
        assert!(!allows(Role::Operator, Some("bob")) && !allows(Role::Operator, Some("admin")));
        assert!(!allows(Role::Executor, None));
    }
}
