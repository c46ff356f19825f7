//! A framework with one group of replicas.

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};

use crate::{
    prelude::*,
    replicas::{Home, Order, Policy, Replicas, Target},
};

pub(super) const GROUP: &str = "group";

#[derive(Clone, Copy, Debug, Default, Serialize, Deserialize)]
pub(super) struct Options {
    pub(super) is_stateful: bool,
    pub(super) has_volume: bool,
    pub(super) surges: bool,
    pub(super) switches_together: bool,
    pub(super) has_hooks: bool,
    pub(super) needs_approval: bool,
    pub(super) confirms: bool,
    pub(super) starts_in_order: bool,
    pub(super) updates_in_order: bool,
    pub(super) max_unavailable: u32,
    pub(super) batch: u32,
    pub(super) canaries: u32,
}

impl Options {
    pub(super) fn is_surging(&self) -> bool {
        self.surges && !self.is_stateful && !self.updates_in_order
    }

    fn policy(&self) -> Policy {
        Policy {
            is_stateful: self.is_stateful,
            volume: (self.is_stateful && self.has_volume).then_some(10.0),
            surges: self.is_surging(),
            switches_together: self.switches_together,
            joins: self.has_hooks,
            leaves: self.has_hooks,
            needs_approval: self.needs_approval,
            confirms: self.confirms,
            starts_in_order: self.starts_in_order && !self.switches_together,
            max_unavailable: self.max_unavailable,
            batch: self.batch,
            canaries: self.canaries,
            watch: secs(2),
            canary_watch: secs(4),
            timeout: secs(30),
            ..Policy::default()
        }
    }
}

/// What the operator wants.
#[derive(Default, Serialize, Deserialize)]
pub(super) struct Wish {
    pub(super) options: Options,
    pub(super) version: u64,
    pub(super) count: u32,
    pub(super) is_held: bool,
    pub(super) stale: BTreeSet<TaskId>,
}

pub(super) struct Service {
    pub(super) wish: Wish,
    pub(super) replicas: Replicas,
    pub(super) has_converged: bool,
}

impl Framework for Service {
    type Config = ();
    const DESCRIPTOR: Descriptor = Descriptor::new("service", "", 1).runs_replicas();

    fn load((): &(), stored: &Snapshot, step: &mut Step) -> Result<Service, LoadError> {
        let wish = stored.get("wish")?.unwrap_or_default();
        Ok(Service { wish, replicas: Replicas::load(GROUP, stored, step)?, has_converged: false })
    }

    fn on_request(&mut self, call: &Call<'_>, _: &mut Step) -> Result<Response, ApiError> {
        Err(call.no_route())
    }

    fn on_reserved(&mut self, owner: &str, home: Home, step: &mut Step) {
        self.replicas.on_reserved(owner, home, &[], step);
    }

    fn on_placed(&mut self, placement: &Placement, step: &mut Step) -> Option<TaskDraft> {
        self.replicas
            .on_placed(placement, step, |_, _, _, _| Ok((TaskDraft::new(CommandInfo::shell("serve")), String::new())))
    }

    fn on_task(&mut self, task: &Task, outcome: Outcome, status: &TaskStatus, step: &mut Step) {
        self.replicas.on_task(task, outcome, status, step);
    }

    fn before_commit(&mut self, step: &mut Step) {
        let Wish { options, version, count, is_held, stale } = &self.wish;
        let policy = options.policy();
        let demand = |_| Demand::new(Needs::new(1.0, 0.0, 0.0));
        let always = |_: u32| true;
        let mut target = Target::new(*version, *count, &policy, &demand);
        target.is_held = *is_held;
        target.may_fail = true;
        if options.updates_in_order {
            target.order = Some(Order::new(&always, &always));
        }
        self.replicas.review(|_, run| stale.contains(&run.task));
        self.replicas.advance(&target, step);
        self.has_converged = self.replicas.has_converged(&target);
    }
}
