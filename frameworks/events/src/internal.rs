//! What only the other crates of this workspace may use. It can change in any release.

pub mod api {
    pub use crate::api::*;
}

pub mod backend {
    pub use crate::backend::*;
}

pub mod commands {
    pub use crate::commands::*;
}
