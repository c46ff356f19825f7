//! Fine-grained scaling: placeholders follow the pending containers, and each node's capacity in YARN follows its placeholders.
//!
//! YARN never has capacity that Mesos has not allocated. A node grows only after its placeholder has started, and a
//! placeholder is killed only after YARN has reported that the node stays within the rest.

use std::{
    cmp::Reverse,
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

use mesos_framework::{prelude::*, replicas::Run};

use crate::{
    Myriad, launch,
    model::{Node, Placeholder},
    scheduler::run_of,
    size::Size,
    yarn::{self, Excess, NodeReport},
};

/// A round serves this many sizes of containers, the smallest ones.
const MAX_SIZES: usize = 32;
/// The placeholders of one size that a round queues.
const MAX_QUEUED: u32 = 256;
const FAILURE_PAUSE: Duration = secs(10);

/// The launches of placeholders.
#[derive(Default)]
pub(crate) struct Growth {
    /// The sizes that the last round has queued.
    pub(crate) queued: BTreeSet<Size>,
    /// Until when none is launched, and the failure that caused this.
    pub(crate) pause: Option<(Duration, String)>,
}

impl Growth {
    pub(crate) fn on_failure(&mut self, status: &TaskStatus, step: &Step) {
        let message = format!("{} has failed: {:.300}", status.task_id, status.message.as_deref().unwrap_or_default());
        tracing::warn!("{message}");
        self.pause = Some((step.now() + FAILURE_PAUSE, message));
    }
}

/// Whether a node takes containers, or will once it has registered.
fn is_open(node: &Node, run: &Run) -> bool {
    !run.is_stopping && node.observed.report.as_ref().map_or(!run.is_up(), NodeReport::is_running)
}

impl Myriad {
    /// Resizes the nodes, and releases the placeholders that no container needs. Returns the containers that fit on no node.
    pub(crate) fn adjust_capacity(&mut self, pending: BTreeMap<Size, u32>, step: &mut Step) -> Vec<(Size, u32)> {
        let mut unmet = Vec::from_iter(pending.into_iter().take(MAX_SIZES).rev());
        for (index, node) in &mut self.nodes {
            let Some(run) = run_of(&self.replicas, *index) else { continue };
            let mut placeholders = Placeholder::on(&run.site.agent, step);
            let free = node.size + total(&placeholders) - node.used();
            let surplus = if is_open(node, run) { assign(&mut unmet, free) } else { free };
            node.observed.is_awaited = surplus != free;

            placeholders.retain(|placeholder| placeholder.has_started);
            let allocated = node.size + total(&placeholders);
            let unneeded = select_unneeded(node, placeholders, surplus, self.flags.release_delay, step.now());
            let kept = allocated - total(&unneeded);
            // A node that YARN has lost may register again with its last capacity, so it keeps its placeholders.
            let Some(report) = &node.observed.report else { continue };
            if report.stays_within(kept) {
                for placeholder in &unneeded {
                    step.kill(&placeholder.task);
                }
            }

            let (capacity, excess) = if !node.used().fits_in(allocated) {
                // Someone else has ended a placeholder.
                (allocated, Excess::IsKilled)
            } else if run.is_stopping {
                (Size::ZERO, Excess::Finishes)
            } else {
                (kept, Excess::Finishes)
            };
            // YARN itself shrinks a node that is in its exclude file.
            if report.total_resource != capacity && report.state != "DECOMMISSIONING" {
                self.poll.send_resize(&run.task, yarn::resize(&self.flags, &report.id, capacity, excess), step);
            }
        }
        unmet.retain(|(_, count)| *count > 0);
        unmet
    }

    /// The tasks of the NodeManagers that can grow now.
    pub(crate) fn growable(&self) -> impl Iterator<Item = &Run> {
        self.nodes
            .iter()
            .filter(|(_, node)| node.is_elastic())
            .filter_map(|(index, node)| run_of(&self.replicas, *index).filter(|run| run.is_up() && is_open(node, run)))
    }

    /// Queues one placeholder for each container, in place of those that are queued.
    pub(crate) fn want_placeholders(&mut self, containers: &[(Size, u32)], step: &mut Step) {
        self.growth.pause.take_if(|(until, _)| *until <= step.now());
        let mut queued = BTreeSet::new();
        if self.growth.pause.is_none() && self.growable().next().is_some() {
            for (size, count) in containers {
                let agents = self.growable().map(|run| run.site.agent.clone());
                let demand = Demand::new(launch::placeholder_needs(*size, &self.flags)).task_group_on_any(agents);
                step.want(&Placeholder::owner(*size), demand.count(MAX_QUEUED.min(*count)));
                queued.insert(*size);
            }
        }
        for size in self.growth.queued.difference(&queued) {
            step.withdraw(&Placeholder::owner(*size));
        }
        self.growth.queued = queued;
    }
}

pub(crate) fn total(placeholders: &[Placeholder]) -> Size {
    placeholders.iter().map(|placeholder| placeholder.size).sum()
}

/// Takes the containers that fit in `free` off their counts, and returns what is left of it.
pub(crate) fn assign(containers: &mut [(Size, u32)], mut free: Size) -> Size {
    for (size, count) in containers {
        let fitting = size.count_in(free).min(*count);
        *count -= fitting;
        free = free - *size * fitting;
    }
    free
}

/// The placeholders that fit in `surplus`, once the node has had such placeholders for `delay`.
fn select_unneeded(
    node: &mut Node,
    mut placeholders: Vec<Placeholder>,
    mut surplus: Size,
    delay: Duration,
    now: Duration,
) -> Vec<Placeholder> {
    placeholders.sort_by_key(|placeholder| Reverse(placeholder.size));
    let mut unneeded = Vec::new();
    for placeholder in placeholders {
        if placeholder.size.fits_in(surplus) {
            surplus = surplus - placeholder.size;
            unneeded.push(placeholder);
        }
    }
    if unneeded.is_empty() {
        node.observed.surplus_since = None;
    } else if now.saturating_sub(*node.observed.surplus_since.get_or_insert(now)) < delay {
        unneeded.clear();
    }
    unneeded
}
