//! The kinds of calls, with their scripts and intervals.

use std::time::Duration;

use mesos_framework::prelude::secs;

use crate::{
    revision::Spec,
    stack::{Text, Time},
};

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Purpose {
    Join,
    Leave,
    Reload,
    Updated,
    Role,
    Load,
    Actors,
    Cpu,
    /// Any reply shows that the task's agent is alive.
    Ping,
    /// Asks for the source and version of the program.
    Program,
    /// The space that the volume uses.
    Disk,
    /// What a keyed instance waits for.
    Keyed,
    /// Which revisions cannot read a keyed instance's volume.
    Outdated,
    /// The memory and the volume that a keyed instance needs, for each number of instances.
    Needs,
    /// The steps of a [backup](crate::service::backups).
    Backup,
    Restore,
}

impl Purpose {
    pub(crate) const ALL: [Purpose; 16] = [
        Purpose::Join,
        Purpose::Leave,
        Purpose::Reload,
        Purpose::Updated,
        Purpose::Role,
        Purpose::Load,
        Purpose::Actors,
        Purpose::Cpu,
        Purpose::Ping,
        Purpose::Program,
        Purpose::Disk,
        Purpose::Keyed,
        Purpose::Outdated,
        Purpose::Needs,
        Purpose::Backup,
        Purpose::Restore,
    ];

    /// The member of the stack file, which also names its requests.
    pub(crate) fn name(self) -> &'static str {
        match self {
            Purpose::Join => "hooks.join",
            Purpose::Leave => "hooks.leave",
            Purpose::Reload => "hooks.reload",
            Purpose::Updated => "hooks.updated",
            Purpose::Backup => "hooks.backup",
            Purpose::Restore => "hooks.restore",
            Purpose::Disk => "volume",
            Purpose::Keyed => "keyed",
            Purpose::Outdated => "keyed.outdated",
            Purpose::Needs => "keyed.needs",
            Purpose::Role => "role_probe.command",
            Purpose::Load => "autoscale.command",
            Purpose::Actors => "autoscale.actor",
            Purpose::Cpu => "autoscale.cpu",
            Purpose::Ping => "ping",
            Purpose::Program => "program.version_command",
        }
    }

    pub(crate) fn script(self, spec: &Spec) -> Option<&Text> {
        let service = &spec.service;
        match self {
            Purpose::Join => service.hooks.join.as_ref(),
            Purpose::Leave => service.hooks.leave.as_ref(),
            Purpose::Reload => service.hooks.reload.as_ref(),
            Purpose::Updated => service.hooks.updated.as_ref(),
            Purpose::Backup => service.hooks.backup.as_ref(),
            Purpose::Restore => service.hooks.restore.as_ref(),
            Purpose::Role => Some(&service.role_probe.as_ref()?.command),
            Purpose::Load => service.autoscale.as_ref()?.command.as_ref(),
            Purpose::Program => spec.program.probe.as_ref(),
            Purpose::Actors
            | Purpose::Cpu
            | Purpose::Ping
            | Purpose::Disk
            | Purpose::Keyed
            | Purpose::Outdated
            | Purpose::Needs => None,
        }
    }

    /// `None` for a hook.
    pub(super) fn interval(self, spec: &Spec) -> Option<Duration> {
        match self {
            Purpose::Join | Purpose::Leave | Purpose::Reload | Purpose::Updated | Purpose::Backup | Purpose::Restore => None,
            Purpose::Disk | Purpose::Needs => Some(secs(30)),
            Purpose::Keyed => Some(secs(2)),
            Purpose::Outdated => Some(secs(5)),
            Purpose::Ping => Some(secs(1)),
            Purpose::Program => Some(secs(24 * 3600)),
            Purpose::Role => Some(Time::or(spec.service.role_probe.as_ref()?.interval, 10)),
            Purpose::Load | Purpose::Actors | Purpose::Cpu => Some(Time::or(spec.service.autoscale.as_ref()?.interval, 15)),
        }
    }
}
