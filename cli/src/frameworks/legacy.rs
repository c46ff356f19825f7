//! Marathon and Chronos, which keep the flags of the original programs.

use std::path::{Path, PathBuf};

use clap::{Args, Command};
use libprocess::{
    Builder, Exit, Node, Pid,
    http::{Credential, Https},
};
use mesos_daemon::{DaemonFlags, TlsFlags, secrets::read_text};

use super::{BuiltIn, Flags};
use crate::args::ShownFlags;

const DEFAULT_HTTPS_PORT: u16 = 8443;

pub(super) const MARATHON: BuiltIn = BuiltIn {
    is_legacy: true,
    ..BuiltIn::new::<mesos_marathon::Config>(
        "marathon",
        "Run Marathon, which keeps services running. For high availability, run it twice",
        mesos_marathon::PORT,
        || vec!["/v2"],
    )
};

pub(super) const CHRONOS: BuiltIn = BuiltIn {
    is_legacy: true,
    ..BuiltIn::new::<mesos_chronos::Config>(
        "chronos",
        "Run Chronos, which starts jobs on a schedule. Further instances are standbys",
        mesos_chronos::PORT,
        || vec!["/scheduler", "/v1/scheduler"],
    )
};

impl Flags for mesos_marathon::Config {
    async fn start_on(self, node: Node, masters: String) -> Result<Pid, Exit> {
        mesos_marathon::start(&node, &masters, self).await
    }
}

impl Flags for mesos_chronos::Config {
    async fn start_on(self, node: Node, masters: String) -> Result<Pid, Exit> {
        mesos_chronos::start(&node, &masters, self).await
    }
}

/// The flags that their nodes have in addition to [`DaemonFlags`].
#[derive(Args, Debug)]
pub(crate) struct LegacyFlags {
    /// Realm of HTTP basic authentication.
    #[arg(long = "http_realm", value_name = "NAME", default_value = "Mesosphere")]
    http_realm: String,
    /// Secret of --mesos_authentication_principal, as an alternative to --credential.
    #[arg(long = "mesos_authentication_secret", value_name = "SECRET", conflicts_with = "secret_file")]
    secret: Option<String>,
    /// File with the secret of --mesos_authentication_principal.
    #[arg(long = "mesos_authentication_secret_file", value_name = "FILE")]
    secret_file: Option<PathBuf>,
    /// PEM file with the certificate chain and the unencrypted key. Serves HTTPS on --https_port, beside plain HTTP.
    #[arg(
        long = "ssl_keystore_path",
        env = "MESOSPHERE_KEYSTORE_PATH",
        value_name = "FILE",
        conflicts_with_all = ["ssl_cert_file", "ssl_cluster_cert_file"]
    )]
    ssl_keystore_path: Option<PathBuf>,
    /// Additional port for HTTPS only [default: 8443 with --ssl_keystore_path].
    #[arg(long = "https_port", value_name = "PORT")]
    https_port: Option<u16>,
    /// Refuse plain HTTP, except for /ping and /health.
    #[arg(long = "disable_http")]
    disable_http: bool,
}

impl LegacyFlags {
    /// Adds these flags to a command that has the [`DaemonFlags`], and gives those their original spellings.
    pub(super) fn add_to(command: Command) -> Command {
        LegacyFlags::augment_args(command)
            .mut_arg("http_address", |flag| flag.long("http_address").alias(None).alias("ip"))
            .mut_arg("http_port", |flag| flag.long("http_port").alias(None))
            .mut_arg("http_credentials", |flag| flag.env("MESOSPHERE_HTTP_CREDENTIALS"))
    }

    /// Like [`DaemonFlags::start_node`], with these flags applied.
    pub(crate) fn start_node(&self, daemon: &DaemonFlags, views: &[&str], shown: ShownFlags) -> Result<Node, String> {
        let mut daemon = daemon.clone();
        daemon.realm.clone_from(&self.http_realm);
        if let Some(credential) = self.credential(shown.get("mesos_authentication_principal"))? {
            daemon.key.credential = Some(credential);
        }
        daemon.start_node(views, shown, |tls, builder| self.apply_tls(tls, builder.port_flag("--http_port")))
    }

    fn credential(&self, principal: Option<&String>) -> Result<Option<Credential>, String> {
        let from_file = self.secret_file.as_ref().map(|file| read_text(file, "--mesos_authentication_secret_file"));
        let Some(secret) = from_file.transpose()?.or_else(|| self.secret.clone()) else { return Ok(None) };
        Credential::new(principal.ok_or("a secret needs its principal; set --mesos_authentication_principal")?, &secret)
            .map(Some)
    }

    fn apply_tls(&self, tls: &TlsFlags, builder: Builder) -> Result<Builder, String> {
        let https = match &self.ssl_keystore_path {
            Some(path) => {
                Some(keystore(path)?.allow_plaintext(tls.ssl_enabled != Some(true)).second_port(DEFAULT_HTTPS_PORT))
            }
            None => tls.load()?,
        };
        match https {
            None if self.disable_http => Err("--disable_http needs HTTPS; set --ssl_keystore_path".to_owned()),
            None => Ok(builder),
            Some(https) => {
                let https = if self.disable_http { https.allow_plaintext(false) } else { https };
                Ok(builder.https(self.https_port.into_iter().fold(https, Https::second_port)))
            }
        }
    }
}

fn keystore(path: &Path) -> Result<Https, String> {
    let advice = "the keystore must be a PEM file; convert PKCS #12 with `openssl pkcs12 -in FILE -noenc`";
    let pem = read_text(path, "--ssl_keystore_path").map_err(|why| format!("{why}; {advice}"))?;
    Https::from_pem(&pem, &pem).map_err(|why| format!("--ssl_keystore_path: {why}; {advice}"))
}
