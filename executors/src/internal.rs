//! What only the other crates of this workspace may use. It can change in any release.

use std::process::ExitCode;

use libprocess::{Actor, Exit, Node, wire::expose_methods};
use mesos_protocol::status::TaskStatus;

use crate::driver::{Driver, Event};
pub use crate::entry::preload;

pub mod requests {
    pub use crate::command::requests::*;
}

pub mod backups {
    pub use crate::backups::*;
}

pub mod batch {
    pub use crate::batch::*;
}

pub mod kill_mode {
    pub use crate::kill_mode::*;
}

pub mod lifecycle {
    pub use crate::lifecycle::*;
}

pub mod moves {
    pub use crate::moves::*;
}

pub mod thermos {
    pub use crate::thermos::*;
}

pub async fn run_over_http<E: Actor<Message: From<Event>>>(
    node: &Node,
    args: impl FnOnce(Driver) -> E::Args,
) -> Result<(), Exit> {
    crate::driver::run_over_http::<E>(node, args).await
}

pub fn main_with<E: Actor<Message: From<Event>>>(args: impl FnOnce(Driver) -> E::Args) -> ExitCode {
    crate::driver::main_with::<E>(args)
}

expose_methods! {
    pub trait DriverInternal for Driver {
        fn update_and_wait(&self, status: TaskStatus) -> impl Future<Output = Result<(), Exit>> + Send;
    }
}
