//! The flags of a framework's node, and its start.

use std::{
    collections::BTreeMap,
    net::{IpAddr, Ipv4Addr, SocketAddr},
    path::PathBuf,
    sync::Arc,
};

use clap::Args;
use libprocess::{
    Builder, Node, Role,
    http::Basic,
    os::{
        blocking,
        signals::{self, ENDING},
    },
    time::secs,
};
use mesos_access::security::Security;
use mesos_detector::{Detector, local_ip_towards};
use mesos_node::daemon::Enrolment;
use mesos_node::login::Options;

use super::{KeyFlags, LogFlags, LoopbackFlags, TlsFlags, UpkeepFlags, config::ConfigFlags};

const DEFAULT_MASTER: &str = "127.0.0.1:5050";

/// Flags of a framework daemon's node.
#[derive(Args, Clone, Debug)]
#[group(id = "framework_daemon")]
pub struct DaemonFlags {
    /// The Mesos masters, separated by commas, any one of them, or a zk:// URL [default port: 5050].
    #[arg(long, env = "MESOS_MASTER", value_name = "HOST:PORT", default_value = DEFAULT_MASTER)]
    pub master: String,
    /// IP address to listen on [default: the local address that routes to the master].
    #[arg(long = "ip", alias = "http_address", value_name = "IP")]
    http_address: Option<IpAddr>,
    /// Port for HTTP (TCP) and QUIC (UDP); 0 picks a free port.
    #[arg(long = "port", alias = "http_port", value_name = "PORT", default_value_t = 0)]
    http_port: u16,
    /// Require HTTP basic authentication, except for /ping. Use file://PATH to keep the password off the command line.
    #[arg(long = "http_credentials", value_name = "USER:PASSWORD")]
    http_credentials: Option<String>,
    /// The realm of `--http_credentials`.
    #[arg(skip = String::from("mesos-framework"))]
    pub realm: String,

    #[command(flatten)]
    tls: TlsFlags,
    #[command(flatten)]
    upkeep: UpkeepFlags,
    /// Directory that keeps the certificate from --join_token, so that only the first start needs the token.
    #[arg(long = "identity_dir", value_name = "DIR")]
    identity_dir: Option<PathBuf>,
    /// In a task that may run a framework: use the task's masters, and enrol as its principal unless there is a key or token.
    #[arg(long = "task_identity", env = "MESOS_TASK_IDENTITY")]
    task_identity: bool,

    #[command(flatten)]
    pub key: KeyFlags,
    #[command(flatten)]
    loopback: LoopbackFlags,
    #[command(flatten)]
    pub log: LogFlags,
    #[command(flatten)]
    config: ConfigFlags,
}

impl DaemonFlags {
    /// Applies `--task_identity`. Call it before [`start_node`](Self::start_node).
    pub fn enrol_task(&mut self) -> Result<(), String> {
        if let Some(enrolment) = self.enrol_task_in_group()? {
            blocking::wait(enrolment.node.shut_down(secs(1)));
        }
        Ok(())
    }

    /// Like [`enrol_task`](Self::enrol_task), for a daemon that goes on to gossip with its group.
    pub fn enrol_task_in_group(&mut self) -> Result<Option<Enrolment>, String> {
        if !self.task_identity {
            return Ok(None);
        }
        hold_signals_back()?;
        let enrolment = blocking::wait(mesos_node::daemon::enrol())
            .map_err(super::describe)?
            .ok_or("--task_identity needs a task with an identity; set `framework: true` in its service")?;
        if self.master == DEFAULT_MASTER {
            self.master.clone_from(&enrolment.masters);
        }
        self.key = self.key.of_task(&enrolment, self.address()?.ip().is_loopback())?;
        Ok(Some(enrolment))
    }

    /// Holds the signals back, and starts the node of a framework. All local users may read `views`. `shown` is for `/flags`.
    pub fn start_node(
        &self,
        views: &[&str],
        shown: BTreeMap<String, String>,
        apply_tls: impl FnOnce(&TlsFlags, Builder) -> Result<Builder, String>,
    ) -> Result<Node, String> {
        hold_signals_back()?;
        let key = self.key.of_framework(&self.master, self.identity_dir.clone());
        let login = Options { config_root: Some(&self.config.config_root), ..key.options() }.daemon_login(&self.master);
        let address = self.address()?;
        let key = key.with_login(login.map_err(|error| error.to_string())?);
        let builder = apply_tls(&self.tls, key.builder(address, Role::Framework)?)?;
        let builder = self.loopback.apply_to_framework(builder, views).daemon().flags(shown);
        let node = blocking::wait(key.start(self.require_credentials(builder)?, Role::Framework))?;
        blocking::wait(self.upkeep.start(&node, self.tls.cluster_certificate()))?;
        Ok(node)
    }

    fn address(&self) -> Result<SocketAddr, String> {
        let master = Detector::new(&self.master)
            .and_then(|detector| detector.without_urls()?.route())
            .map_err(|error| error.to_string())?;
        let routed = if master.ip().is_loopback() && master.is_ipv4() {
            Ipv4Addr::LOCALHOST.into()
        } else {
            local_ip_towards(master)
        };
        Ok(SocketAddr::new(self.http_address.unwrap_or(routed), self.http_port))
    }

    fn require_credentials(&self, builder: Builder) -> Result<Builder, String> {
        let Some(credentials) = &self.http_credentials else { return Ok(builder) };
        let (user, password) = credentials
            .split_once(':')
            .filter(|(user, password)| !user.is_empty() && !password.is_empty())
            .ok_or("--http_credentials must have the form user:password")?;
        let (realm, known) = (self.realm.clone(), [(user.to_owned(), password.to_owned())]);
        Ok(builder.realms(&realm, &realm).prepare(move |node| {
            let mut security = Security::for_client();
            security.own_authenticator = Some(Arc::new(Basic::new(&realm, known.clone())));
            node.set_gate(security);
            node.set_authenticator(&realm, Basic::new(&realm, known));
            Ok(())
        }))
    }
}

/// Threads inherit this, so it must precede the first node.
fn hold_signals_back() -> Result<(), String> {
    signals::block(&ENDING).map_err(|error| format!("signals cannot be held back: {error}"))
}
