//! Starts a node with the cluster key, a join token or a login.

use std::{
    io::ErrorKind,
    net::SocketAddr,
    path::{Path, PathBuf},
    sync::OnceLock,
};

use clap::Args;
use libprocess::{Builder, ClientPath, Node, Role, http::Credential, identity::JoinToken, keys::ClusterKey};
use mesos_access::security::Security;
use mesos_detector::{Detector, local_ip_towards};
use mesos_node::daemon::Enrolment;
use mesos_node::login::{Context, Login, Options};

use super::{LoopbackFlags, secrets};

static IDLE_HOOK: OnceLock<fn()> = OnceLock::new();

/// Sets [`Builder::when_idle`] for the nodes that [`KeyFlags`] start. It is for the memory allocator, which they all share.
pub fn set_idle_hook(hook: fn()) {
    IDLE_HOOK.get_or_init(|| hook);
}

/// How a node authenticates to its peers.
#[derive(Args, Clone, Debug, Default)]
pub struct KeyFlags {
    /// Cluster key file, created by `mesos cluster new-key FILE` [default: /etc/mesos/cluster-key, or on loopback a key
    /// generated for this user].
    #[arg(long = "cluster-key", env = "MESOS_CLUSTER_KEY", value_name = "FILE")]
    cluster_key: Option<PathBuf>,
    /// Disable peer authentication: anyone who can reach the cluster controls it. Traffic stays encrypted. Cannot join a
    /// cluster that uses a key.
    #[arg(long, env = "MESOS_INSECURE")]
    insecure: bool,
    /// The principal and secret to authenticate with, in a file or inline: `{"principal": NAME, "secret": SECRET}`. A file
    /// may instead have the line `NAME SECRET`. Masters ignore it.
    #[arg(long, value_name = "FILE", value_parser = secrets::credential)]
    pub credential: Option<Credential>,
    /// Join token from `mesos cluster token`, or file://PATH, instead of the cluster key. An agent needs it only for its
    /// first start. Masters cannot use one.
    #[arg(long = "join_token", env = "MESOS_JOIN_TOKEN", value_name = "TOKEN", hide_env_values = true)]
    join_token: Option<String>,
    /// The masters that issue the node's certificate.
    #[arg(skip)]
    masters: Option<String>,
    #[arg(skip)]
    identity_dir: Option<PathBuf>,
    /// Replaces the cluster key and the credential. Masters and agents have none.
    #[arg(skip)]
    login: Option<Login>,
}

impl KeyFlags {
    /// Names the masters to enrol at, unless they are named already. The default is `MESOS_MASTER`, or else loopback.
    pub fn enrol_at(&self, masters: &str) -> KeyFlags {
        KeyFlags { masters: self.masters.clone().or_else(|| Some(masters.to_owned())), ..self.clone() }
    }

    /// The flags of an agent, which keeps its identity in its work directory.
    pub fn of_agent(&self, masters: &str, work_dir: &Path) -> KeyFlags {
        KeyFlags { identity_dir: Some(work_dir.join("identity")), ..self.enrol_at(masters) }
    }

    /// The flags of a framework or load balancer, which may keep its identity in a directory.
    pub fn of_framework(&self, masters: &str, identity_dir: Option<PathBuf>) -> KeyFlags {
        KeyFlags { identity_dir, ..self.enrol_at(masters) }
    }

    /// Adds the identity of a task, unless there is another. A framework that has used the cluster key must keep doing so,
    /// because it cannot change its principal.
    pub(super) fn of_task(&self, enrolment: &Enrolment, is_loopback: bool) -> Result<KeyFlags, String> {
        let is_of_cluster = |key: ClusterKey| key.id().is_ok_and(|id| enrolment.key_ids.contains(&id));
        let holds_key = || ClusterKey::resolve(None, is_loopback).is_ok_and(|key| key.is_some_and(is_of_cluster));
        if self.options().has_identity || self.credential.is_some() || holds_key() {
            return Ok(self.clone());
        }
        if enrolment.key_ids.is_empty() {
            return Ok(KeyFlags { insecure: true, ..self.clone() });
        }
        Ok(KeyFlags { join_token: Some(enrolment.token.clone()?), ..self.clone() })
    }

    /// Flags that authenticate with this context's login.
    pub fn of_context(context: Context) -> KeyFlags {
        KeyFlags { login: Some(Login::Saved(Box::new(context))), ..KeyFlags::default() }
    }

    /// What these flags contribute to the choice of a login.
    pub fn options(&self) -> Options<'_> {
        let has_identity = self.cluster_key.is_some() || self.join_token.is_some() || self.insecure || self.login.is_some();
        let has_identity = has_identity || self.identity_dir.is_some();
        Options { has_identity, credential: self.credential.as_ref(), ..Options::default() }
    }

    /// Uses this login, unless the flags have one already.
    pub fn with_login(self, login: Option<Login>) -> KeyFlags {
        KeyFlags { login: self.login.or(login), ..self }
    }

    /// The context whose login these flags use.
    pub fn context(&self) -> Option<&Context> {
        match &self.login {
            Some(Login::Saved(context)) => Some(context),
            _ => None,
        }
    }

    /// Advice for when a peer rejects these flags.
    pub fn advice(&self) -> &'static str {
        match self.insecure {
            true => "its cluster uses a key; remove --insecure, and run `mesos login ADDRESS` or set --join_token",
            false if self.login.is_some() => {
                "the login has ended, or the node is in another cluster; run `mesos login`, or see `mesos context list`"
            }
            false if self.join_token.is_some() => {
                "the token was revoked, or the node has another cluster key; create a token with `mesos cluster token`"
            }
            false => {
                "its cluster uses another key; run `mesos login ADDRESS`, set --join_token, set --cluster-key on a master, or \
                 use --insecure if the cluster does"
            }
        }
    }

    /// Why `peer` refused `node`, and the fix.
    pub fn refusal(&self, node: &Node, peer: SocketAddr) -> &'static str {
        if node.has_certificate_date_error(peer) { mesos_detector::WRONG_DATES } else { self.advice() }
    }

    /// A node at this address in this role, about to start.
    pub fn builder(&self, bind: SocketAddr, role: Role) -> Result<Builder, String> {
        let masters = self.masters.clone().or_else(|| std::env::var("MESOS_MASTER").ok());
        let mut builder = Node::builder().bind(bind.to_string()).role(role).insecure(self.insecure);
        if let Some(hook) = IDLE_HOOK.get() {
            builder = builder.on_idle(*hook);
        }
        // A master relays requests of others, which must not gain its principal.
        // A login's password must not become a proof, against which its receiver could test guesses.
        if let Some(credential) = &self.credential
            && role != Role::Master
            && self.login.is_none()
        {
            builder = builder.credential(credential.clone());
        }
        builder = builder.enrol_at(move || mesos_node::masters(masters.as_deref().unwrap_or("127.0.0.1")));
        // Daemons replace this hook with one that installs their own settings.
        builder = builder.prepare(|node| {
            node.set_gate(Security::for_client());
            Ok(())
        });
        if let Some(file) = &self.cluster_key {
            builder = builder.cluster_key(file);
        }
        if let Some(directory) = &self.identity_dir {
            builder = builder.identity_dir(directory);
        }
        if let Some(token) = &self.join_token {
            builder = builder.join_token(token.parse::<JoinToken>().map_err(|error| error.to_string())?);
        }
        Ok(builder)
    }

    /// Starts the node of a command or a framework, from its [`builder`](Self::builder).
    pub async fn start(&self, builder: Builder, role: Role) -> Result<Node, String> {
        match self.login.as_ref().zip(self.masters.as_deref()) {
            Some((login, masters)) => login.start(builder, masters, role).await.map_err(|error| error.to_string()),
            None => builder.start().await.map_err(|error| match error.kind() {
                ErrorKind::PermissionDenied if role == Role::Operator && !self.options().has_identity => {
                    format!("no saved login has this address; run `mesos login ADDRESS`, or see `mesos context list`. Without a user: {error}")
                }
                ErrorKind::PermissionDenied if role == Role::Framework && !self.options().has_identity => {
                    format!("{error}; to run it as a user, run `mesos login ADDRESS` and set --credential")
                }
                _ => error.to_string(),
            }),
        }
    }

    /// Starts an operator node that can reach `there`.
    pub async fn operator(&self, there: SocketAddr) -> Result<Node, String> {
        self.start(self.operator_builder(there)?, Role::Operator).await
    }

    /// An operator node that can reach `there`, about to start.
    pub fn operator_builder(&self, there: SocketAddr) -> Result<Builder, String> {
        let bind = SocketAddr::new(local_ip_towards(there), 0);
        let detector = self.masters.as_deref().and_then(|masters| Detector::new(masters).ok());
        let path = match detector {
            // A node on this machine belongs to no remote cluster.
            Some(detector) if !there.ip().is_loopback() || self.login.is_some() => detector.client_path(),
            _ => ClientPath::Direct(Vec::new()),
        };
        Ok(LoopbackFlags::default().apply(self.builder(bind, Role::Operator)?.client(path)).threads(1))
    }
}
