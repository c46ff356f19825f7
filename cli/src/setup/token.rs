//! The token of `mesos cluster join`: a join token, with the daemon that it is for and the masters' addresses.

use std::{fmt, str::FromStr, time::Duration};

use base64::{Engine as _, engine::general_purpose::URL_SAFE_NO_PAD};
use libprocess::{identity::JoinToken, keys::ClusterKey};

use super::Daemon;

/// Names the format: after it, the daemon, the masters in base64url and the join token, separated by dots.
const PREFIX: &str = "host1.";

/// Starts the principal of a master's token, which ends with its expiry in seconds since the Unix epoch. A node can renew its
/// certificate for ever, so the token's own expiry would not end its access to the key. No user name contains a colon.
const NEW_MASTER: &str = "new-master:";

/// `Display` prints the secret.
#[derive(Clone, Debug)]
pub(super) struct HostToken {
    pub(super) daemon: Daemon,
    /// In the syntax of `--master`. They are not signed, because the join token pins the cluster's authority.
    pub(super) masters: String,
    pub(super) join: JoinToken,
}

/// Until when this principal may fetch the cluster key, if at all.
pub(super) fn key_access_until(principal: &str) -> Option<Duration> {
    principal.strip_prefix(NEW_MASTER)?.parse().ok().map(Duration::from_secs)
}

impl HostToken {
    pub(super) fn issue(key: &ClusterKey, daemon: Daemon, masters: &str, lifetime: Duration) -> Result<HostToken, String> {
        let principal = match daemon {
            Daemon::Master => format!("{NEW_MASTER}{}", super::now().saturating_add(lifetime).as_secs()),
            Daemon::Agent => format!("agent-{}", crate::commands::cluster::random_suffix()),
            Daemon::Framework(_) | Daemon::Balancer => daemon.name().to_owned(),
        };
        let join =
            JoinToken::issue(key, daemon.token_role(), &principal, lifetime, None).map_err(|error| error.to_string())?;
        Ok(HostToken { daemon, masters: masters.to_owned(), join })
    }

    fn decode(text: &str) -> Option<HostToken> {
        let (name, rest) = text.strip_prefix(PREFIX)?.split_once('.')?;
        let (masters, join) = rest.split_once('.')?;
        let daemon = Daemon::all().find(|daemon| daemon.name() == name)?;
        let masters = String::from_utf8(URL_SAFE_NO_PAD.decode(masters).ok()?).ok()?;
        // `JoinToken` would also read a `file://` URL.
        let join: JoinToken = Some(join).filter(|join| !join.contains(':'))?.parse().ok()?;
        (join.role() == daemon.token_role()).then_some(HostToken { daemon, masters, join })
    }
}

impl FromStr for HostToken {
    type Err = String;

    fn from_str(text: &str) -> Result<HostToken, String> {
        // A terminal or a mail program may have wrapped the line.
        let text: String = text.split_whitespace().collect();
        HostToken::decode(&text).ok_or_else(|| {
            let problem = match text.parse::<JoinToken>() {
                Ok(_) => "this token is for --join_token, and does not name the masters",
                Err(_) => "the token is malformed or cut off",
            };
            format!("{problem}; copy one from `mesos cluster join-commands` on a master")
        })
    }
}

impl fmt::Display for HostToken {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{PREFIX}{}.{}.{}", self.daemon, URL_SAFE_NO_PAD.encode(&self.masters), self.join)
    }
}

#[cfg(test)]
mod tests {
    use libprocess::time::hours;

    use super::*;

    #[test]
    fn round_trips_and_refuses_damage() {
        let key = ClusterKey::generate();
        for daemon in Daemon::all() {
            let token = HostToken::issue(&key, daemon, "[::1]:5050,m2:5050", hours(1)).unwrap();
            let text = token.to_string();
            assert_eq!(format!("{}\n {}", &text[..50], &text[50..]).parse::<HostToken>().unwrap().to_string(), text);
            assert_eq!(key_access_until(token.join.principal()).is_some(), daemon == Daemon::Master);
            assert!((0..text.len() - 1).step_by(7).all(|end| text[..end].parse::<HostToken>().is_err()));
            assert!(token.join.to_string().parse::<HostToken>().unwrap_err().contains("--join_token"));
        }
        let agent = HostToken::issue(&key, Daemon::Agent, "m1", hours(1)).unwrap().to_string();
        assert!(agent.replacen("agent", "master", 1).parse::<HostToken>().is_err());
    }

    #[test]
    fn reads_format_1() {
        let token: HostToken = include_str!("../../../tests/fixtures/host-token-1").parse().unwrap();
        assert_eq!((token.daemon, token.masters.as_str()), (Daemon::Agent, "10.0.0.1:5050"));
    }
}
