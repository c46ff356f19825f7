//! Join tokens.

use std::{
    fmt, fs,
    io::{self, Read},
    net::IpAddr,
    str::FromStr,
    time::Duration,
};

use base64::{Engine as _, engine::general_purpose::URL_SAFE_NO_PAD};

use crate::{
    network::{
        keys::ClusterKey,
        transport::tls::enrolment::{Grant, Holder, PublicKey},
    },
    runtime::{
        actor::certificate::{Certificate, Claims},
        advice::Tool,
        role::Role,
    },
};

/// Names the format: after it, the secret, the authority's public key and the certificate, in base64url.
const PREFIX: &str = "join1.";
const TEXT_MAX: u64 = 4096;
const PRINCIPAL_MAX: usize = 128;
const LIFETIME_MAX: Duration = Duration::from_secs(3650 * 24 * 3600);

/// Lets any number of nodes enrol with one role and principal until it expires. It pins the cluster's authority.
///
/// `Display` prints the secret. `FromStr` also takes `file://PATH`.
#[derive(Clone)]
pub struct JoinToken {
    pub(super) secret: [u8; 32],
    pub(super) grant: Grant,
    pub(super) claims: Claims,
    role: Role,
    expires: Duration,
}

/// Checks that a name can be the principal of a token.
///
/// # Errors
/// It is empty, too long, or has a character that is not allowed.
pub fn check_principal(name: &str) -> io::Result<()> {
    let allowed = |c: char| c.is_ascii_alphanumeric() || "-_.@/:+".contains(c);
    if (1..=PRINCIPAL_MAX).contains(&name.len()) && name.chars().all(allowed) {
        return Ok(());
    }
    Err(invalid(format!("a principal has 1 to {PRINCIPAL_MAX} ASCII letters, digits or characters from -_.@/:+")))
}

fn invalid(why: impl Into<String>) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidInput, why.into())
}

impl JoinToken {
    /// Creates a token. With `address`, its nodes must advertise that IP address. Otherwise each must advertise the address
    /// that the masters see its datagrams come from.
    ///
    /// # Errors
    /// The role is not agent, framework or operator, the principal is invalid, or the lifetime is out of range.
    pub fn issue(
        key: &ClusterKey,
        role: Role,
        principal: &str,
        lifetime: Duration,
        address: Option<IpAddr>,
    ) -> io::Result<JoinToken> {
        check_principal(principal)?;
        if !matches!(role, Role::Agent | Role::Framework | Role::Operator) {
            return Err(invalid(format!("a token cannot have the role {role}; use agent, framework or operator")));
        }
        if !(Duration::from_secs(1)..=LIFETIME_MAX).contains(&lifetime) {
            return Err(invalid("a token's lifetime must be between 1 second and 3650 days"));
        }
        #[allow(clippy::disallowed_methods, reason = "a token is created without a node")]
        let now = std::time::SystemTime::now().duration_since(std::time::UNIX_EPOCH).map_err(io::Error::other)?;
        let claims =
            Claims { principal: principal.to_owned(), token_issued: now.as_millis() as u64, address, is_login: false };
        JoinToken::with_claims(key, role, claims, now, lifetime)
    }

    pub(super) fn with_claims(
        key: &ClusterKey,
        role: Role,
        claims: Claims,
        now: Duration,
        lifetime: Duration,
    ) -> io::Result<JoinToken> {
        let secret = *ClusterKey::generate().bytes();
        let grant = Grant::issue(key, &Holder::Token(role), &claims, &PublicKey::of_node(&secret)?, now, lifetime)?;
        Ok(JoinToken { secret, grant, claims, role, expires: Duration::from_secs((now + lifetime).as_secs()) })
    }

    /// The role that it grants.
    pub fn role(&self) -> Role {
        self.role
    }

    /// The principal that it grants.
    pub fn principal(&self) -> &str {
        &self.claims.principal
    }

    /// When it was created, in milliseconds since the Unix epoch.
    pub fn issued(&self) -> u64 {
        self.claims.token_issued
    }

    /// When it expires, since the Unix epoch.
    pub fn expires(&self) -> Duration {
        self.expires
    }

    pub(super) fn decode(text: &str) -> Option<JoinToken> {
        let bytes = URL_SAFE_NO_PAD.decode(text.strip_prefix(PREFIX)?).ok()?;
        let (secret, rest) = bytes.split_first_chunk()?;
        let (issuer, der) = rest.split_first_chunk()?;
        let certificate = Certificate::parse(der)?;
        if PublicKey::of_node(secret).ok()?.id() != certificate.key_id {
            return None;
        }
        let grant = Grant { certificate: der.to_vec(), issuer: PublicKey(*issuer), authorities: Vec::new() };
        let (role, expires) = (certificate.granted_role()?, certificate.expires);
        Some(JoinToken { secret: *secret, grant, claims: certificate.claims?, role, expires })
    }
}

impl FromStr for JoinToken {
    type Err = io::Error;

    fn from_str(text: &str) -> io::Result<JoinToken> {
        let mut contents = String::new();
        let text = match text.strip_prefix("file://") {
            Some(path) => {
                let read = fs::File::open(path).and_then(|file| file.take(TEXT_MAX).read_to_string(&mut contents));
                read.map_err(|error| io::Error::new(error.kind(), format!("cannot read the join token {path}: {error}")))?;
                &contents
            }
            None => text,
        };
        // An editor may have wrapped the line, or added a byte-order mark.
        let text: String = text.trim_start_matches('\u{feff}').split_whitespace().collect();
        JoinToken::decode(&text).ok_or_else(|| {
            invalid(format!(
                "the join token is malformed or cut off; pass the output of {}, or file://PATH",
                Tool::NewToken(None)
            ))
        })
    }
}

impl fmt::Display for JoinToken {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let bytes = [&self.secret[..], &self.grant.issuer.0[..], &self.grant.certificate[..]].concat();
        write!(f, "{PREFIX}{}", URL_SAFE_NO_PAD.encode(bytes))
    }
}

impl fmt::Debug for JoinToken {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "JoinToken({} {})", self.role, self.principal())
    }
}
