//! How the node of a framework or a client authenticates.

use std::{
    env, io,
    net::{IpAddr, SocketAddr},
    path::PathBuf,
};

use libprocess::{Builder, Node, Role, http::Credential};
use mesos_access::security::Security;
use mesos_detector::Detector;

use crate::login::{Login, Options};

/// The values of the flags of the same names.
#[derive(Clone, Debug, Default)]
pub struct NodeIdentity {
    pub cluster_key: Option<PathBuf>,
    pub join_token: Option<String>,
    pub credential: Option<Credential>,
    pub context: Option<String>,
    pub insecure: bool,
    /// Set by [`select`](Self::select).
    pub login: Option<Login>,
}

/// Why a node cannot get its identity.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    #[error("cannot read it: {0}")]
    Unreadable(io::Error),
    #[error("MESOS_CREDENTIAL is invalid: {0}")]
    Variable(Box<Error>),
    /// A credential, a token or a login is malformed or refused.
    #[error("{0}")]
    Login(String),
    #[error(transparent)]
    Masters(#[from] mesos_detector::Error),
    #[error(transparent)]
    Start(#[from] io::Error),
}

pub fn read_credential(path: &str) -> Result<Credential, Error> {
    let text = std::fs::read_to_string(path.strip_prefix("file://").unwrap_or(path));
    Credential::from_json(&text.map_err(Error::Unreadable)?).map_err(Error::Login)
}

impl NodeIdentity {
    /// Reads the flags' environment variables.
    ///
    /// # Errors
    /// A value is invalid.
    pub fn from_environment() -> Result<NodeIdentity, Error> {
        let credential = env::var_os("MESOS_CREDENTIAL").map(|path| read_credential(&path.to_string_lossy())).transpose();
        let text = |name| env::var_os(name).map(|value| value.to_string_lossy().into_owned());
        Ok(NodeIdentity {
            cluster_key: env::var_os("MESOS_CLUSTER_KEY").map(PathBuf::from),
            join_token: text("MESOS_JOIN_TOKEN"),
            credential: credential.map_err(|error| Error::Variable(Box::new(error)))?,
            context: text("MESOS_CONTEXT"),
            ..NodeIdentity::default()
        })
    }

    /// Chooses the login, and returns the masters: `master`, or else those of the context or of this host.
    ///
    /// # Errors
    /// As for [`Options::select`].
    pub fn select(&mut self, master: Option<&str>) -> Result<Option<String>, Error> {
        let options = Options {
            master,
            context: self.context.as_deref(),
            has_identity: self.cluster_key.is_some() || self.join_token.is_some() || self.insecure,
            credential: self.credential.as_ref(),
            config_root: None,
        };
        let selection = options.select().map_err(Error::Login)?;
        self.login = selection.login;
        Ok(selection.masters)
    }

    /// Starts a framework's node, by default on the local address that routes to the masters.
    ///
    /// # Errors
    /// No master resolves, the address cannot be bound, or the login fails.
    pub async fn start(&self, builder: Builder, masters: &str, ip: Option<IpAddr>, port: u16) -> Result<Node, Error> {
        let detector = Detector::new(masters)?;
        // A program that chooses its address expects connections to it.
        let has_address = ip.is_some() || port != 0;
        let master = if has_address { detector.clone().without_urls()?.route()? } else { detector.route()? };
        let builder = if has_address { builder } else { builder.client(detector.client_path()) };
        let ip = ip.unwrap_or_else(|| mesos_detector::local_ip_towards(master));
        let bind = SocketAddr::new(ip, port).to_string();
        let mut builder = builder.bind(bind).role(Role::Framework).insecure(self.insecure).prepare(|node| {
            node.set_gate(Security::for_client());
            Ok(())
        });
        if let Some(login) = &self.login {
            return login.start(builder, masters, Role::Framework).await.map_err(Error::Login);
        }
        if let Some(file) = &self.cluster_key {
            builder = builder.cluster_key(file);
        }
        if let Some(token) = &self.join_token {
            let token = token.parse().map_err(|error| Error::Login(format!("{error}")))?;
            let masters = masters.to_owned();
            builder = builder.join_token(token).enrol_at(move || crate::masters(&masters));
        }
        if let Some(credential) = &self.credential {
            builder = builder.credential(credential.clone());
        }
        Ok(builder.start().await?)
    }
}
