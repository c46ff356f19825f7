//! The third layer, with `storage`: the services that the nodes of a cluster provide together.

pub mod groups;
pub mod membership;
pub mod names;
pub mod topics;
