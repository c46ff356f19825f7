//! What only the other crates of this workspace may use. It can change in any release.

use libprocess::{Actor, Context, Exit, wire::expose_methods};
pub use mesos_access::internal::ApproverInternal;
pub use mesos_access::internal::shares::{Capacity, Slot, Slots, largest_share};
use mesos_protocol::{agent::Domain, attributes::Attributes, framework::FrameworkInfo};
use serde::de::DeserializeOwned;
use serde_json::Value;

use crate::{
    Driver, Event,
    json::Error,
    leader::Leadership,
    placement::{
        constraint::{Constraint, Location},
        matching::Needs,
    },
};
pub use crate::{
    cluster::{call_master, read_master, read_master_if_served},
    flags::{Planted, with_both_spellings},
    json::members::{Members, Unknown, nearest},
    program::exit_reason,
};

pub mod peer {
    pub use crate::leader::peer::*;
}

pub mod binding {
    pub use crate::binding::*;
}

pub fn json_text(bytes: &[u8]) -> Result<String, Error> {
    crate::json::text(bytes)
}

pub fn exact_from_slice<T: DeserializeOwned>(bytes: &[u8]) -> Result<T, Error> {
    crate::json::exact_from_slice(bytes)
}

pub fn exact_from_value<T: DeserializeOwned>(value: &Value) -> Result<T, Error> {
    crate::json::exact_from_value(value)
}

pub async fn subscribe_as<A: Actor<Message: From<Event>>>(
    subscription: binding::Subscription,
    ctx: &mut Context<A>,
) -> Result<Driver, Exit> {
    Driver::subscribe_as(subscription, ctx).await
}

expose_methods! {
    pub trait LeadershipInternal for Leadership {
        fn identify(&self, info: FrameworkInfo) -> impl Future<Output = Result<FrameworkInfo, Exit>> + Send;
    }

    pub trait LocationInternal for Location {
        fn of_agent(hostname: &str, attributes: &Attributes, domain: Option<&Domain>) -> Self;
        fn of_host(hostname: &str) -> Self;
        fn display_name(&self) -> &str;
        fn is_too_remote<'a>(&self, fields: impl Iterator<Item = &'a str>) -> bool;
    }

    pub trait ConstraintInternal for Constraint {
        fn counts_tasks(&self) -> bool;
    }

    pub trait NeedsInternal for Needs {
        fn host_ports(&self) -> &[u16];
    }
}
