//! What only the other crates of this workspace may use. It can change in any release.

use libprocess::wire::expose_methods;

use crate::config::Config;
pub use crate::{flags::Planted, gateway::GatewayFlags, work_dir::holds_state};

expose_methods! {
    pub trait ConfigInternal for Config {
        fn initialised(self, is_initialised: bool) -> Self;
        fn simulate_modules(&mut self, program: Option<mesos_module::testing::Program>);
        fn temporary_uploads(self, directory: std::path::PathBuf) -> Self;
    }
}
