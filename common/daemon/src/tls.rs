//! The HTTPS flags of every daemon.

use std::path::{Path, PathBuf};

use clap::Args;
use libprocess::{Builder, http::Https};

use super::{config::values, secrets::read_text};

#[derive(Args, Clone, Debug)]
pub struct TlsFlags {
    /// Serve HTTPS on the daemon's port. Also read from LIBPROCESS_SSL_ENABLED, as the other ssl flags are from their
    /// LIBPROCESS_ variables [default: true if a certificate is set].
    #[arg(long = "ssl_enabled", alias = "libprocess_ssl_enabled", value_name = "BOOL", num_args = 0..=1, default_missing_value = "true")]
    pub ssl_enabled: Option<bool>,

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
    pub fn cluster_certificate(&self) -> Option<&Path> {
        self.ssl_cluster_cert_file.as_deref()
    }

    pub fn load(&self) -> Result<Option<Https>, String> {
        let certificate = self.ssl_cert_file.as_deref().or(self.cluster_certificate());
        let key = self.ssl_key_file.as_deref().or(self.cluster_certificate());
        if !self.ssl_enabled.unwrap_or(certificate.is_some() || key.is_some()) {
            return Ok(None);
        }
        let (certificate, key) = certificate.zip(key).ok_or(
            "HTTPS needs a certificate and a key; set --ssl_cert_file and --ssl_key_file, or LIBPROCESS_SSL_CERT_FILE and \
             LIBPROCESS_SSL_KEY_FILE",
        )?;
        let https = match read_https(certificate, key) {
            Err(why) if self.cluster_certificate().is_some_and(is_damaged) => {
                tracing::warn!("{why}; the file is damaged, so no client accepts HTTPS here until a master has renewed it");
                placeholder()?
            }
            https => https?,
        };
        Ok(Some(https.allow_plaintext(self.ssl_support_downgrade)))
    }

    pub fn apply(&self, builder: Builder) -> Result<Builder, String> {
        Ok(self.load()?.into_iter().fold(builder, Builder::https))
    }
}

fn read_https(certificate: &Path, key: &Path) -> Result<Https, String> {
    let chain = values::read_text(certificate).map_err(|why| format!("--ssl_cert_file: {why}"))?;
    Https::from_pem(&chain, &read_text(key, "--ssl_key_file")?)
        .map_err(|why| format!("cannot serve HTTPS with {} and {}: {why}", certificate.display(), key.display()))
}

/// False for a file that is missing or has the wrong permissions, which a renewal may not repair.
fn is_damaged(file: &Path) -> bool {
    let Ok(bytes) = std::fs::read(file) else { return false };
    !str::from_utf8(&bytes).is_ok_and(|pem| Https::from_pem(pem, pem).is_ok())
}

/// Serves until the renewal that follows every start.
fn placeholder() -> Result<Https, String> {
    let generated = rcgen::generate_simple_self_signed(["damaged.invalid".to_owned()]).map_err(|error| error.to_string())?;
    Https::from_pem(&generated.cert.pem(), &generated.signing_key.serialize_pem())
}
