//! Holds backups back while an instance lacks its data. A backup of the empty volume would be the newest one, so a restore
//! would take it, and `keep` would remove a good one for it.

use mesos_framework::prelude::*;

use crate::service::Service;

impl Service {
    /// Otherwise there is no backup to protect.
    fn has_used_backups(&self) -> bool {
        self.spec.service.backup.is_some() && !self.state.backups.results.is_empty()
    }

    /// Call it when a user replaces an instance.
    pub(in crate::service) fn note_replacement(&mut self, index: u32, step: &mut Step) {
        // The hook `backup` saves one instance for all, so these hold the same data.
        let may_replicate = !self.spec.service.copies_volumes() || self.spec.follows_peers();
        let lost = &self.state.backups.lost;
        let has_source = may_replicate && self.ready().any(|other| other != index && !lost.contains(&other));
        if self.has_used_backups() && !has_source {
            self.change(step, |state| _ = state.backups.lost.insert(index));
        }
    }

    /// Notices a service that starts without any volume, as after `volumes destroy`.
    pub(super) fn note_empty_start(&mut self, step: &mut Step) {
        let count = self.index_limit();
        if self.has_used_backups() && !self.replicas.all().values().any(|replica| replica.may_have_data()) {
            self.change(step, |state| state.backups.lost.extend(0..count));
        }
    }

    /// Whether backups wait for a restore, for an adopted volume, or for a user who gives the data up.
    pub(crate) fn awaits_lost_data(&self) -> bool {
        self.spec.service.backup.is_some() && self.state.backups.lost.range(..self.index_limit()).next().is_some()
    }

    /// Why backups wait, and what to do.
    pub(crate) fn loss_warning(&self) -> Option<String> {
        self.awaits_lost_data().then(|| {
            let group = self.spec.group();
            format!(
                "an instance has started on an empty volume, so backups wait; run `mesos service restore {group} --destroy-data`, or \
                 `mesos service backup {group} --yes` to go on without the lost data"
            )
        })
    }
}
