//! Who may do what in a cluster.
//!
//! ```text
//!   masters' log ──▶ leader ──Watch──▶ follower, on each agent and framework
//!                                          │
//!   request ──▶ Security, the node's gate ◀┘ Policy
//!                  └─▶ Caller ──▶ Approver ◀── the daemon's own --acls
//! ```
//!
//! The gate authenticates each request, and refuses it unless its route is known to be allowed. Handlers that show or change
//! single objects ask an [`Approver`](acl::Approver).

pub mod acl;
mod approver;
#[allow(missing_docs, reason = "only this workspace uses it")]
pub mod balancers;
#[allow(missing_docs, reason = "only this workspace uses it")]
pub mod call_tokens;
mod caller;
pub mod follower;
pub mod messages;
pub mod passwords;
pub mod policy;
pub mod secrets;
pub mod security;
pub mod shares;
#[allow(missing_docs, reason = "only this workspace uses it")]
pub mod withdrawals;
mod workload;

pub use approver::{Approver, Denied};
pub use caller::Caller;
pub use workload::{Workload, privilege, role_of};
