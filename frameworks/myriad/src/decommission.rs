//! Chooses the NodeManagers to remove, and stops each once no application needs it.
//!
//! The kill of a NodeManager's task is held, whether scaling, new flags or the drain of its agent caused it. Meanwhile its
//! capacity is zero, so it gets no new containers. Unlike YARN's exclude file, this needs no access to the ResourceManager's host.

use std::cmp::Reverse;

use mesos_framework::prelude::*;

use crate::{Myriad, poll::FINAL_USAGE, scheduler::run_of, size::Size, yarn};

impl Myriad {
    /// Removes up to `count` of the candidates, those first that the applications need least. Returns their number.
    pub(crate) fn remove_nodes(&mut self, mut candidates: Vec<u32>, count: u32, step: &mut Step) -> Vec<u32> {
        candidates.sort_by_cached_key(|index| {
            let node = &self.nodes[index];
            let usage = (node.observed.application_masters, node.used(), node.is_in_use(), node.observed.is_awaited);
            let progress = run_of(&self.replicas, *index).map(|run| run.is_up());
            (usage, progress, Reverse(*index))
        });
        candidates.truncate(count as usize);
        for index in &candidates {
            if let Some(node) = self.nodes.get_mut(index) {
                tracing::info!("removing NodeManager {index} of the profile {}", node.profile);
                node.is_leaving = true;
                node.save(*index, step);
            }
        }
        candidates
    }

    /// Runs after each successful poll.
    pub(crate) fn finish_decommissions(&self, step: &mut Step) {
        for (index, node) in &self.nodes {
            let Some(run) = run_of(&self.replicas, *index).filter(|run| run.is_stopping) else { continue };
            match &node.observed.report {
                Some(report) if !report.stays_within(Size::ZERO) => {}
                // Only the NodeManager knows whose shuffle data it has.
                Some(_) if self.poll.applications > 0 => {
                    step.fetch(format!("{FINAL_USAGE}/{}", run.task), yarn::node_applications(&self.flags, &run.site));
                }
                _ => step.release_kill(&run.task),
            }
        }
    }

    /// Runs with each tick, so also while the ResourceManager is down.
    pub(crate) fn expire_decommissions(&mut self, step: &mut Step) {
        for (index, node) in &mut self.nodes {
            let Some(run) = run_of(&self.replicas, *index).filter(|run| run.is_stopping) else { continue };
            let since = *node.observed.decommissioning_since.get_or_insert(step.now());
            if step.now().saturating_sub(since) >= self.flags.decommission_timeout || self.flags.resource_manager.is_none() {
                step.release_kill(&run.task);
            }
        }
    }
}
