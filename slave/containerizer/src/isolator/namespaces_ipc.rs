//! `namespaces/ipc`: private System V IPC, message queues and `/dev/shm`.

use std::{io, path::PathBuf};

use mesos_protocol::container::IpcMode;

use super::{Isolator, NewContainer, refuse};
use crate::{
    mounts::{Mount, Source},
    plan::{Namespace, Plan},
};

pub(super) const SHM: &str = "/dev/shm";

pub(super) struct IpcNamespace;

impl Isolator for IpcNamespace {
    fn prepare(&self, new: &NewContainer, plan: &mut Plan) -> io::Result<()> {
        let size = new.linux().and_then(|linux| linux.shm_size).map(|megabytes| u64::from(megabytes) << 20);
        let private = Source::Memory(size.or(new.flags.default_container_shm_size));
        let (namespace, shm) = match (new.linux().and_then(|linux| linux.ipc_mode), new.parent) {
            (Some(IpcMode::Private), _) => (Namespace::Own, Some(private)),
            _ if size.is_some() => return refuse("shm_size needs the ipc_mode PRIVATE"),
            (Some(IpcMode::ShareParent), Some(parent)) => {
                (parent.namespaces.ipc.shared(), Some(Source::Parent(SHM.into(), PathBuf::new())))
            }
            (Some(IpcMode::ShareParent), None) if new.flags.disallow_sharing_agent_ipc_namespace => {
                return refuse("the agent runs with --disallow_sharing_agent_ipc_namespace; use the ipc_mode PRIVATE");
            }
            (Some(IpcMode::ShareParent), None) => (Namespace::Host, Some(Source::Host(SHM.into()))),
            (None, Some(parent)) => (parent.namespaces.ipc.shared(), None),
            (None, None) => (Namespace::Own, None),
        };
        plan.layout.namespaces.ipc = namespace;
        plan.mounts.extend(shm.map(|source| Mount { source, target: SHM.into(), read_only: false }));
        Ok(())
    }
}
