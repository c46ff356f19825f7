//! Path ids, and the instance and task ids that are derived from them.

use std::{borrow::Borrow, fmt, sync::Arc};

use libprocess::Random;
use mesos_protocol::{ids::UpdateUuid, prelude::Role};
use serde::{Deserialize, Serialize};

/// Keeps task ids, which add an instance and a container name, within Mesos' 255 bytes.
const MAX_BYTES: usize = 128;
const INSTANCE: &str = ".instance-";
const UUID_BYTES: usize = 36;

/// An absolute path such as `/prod/web`.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub(crate) struct Id(Arc<str>);

impl Id {
    pub(crate) fn root() -> Id {
        Id("/".into())
    }

    pub(crate) fn parse(text: &str) -> Result<Id, String> {
        Id::root().resolve(text)
    }

    /// Resolves an absolute path, or one that is relative to this group.
    pub(crate) fn resolve(&self, text: &str) -> Result<Id, String> {
        let base = if text.starts_with('/') { "" } else { self.as_str() };
        let mut segments = Vec::new();
        for segment in base.split('/').chain(text.split('/')) {
            match segment {
                "" | "." => {}
                ".." => drop(segments.pop().ok_or("must not lead above the root group")?),
                _ if segment.split('.').all(is_dns_label) => segments.push(segment),
                _ => return Err("must consist of lower-case letters, digits, and dots or dashes between them".into()),
            }
        }
        let path = format!("/{}", segments.join("/"));
        if path.len() > MAX_BYTES {
            return Err(format!("must have at most {MAX_BYTES} characters"));
        }
        Ok(Id(path.into()))
    }

    pub(crate) fn as_str(&self) -> &str {
        &self.0
    }

    pub(crate) fn is_root(&self) -> bool {
        self.as_str() == "/"
    }

    pub(crate) fn name(&self) -> &str {
        self.0.rsplit('/').next().unwrap_or_default()
    }

    /// The enclosing group. The root is its own parent.
    pub(crate) fn parent(&self) -> Id {
        Id(self.0[..self.0.rfind('/').unwrap_or(0).max(1)].into())
    }

    /// The enclosing groups, up to and including the root.
    pub(crate) fn ancestors(&self) -> impl Iterator<Item = Id> + use<> {
        std::iter::successors(Some(self.clone()), |id| (!id.is_root()).then(|| id.parent())).skip(1)
    }

    /// The enclosing group that is a member of the root.
    pub(crate) fn top_level_group(&self) -> Option<Id> {
        self.ancestors().take_while(|group| !group.is_root()).last()
    }

    /// The role that a group is named after: `/eng/web` gives `eng/web`. The root has none.
    pub(crate) fn as_role(&self) -> Option<Role> {
        Role::new(&self.0[1..]).ok()
    }

    /// Resolves a dependency so that `db` and `../db` both name a sibling.
    pub(crate) fn resolve_dependency(&self, path: &str) -> Result<Id, String> {
        if Id::leads_up(path) { self.resolve(path) } else { self.parent().resolve(path) }
    }

    /// Whether a relative path leaves the place where it starts, as `../db` and `sub/../../db` do.
    pub(crate) fn leads_up(path: &str) -> bool {
        let mut depth = 0;
        for segment in path.split('/') {
            match segment {
                "" | "." => {}
                ".." if depth == 0 => return true,
                ".." => depth -= 1,
                _ => depth += 1,
            }
        }
        false
    }

    /// The range that holds exactly the ids below this group.
    pub(crate) fn descendants(&self) -> std::ops::Range<Id> {
        let path = self.0.trim_end_matches('/');
        Id(format!("{path}/0").into())..Id(format!("{path}/~").into())
    }

    /// `/prod/web` becomes `prod_web`.
    pub(crate) fn flat(&self) -> String {
        self.0[1..].replace('/', "_")
    }

    /// `/prod/web` becomes `web.prod`.
    pub(crate) fn task_name(&self) -> String {
        self.0[1..].rsplit('/').collect::<Vec<_>>().join(".")
    }

    /// What the ids of this app's instances start with.
    pub(crate) fn instance_prefix(&self) -> String {
        self.flat() + INSTANCE
    }

    pub(crate) fn new_instance(&self, random: &Random) -> String {
        self.instance_prefix() + &uuid(random)
    }

    /// The app and the instance id within a task id or an instance id, also in the forms of older Marathon releases.
    pub(crate) fn of_task(task: &str) -> Option<(Id, &str)> {
        task.rmatch_indices('.').find_map(|(at, _)| {
            let marker = [INSTANCE, ".marathon-", "."].into_iter().find(|marker| task[at..].starts_with(marker))?;
            let end = at + marker.len() + UUID_BYTES;
            task.get(end - UUID_BYTES..end)?.parse::<UpdateUuid>().ok()?;
            // What follows is nothing, or a container name and an attempt.
            matches!(task[end..].matches('.').count(), 0 | 2).then_some(())?;
            Some((Id::parse(&task[..at].replace('_', "/")).ok()?, &task[..end]))
        })
    }
}

impl fmt::Display for Id {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

impl Borrow<str> for Id {
    fn borrow(&self) -> &str {
        &self.0
    }
}

pub(super) fn is_dns_label(text: &str) -> bool {
    let allowed = |byte: u8| byte.is_ascii_lowercase() || byte.is_ascii_digit() || byte == b'-';
    !text.is_empty() && text.bytes().all(allowed) && !text.starts_with('-') && !text.ends_with('-')
}

pub(crate) fn uuid(random: &Random) -> String {
    UpdateUuid::from_random(random.bytes()).to_string()
}
