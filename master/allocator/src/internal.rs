//! What only the other crates of this workspace may use. It can change in any release.

use mesos_protocol::ids::AgentId;
use mesos_protocol::internal::expose_methods;

use crate::{allocator::Allocator, error::Error};

expose_methods! {
    pub trait AllocatorInternal for Allocator {
        fn exclude_agent(&mut self, id: &AgentId, excluded: bool) -> Result<(), Error>;
    }
}
