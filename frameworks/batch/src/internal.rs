//! What only the other crates of this workspace may use. It can change in any release.

use futures_util::future::LocalBoxFuture;
use libprocess::{Exit, Node, Pid};
use mesos_framework::Settings;

use crate::scheduler::Config;

pub mod commands {
    pub use crate::commands::*;
}

pub mod model {
    pub use crate::model::*;
}

pub fn start(node: Node, masters: String, settings: Settings, config: Config) -> LocalBoxFuture<'static, Result<Pid, Exit>> {
    crate::start(node, masters, settings, config)
}
