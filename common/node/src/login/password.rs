//! Exchanges a password for a token at any master that answers.

use std::time::{Duration, Instant};

use futures_util::{StreamExt, stream::FuturesUnordered};
use libprocess::{
    MasterAddress, Role,
    http::Credential,
    identity::{ClusterAuthority, JoinToken, LoginError},
    os::blocking,
    time::secs,
};
use mesos_detector::Detector;

use super::Trusted;

/// How long a login waits for an election, and a framework also for the masters to start.
const TIMEOUT: Duration = secs(20);
const RETRY_DELAY: Duration = secs(1);

/// A master, and the authority that it claims to have.
#[derive(Clone, Debug)]
pub struct Master {
    /// Its address.
    pub address: MasterAddress,
    /// Not verified.
    pub authority: ClusterAuthority,
}

/// Resolves a value of `--master` on another thread.
async fn resolve(masters: &str) -> Result<Vec<MasterAddress>, String> {
    // Beside a URL, the other entries are private addresses, which may be another cluster's in this network.
    let urls = Detector::new(masters).map_err(|error| error.to_string())?.urls();
    if !urls.is_empty() {
        return Ok(urls.into_iter().map(MasterAddress::Relayed).collect());
    }
    let masters = masters.to_owned();
    let addresses = blocking::run(move || Ok(crate::masters(&masters))).await.map_err(|error| error.to_string())??;
    Ok(addresses.into_iter().map(MasterAddress::Direct).collect())
}

async fn fetch(address: MasterAddress) -> Result<Master, LoginError> {
    Ok(Master { authority: address.authority().await?, address })
}

/// The master that answers first.
///
/// # Errors
/// None answers, or none supports logins.
pub async fn first_master(masters: &str) -> Result<Master, String> {
    let mut replies: FuturesUnordered<_> = resolve(masters).await?.into_iter().map(fetch).collect();
    let mut failure = None;
    while let Some(reply) = replies.next().await {
        match reply {
            Ok(master) => return Ok(master),
            Err(LoginError::Refused(why)) => failure = Some(why),
            Err(error) => failure = failure.or_else(|| Some(unreachable(masters, &error))),
        }
    }
    Err(failure.unwrap_or_else(|| "no master was found".to_owned()))
}

fn unreachable(masters: &str, error: &LoginError) -> String {
    if masters.starts_with("http") && masters.contains("://") {
        return format!("{error}; check the URL, and that its host name resolves");
    }
    format!(
        "{error}; check the address, and that `mesos master` is running; behind a proxy or a tunnel, the address is https://HOST:PORT"
    )
}

/// Why no master has issued a token.
enum Failed {
    /// A retry cannot help, and would count as another failed attempt.
    Refused(String),
    /// A master answered, but could not check the password.
    Unavailable(String),
    Unreachable(String),
}

/// Gets a token for the credential's user.
///
/// # Errors
/// The password is refused, no master can be verified, or none could check the password in time.
#[allow(clippy::disallowed_methods, reason = "a login precedes the node and its clock")]
pub async fn log_in(masters: &str, trusted: &Trusted, credential: &Credential, role: Role) -> Result<JoinToken, String> {
    let deadline = Instant::now() + TIMEOUT;
    loop {
        let why = match try_each_master(masters, trusted, credential, role).await {
            Ok(token) => return Ok(token),
            Err(Failed::Refused(why)) => return Err(why),
            Err(Failed::Unreachable(why)) if role == Role::Operator => return Err(why),
            Err(Failed::Unavailable(why) | Failed::Unreachable(why)) => why,
        };
        if Instant::now() >= deadline {
            return Err(why);
        }
        let pause = || {
            std::thread::sleep(RETRY_DELAY);
            Ok(())
        };
        blocking::run(pause).await.map_err(|error| error.to_string())?;
    }
}

/// Sends the password to one master at a time, in the order in which they answer, so a wrong one counts once.
async fn try_each_master(
    masters: &str,
    trusted: &Trusted,
    credential: &Credential,
    role: Role,
) -> Result<JoinToken, Failed> {
    let addresses = resolve(masters).await.map_err(Failed::Unreachable)?;
    let mut replies: FuturesUnordered<_> = addresses.into_iter().map(fetch).collect();
    let mut failure = Failed::Unreachable("no master was found".to_owned());
    while let Some(reply) = replies.next().await {
        let master = match reply {
            Ok(master) => master,
            Err(_) if !matches!(failure, Failed::Unreachable(_)) => continue,
            Err(LoginError::Refused(why)) => {
                failure = Failed::Refused(why);
                continue;
            }
            Err(error) => {
                failure = Failed::Unreachable(unreachable(masters, &error));
                continue;
            }
        };
        // During a key rotation, a master that names the new authority can still be verified with the old one.
        match master.address.log_in(&trusted.authority, credential, role).await {
            Ok(token) => return Ok(token),
            Err(LoginError::Refused(why)) if master.authority != trusted.authority => {
                return Err(Failed::Refused(format!("{why}; {}", trusted.mismatch(&master))));
            }
            Err(LoginError::Refused(why)) => {
                return Err(Failed::Refused(format!("cannot log in as {}: {why}", credential.principal())));
            }
            Err(error) => failure = Failed::Unavailable(error.to_string()),
        }
    }
    Err(failure)
}
