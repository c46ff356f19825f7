//! What only the other crates of this workspace may use. It can change in any release.

use std::net::SocketAddr;

use libprocess::{
    Node,
    http::{Request, Response},
    wire::expose_methods,
};

use mesos_protocol::{internal::schedulers::StackScheduler, roles::Role};

use crate::{
    Caller,
    approver::{Approver, Denied},
    policy::{Grant, User},
    security::Security,
};
pub use crate::{
    policy::user::is_topic,
    secrets::places::{HasSecrets, Place, Values},
};

pub mod balancers {
    pub use crate::balancers::*;
}

pub mod call_tokens {
    pub use crate::call_tokens::*;
}

pub mod shares {
    pub use crate::shares::*;
}

pub mod withdrawals {
    pub use crate::withdrawals::*;
}

pub mod messages {
    pub use crate::secrets::messages::*;
}

pub fn leader_changed(node: &Node, leader: SocketAddr) {
    crate::follower::leader_changed(node, leader)
}

/// Marks the request to `/logging/toggle` that serves SET_LOGGING_LEVEL. Forging it gains only what that call grants.
pub const SET_LOGGING_LEVEL: &str = ":set-logging-level";

pub fn awaits_policy(node: &Node) -> bool {
    crate::security::awaits_policy(node)
}

pub fn check_password_is_current(request: &Request, user: Option<&User>) -> Result<(), Response> {
    crate::security::identify::check_password_is_current(request, user)
}

expose_methods! {
    pub trait ApproverInternal for Approver {
        fn of_member(name: &str) -> Self;
        fn check_scheduler(&self, scheduler: &StackScheduler) -> Result<(), Denied>;
        fn while_deploying(&self) -> Self;
        fn check_deploy(&self, role: &Role, user: Option<&str>) -> Result<Option<Grant>, Denied>;
        fn limited_user(&self) -> Option<&str>;
        fn check_labels<'a>(&self, keys: impl Iterator<Item = &'a str>) -> Result<(), Denied>;
    }

    pub trait UserInternal for User {
        fn is_balancer(&self) -> bool;
        fn while_deploying(&self) -> Self;
    }

    pub trait CallerInternal for Caller {
        fn relay(original: &Request, request: Request) -> Request;
    }

    pub trait SecurityInternal for Security {
        fn wait_for_policy(&self);
        fn require_users(&self);
        fn belong_to(&self, role: Role);
        fn requires_users(&self) -> bool;
        fn lacks_own_credentials(&self, caller: &Caller) -> bool;
    }
}
