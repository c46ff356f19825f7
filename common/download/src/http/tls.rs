//! Verifies servers against the system's certificates, or those in `SSL_CERT_FILE` and `SSL_CERT_DIR`.
//!
//! Unlike rustls, and like curl, this accepts a trusted certificate as the server's own even if it is marked as a CA, which
//! is what `openssl req -x509` writes.

use std::{io, sync::Arc};

use rustls::{
    CertificateError, ClientConfig, DigitallySignedStruct, Error, RootCertStore, SignatureScheme,
    client::{
        danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier},
        verify_server_cert_signed_by_trust_anchor, verify_server_name,
    },
    crypto::{self, WebPkiSupportedAlgorithms},
    pki_types::{CertificateDer, ServerName, UnixTime},
    server::ParsedCertificate,
};

pub(super) fn config(unverified_host: Option<&str>) -> io::Result<ClientConfig> {
    // There may be no certificates. Plain HTTP works without them.
    let verifier = Verifier::new(rustls_native_certs::load_native_certs().certs, unverified_host);
    let builder = ClientConfig::builder_with_provider(Arc::new(libprocess::keys::crypto_provider()));
    let builder = builder.with_safe_default_protocol_versions().map_err(io::Error::other)?;
    Ok(builder.dangerous().with_custom_certificate_verifier(Arc::new(verifier)).with_no_client_auth())
}

#[derive(Debug)]
struct Verifier {
    trusted: Vec<CertificateDer<'static>>,
    roots: RootCertStore,
    unverified_host: Option<String>,
    algorithms: WebPkiSupportedAlgorithms,
}

impl Verifier {
    fn new(trusted: Vec<CertificateDer<'static>>, unverified_host: Option<&str>) -> Verifier {
        let mut roots = RootCertStore::empty();
        roots.add_parsable_certificates(trusted.iter().cloned());
        let algorithms = libprocess::keys::crypto_provider().signature_verification_algorithms;
        Verifier { trusted, roots, unverified_host: unverified_host.map(Into::into), algorithms }
    }
}

/// Checks the dates, purpose and name of a certificate that is trusted itself.
fn verify_trusted(der: &CertificateDer<'_>, name: &ServerName<'_>, now: UnixTime) -> Result<(), Error> {
    let (_, certificate) = x509_parser::parse_x509_certificate(der).map_err(|_| CertificateError::BadEncoding)?;
    let now = now.as_secs().cast_signed();
    if now < certificate.validity().not_before.timestamp() {
        return Err(CertificateError::NotValidYet.into());
    }
    if now > certificate.validity().not_after.timestamp() {
        return Err(CertificateError::Expired.into());
    }
    let usage = certificate.extended_key_usage().map_err(|_| CertificateError::BadEncoding)?;
    if usage.is_some_and(|usage| !usage.value.server_auth && !usage.value.any) {
        return Err(CertificateError::InvalidPurpose.into());
    }
    // The common name counts only if there are no alternative names.
    let mut common_names = certificate.subject().iter_common_name().filter_map(|common| common.as_str().ok());
    if matches!(certificate.subject_alternative_name(), Ok(None))
        && common_names.any(|common| common.eq_ignore_ascii_case(&name.to_str()))
    {
        return Ok(());
    }
    verify_server_name(&ParsedCertificate::try_from(der)?, name)
}

impl ServerCertVerifier for Verifier {
    fn verify_server_cert(
        &self,
        certificate: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        name: &ServerName<'_>,
        _ocsp_response: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        if self.unverified_host.as_deref() == Some(&*name.to_str()) {
            return Ok(ServerCertVerified::assertion());
        }
        if self.trusted.iter().any(|trusted| trusted[..] == certificate[..]) {
            verify_trusted(certificate, name, now)?;
        } else {
            let parsed = ParsedCertificate::try_from(certificate)?;
            verify_server_cert_signed_by_trust_anchor(&parsed, &self.roots, intermediates, now, self.algorithms.all)?;
            verify_server_name(&parsed, name)?;
        }
        Ok(ServerCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        crypto::verify_tls12_signature(message, certificate, signature, &self.algorithms)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        crypto::verify_tls13_signature(message, certificate, signature, &self.algorithms)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.algorithms.supported_schemes()
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use rcgen::{BasicConstraints, CertificateParams, DnType, IsCa, Issuer, KeyPair, date_time_ymd};

    use super::*;

    /// Valid in 2020, with the common name `common.test`.
    fn params(names: &[&str]) -> CertificateParams {
        let mut params = CertificateParams::new(Vec::from_iter(names.iter().map(ToString::to_string))).unwrap();
        params.distinguished_name.push(DnType::CommonName, "common.test");
        params.not_before = date_time_ymd(2020, 1, 1);
        params.not_after = date_time_ymd(2021, 1, 1);
        params
    }

    fn authority(names: &[&str]) -> (CertificateDer<'static>, Issuer<'static, KeyPair>) {
        let mut params = params(names);
        params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        let key = KeyPair::generate().unwrap();
        (params.self_signed(&key).unwrap().der().clone(), Issuer::new(params, key))
    }

    fn accepts(verifier: &Verifier, certificate: &CertificateDer<'_>, name: &str, year: u64) -> bool {
        let july = UnixTime::since_unix_epoch(Duration::from_secs(((year - 1970) * 365 + 200) * 86_400));
        verifier.verify_server_cert(certificate, &[], &name.try_into().unwrap(), &[], july).is_ok()
    }

    #[test]
    fn checks_trust_names_and_dates() {
        let (own, issuer) = authority(&["a.test"]);
        let (unnamed, _) = authority(&[]);
        let (unknown, unknown_issuer) = authority(&["a.test"]);
        let issue = |issuer| params(&["a.test"]).signed_by(&KeyPair::generate().unwrap(), issuer).unwrap().der().clone();
        let verifier = Verifier::new(vec![own.clone(), unnamed.clone()], Some("localhost"));
        for certificate in [&own, &issue(&issuer)] {
            assert!(accepts(&verifier, certificate, "a.test", 2020));
            for (name, year) in [("b.test", 2020), ("common.test", 2020), ("a.test", 2019), ("a.test", 2021)] {
                assert!(!accepts(&verifier, certificate, name, year), "{name} in {year}");
            }
        }
        assert!(accepts(&verifier, &unnamed, "common.test", 2020));
        assert!(!accepts(&verifier, &unnamed, "a.test", 2020));
        for certificate in [&unknown, &issue(&unknown_issuer)] {
            assert!(!accepts(&verifier, certificate, "a.test", 2020));
            assert!(accepts(&verifier, certificate, "localhost", 2020));
        }
    }
}
