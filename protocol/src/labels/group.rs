//! The labels that give the actor nodes of a container an identity.
//!
//! They belong to the container's executor, so all its tasks are in one group. A command executor has its task's labels.

use super::TaskLabel;
use crate::{messages::schedulers::MEMBER, values::Labels};

/// The most bytes in the name of a group, or of a node within its container.
pub const MAX_NAME_BYTES: usize = 200;

/// The most groups in [`TaskLabel::Reaches`].
pub const MAX_REACHED: usize = 32;

const KEYS: [&str; 3] = [TaskLabel::Group.key(), TaskLabel::Reaches.key(), TaskLabel::RunsFramework.key()];

/// The labels that concern the group.
pub fn select(labels: &Labels) -> Labels {
    labels.iter().filter(|label| KEYS.contains(&label.key.as_str())).cloned().collect()
}

/// The other groups that the nodes may talk to.
pub fn reached(labels: &Labels) -> impl Iterator<Item = &str> {
    labels.get(TaskLabel::Reaches.key()).into_iter().flat_map(|list| list.split(',')).map(str::trim)
}

/// Whether a name may have this character.
pub fn is_name_character(character: char) -> bool {
    character.is_ascii_alphanumeric() || "-_.".contains(character)
}

/// Checks `GROUP` or `GROUP.SERVICE`.
///
/// # Errors
/// The text is not such a name.
pub fn check_name(name: &str) -> Result<(), String> {
    let has_valid_start = name.starts_with(|first: char| first.is_ascii_alphanumeric());
    if has_valid_start && name.len() <= MAX_NAME_BYTES && name.chars().all(is_name_character) {
        return Ok(());
    }
    Err(format!(
        "\"{name:.60}\" is not the name of a group; use up to {MAX_NAME_BYTES} letters, digits and inner characters from -_."
    ))
}

/// Checks the labels of a task or executor.
///
/// # Errors
/// They ask for an identity, but would give none.
pub fn check(labels: &Labels) -> Result<(), String> {
    let labels = select(labels);
    let Some(first) = labels.iter().next() else { return Ok(()) };
    let Some(service) = labels.get(TaskLabel::Group.key()) else {
        return Err(format!("{} alone names no group; set {} to a name", first.key, TaskLabel::Group.key()));
    };
    if let Some(key) = KEYS.iter().find(|key| labels.iter().filter(|label| label.key == **key).count() > 1) {
        return Err(format!("{key} is set more than once; keep one value"));
    }
    if !matches!(labels.get(TaskLabel::RunsFramework.key()), None | Some("true" | "false" | MEMBER)) {
        return Err(format!("{} must be true, false or {MEMBER}", TaskLabel::RunsFramework.key()));
    }
    if reached(&labels).count() > MAX_REACHED {
        return Err(format!("a task can reach at most {MAX_REACHED} other groups"));
    }
    reached(&labels).chain([service]).try_for_each(check_name)
}
