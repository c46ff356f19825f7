//! A group whose members run different programs: the leader converts commands down, and followers check their layouts.

use std::{collections::BTreeSet, convert::Infallible, future::pending, net::SocketAddr, sync::Arc};

use futures_util::future::join_all;
use libprocess::{Incarnation, collections::Collect, wire::layout::Layouts};

use super::Group;
use crate::{
    Error,
    protocol::Rejection,
    runtime::sleep,
    types::{Command, Entry},
};

/// The incarnation of a replica that has sent a request.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) struct Caller {
    pub(crate) address: SocketAddr,
    pub(crate) incarnation: Option<Incarnation>,
}

/// The layouts of the leader's commands, which are fetched once in its term.
pub(super) struct LeaderLayouts {
    leader: Caller,
    term: u64,
    layouts: Layouts,
    /// The versions that this node has found readable.
    adopted: BTreeSet<u16>,
}

impl Group {
    /// Refuses entries that this node would misread, before they are stored.
    pub(super) async fn check_entries(&self, leader: Caller, term: u64, entries: &[Entry]) -> Result<(), Rejection> {
        let versions: BTreeSet<u16> = entries.iter().filter_map(Entry::command).map(|command| command.version).collect_set();
        let Some(newest) = versions.last() else { return Ok(()) };
        let schema = &self.store.schema;
        schema
            .check(&schema.name, *newest)
            .map_err(|invalid| Rejection::Unavailable(format!("the leader's log {invalid}")))?;

        let cached = self.leader_layouts.lock().take_if(|known| known.leader == leader && known.term == term);
        let mut known = match cached {
            Some(known) => known,
            None => {
                let layouts = self.network.layouts_of(leader.address).await?;
                LeaderLayouts { leader, term, layouts, adopted: BTreeSet::new() }
            }
        };
        for version in versions {
            if known.adopted.insert(version) {
                self.store
                    .adopt_layouts(self.store.types.command, version, &known.layouts)
                    .map_err(Rejection::unavailable)?;
            }
        }
        *self.leader_layouts.lock() = Some(known);
        Ok(())
    }

    /// Converts a proposed command to the version that all members read, and records its layout.
    pub(super) fn prepare(&self, command: Command) -> Result<Command, Error> {
        let wire = self.store.types.command;
        let common = match &self.store.table {
            _ if !self.may_convert_down() => wire.version(),
            // The application chooses when the group can no longer be rolled back, by proposing a command that needs it.
            Some(table) if wire.downs().iter().any(|down| (down.transcode)(&command.bytes).is_ok()) => {
                table.config.since_version - 1
            }
            _ => self.common_version(),
        };
        let Some(down) = wire.down_to(common) else {
            self.store.record_layout(wire);
            return Ok(command);
        };
        let version = down.older.version();
        let bytes = (down.transcode)(&command.bytes).map_err(|cause| {
            let (name, current) = wire.protocol();
            Error::Refused(format!(
                "cannot convert {name} version {current} to version {version}: {cause}; upgrade all members first"
            ))
        })?;
        self.store.record_layout(down.older);
        Ok(Command { version, bytes: Arc::new(bytes.into()) })
    }

    /// The newest version of a command that this node has stored. The group never returns to an older one.
    fn stored_version(&self) -> u16 {
        self.store.contents.lock().layouts.versions(self.store.types.command.name()).max().unwrap_or(0)
    }

    fn may_convert_down(&self) -> bool {
        let wire = self.store.types.command;
        !wire.downs().is_empty() && self.stored_version() < wire.version()
    }

    /// A member that has not answered yet counts as old.
    fn common_version(&self) -> u16 {
        let members = self.shared.status.get().members;
        let others = members.iter().filter(|member| member.id != self.id);
        let oldest = others.map(|member| self.network.version_of(member.id).unwrap_or(0)).min();
        oldest.unwrap_or(u16::MAX).max(self.stored_version())
    }

    /// Asks the members for their versions until the upgrade is over. Followers do so too, to be ready when they lead.
    pub(super) async fn poll_versions(&self) -> Infallible {
        while self.may_convert_down() {
            let members = self.shared.status.get().members;
            let others = members.iter().filter(|member| member.id != self.id);
            // The network remembers the version in each reply.
            join_all(others.map(|member| self.network.identify(&member.address))).await;
            sleep(self.shared.config.heartbeat()).await;
        }
        pending().await
    }
}
