//! HTTPS flags: those of libprocess for every daemon, and the keystore flags of Marathon and Chronos.

use std::path::{Path, PathBuf};

use clap::Args;
use libprocess::{Builder, http::Https};

use crate::{failure::Failure, http_flags::read_text};

const DEFAULT_HTTPS_PORT: u16 = 8443;

#[derive(Args, Clone, Debug)]
pub(crate) struct TlsFlags {
    /// Serve HTTPS on the daemon's port. Also read from LIBPROCESS_SSL_ENABLED, as the other ssl flags are from their
    /// LIBPROCESS_ variables [default: true if a certificate is set].
    #[arg(long = "ssl_enabled", alias = "libprocess_ssl_enabled", value_name = "BOOL", num_args = 0..=1, default_missing_value = "true")]
    ssl_enabled: Option<bool>,

    /// PEM file with the certificate chain for HTTPS, leaf first.
    #[arg(long = "ssl_cert_file", alias = "libprocess_ssl_cert_file", value_name = "FILE")]
    ssl_cert_file: Option<PathBuf>,

    /// PEM file with the unencrypted private key for HTTPS.
    #[arg(long = "ssl_key_file", alias = "libprocess_ssl_key_file", value_name = "FILE")]
    ssl_key_file: Option<PathBuf>,

    /// PEM file with a key and a certificate from the cluster's HTTPS authority, which the daemon renews daily, together
    /// with `cluster-authority` beside it. Set by `mesos cluster init` and `join`.
    #[arg(long = "ssl_cluster_cert_file", value_name = "FILE", requires = "masters_file",
          conflicts_with_all = ["ssl_cert_file", "ssl_key_file"])]
    ssl_cluster_cert_file: Option<PathBuf>,

    /// With HTTPS, keep serving all endpoints over plain HTTP too.
    #[arg(long = "ssl_support_downgrade", alias = "libprocess_ssl_support_downgrade")]
    ssl_support_downgrade: bool,
}

impl TlsFlags {
    pub(crate) fn cluster_certificate(&self) -> Option<&Path> {
        self.ssl_cluster_cert_file.as_deref()
    }

    fn load(&self) -> Result<Option<Https>, String> {
        let certificate = self.ssl_cert_file.as_deref().or(self.cluster_certificate());
        let key = self.ssl_key_file.as_deref().or(self.cluster_certificate());
        if !self.ssl_enabled.unwrap_or(certificate.is_some() || key.is_some()) {
            return Ok(None);
        }
        let (certificate, key) = certificate.zip(key).ok_or(
            "HTTPS needs a certificate and a key; set --ssl_cert_file and --ssl_key_file, or LIBPROCESS_SSL_CERT_FILE and \
             LIBPROCESS_SSL_KEY_FILE",
        )?;
        let chain = crate::config::values::read_text(certificate).map_err(|why| format!("--ssl_cert_file: {why}"))?;
        let https = Https::from_pem(&chain, &read_text(key, "--ssl_key_file")?);
        let https = https
            .map_err(|why| format!("cannot serve HTTPS with {} and {}: {why}", certificate.display(), key.display()))?;
        Ok(Some(https.allow_plaintext(self.ssl_support_downgrade)))
    }

    pub(crate) fn apply(&self, builder: Builder) -> Result<Builder, Failure> {
        Ok(self.load().map_err(Failure::new)?.into_iter().fold(builder, Builder::https))
    }
}

#[derive(Args, Clone, Debug)]
pub(crate) struct FrameworkTlsFlags {
    #[command(flatten)]
    common: TlsFlags,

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

impl FrameworkTlsFlags {
    pub(crate) fn cluster_certificate(&self) -> Option<&Path> {
        self.common.cluster_certificate()
    }

    pub(crate) fn apply(&self, builder: Builder) -> Result<Builder, Failure> {
        let https = match &self.ssl_keystore_path {
            Some(path) => keystore(path).map(|https| {
                Some(https.allow_plaintext(self.common.ssl_enabled != Some(true)).second_port(DEFAULT_HTTPS_PORT))
            }),
            None => self.common.load(),
        };
        match https.map_err(Failure::new)? {
            None if self.disable_http => Err(Failure::new("--disable_http needs HTTPS; set --ssl_keystore_path")),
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
