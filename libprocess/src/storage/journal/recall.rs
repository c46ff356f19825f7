//! Rereads uncached histories for recovering actors, in one pass per segment.

use std::{
    collections::BTreeMap,
    path::{Path, PathBuf},
    sync::Arc,
};

use libprocess_wire::{Reply, layout::Layouts};

use super::{
    JournalError, Opened, Stored,
    folder::{self, HELD_MAX, Stream},
};
use crate::{Node, runtime::collections::Collect};

/// Histories that are read together.
#[derive(Default)]
pub(super) struct Recall {
    /// By stream id.
    histories: BTreeMap<u32, History>,
    /// The segments to read, with their written lengths.
    segments: BTreeMap<u64, u64>,
    bytes: u64,
}

/// A history for which an actor waits.
struct History {
    segments: Vec<u64>,
    base: u64,
    found: Result<Vec<Stored>, JournalError>,
    reply: Reply<Result<Opened, JournalError>>,
}

/// Events of a segment, each with the number of its stream.
type Found = Result<Vec<(u32, Stored)>, JournalError>;

impl Recall {
    /// Whether another history fits the memory limit. The first one always does.
    pub(super) fn has_capacity(&self, stream: &Stream) -> bool {
        self.histories.is_empty() || self.bytes + stream.needed() <= HELD_MAX
    }

    /// Adds a stream's history. `written` holds the length of each segment.
    pub(super) fn add(
        &mut self,
        id: u32,
        stream: &Stream,
        written: &BTreeMap<u64, u64>,
        reply: Reply<Result<Opened, JournalError>>,
    ) {
        let segments: Vec<u64> = stream.live.keys().copied().collect();
        self.segments.extend(segments.iter().map(|segment| (*segment, written.get(segment).copied().unwrap_or(0))));
        self.bytes += stream.needed();
        self.histories.insert(id, History { segments, base: stream.base, found: Ok(Vec::new()), reply });
    }

    /// Reads the histories, and gives each to the actor that waits for it.
    pub(super) async fn read(mut self, node: Node, folder: PathBuf, layouts: Arc<Layouts>) {
        let bases = self.histories.iter().map(|(id, history)| (*id, history.base)).collect_map();
        let bases: Arc<BTreeMap<u32, u64>> = Arc::new(bases);
        for (segment, written) in std::mem::take(&mut self.segments) {
            match events(&node, &folder, segment, written, bases.clone()).await {
                Ok(events) => events.into_iter().for_each(|(id, stored)| self.take(id, stored)),
                Err(error) => self.fail(segment, &error),
            }
        }
        for (id, History { found, reply, .. }) in self.histories {
            reply.send(found.map(|mut history| {
                folder::order(&mut history);
                Opened { stream: id, history, layouts: layouts.clone() }
            }));
        }
    }

    fn take(&mut self, id: u32, stored: Stored) {
        if let Some(History { found: Ok(events), .. }) = self.histories.get_mut(&id) {
            events.push(stored);
        }
    }

    /// Fails the histories that have events in an unreadable segment.
    fn fail(&mut self, segment: u64, error: &JournalError) {
        for history in self.histories.values_mut().filter(|history| history.segments.contains(&segment)) {
            history.found = Err(error.clone());
        }
    }
}

/// The events of a segment that belong to these histories, from their bases on.
async fn events(node: &Node, folder: &Path, segment: u64, written: u64, bases: Arc<BTreeMap<u32, u64>>) -> Found {
    let path = folder::path(folder, segment);
    let bytes = node.disk().read(&path).await?;
    let (reply, answer) = Reply::<Found>::pair();
    // Parsing a large segment would delay the other actors on this thread.
    node.core.engine.offload(Box::new(move || {
        let events = folder::events(segment, &bytes, written, &path, |event| {
            bases.get(&event.stream).is_some_and(|base| event.seq >= *base)
        });
        reply.send(events.map(|events| events.iter().map(|event| (event.stream, Stored::of(event))).collect()));
    }));
    answer.await.map_err(|_| JournalError::Ended)?
}
