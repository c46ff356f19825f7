//! What only the other crates of this workspace may use. It can change in any release.

pub use libprocess_wire::expose_methods;

use crate::{images::ImageDigest, task::draft::TaskDraft, values::Labels};
pub use crate::{
    messages::leadership::{addresses::ResolveMasters, invitation::Invitation},
    secret_urls::SecretUrl,
};

pub mod images {
    pub use crate::images::*;
}

pub mod labels {
    pub use crate::labels::*;
}

pub mod uploads {
    pub use crate::uploads::*;
}

pub mod usage {
    pub use crate::usage::*;
}

pub mod conditions {
    pub use crate::messages::conditions::*;
}

pub mod schedulers {
    pub use crate::messages::schedulers::*;
}

pub mod task_nodes {
    pub use crate::messages::task_nodes::*;
}

/// The path and source of the web UI's navigation module, which masters and frameworks both serve.
pub const UI_NAVIGATION: (&str, &str) = ("navigation.js", include_str!("../ui/navigation.js"));

/// The same for the module that follows the leading master.
pub const UI_FAILOVER: (&str, &str) = ("failover.js", include_str!("../ui/failover.js"));

/// The same for the module that shows the actor nodes of tasks.
pub const UI_TASK_NODES: (&str, &str) = ("task-nodes.js", include_str!("../ui/task-nodes.js"));

expose_methods! {
    pub trait TaskDraftInternal for TaskDraft {
        fn group_labels(self, labels: &Labels) -> Self;
        fn pin_image(&mut self, digest: &ImageDigest);
    }
}
