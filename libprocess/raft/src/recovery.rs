//! Reads the state of a stopped replica without a quorum.

use std::{io, path::Path, sync::Arc};

use futures_util::future::BoxFuture;
use libprocess::Node;
use parking_lot::RwLock;

use crate::{
    StateMachine,
    machine::{Applier, Machine},
    storage::{Header, Invalid, Store},
    table::TableConfig,
    types::Entry,
};

/// What a replica's directory holds.
#[derive(Debug)]
#[non_exhaustive]
pub struct Recovered<S> {
    /// The state after the last entry of the log.
    pub state: S,
    /// The members of its group, as `host:port`.
    pub members: Vec<String>,
    /// The term and index of the last entry. Of several replicas, the one with the highest pair is the most up to date.
    pub last_entry: (u64, u64),
}

/// Reads the directory of a stopped replica, for a [`seed`](crate::Config::seed) of a new group. `None` if it holds no group.
///
/// The whole log is applied: the group may have committed entries without this replica having heard so.
///
/// # Errors
/// The directory is in use, damaged, or written by a newer release.
pub async fn recover<S: StateMachine>(node: &Node, directory: &Path) -> io::Result<Option<Recovered<S>>> {
    let state = Arc::new(RwLock::new(S::default()));
    let head = replay(node, directory, state.clone(), None).await?;
    Ok(head.map(|(head, _)| recovered(head, &state)))
}

/// A stopped replica whose table can be read. It keeps the directory locked.
pub struct RecoveredTable<S> {
    /// The state, its members and its last entry.
    pub recovered: Recovered<S>,
    _store: Arc<Store>,
}

/// Like [`recover`], for a state with a table.
pub async fn recover_table<S: StateMachine>(
    node: &Node,
    directory: &Path,
    table: TableConfig,
) -> io::Result<Option<RecoveredTable<S>>> {
    let state = Arc::new(RwLock::new(S::default()));
    let head = replay(node, directory, state.clone(), Some(table)).await?;
    Ok(head.map(|(head, store)| RecoveredTable { recovered: recovered(head, &state), _store: store }))
}

fn recovered<S: StateMachine>(head: Header, state: &RwLock<S>) -> Recovered<S> {
    let mut members: Vec<String> = head.membership.addresses.into_values().collect();
    members.sort();
    members.dedup();
    let last_entry = head.last.map_or((0, 0), |last| (last.term, last.index));
    let state = std::mem::take(&mut *state.write());
    Recovered { state, members, last_entry }
}

/// The header at the end of the log, and the open store.
type Replayed = (Header, Arc<Store>);

/// Applies the snapshot and the log.
fn replay<'a>(
    node: &'a Node,
    directory: &'a Path,
    machine: Arc<dyn Machine>,
    table: Option<TableConfig>,
) -> BoxFuture<'a, io::Result<Option<Replayed>>> {
    Box::pin(async move {
        // Opening a store would create it.
        if !node.disk().exists(directory).await? {
            return Ok(None);
        }
        let (store, snapshot) = Store::open(node, machine.types(), Some(directory), &Arc::default(), table).await?;
        let Some((image, base)) = snapshot else { return Ok(None) };
        let first = image.header.last.map_or(0, |last| last.index + 1);
        let entries: Vec<Entry> = store.contents.lock().entries.range(first..).map(|(_, entry)| entry.clone()).collect();
        let mut applier = Applier::new(machine, store.clone());
        applier.restore(image, base).await?;
        for (index, entry) in (first..).zip(entries) {
            if entry.id.index != index {
                return Err(Invalid::damaged(format!("log entry {index} is missing")).at(directory));
            }
            applier.apply_entry(entry).await?;
        }
        Ok(Some((applier.applied, store)))
    })
}
