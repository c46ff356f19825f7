//! The security settings of a node. They are the node's [`Gate`], so they hold over HTTP and QUIC alike.

mod current;
mod executors;
mod first_policy;
pub(crate) mod identify;
mod rate_limits;
mod routes;

use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock};

use futures_util::FutureExt;
use libprocess::conditions::Kind;
use libprocess::http::{
    Access, Authentication, Authenticator, BoxedFuture, Credential, Gate, Principal, Request, Response, StreamObserver,
};
use libprocess::{Node, Role, Sender};
use parking_lot::RwLock;

pub use executors::{ExecutorTokens, executor_container};
pub use rate_limits::{Limit, RateLimits};

pub use self::identify::check_password_is_current;
use crate::acl::{Acls, Approver};
use crate::{Caller, passwords::Logins, policy::Policy, withdrawals::UsersHeld};

const SCHEDULER_API: &str = "/master/api/v1/scheduler";

/// Selects the table of routes, and how far the masters' ACLs apply.
#[derive(Clone, Copy, Default, PartialEq, Eq)]
pub(crate) enum Daemon {
    #[default]
    MasterOrAgent,
    Other,
}

/// What the security flags ask for, and the cluster's policy. The default is for a master or agent without such flags.
#[derive(Default)]
#[non_exhaustive]
pub struct Security {
    /// `--acls`.
    pub acls: Option<Arc<Acls>>,
    /// `--credentials`, by principal.
    pub credentials: BTreeMap<String, Credential>,
    /// Identifies HTTP callers that send credentials where none are required.
    pub optional_authenticator: Option<Arc<dyn Authenticator>>,
    /// The paths of `--firewall_rules`.
    pub disabled_endpoints: Vec<String>,
    /// `--authenticate_agents`.
    pub authenticate_agents: bool,
    /// `--authenticate_frameworks`.
    pub authenticate_frameworks: bool,
    /// Set by `--authenticate_http_frameworks`.
    pub scheduler_authenticator: Option<Arc<dyn Authenticator>>,
    /// Set by `--authenticate_http_executors`.
    pub executor_tokens: Option<ExecutorTokens>,
    /// `--rate_limits`.
    pub rate_limits: Option<RateLimits>,
    /// The daemon's own HTTP credentials. While the cluster has users, it is tried before their passwords.
    pub own_authenticator: Option<Arc<dyn Authenticator>>,
    pub(crate) daemon: Daemon,
    pub(crate) current: Arc<current::Current>,
    pub(crate) logins: Logins,
    /// Routes from [`Security::trust_handler`].
    pub(crate) trusted_routes: RwLock<BTreeSet<String>>,
    pub(crate) waits_for_policy: AtomicBool,
    pub(crate) requires_users: AtomicBool,
    pub(crate) holds_users: AtomicBool,
    /// Set on a scheduler that has a member's rights. The members of this role administer the node.
    pub(crate) owning_role: OnceLock<mesos_protocol::roles::Role>,
}

impl Security {
    /// The settings for a node that is neither a master nor an agent, such as a framework or a command.
    pub fn for_client() -> Security {
        Security { daemon: Daemon::Other, ..Security::default() }
    }

    /// The policy as this node last received it.
    pub fn policy(&self) -> Arc<Policy> {
        self.current.get()
    }

    /// Whether the node has received or loaded a policy. Until then it answers enrolled nodes with 503.
    pub fn has_policy(&self) -> bool {
        self.current.is_loaded()
    }

    /// Replaces the policy, and ends the streams of callers that have lost access.
    pub fn set_policy(&self, policy: Policy) {
        self.current.set(policy);
    }

    /// Makes requests wait for the first policy, on a node that stores none.
    pub fn wait_for_policy(&self) {
        self.waits_for_policy.store(true, Ordering::Relaxed);
    }

    /// Declares that this master's cluster was created with users.
    pub fn require_users(&self) {
        self.requires_users.store(true, Ordering::Relaxed);
    }

    /// Whether [`require_users`](Self::require_users) was called.
    pub fn requires_users(&self) -> bool {
        self.requires_users.load(Ordering::Relaxed)
    }

    /// Makes a restored master refuse logins, until [`admit_users`](Self::admit_users).
    pub fn hold_users(&self) {
        self.holds_users.store(true, Ordering::SeqCst);
    }

    /// Undoes [`hold_users`](Self::hold_users).
    pub fn admit_users(&self) {
        self.holds_users.store(false, Ordering::SeqCst);
    }

    /// Whether this master refuses logins after a restore.
    pub fn holds_users(&self) -> bool {
        self.holds_users.load(Ordering::SeqCst)
    }

    /// Declares that this node is a scheduler with the rights of a member of `role`.
    pub fn belong_to(&self, role: mesos_protocol::roles::Role) {
        self.owning_role.get_or_init(|| role);
    }

    /// Without users, every caller is unrestricted. A login must not gain that because its user was lost.
    fn check_login(&self, is_login: bool) -> Result<(), String> {
        match is_login && !self.policy().enforced {
            true => {
                Err("this login has no rights, because the cluster has no users; an administrator can restore a backup of \
                         the registry, or run `mesos user add` on a master"
                    .to_owned())
            }
            false => Ok(()),
        }
    }

    /// Declares that a route's handler consults an [`Approver`]. Other routes of a framework need the action `administer`.
    pub fn trust_handler(&self, route: &str) {
        self.trusted_routes.write().insert(route.trim_end_matches('/').to_owned());
    }

    /// The settings of a node.
    pub fn of(node: &Node) -> Arc<Security> {
        node.gate().unwrap_or_default()
    }

    /// The principal of a message's sender: that of its certificate, or else of its credential.
    ///
    /// # Errors
    /// The credential is wrong, or the sender has a login and the cluster has no users or holds them.
    pub fn authenticate(&self, sender: &Sender, proof: Option<&str>) -> Result<Option<String>, String> {
        if sender.is_login() && self.holds_users() {
            return Err(UsersHeld.to_string());
        }
        self.check_login(sender.is_login())?;
        self.peer_principal(sender.principal(), proof, sender.role, sender.address)
    }

    fn peer_principal(
        &self,
        certified: Option<&str>,
        proof: Option<&str>,
        role: Role,
        address: Option<SocketAddr>,
    ) -> Result<Option<String>, String> {
        let Some(proof) = proof.filter(|_| certified.is_none() && !self.credentials.is_empty()) else {
            return Ok(certified.map(str::to_owned));
        };
        let claimed = Credential::claimed_by(proof);
        match self.credentials.get(claimed).zip(address) {
            Some((credential, address)) if credential.verifies(proof, role, address) => Ok(Some(claimed.to_owned())),
            _ => Err(format!("authentication as {claimed:?} failed; check the principal and secret against --credentials")),
        }
    }

    /// Sets the principal of a caller that no realm has authenticated.
    fn identify(&self, access: Access, request: &mut Request) -> Result<(), Response> {
        if let Some(role) = request.role {
            let address = request.asker.as_deref().and_then(|asker| asker.parse().ok());
            match self.peer_principal(request.peer_principal(), request.credential_proof(), role, address) {
                Ok(name) => request.principal = name.map(|name| Principal { value: Some(name), claims: BTreeMap::new() }),
                // Without ACLs the principal decides nothing, and a command may reach nodes that do not know it.
                Err(why) if self.acls.is_some() && access != Access::Open => return Err(Response::error(401, &why)),
                Err(_) => {}
            }
        } else if let Some(authenticator) = &self.optional_authenticator
            && access != Access::Open
            && request.headers.contains_key("authorization")
        {
            match authenticator.authenticate(request).now_or_never() {
                Some(Authentication::Principal(principal)) => request.principal = Some(principal),
                _ => return Err(self.challenge(Response::error(401, "invalid credentials"), request)),
            }
        }
        Ok(())
    }

    /// Turns the refusal of an anonymous HTTP caller into a request for credentials, which makes a browser ask for them.
    fn challenge(&self, mut refusal: Response, request: &Request) -> Response {
        let authenticator =
            self.optional_authenticator.as_ref().filter(|_| request.principal.is_none() && request.role.is_none());
        if let Some(Authentication::Unauthorized(challenge)) =
            authenticator.and_then(|one| one.authenticate(request).now_or_never())
        {
            refusal.status = 401;
            refusal.headers.insert("www-authenticate".to_owned(), challenge);
        }
        refusal
    }

    /// Whether a caller that a master relays would bypass this daemon's HTTP credentials. The cluster's users replace those
    /// credentials, and an agent also accepts the master's principals.
    pub fn lacks_own_credentials(&self, caller: &Caller) -> bool {
        if !caller.is_relayed() || self.own_authenticator.is_none() || self.policy().enforced {
            return false;
        }
        self.daemon == Daemon::Other || caller.name().is_none()
    }

    /// A master that restarts on a disk that it cannot write to applies no log entries, and so may not know the caller yet.
    fn outdated_users(&self, node: &Node, caller: &Caller) -> Option<Response> {
        if node.role() != Role::Master || self.policy().users.contains_key(caller.name()?) {
            return None;
        }
        let kind = [Kind::DiskFull, Kind::DiskFailing].into_iter().find(|kind| node.conditions().has(*kind))?;
        let address = node.address();
        let why = format!("the master {address} reports \"{kind}\", so its users may be outdated; free or repair its disk");
        Some(Response::error(503, &why))
    }

    fn has_executor_token(&self, request: &Request) -> bool {
        request.path == "/api/v1" && self.executor_tokens.as_ref().is_some_and(|tokens| tokens.container(request).is_some())
    }

    /// A rule covers every spelling of its endpoint, and the paths below it that the same route serves.
    fn is_disabled(&self, node: &Node, route: &str, request: &Request) -> bool {
        self.disabled_endpoints
            .iter()
            .filter_map(|path| node.canonical_path(path))
            .any(|disabled| [route, request.path.as_str()].map(routes::unprefixed).contains(&routes::unprefixed(&disabled)))
    }
}

impl Gate for Security {
    fn authenticator(&self, request: &Request) -> Option<Arc<dyn Authenticator>> {
        match request.path.starts_with(SCHEDULER_API) {
            true => self.scheduler_authenticator.clone(),
            false => self.executor_tokens.as_ref()?.authenticator(request),
        }
    }

    fn authorize(&self, node: &Node, route: &str, access: Access, request: &mut Request) -> Result<(), Response> {
        if self.is_disabled(node, route, request) {
            return Err(Response::error(403, &format!("Endpoint '{}' is disabled", request.original_path())));
        }
        Caller::record(request);
        if request.principal.is_none() {
            self.identify(access, request)?;
        }
        if route == SCHEDULER_API && self.scheduler_authenticator.is_some() && request.principal.is_none() {
            return Err(Response::error(401, "the master requires frameworks to authenticate; set --credential"));
        }
        if access == Access::Open {
            return Ok(());
        }
        if request.is_from_login() && self.holds_users() {
            return Err(Response::error(503, &UsersHeld.to_string()));
        }
        let caller = Caller::of(request);
        let policy = self.policy();
        identify::check_password_is_current(
            request,
            caller.name().and_then(|name| policy.users.get(name)).map(Arc::as_ref),
        )?;
        if self.lacks_own_credentials(&caller) {
            return Err(Response::error(
                403,
                "this daemon has its own HTTP credentials, so use it directly, not through the master",
            ));
        }
        // The master tells writes from reads by their method.
        if caller.is_relayed() && access == Access::Write && matches!(request.method.as_str(), "GET" | "HEAD") {
            return Err(Response::error(405, "through the master, this endpoint requires POST"));
        }
        if caller.is_admitted_by_masters() && request.role != Some(Role::Executor) && !self.has_policy() {
            return Err(first_policy::missing());
        }
        let or_outdated = |refusal| self.outdated_users(node, &caller).unwrap_or(refusal);
        self.check_login(request.is_from_login()).map_err(|why| or_outdated(Response::error(403, &why)))?;
        routes::check(self, &Approver::new(node.gate(), &caller), route, request).map_err(|denied| {
            tracing::info!(target: "audit", caller = request.describe_caller(), path = ?request.path, "denied");
            or_outdated(self.challenge(denied.into(), request))
        })
    }

    fn reauthorize(&self, node: &Node, route: &str, access: Access, request: &mut Request) -> Result<(), Response> {
        self.authorize(node, route, access, request)
    }

    fn delay(&self, node: &Node, route: &str, request: &Request) -> Option<BoxedFuture<Result<(), Response>>> {
        first_policy::wait(self, node, route, request)
    }

    fn identify_caller(&self, node: &Node, request: &Request) -> Option<BoxedFuture<Result<Principal, Response>>> {
        identify::by_call_token(node, request).or_else(|| identify::under_policy(self, node, request))
    }

    fn observe_streams(&self, request: &Request) -> Option<StreamObserver> {
        // An executor's token does not depend on the policy.
        let is_executor = request.path.starts_with("/api/v1/executor") || self.has_executor_token(request);
        let caller = Caller::of(request);
        if caller.holds_key() || is_executor {
            return None;
        }
        Some(self.current.observer(caller, request.path.starts_with(SCHEDULER_API)))
    }
}

/// Whether a node has a gate, but no policy yet. Until it arrives, an [`Approver`] takes every caller as unrestricted.
pub fn awaits_policy(node: &Node) -> bool {
    node.gate::<Security>().is_some_and(|gate| !gate.has_policy())
}

/// Logs a change with the caller that asked for it.
pub fn audit(request: &Request, action: &str, object: impl std::fmt::Display) {
    let (caller, uid) = (request.describe_caller(), request.socket_owner());
    tracing::info!(target: "audit", caller, uid, object = object.to_string(), "{action}");
}

/// Marks the request to `/logging/toggle` that serves SET_LOGGING_LEVEL. Forging it gains only what that call grants.
pub const SET_LOGGING_LEVEL: &str = ":set-logging-level";
