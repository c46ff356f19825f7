//! The keys of the stored state, format 1. All values but the packages are JSON.
//!
//! | Key | Value |
//! |---|---|
//! | `stack/<stack>` | [`crate::deployment::State`] |
//! | `revision/<stack>/<number>` | [`crate::revision::Record`] |
//! | `upload-references/v1/<stack>/<number>` | The uploads of that revision, if it has any. The masters read it. |
//! | `service/<stack>.<service>` | [`crate::service::State`] |
//! | `run/<number>` | The history of [runs](crate::service::runs::Run) |
//! | `repository/<name>` | Its origin |
//! | `package/<repository>/<number>` | The text of a package |

pub(crate) use mesos_framework::table::put_or_step_down as put;

pub(crate) const STACKS: &str = "stack/";
pub(crate) const RUNS: &str = "run/";
pub(crate) const REPOSITORIES: &str = "repository/";

pub(crate) fn stack(name: &str) -> String {
    format!("{STACKS}{name}")
}

/// With an empty `number`, the prefix of all revisions of a stack.
pub(crate) fn revision(stack: &str, number: impl std::fmt::Display) -> String {
    format!("revision/{stack}/{number}")
}

pub(crate) fn upload_references(stack: &str, number: u64) -> String {
    format!("{}{stack}/{number}", mesos_protocol::uploads::REFERENCES_PREFIX)
}

/// Tells the masters which of a stack's upload references is in use.
pub(crate) fn current_uploads(stack: &str) -> String {
    format!("{}{stack}/current", mesos_protocol::uploads::REFERENCES_PREFIX)
}

pub(crate) fn service(group: &str) -> String {
    format!("service/{group}")
}

pub(crate) fn repository(name: &str) -> String {
    format!("{REPOSITORIES}{name}")
}

/// With an empty `number`, the prefix of all packages of a repository.
pub(crate) fn package(repository: &str, number: impl std::fmt::Display) -> String {
    format!("package/{repository}/{number}")
}
