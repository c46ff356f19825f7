//! What only the other crates of this workspace may use. It can change in any release.

pub mod commands {
    pub use crate::commands::*;
}

pub mod model {
    pub use crate::model::*;
}
