//! The table of a work directory's containers. Anybody reads it, but only a container's actor writes that container's state.

use std::{
    collections::{BTreeMap, BTreeSet},
    ops::Bound::Excluded,
    sync::{
        Arc,
        atomic::{AtomicU64, AtomicUsize, Ordering},
    },
};

use libprocess::{Node, Pid};
use mesos_protocol::ids::ContainerId;
use parking_lot::Mutex;

use super::{Command, isolators};
use crate::{
    control::{ContainerError, Limitation},
    launcher::Launched,
    launcher::{ContainerConfig, LaunchError},
    order::Order,
    plan::{Allocation, Kind},
    runtime::{Adopted, Instance, Outcome, Runtime},
};

/// Exited containers count until they are removed. Executors are limited by the agent's resources instead.
const CONTAINERS_MAX: usize = 50_000;

/// The whole id is the name of a file.
const ID_MAX: usize = 255;

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Phase {
    /// Its sandbox, files, images, networks and GPUs are being set up.
    #[default]
    Preparing,
    Starting,
    Running,
    /// Its processes are gone, so it takes no more children.
    Ending,
    Exited,
}

#[derive(Clone, Default)]
pub(crate) struct State {
    pub(crate) phase: Phase,
    /// The result of its launch.
    pub(crate) launched: Option<Result<Launched, LaunchError>>,
    /// The resources that were last asked for.
    pub(crate) allocation: Arc<Allocation>,
    /// The resources that were last applied.
    pub(crate) applied: Arc<Allocation>,
    /// A recovered executor has no resources until the agent attaches to it.
    pub(crate) awaits_resources: bool,
    pub(crate) destroyed: bool,
    /// Set if the agent has destroyed it for exceeding a limit.
    pub(crate) limitation: Option<Box<Limitation>>,
    /// Set from [`Phase::Ending`] on.
    pub(crate) outcome: Option<Box<Outcome>>,
    pub(crate) release_at_exit: bool,
    /// It has what the isolator modules add.
    pub(crate) is_isolated: bool,
    /// How many actors it has had.
    pub(crate) incarnations: u32,
}

#[derive(Clone)]
pub(crate) struct Entry {
    pub(crate) id: ContainerId,
    /// Tells containers that have had the same id apart.
    pub(crate) serial: u64,
    pub(crate) kind: Kind,
    /// It outlives the agent.
    pub(crate) detached: bool,
    pub(crate) instance: Arc<dyn Instance>,
    pub(crate) state: Arc<State>,
    /// The number of its downloads and pulls in progress.
    pub(super) transfers: Arc<AtomicUsize>,
}

impl Entry {
    pub(crate) fn is_running(&self) -> bool {
        self.state.phase == Phase::Running
    }

    pub(super) fn is_downloading(&self) -> bool {
        self.transfers.load(Ordering::Relaxed) > 0
    }

    pub(crate) fn has_exited(&self) -> bool {
        self.state.phase == Phase::Exited
    }
}

/// A container, with its order until its actor takes that.
type Row = (Entry, Option<Box<Order>>);

#[derive(Default)]
pub(crate) struct Table {
    /// The containers that are not released.
    entries: Mutex<BTreeMap<ContainerId, Row>>,
    serials: AtomicU64,
    actors: Mutex<Option<(Node, Pid<Command>)>>,
    /// The actors of the isolator modules, with the modules' names.
    isolators: Mutex<Vec<(String, Pid<isolators::Message>)>>,
    /// The recovered containers that enter the table only when the agent attaches to them. `None` before recovery.
    unattached: Mutex<Option<BTreeSet<ContainerId>>>,
}

impl Table {
    /// The containerizer and its node, once they are started.
    pub(crate) fn actors(&self) -> Option<(Node, Pid<Command>)> {
        self.actors.lock().clone()
    }

    pub(super) fn set_actors(&self, node: Node, containerizer: Pid<Command>) {
        *self.actors.lock() = Some((node, containerizer));
    }

    pub(crate) fn isolators(&self) -> Vec<(String, Pid<isolators::Message>)> {
        self.isolators.lock().clone()
    }

    pub(super) fn set_isolators(&self, isolators: Vec<(String, Pid<isolators::Message>)>) {
        *self.isolators.lock() = isolators;
    }

    pub(super) fn set_recovered(&self, found: impl Iterator<Item = ContainerId>) {
        let unattached = found.filter(|id| !self.contains(id.as_str())).collect();
        *self.unattached.lock() = Some(unattached);
    }

    pub(super) fn has_recovered(&self) -> bool {
        self.unattached.lock().is_some()
    }

    /// Whether nothing is left of a container. Before recovery, that is not known of any.
    pub(super) fn is_gone(&self, id: &ContainerId, serial: Option<u64>) -> bool {
        match self.entries.lock().get(id) {
            Some((entry, _)) => entry.has_exited() || serial.is_some_and(|serial| serial != entry.serial),
            None => self.unattached.lock().as_ref().is_some_and(|unattached| !unattached.contains(id)),
        }
    }

    pub(crate) fn get(&self, id: &ContainerId) -> Result<Entry, ContainerError> {
        self.entries.lock().get(id).map(|(entry, _)| entry.clone()).ok_or_else(|| ContainerError::NotFound(id.clone()))
    }

    pub(crate) fn contains(&self, id: &str) -> bool {
        self.entries.lock().contains_key(id)
    }

    /// A parent comes before its children.
    pub(crate) fn select(&self, wanted: impl Fn(&Entry) -> bool) -> Vec<Entry> {
        self.entries.lock().values().map(|(entry, _)| entry).filter(|entry| wanted(entry)).cloned().collect()
    }

    pub(crate) fn descendants(&self, id: &ContainerId) -> Vec<Entry> {
        // `/` follows `.` in ASCII.
        let (first, last) = (format!("{id}."), format!("{id}/"));
        let entries = self.entries.lock();
        entries.range::<str, _>((Excluded(&*first), Excluded(&*last))).map(|(_, (entry, _))| entry.clone()).collect()
    }

    /// Adds a new container. Its actor starts with the first call to it.
    pub(super) fn admit(&self, order: Box<Order>, runtime: &Arc<dyn Runtime>) -> Result<(), ContainerError> {
        let failed = |cause: String| Err(ContainerError::Failed(cause));
        let (id, kind) = (order.id.clone(), order.kind);
        let mut entries = self.entries.lock();
        if entries.contains_key(&id) {
            return Err(ContainerError::AlreadyLaunched(id));
        }
        if kind != Kind::Executor && entries.len() >= CONTAINERS_MAX {
            return failed(format!("the agent has {CONTAINERS_MAX} containers, which is the limit; remove exited ones"));
        }
        if id.as_str().len() > ID_MAX {
            return failed(format!("a container id may have {ID_MAX} bytes, including its ancestors"));
        }
        let (detached, instance) = match id.parent().filter(|_| kind != Kind::Executor) {
            Some(parent_id) => {
                let parent = entries.get(&parent_id).filter(|(parent, _)| parent.state.phase < Phase::Ending);
                let (parent, _) = parent.ok_or(ContainerError::NotFound(parent_id))?;
                let detached = parent.detached && kind == Kind::Nested;
                (detached, parent.instance.clone().create_child(&order, detached)?)
            }
            None if kind == Kind::Session => return failed("a session needs a parent container".into()),
            None => {
                let is_checkpointed = order.executor.as_ref().is_none_or(ContainerConfig::is_checkpointed);
                let detached = is_checkpointed && runtime.keeps_containers();
                (detached, runtime.clone().create(&order, detached)?)
            }
        };
        let allocation = Arc::new(order.allocation());
        let is_isolated = kind == Kind::Session || self.unattached.lock().as_mut().is_some_and(|ids| ids.remove(&id));
        let state = State { applied: allocation.clone(), allocation, is_isolated, ..State::default() };
        let serial = self.serials.fetch_add(1, Ordering::Relaxed);
        let entry =
            Entry { id: id.clone(), serial, kind, detached, instance, state: Arc::new(state), transfers: Arc::default() };
        entries.insert(id, (entry, Some(order)));
        Ok(())
    }

    pub(crate) fn adopt(&self, Adopted { id, kind, instance, state }: Adopted) {
        let serial = self.serials.fetch_add(1, Ordering::Relaxed);
        let entry = Entry {
            id: id.clone(),
            serial,
            kind,
            detached: true,
            instance,
            state: Arc::new(state),
            transfers: Arc::default(),
        };
        self.entries.lock().entry(id).or_insert((entry, None));
    }

    /// Returns `None` if the order was taken.
    pub(super) fn with_order<T>(&self, id: &ContainerId, access: impl FnOnce(&mut Order) -> T) -> Option<T> {
        self.entries.lock().get_mut(id)?.1.as_deref_mut().map(access)
    }

    pub(super) fn take_order(&self, id: &ContainerId) -> Option<Box<Order>> {
        self.entries.lock().get_mut(id)?.1.take()
    }

    pub(super) fn publish(&self, new: &Entry) {
        if let Some((entry, _)) = self.entries.lock().get_mut(&new.id).filter(|(entry, _)| entry.serial == new.serial) {
            entry.state = new.state.clone();
        }
    }

    pub(super) fn remove(&self, old: &Entry) {
        let mut entries = self.entries.lock();
        if entries.get(&old.id).is_some_and(|(entry, _)| entry.serial == old.serial) {
            entries.remove(&old.id);
        }
    }

    /// Instances refer to their runtime, which refers to this table. This breaks the cycle.
    pub(crate) fn clear(&self) {
        let entries = std::mem::take(&mut *self.entries.lock());
        let actors = self.actors.lock().take();
        let isolators = std::mem::take(&mut *self.isolators.lock());
        drop((entries, actors, isolators));
    }
}
