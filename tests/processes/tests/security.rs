//! Untrusted peers: admission, information disclosure and denial of service.

mod access;
mod credentials;
mod identities;
mod join_tokens;
mod local_users;
mod login;
mod marathon;
mod proxies;
mod setup;
pub(crate) mod strangers;
mod users;
