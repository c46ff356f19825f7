//! `--with`: sets frameworks up on a master's host, which can issue their tokens and certificates itself.

use std::time::Duration;

use libprocess::{keys::ClusterKey, time::hours};

use super::{
    Daemon,
    authority::HttpsAuthority,
    host::{Host, HostFlags},
    token::HostToken,
};
use crate::frameworks::BUILT_IN;

/// The framework must start for the first time within it.
const TOKEN_LIFETIME: Duration = hours(24);

/// The frameworks that `--with` adds to `host`. It writes no settings.
pub(super) fn beside(host: &Host, flags: &HostFlags) -> Result<Vec<Host>, String> {
    if host.daemon != Daemon::Master && !flags.with.is_empty() {
        return Err(
            "--with needs the token for a master; on another host, run `mesos cluster join` with the framework's own \
                    token from `mesos cluster join-commands`"
                .to_owned(),
        );
    }
    let listed = BUILT_IN.iter().filter(|framework| flags.with.contains(framework));
    listed.map(|framework| Host::new(Daemon::Framework(framework), &flags.of_framework(framework, host), None)).collect()
}

/// Configures the frameworks beside a master that is configured.
pub(super) fn configure(frameworks: &[Host], master: &Host) -> Result<(), String> {
    if frameworks.is_empty() {
        return Ok(());
    }
    let key = ClusterKey::load(master.key_file()).map_err(|error| error.to_string())?;
    let authority = HttpsAuthority::load(&master.authority_file())?;
    let masters = master.masters().unwrap_or_else(|| master.address.to_string());
    for host in frameworks {
        let token = HostToken::issue(&key, host.daemon, &masters, TOKEN_LIFETIME)?;
        host.set_masters(&masters)?;
        host.set_join_token(&token.join.to_string())?;
        host.configure_with_keys(&key, &authority)?;
    }
    Ok(())
}
