//! Keyed backups in several *parts*, for a state that no single instance can hold.
//!
//! Each ready instance saves one part. A restore gives the parts to the instances in turn, and repeats them until each has one.
//! An executor handles one part at a time, so the stages Verify, Check and Load run in *rounds*.

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};

use super::{Operation, Stage};
use crate::{
    service::Service,
    stack::{Param, keyed::REPLICAS},
};

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(super) enum Parts {
    /// The instance that saves each part.
    SavedBy(Vec<u32>),
    Restored {
        count: u32,
        round: u32,
    },
}

impl Service {
    /// `None` for a backup with one part, which is all that releases before 0.6.0 can restore.
    pub(super) fn parts_of_backup(&self) -> Option<Parts> {
        let volume = self.spec.service.volume.as_ref().map_or(0.0, Param::get);
        // The first figure is for a single instance.
        let needed = self.calls.keyed_needs().filter_map(|needs| needs.volume.first()).max()?;
        let writers = Vec::from_iter(self.ready().filter(|index| self.can_check_backups(*index)));
        let is_needed = self.index_limit() > REPLICAS && *needed as f64 > volume;
        (is_needed && writers.len() > 1).then_some(Parts::SavedBy(writers))
    }
}

impl Operation {
    pub(super) fn round(&self) -> u32 {
        match self.parts {
            Some(Parts::Restored { round, .. }) => round,
            Some(Parts::SavedBy(_)) | None => 0,
        }
    }

    /// The part that one of `instances` handles now. `None` if the backup has only one.
    pub(super) fn part_of(&self, index: u32, instances: u32) -> Option<u32> {
        match self.parts.as_ref()? {
            Parts::SavedBy(writers) => writers.iter().position(|writer| *writer == index).map(|part| part as u32),
            Parts::Restored { count, round } if self.stage == Stage::Load => Some((round * instances + index) % count),
            Parts::Restored { round, .. } => Some(*round),
        }
    }

    /// Begins the stage's next round. False if it has none, and then the next stage starts with its first.
    pub(super) fn next_round(&mut self, instances: u32) -> bool {
        let Some(Parts::Restored { count, round }) = &mut self.parts else { return false };
        *round += 1;
        self.pending = match self.stage {
            Stage::Verify | Stage::Check if *round < *count => BTreeSet::from([self.worker]),
            Stage::Load => (0..instances).filter(|index| *round * instances + index < *count).collect(),
            _ => BTreeSet::new(),
        };
        if self.pending.is_empty() {
            *round = 0;
        }
        !self.pending.is_empty()
    }
}
