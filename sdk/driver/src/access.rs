//! The cluster's access policy, for a framework's API.
//!
//! A framework needs no code for it: with [`Election::route`](crate::leader::Election::route), viewers may read and
//! administrators may write. To let members of roles use the API too, declare the path with
//! [`route_by_role`](crate::leader::Election::route_by_role). Its handler then takes the [`Approver::of`] each request, and
//! checks every [`Workload`] that it shows or changes.

pub use mesos_access::shares::{Capacity, Slot, Slots, largest_share};
pub use mesos_access::{Approver, Caller, Denied, Workload, acl::Action, policy::Grant, secrets::SecretName};
