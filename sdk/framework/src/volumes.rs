//! Persistent volumes that are never lost or mixed up.
//!
//! An *owner* is one instance of a service. It reserves all its resources, volumes included, under a label with its id.
//!
//! # Flow
//! 1. [`LabelKeys::reserve`] returns the operations for a new owner, and its [`Ownership`]. Commit that, then accept the offer.
//! 2. [`LabelKeys::offered`] finds the reservations in later offers. Relaunch an owner where [`Ownership::matches`] its
//!    reservation, whichever agent id offers it. A host that changes its address or resources gets a new id.
//! 3. After scaling, [`balance`] takes owners out of service or brings them back. They keep their volumes.
//! 4. To destroy volumes, commit [`requests::record`] together with the removal of their owner.
//! 5. For an offered reservation without an owner, call [`requests::apply`]. If there is no request, add the reservation to
//!    [`UnknownVolumes`], so that an operator can adopt or destroy it.
//!
//! # Guarantees
//! - Only step 5 destroys a volume, and only on a stored request. State that is lost or restored from a backup has fewer
//!   requests, so it destroys less.
//! - An owner gets no volumes but its own, and scaling up brings back the owners that scaling down retired last.
//!
//! # Assumptions
//! Owner ids are never reused, and no other framework in the role uses or destroys labelled reservations.
//!
//! # Example
//! ```
//! use mesos_framework::volumes::{LabelKeys, NewVolume};
//! use mesos_protocol::{offer::Offer, resources::Resources, roles::Role};
//! # use mesos_protocol::ids::{AgentId, FrameworkId, OfferId};
//!
//! const KEYS: LabelKeys = LabelKeys::new("db_framework_id", "db_owner");
//!
//! let resources: Resources = "cpus:1;mem:128".parse().unwrap();
//! let disk: Resources = "disk:100".parse().unwrap();
//! # let offered: Resources = "cpus:1;mem:128;disk:100".parse().unwrap();
//! # let offer = Offer::of(OfferId::new("o").unwrap(), FrameworkId::new("f").unwrap(), AgentId::new("a").unwrap(), offered);
//! # let offer = Offer { role: Role::new("db").unwrap(), ..offer };
//! let volume = NewVolume::new("db-0-data", "data", disk.iter().next().unwrap().clone());
//! let (ownership, reserved, _operations) = KEYS.reserve(&offer, "db-0", None, &resources, vec![volume]).unwrap();
//!
//! // A later offer has the reserved resources.
//! assert!(ownership.matches(&KEYS.offered(&reserved)["db-0"]));
//! ```

mod claims;
#[doc(hidden)]
pub mod inventory;
mod lost;
mod ownership;
pub mod requests;
mod reservation;
pub(crate) mod unknown;

pub(crate) use self::{claims::Claims, reservation::data_set_labels};
pub use self::{
    ownership::{CREATION_TIMEOUT, Ownership, balance},
    reservation::{LabelKeys, NewVolume, Reserved},
    unknown::{Unknown, UnknownVolumes},
};
