//! The cluster's certificate authority for HTTPS. It uses ECDSA P-256, because browsers do not accept the Ed25519 of QUIC.

use std::{net::IpAddr, path::Path, time::Duration};

use libprocess::time::hours;
use mesos_daemon::{
    issuer::{CERTIFICATE_LIFETIME, generate_key},
    secrets::read_text,
};
use rcgen::{
    BasicConstraints, CertificateParams, DistinguishedName, DnType, ExtendedKeyUsagePurpose, IsCa, Issuer, KeyPair,
    KeyUsagePurpose, PKCS_ECDSA_P256_SHA256, PublicKeyData, SanType, SignatureAlgorithm,
};
use ring::signature::{ECDSA_P256_SHA256_ASN1, UnparsedPublicKey};

use super::scope::{Name, Scope};

const AUTHORITY_LIFETIME: Duration = hours(20 * 365 * 24);
/// Certificates start earlier, for clients whose clock is behind.
const CLOCK_SKEW: Duration = hours(24);

const BEGIN_CERTIFICATE: &str = "-----BEGIN CERTIFICATE-----";
const END_CERTIFICATE: &str = "-----END CERTIFICATE-----";

/// Stored as PEM: the private key, then the certificate.
pub(super) struct HttpsAuthority {
    issuer: Issuer<'static, KeyPair>,
    certificate: String,
    /// `None` if it may sign for any name.
    scope: Option<Scope>,
}

/// An uncompressed point of P-256.
struct PublicKey<'a>(&'a [u8]);

impl PublicKeyData for PublicKey<'_> {
    fn der_bytes(&self) -> &[u8] {
        self.0
    }

    fn algorithm(&self) -> &'static SignatureAlgorithm {
        &PKCS_ECDSA_P256_SHA256
    }
}

/// Checks that a name can be in a certificate. A wildcard cannot.
pub(super) fn check_hostname(name: &str) -> Result<(), String> {
    let is_label = |label: &str| !label.is_empty() && label.chars().all(|c| c.is_ascii_alphanumeric() || c == '-');
    if name.len() <= 253 && name.split('.').all(is_label) {
        return Ok(());
    }
    Err(format!("{name:?} is not a host name; set --hostname to letters, digits and hyphens, separated by dots"))
}

fn parameters(attribute: DnType, name: &str, now: Duration, lifetime: Duration) -> CertificateParams {
    let mut parameters = CertificateParams::default();
    parameters.distinguished_name = DistinguishedName::new();
    parameters.distinguished_name.push(attribute, name);
    let epoch = rcgen::date_time_ymd(1970, 1, 1);
    parameters.not_before = epoch + now.saturating_sub(CLOCK_SKEW);
    parameters.not_after = epoch + now + lifetime;
    parameters
}

/// The name is derived from the key, so the authorities of two clusters differ.
fn authority_parameters(key: &KeyPair, now: Duration) -> CertificateParams {
    let id: String = key.public_key_raw().iter().skip(1).take(8).map(|byte| format!("{byte:02x}")).collect();
    let mut parameters = parameters(DnType::CommonName, &format!("Mesos cluster {id}"), now, AUTHORITY_LIFETIME);
    parameters.is_ca = IsCa::Ca(BasicConstraints::Constrained(0));
    parameters.key_usages = vec![KeyUsagePurpose::KeyCertSign, KeyUsagePurpose::CrlSign];
    parameters
}

fn is_signed_by(certificate: &str, key: &KeyPair) -> bool {
    let Ok((_, pem)) = x509_parser::pem::parse_x509_pem(certificate.as_bytes()) else { return false };
    let Ok(parsed) = pem.parse_x509() else { return false };
    let key = UnparsedPublicKey::new(&ECDSA_P256_SHA256_ASN1, key.public_key_raw());
    certificate.trim_end().ends_with(END_CERTIFICATE)
        && parsed.signature_algorithm == parsed.tbs_certificate.signature
        && key.verify(parsed.tbs_certificate.as_ref(), &parsed.signature_value.data).is_ok()
}

fn scope_of(certificate: &str) -> Option<Scope> {
    let (_, pem) = x509_parser::pem::parse_x509_pem(certificate.as_bytes()).ok()?;
    Scope::of(&pem.parse_x509().ok()?)
}

/// Whether two certificates are those of one authority, which keeps its key when its scope changes.
pub(super) fn have_one_key(one: &str, other: &str) -> bool {
    let key = |certificate: &str| {
        let (_, pem) = x509_parser::pem::parse_x509_pem(certificate.as_bytes()).ok()?;
        let parsed = pem.parse_x509().ok()?;
        Some(parsed.public_key().raw.to_vec())
    };
    key(one).is_some_and(|first| Some(first) == key(other))
}

impl HttpsAuthority {
    pub(super) fn generate(scope: Scope, now: Duration) -> Result<HttpsAuthority, String> {
        HttpsAuthority::certify(generate_key()?, scope, now)
    }

    /// The same authority, which may also sign for `names`. If it could sign for any name, it starts from the scope `default`.
    pub(super) fn with_names(self, names: &[Name], default: Scope, now: Duration) -> Result<HttpsAuthority, String> {
        let mut scope = self.scope.clone().unwrap_or(default);
        scope.add(names.iter().cloned());
        if self.scope.as_ref() == Some(&scope) {
            return Ok(self);
        }
        let key = KeyPair::from_pem(&self.issuer.key().serialize_pem()).map_err(|error| error.to_string())?;
        HttpsAuthority::certify(key, scope, now)
    }

    fn certify(key: KeyPair, scope: Scope, now: Duration) -> Result<HttpsAuthority, String> {
        let mut parameters = authority_parameters(&key, now);
        parameters.name_constraints = Some(scope.constraints());
        parameters.extended_key_usages = vec![ExtendedKeyUsagePurpose::ServerAuth];
        let certificate =
            parameters.self_signed(&key).map_err(|error| format!("cannot create the HTTPS authority: {error}"))?;
        let certificate = certificate.pem().trim().to_owned();
        Ok(HttpsAuthority { issuer: Issuer::new(parameters, key), certificate, scope: Some(scope) })
    }

    pub(super) fn load(file: &Path) -> Result<HttpsAuthority, String> {
        HttpsAuthority::from_pem(&read_text(file, "--https_authority")?).map_err(|why| {
            format!("{} is not an HTTPS authority: {why}; copy the file from another master or a backup", file.display())
        })
    }

    pub(super) fn from_pem(text: &str) -> Result<HttpsAuthority, String> {
        let (key, certificate) = text.split_at(text.find(BEGIN_CERTIFICATE).ok_or("it has no certificate")?);
        let key = KeyPair::from_pem(key).map_err(|_| "it does not start with a private key")?;
        if !is_signed_by(certificate, &key) {
            return Err("its certificate is damaged, or belongs to another key".to_owned());
        }
        let issuer = Issuer::new(authority_parameters(&key, Duration::ZERO), key);
        Ok(HttpsAuthority { issuer, certificate: certificate.trim().to_owned(), scope: scope_of(certificate) })
    }

    /// Includes the private key.
    pub(super) fn to_pem(&self) -> String {
        self.issuer.key().serialize_pem() + &self.certificate()
    }

    /// The PEM certificate that clients trust.
    pub(super) fn certificate(&self) -> String {
        format!("{}\n", self.certificate)
    }

    /// Checks that clients would accept a certificate for this host.
    pub(super) fn check_host(&self, ip: IpAddr, hostname: Option<&str>) -> Result<(), String> {
        hostname.map_or(Ok(()), check_hostname)?;
        self.scope.as_ref().map_or(Ok(()), |scope| scope.check(ip, hostname).map_err(|error| error.to_string()))
    }

    /// Signs a server certificate, and returns it as PEM.
    pub(super) fn sign(&self, key: &[u8], ip: IpAddr, hostname: Option<&str>, now: Duration) -> Result<String, String> {
        if key.len() != 65 || key[0] != 4 {
            return Err("the public key is not a point of P-256".to_owned());
        }
        let failed = |error: rcgen::Error| format!("cannot sign a certificate for {ip}: {error}");
        self.check_host(ip, hostname)?;
        // Clients would take a common name for a DNS name, and check it against the name constraints.
        let mut parameters =
            parameters(DnType::OrganizationalUnitName, &format!("Mesos host {ip}"), now, CERTIFICATE_LIFETIME);
        parameters.subject_alt_names.push(SanType::IpAddress(ip));
        if let Some(name) = hostname {
            parameters.subject_alt_names.push(SanType::DnsName(name.try_into().map_err(failed)?));
        }
        parameters.is_ca = IsCa::ExplicitNoCa;
        parameters.key_usages = vec![KeyUsagePurpose::DigitalSignature];
        parameters.extended_key_usages = vec![ExtendedKeyUsagePurpose::ServerAuth];
        parameters.use_authority_key_identifier_extension = true;
        Ok(parameters.signed_by(&PublicKey(key), &self.issuer).map_err(failed)?.pem())
    }

    /// A new key and its certificate, as a daemon stores them.
    pub(super) fn key_and_certificate(&self, ip: IpAddr, hostname: Option<&str>, now: Duration) -> Result<String, String> {
        let key = generate_key()?;
        Ok(key.serialize_pem() + &self.sign(key.public_key_raw(), ip, hostname, now)?)
    }
}

#[cfg(test)]
mod tests {
    use libprocess::http::Https;

    use super::*;

    fn scope() -> Scope {
        Scope::around(IpAddr::from([10, 0, 0, 1]), Some("m1.example.org"))
    }

    #[test]
    fn authority_keeps_its_key_and_signs_only_within_its_scope() {
        let (now, ip) = (hours(500_000), IpAddr::from([10, 0, 0, 2]));
        let first = HttpsAuthority::generate(scope(), now).unwrap();
        let stored = HttpsAuthority::from_pem(&first.to_pem()).unwrap();
        assert_eq!(stored.scope, Some(scope()));
        assert!(stored.key_and_certificate(ip, Some("bank.example.com"), now).unwrap_err().contains("--https_names"));
        assert!(stored.key_and_certificate(IpAddr::from([203, 0, 113, 7]), None, now).is_err());

        let wider = stored.with_names(&["example.com".parse().unwrap()], Scope::default(), now).unwrap();
        for name in ["a1.example.org", "bank.example.com"] {
            wider.key_and_certificate(ip, Some(name), now).unwrap();
        }
        let foreign = HttpsAuthority::generate(scope(), now).unwrap();
        assert_eq!([&wider, &foreign].map(|other| have_one_key(&first.certificate(), &other.certificate())), [true, false]);
    }

    #[test]
    fn damaged_authority_is_refused() {
        let stored = HttpsAuthority::generate(scope(), hours(500_000)).unwrap().to_pem();
        for end in 0..stored.trim_end().len() {
            assert!(HttpsAuthority::from_pem(&stored[..end]).is_err(), "cut at {end}");
        }
        // One character in each full line: the key, the signed part of the certificate, and the start of its signature.
        for line in stored.lines().filter(|line| line.len() == 64) {
            let changed = format!("{}{}{}", &line[..56], if &line[56..57] == "A" { 'Q' } else { 'A' }, &line[57..]);
            assert!(HttpsAuthority::from_pem(&stored.replace(line, &changed)).is_err(), "{line} in {stored}");
        }
    }

    #[test]
    fn stored_authority_signs_only_valid_requests() {
        let (now, ip) = (hours(500_000), IpAddr::from([10, 0, 0, 1]));
        let stored = HttpsAuthority::generate(scope(), now).unwrap().to_pem();
        let authority = HttpsAuthority::from_pem(&stored).unwrap();
        assert_eq!(authority.to_pem(), stored);
        assert!(!authority.certificate().contains("PRIVATE"));
        assert!(HttpsAuthority::from_pem(&authority.certificate()).is_err());

        let pem = authority.key_and_certificate(ip, Some("m1.example.org"), now).unwrap();
        Https::from_pem(&pem, &pem).unwrap();
        for name in ["*.example.org", "", "a..b", "a b"] {
            assert!(authority.key_and_certificate(ip, Some(name), now).unwrap_err().contains("not a host name"), "{name}");
        }
        assert!(authority.sign(&[], ip, None, now).unwrap_err().contains("P-256"));
    }
}
