//! Runs a framework as a daemon: `mesos marathon` and `mesos chronos`.

use std::{
    net::{IpAddr, Ipv4Addr, SocketAddr},
    sync::Arc,
};

use clap::Args;
use libprocess::{
    Exit, Node, Pid, Role,
    http::{Basic, Credential},
    os::blocking,
};
use mesos_access::security::Security;
use mesos_detector::local_ip_towards;
use mesos_driver::login::Options;

use crate::{
    args::ShownFlags, config::ConfigFlags, daemons::announce, embedded::PATIENCE, failure::Failure,
    local_users::LoopbackFlags, logging::LogFlags, node_flags::KeyFlags, remote::node_at, setup::upkeep::UpkeepFlags,
    signals, tls_flags::FrameworkTlsFlags,
};

/// Flags of a framework daemon's node.
#[derive(Args, Clone, Debug)]
pub(crate) struct DaemonFlags {
    /// The Mesos masters, separated by commas, any one of them, or a zk:// URL [default port: 5050].
    #[arg(long, env = "MESOS_MASTER", value_name = "HOST:PORT", default_value = "127.0.0.1:5050")]
    master: String,
    /// IP address to listen on [default: the local address that routes to the master].
    #[arg(long = "http_address", alias = "ip", value_name = "IP")]
    http_address: Option<IpAddr>,
    /// Port for HTTP (TCP) and QUIC (UDP); 0 picks a free port [default: 8080 for Marathon, 4400 for Chronos].
    #[arg(long = "http_port", value_name = "PORT")]
    http_port: Option<u16>,
    /// Require HTTP basic authentication, except for /ping. Use file://PATH to keep the password off the command line.
    #[arg(long = "http_credentials", env = "MESOSPHERE_HTTP_CREDENTIALS", value_name = "USER:PASSWORD")]
    http_credentials: Option<String>,
    /// Realm of HTTP basic authentication.
    #[arg(long = "http_realm", value_name = "NAME", default_value = "Mesosphere")]
    http_realm: String,
    /// Secret of --mesos_authentication_principal, as an alternative to --credential.
    #[arg(long = "mesos_authentication_secret", value_name = "SECRET", conflicts_with = "secret_file")]
    secret: Option<String>,

    /// File with the secret of --mesos_authentication_principal.
    #[arg(long = "mesos_authentication_secret_file", value_name = "FILE")]
    secret_file: Option<std::path::PathBuf>,

    #[command(flatten)]
    tls: FrameworkTlsFlags,
    #[command(flatten)]
    upkeep: UpkeepFlags,
    /// Directory that keeps the certificate from --join_token, so that only the first start needs the token.
    #[arg(long = "identity_dir", value_name = "DIR")]
    identity_dir: Option<std::path::PathBuf>,

    #[command(flatten)]
    key: KeyFlags,
    #[command(flatten)]
    loopback: LoopbackFlags,
    #[command(flatten)]
    pub(crate) log: LogFlags,
    #[command(flatten)]
    config: ConfigFlags,
}

impl DaemonFlags {
    /// Starts a node, and runs a framework on it until a signal arrives or the actor that `start` returns exits.
    ///
    /// `start` gets the node and the master list, and calls `mesos_driver::join` itself.
    pub(crate) fn run(
        &self,
        name: &str,
        default_port: u16,
        shown: ShownFlags,
        as_json: bool,
        start: impl AsyncFnOnce(&Node, &str) -> Result<Pid, Exit>,
    ) -> Result<(), Failure> {
        signals::hold_back()?;
        let node = blocking::wait(self.start_node(default_port, shown))?;
        blocking::wait(self.upkeep.start(&node, self.tls.cluster_certificate()))?;
        let top = blocking::wait(start(&node, &self.master))?;
        announce(as_json, name, &node)?;
        run_until_stopped(name, &node, &top)
    }

    fn credential(&self, principal: Option<&String>) -> Result<Option<Credential>, String> {
        let from_file =
            self.secret_file.as_ref().map(|file| crate::http_flags::read_text(file, "--mesos_authentication_secret_file"));
        let Some(secret) = from_file.transpose()?.or_else(|| self.secret.clone()) else { return Ok(None) };
        Credential::new(principal.ok_or("a secret needs its principal; set --mesos_authentication_principal")?, &secret)
            .map(Some)
    }

    async fn start_node(&self, default_port: u16, shown: ShownFlags) -> Result<Node, Failure> {
        let master = node_at(&self.master)?;
        let routed = if master.ip().is_loopback() && master.is_ipv4() {
            Ipv4Addr::LOCALHOST.into()
        } else {
            local_ip_towards(master)
        };
        let bind = SocketAddr::new(self.http_address.unwrap_or(routed), self.http_port.unwrap_or(default_port));
        let credential = self.credential(shown.get("mesos_authentication_principal")).map_err(Failure::new)?;
        let mut key = self.key.of_framework(&self.master, self.identity_dir.clone());
        key.credential = credential.or(key.credential);
        let login = Options { config_root: Some(&self.config.config_root), ..key.options() }.daemon_login(&self.master);
        let key = key.with_login(login.map_err(Failure::new)?);
        let builder = self.tls.apply(key.builder(bind, Role::Framework)?)?;
        let mut builder = self.loopback.apply_to_framework(builder).daemon().flags(shown);
        if let Some(credentials) = &self.http_credentials {
            let (user, password) = credentials
                .split_once(':')
                .filter(|(user, password)| !user.is_empty() && !password.is_empty())
                .ok_or_else(|| Failure::new("--http_credentials must have the form user:password"))?;
            let (realm, known) = (self.http_realm.clone(), [(user.to_owned(), password.to_owned())]);
            builder = builder.realms(&realm, &realm).prepare(move |node| {
                let mut security = Security::for_client();
                security.own_authenticator = Some(Arc::new(Basic::new(&realm, known.clone())));
                node.set_gate(security);
                node.set_authenticator(&realm, Basic::new(&realm, known));
                Ok(())
            });
        }
        let started = key.start(builder, Role::Framework).await.inspect(mesos_http::daemon::serve_version);
        started.map_err(|failure| Failure::new(failure.why.replace("--port", "--http_port")))
    }
}

/// Waits for a signal, or for `top` to exit, and shuts the node down. The signals must be held back already.
pub(crate) fn run_until_stopped(name: &str, node: &Node, top: &Pid) -> Result<(), Failure> {
    match blocking::wait(node.run_until_told(PATIENCE, async { Err(node.ended(top).await) })) {
        Ok(()) | Err(Exit::Normal | Exit::Shutdown) => Ok(()),
        Err(why) => Err(Failure::new(format!("{name} gave up: {}", Failure::from(why).why))),
    }
}
