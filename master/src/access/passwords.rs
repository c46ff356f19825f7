//! Hashes and verifies passwords with Argon2id: 19 MiB, two passes, one at a time.

use std::net::IpAddr;
use std::sync::Arc;

use argon2::password_hash::phc;
use argon2::{Argon2, PasswordHasher, PasswordVerifier};
use futures_util::FutureExt;
use futures_util::future::{BoxFuture, ready};
use futures_util::lock::{Mutex, MutexGuard};
use libprocess::http::{Credential, Response};
use libprocess::identity::LoginError;
use libprocess::{Node, Role, Sender};
use mesos_access::passwords::{Logins, PASSWORD_MAX, Refusal, Verdict};
use mesos_access::withdrawals::UsersHeld;
use mesos_access::{Approver, Caller, messages};
use mesos_protocol::messages::schedulers::StackScheduler;
use ring::rand::{SecureRandom, SystemRandom};

use super::users::PasswordHash;
use super::withdrawals::hold;
use crate::replicated::Replica;

const PASSWORD_MIN: usize = 8;

#[derive(Clone)]
pub(super) struct Passwords {
    replica: Replica,
    logins: Logins,
    /// Held while a hash is computed, which bounds the memory and the cores that logins take.
    hashing: Arc<Mutex<()>>,
    /// See [`Passwords::lock_users`].
    editing: Arc<Mutex<()>>,
}

fn hash(password: &str) -> Result<PasswordHash, String> {
    let mut salt = [0; 16];
    SystemRandom::new().fill(&mut salt).map_err(|_| "the system's random number generator failed")?;
    let hash = Argon2::default().hash_password_with_salt(password.as_bytes(), &salt).map_err(|error| error.to_string())?;
    Ok(PasswordHash(hash.to_string()))
}

fn verify(password: &str, stored: Option<(PasswordHash, u64)>) -> Verdict {
    let Some((PasswordHash(stored), set)) = stored else {
        // An unknown user takes as long as a known one.
        drop(hash(password));
        return Err(Refusal::Wrong);
    };
    let stored = phc::PasswordHash::new(&stored).map_err(|error| Refusal::Unavailable(error.to_string()))?;
    Argon2::default().verify_password(password.as_bytes(), &stored).map(|()| set).map_err(|_| Refusal::Wrong)
}

impl Passwords {
    pub(super) fn new(replica: Replica) -> Passwords {
        Passwords { replica, logins: Logins::default(), hashing: Arc::default(), editing: Arc::default() }
    }

    /// An edit of a user holds this from taking its time until it is applied. So a password that is accepted was checked
    /// before the time of its revocation, which then covers the login.
    pub(super) async fn lock_users(&self) -> MutexGuard<'_, ()> {
        self.editing.lock().await
    }

    async fn compute<T: Send + 'static>(&self, node: &Node, work: impl FnOnce() -> T + Send + 'static) -> Result<T, String> {
        // The work continues if this future is dropped, so it takes the guard along.
        let guard = self.hashing.clone().lock_owned().await;
        let guarded = move || {
            let _guard = guard;
            work()
        };
        node.offload(guarded).await.map_err(|error| error.to_string())
    }

    /// Validates and hashes a new password.
    pub(super) async fn hash(&self, node: &Node, password: String) -> Result<PasswordHash, Response> {
        if password.chars().count() < PASSWORD_MIN || password.len() > PASSWORD_MAX || password.contains(char::is_control) {
            let rule =
                format!("a password has {PASSWORD_MIN} characters to {PASSWORD_MAX} bytes, and no control characters");
            return Err(Response::error(400, &rule));
        }
        let hashed = self.compute(node, move || hash(&password)).await.flatten();
        hashed.map_err(|why| Response::error(500, &format!("cannot hash the password: {why}")))
    }

    pub(super) fn check(&self, node: &Node, name: &str, password: &str, source: IpAddr) -> BoxFuture<'static, Verdict> {
        if self.replica.read(hold::is_on) {
            return ready(Err(Refusal::Unavailable(UsersHeld.to_string()))).boxed();
        }
        let Ok(credential) = Credential::new(name, password) else { return ready(Err(Refusal::Wrong)).boxed() };
        let stored = self.replica.read(|state| state.access.users.password(name));
        let password_set = stored.as_ref().map(|(_, set)| *set);
        let checking = self.logins.check(node, &credential, source, password_set, || {
            let (passwords, node, password) = (self.clone(), node.clone(), password.to_owned());
            async move { passwords.compute(&node, move || verify(&password, stored)).await.map_err(Refusal::Unavailable)? }
                .boxed()
        });
        let (passwords, name) = (self.clone(), name.to_owned());
        Box::pin(async move {
            let checked = checking.await?;
            // The password may have been replaced during the check.
            let _no_edit = passwords.lock_users().await;
            match passwords.replica.read(|state| state.access.users.password(&name)) {
                Some((_, current)) if current == checked => Ok(checked),
                _ => Err(Refusal::Wrong),
            }
        })
    }

    /// Checks a password that another node has received. A member's own node could invent a new `source` for each guess.
    pub(super) fn check_for(
        &self,
        node: &Node,
        sender: &Sender,
        name: &str,
        password: &str,
        source: IpAddr,
    ) -> BoxFuture<'static, Verdict> {
        if sender.principal().and_then(StackScheduler::of_principal).is_some() {
            return ready(Err(Refusal::Unavailable("a member's scheduler takes no passwords".to_owned()))).boxed();
        }
        let approver = Approver::on(node).for_caller(&Caller::of_sender(sender, sender.principal()));
        let source = match sender.address {
            Some(address) if sender.role != Role::Agent && !approver.serves_all_roles() => address.ip(),
            _ => source,
        };
        self.check(node, name, password, source)
    }

    /// Only the leader decides on a login, because a follower that is cut off would accept a replaced password.
    pub(super) fn accept_logins(&self, node: &Node) {
        let replica = self.replica.clone();
        node.accept_logins(move |node, credential, source| {
            let leader = replica.status().leader;
            Box::pin(async move {
                let Some(leader) = leader else {
                    let condition = node.conditions().list().into_iter().find(|condition| !condition.kind.is_warning());
                    let cause = condition.map(|condition| format!(", and this one reports \"{}\"", condition.kind));
                    return Err(LoginError::Unavailable(format!(
                        "no master leads{}; retry later",
                        cause.unwrap_or_default()
                    )));
                };
                let name = credential.principal().to_owned();
                match messages::check_password(node, leader, credential, source).await {
                    Ok(_) => tracing::info!(target: "audit", user = name, %source, "login"),
                    Err(refusal @ Refusal::Unavailable(_)) => return Err(LoginError::Unavailable(refusal.to_string())),
                    Err(refusal) => return Err(LoginError::Refused(refusal.to_string())),
                }
                Ok(())
            })
        });
    }
}
