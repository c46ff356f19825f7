//! The format of the archive: a task's manifest, and the keys of all objects.

use std::io;

use mesos_protocol::{
    ids::{AgentId, ContainerId, ExecutorId, FrameworkId, TaskId},
    roles::Role,
};
use serde::{Deserialize, Serialize};

pub(crate) const VERSION: u32 = 1;

/// An empty object among a container's: nothing more will come.
pub(crate) const COMPLETE: &str = "complete";

/// An empty object among a container's: the role in the manifests of its earlier tasks no longer holds.
pub(crate) const SEVERAL_ROLES: &str = "several-roles";

/// Where the logs of one run of a task are, and what decides who may read them.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Manifest {
    pub(crate) version: u32,
    pub(crate) task_id: TaskId,
    pub(crate) framework_id: FrameworkId,
    pub(crate) agent_id: AgentId,
    /// That of a custom executor. The manifest is then also in [`executor_directory`].
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) executor_id: Option<ExecutorId>,
    /// The files are in [`container_directory`]. They are not listed, so that a rotation does not rewrite the manifest.
    pub(crate) container_id: ContainerId,
    /// The time of its first status update, in milliseconds since the Unix epoch.
    pub(crate) started: u64,
    /// Tells apart the tasks that start in the same millisecond.
    pub(crate) nonce: u32,
    /// The framework's principal.
    pub(crate) principal: Option<String>,
    /// `None` if the executor has tasks of several roles.
    pub(crate) role: Option<Role>,
    /// The user that ACLs refer to.
    pub(crate) user: String,
    /// The user that the executor ran as.
    pub(crate) owner: Option<String>,
    /// The logs are only for the members who may run as `user`.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(crate) is_batch: bool,
}

impl Manifest {
    pub(crate) fn parse(bytes: &[u8]) -> io::Result<Manifest> {
        let value: serde_json::Value = serde_json::from_slice(bytes)?;
        if value["version"] != VERSION {
            return Err(io::Error::other(format!("a manifest has version {}; upgrade this agent", value["version"])));
        }
        Ok(serde_json::from_value(value)?)
    }

    /// Newer runs sort first, because S3 lists only in ascending order.
    pub(super) fn name(&self) -> String {
        format!("{:020}-{:08x}.json", u64::MAX - self.started, self.nonce)
    }
}

pub(crate) fn task_directory(id: &TaskId) -> String {
    format!("tasks/{id}")
}

pub(crate) fn executor_directory(id: &ExecutorId) -> String {
    format!("executors/{id}")
}

pub(crate) fn container_directory(id: &ContainerId) -> String {
    format!("containers/{id}")
}

pub(super) fn part_name(stream: &str, offset: u64) -> String {
    format!("{stream}.{offset:020}")
}

/// The stream and the offset, if `name` is that of a part.
pub(crate) fn parse_part_name(name: &str) -> Option<(&str, u64)> {
    let (stream, offset) = name.rsplit_once('.').filter(|(_, offset)| offset.len() == 20)?;
    Some((stream, offset.parse().ok()?))
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    const FIXTURE: &str = include_str!("../../../tests/fixtures/log-manifest-1.json");

    #[test]
    fn reads_and_writes_version_1() {
        let manifest = Manifest::parse(FIXTURE.as_bytes()).unwrap();
        assert_eq!(serde_json::to_string_pretty(&manifest).unwrap(), FIXTURE.trim_end());
        assert_eq!(task_directory(&manifest.task_id), "tasks/web.1");
        assert_eq!(manifest.name(), "18446742275709551615-0000002a.json");
        assert!(Manifest { started: manifest.started + 1, ..manifest.clone() }.name() < manifest.name());
    }

    #[test]
    fn refuses_newer_versions_and_paths() {
        let error = |from, to| Manifest::parse(FIXTURE.replace(from, to).as_bytes()).unwrap_err().to_string();
        assert!(error(r#""version": 1"#, r#""version": 2"#).contains("version 2"));
        assert!(error("5f0c1a9e", "../..").contains("../.."));
    }

    proptest! {
        #![proptest_config(ProptestConfig { rng_seed: prop::test_runner::RngSeed::Fixed(1), ..ProptestConfig::default() })]

        #[test]
        fn parts_sort_by_offset(one: u64, other: u64) {
            let name = part_name("stdout", one);
            prop_assert_eq!(name.cmp(&part_name("stdout", other)), one.cmp(&other));
            prop_assert_eq!(parse_part_name(&name), Some(("stdout", one)));
            let temporary = format!("{name}.tmp");
            prop_assert_eq!(parse_part_name(&temporary), None);
        }
    }
}
