//! What only the other crates of this workspace may use. It can change in any release.

use std::sync::Arc;

use libprocess::wire::expose_methods;
use mesos_framework::internal::Service;

use crate::config::Config;

pub mod commands {
    pub use crate::commands::*;
}

expose_methods! {
    pub trait ConfigInternal for Config {
        fn simulated(service: Arc<dyn Service>) -> Self;
    }
}
