//! Selects a program's cluster, and authenticates its node with a saved login or a password. The `mesos` command shares it
//! with frameworks and clients, and docs/login.md describes the order.

mod contexts;
mod password;

use std::{
    fs, io,
    path::{Path, PathBuf},
};

use libprocess::{
    Builder, Node, Role,
    http::Credential,
    identity::{ClusterAuthority, EnrolmentError, JoinToken},
    keys::ClusterKey,
    time::secs,
};
use mesos_detector::Detector;

pub use self::{
    contexts::{Context, Contexts, NO_CONTEXT, Tokens, check_name},
    password::{Master, first_master, log_in},
};

/// The authority of this host's cluster, below the configuration root.
const AUTHORITY_FILE: &str = "mesos/cluster-authority";

/// The files in which the host's daemons find their masters. `mesos/zk` is last, because the others override it.
const MASTERS_FILES: [&str; 5] =
    ["mesos-master/masters", "mesos-slave/master", "marathon/conf/master", "chronos/conf/master", "mesos/zk"];

/// The flags that select a cluster and an identity.
#[derive(Clone, Copy, Default)]
pub struct Options<'a> {
    /// `--master`.
    pub master: Option<&'a str>,
    /// `--context`.
    pub context: Option<&'a str>,
    /// Whether a flag names a cluster key or a join token, or disables authentication.
    pub has_identity: bool,
    /// `--credential`.
    pub credential: Option<&'a Credential>,
    /// `--config_root`. The default is `MESOS_CONFIG_ROOT`, or else `/etc`.
    pub config_root: Option<&'a Path>,
}

/// What [`Options`] select.
#[derive(Debug)]
pub struct Selection {
    /// In the syntax of `--master`. `None` if nothing names a cluster.
    pub masters: Option<String>,
    /// `None` if the node uses a cluster key, a join token or no authentication.
    pub login: Option<Login>,
}

/// An authority that the user trusts, and where it is stored.
#[derive(Clone, Debug)]
pub struct Trusted {
    /// The authority.
    pub authority: ClusterAuthority,
    /// For messages.
    pub source: String,
}

/// How a node gets a user's certificate.
#[derive(Clone, Debug)]
pub enum Login {
    /// With the tokens that `mesos login` saved.
    Saved(Box<Context>),
    /// With a password.
    Password {
        /// The password goes only to a master that this authority has certified.
        trusted: Trusted,
        /// The user and the password.
        credential: Credential,
    },
}

impl Options<'_> {
    /// Selects the cluster and the login of a command or a framework program.
    ///
    /// # Errors
    /// A file cannot be read, the context is unknown, or the flags name different clusters.
    pub fn select(&self) -> Result<Selection, String> {
        let context = self.find_context()?;
        let masters = match (self.master, &context) {
            (Some(master), _) => Some(master.to_owned()),
            (None, Some(context)) => Some(context.masters.join(",")),
            (None, None) if self.context == Some(NO_CONTEXT) => None,
            (None, None) => host_masters(self.config_root)?,
        };
        let login = match (&masters, context) {
            _ if self.has_identity => None,
            (Some(masters), context) if self.credential.is_some() => {
                self.password_login(masters, context.as_ref().map(Context::trusted))?
            }
            (Some(masters), Some(context)) if context.tokens.is_some() || !holds_key(masters, context.authority) => {
                Some(Login::Saved(Box::new(context)))
            }
            _ => None,
        };
        Ok(Selection { masters, login })
    }

    /// The login of a framework daemon. It takes only the authority from a context, and never its masters or its tokens.
    ///
    /// # Errors
    /// A file cannot be read, or no master can be verified.
    pub fn daemon_login(&self, masters: &str) -> Result<Option<Login>, String> {
        if self.has_identity || self.credential.is_none() {
            return Ok(None);
        }
        let contexts = Contexts::load()?;
        self.password_login(masters, contexts.of_cluster(masters).first().map(|context| context.trusted()))
    }

    fn find_context(&self) -> Result<Option<Context>, String> {
        let context = match (self.context, self.master) {
            (Some(NO_CONTEXT), _) => None,
            (Some(name), master) => Some(Contexts::load()?.get_for(name, master)?.clone()),
            (None, Some(_)) if self.has_identity => None,
            (None, Some(master)) => Contexts::load()?.only_one_of(master)?.cloned(),
            (None, None) => Contexts::load()?.current().cloned(),
        };
        Ok(context)
    }

    /// `None` if the node holds the cluster key. Its credential is then one of the masters' `--credentials`.
    fn password_login(&self, masters: &str, of_context: Option<Trusted>) -> Result<Option<Login>, String> {
        let Some(credential) = self.credential.cloned() else { return Ok(None) };
        let trusted = match of_context {
            Some(trusted) => Some(trusted),
            None => host_authority(self.config_root)?,
        };
        match trusted {
            Some(trusted) if holds_key(masters, trusted.authority) => Ok(None),
            Some(trusted) => Ok(Some(Login::Password { trusted, credential })),
            None if is_loopback(masters) || matches!(ClusterKey::resolve(None, false), Ok(Some(_))) => Ok(None),
            None => Err(format!(
                "cannot verify the master, so the password of {} was not sent; run `mesos login ADDRESS`, copy {} from a \
                 master, or use the cluster key or a join token",
                credential.principal(),
                host_root(self.config_root).join(AUTHORITY_FILE).display()
            )),
        }
    }
}

fn is_loopback(masters: &str) -> bool {
    Detector::new(masters).and_then(|detector| detector.route()).is_ok_and(|master| master.ip().is_loopback())
}

/// Whether the key that a node uses by default is this authority's.
fn holds_key(masters: &str, authority: ClusterAuthority) -> bool {
    let Ok(Some(key)) = ClusterKey::resolve(None, is_loopback(masters)) else { return false };
    ClusterAuthority::of_key(&key).is_ok_and(|own| own == authority)
}

fn host_root(config_root: Option<&Path>) -> PathBuf {
    let variable = std::env::var_os("MESOS_CONFIG_ROOT").map(PathBuf::from);
    config_root.or(variable.as_deref()).unwrap_or(Path::new("/etc")).to_owned()
}

/// Reads a file of the host's settings, unless it is missing or in a directory that is closed to this user.
fn read_host_file(path: &Path) -> Result<Option<String>, String> {
    if !path.exists() {
        return Ok(None);
    }
    let text = fs::read_to_string(path).map_err(|error| format!("cannot read {}: {error}", path.display()))?;
    Ok(Some(text.trim_start_matches('\u{feff}').trim().to_owned()))
}

/// The authority that `mesos cluster init` or `mesos cluster join` stored on this host.
///
/// # Errors
/// The file is unreadable or malformed.
pub fn host_authority(config_root: Option<&Path>) -> Result<Option<Trusted>, String> {
    let path = host_root(config_root).join(AUTHORITY_FILE);
    let Some(text) = read_host_file(&path)? else { return Ok(None) };
    let source = path.display().to_string();
    let authority = text.parse().map_err(|error| format!("{source}: {error}; copy the file from a master"))?;
    Ok(Some(Trusted { authority, source }))
}

/// The masters of a host that has joined a cluster. Packages configure every host, so the masters alone select nothing.
///
/// # Errors
/// The file is unreadable.
pub fn host_masters(config_root: Option<&Path>) -> Result<Option<String>, String> {
    let directory = host_root(config_root);
    if !directory.join(AUTHORITY_FILE).exists() {
        return Ok(None);
    }
    let file = MASTERS_FILES.iter().map(|name| directory.join(name)).find(|path| path.exists());
    file.map_or(Ok(None), |path| read_host_file(&path))
}

impl Trusted {
    /// The error for a master that has another authority.
    pub fn mismatch(&self, master: &Master) -> String {
        format!(
            "the authority of {} is {}, but {} has {}; the cluster key was replaced, or this is another cluster; get the \
             fingerprint from an administrator, and run `mesos login {} --fingerprint FINGERPRINT`",
            master.address,
            master.authority.fingerprint(),
            self.source,
            self.authority.fingerprint(),
            master.address,
        )
    }
}

impl Login {
    /// Starts a node as the user. `role` is operator or framework, and must be the builder's.
    ///
    /// # Errors
    /// The login has ended, the password is refused, no master answers, or the node cannot start.
    pub async fn start(&self, builder: Builder, masters: &str, role: Role) -> Result<Node, String> {
        match self {
            Login::Password { trusted, credential } => {
                let token = log_in(masters, trusted, credential, role).await?;
                enrol(builder, masters, token).await.map_err(|error| error.to_string())
            }
            Login::Saved(context) => match enrol(builder, masters, context.token(role)?).await {
                Ok(node) => Ok(node),
                Err(error) if error.get_ref().is_some_and(|inner| inner.is::<EnrolmentError>()) => {
                    Err(explain(context, masters, &error).await)
                }
                Err(error) => Err(error.to_string()),
            },
        }
    }
}

impl Context {
    /// Whether its cluster refuses the login. `builder` is that of an operator's node.
    ///
    /// # Errors
    /// The login has expired, or no master of that cluster answers.
    pub async fn is_refused(&self, builder: Builder, masters: &str) -> Result<bool, String> {
        let error = match enrol(builder, masters, self.token(Role::Operator)?).await {
            Ok(node) => {
                node.shut_down(secs(1)).await;
                return Ok(false);
            }
            Err(error) => error,
        };
        let cause = error.get_ref().and_then(|inner| inner.downcast_ref::<EnrolmentError>());
        // The masters of another cluster refuse it too.
        if cause.is_some_and(|cause| cause.is_refusal) && first_master(masters).await?.authority == self.authority {
            return Ok(true);
        }
        Err(explain(self, masters, &error).await)
    }
}

async fn enrol(builder: Builder, masters: &str, token: JoinToken) -> io::Result<Node> {
    let masters = masters.to_owned();
    builder.join_token(token).enrol_at(move || crate::masters(&masters)).start().await
}

/// Finds out why a saved token was not accepted.
async fn explain(context: &Context, masters: &str, error: &io::Error) -> String {
    match first_master(masters).await {
        Ok(master) if master.authority != context.authority => context.trusted().mismatch(&master),
        Ok(_)
            if error
                .get_ref()
                .and_then(|inner| inner.downcast_ref())
                .is_some_and(|error: &EnrolmentError| !error.is_refusal) =>
        {
            error.to_string()
        }
        Ok(_) => format!("{} ({error})", context.needs_login("was refused")),
        Err(_) => format!("cannot use the context {}: {error}", context.name),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn authority() -> ClusterAuthority {
        ClusterAuthority::of_key(&ClusterKey::generate()).unwrap()
    }

    #[test]
    fn host_selects_a_cluster_only_after_joining() {
        let root = tempfile::tempdir().unwrap();
        let (directory, root) = (root.path(), Some(root.path()));
        for (name, file, masters) in [("mesos", "zk", "localhost:5050\n"), ("mesos-slave", "master", "m1:5050,m2:5050\n")] {
            fs::create_dir(directory.join(name)).unwrap();
            fs::write(directory.join(name).join(file), masters).unwrap();
        }
        assert_eq!(host_masters(root), Ok(None));

        let authority = authority();
        fs::write(directory.join(AUTHORITY_FILE), format!("{authority}\n")).unwrap();
        assert_eq!(host_masters(root).unwrap().as_deref(), Some("m1:5050,m2:5050"));
        assert_eq!(host_authority(root).unwrap().unwrap().authority, authority);

        fs::write(directory.join(AUTHORITY_FILE), "ca1.cut").unwrap();
        assert!(host_authority(root).unwrap_err().contains("cluster-authority: the cluster authority is malformed"));
    }

    #[test]
    fn key_or_token_keeps_a_credential_from_logging_in() {
        let credential = Credential::new("ada", "password").unwrap();
        let options =
            Options { master: Some("127.0.0.1"), has_identity: true, credential: Some(&credential), ..Options::default() };
        assert!(options.select().unwrap().login.is_none());
        assert!(options.daemon_login("127.0.0.1").unwrap().is_none());
    }
}
