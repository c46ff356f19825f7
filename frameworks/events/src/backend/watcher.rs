//! Follows the end of a partition, and wakes the readers that wait there. So idle readers cost Kafka one request, not one each.

use std::{
    collections::BTreeMap,
    sync::{Arc, atomic::Ordering::Relaxed},
};

use libprocess::prelude::*;

use super::{Progress, reader};
use crate::{Error, log::Log, messages::Partition};

pub(super) struct Watcher {
    log: Arc<dyn Log>,
    partition: Partition,
    end: Progress,
    /// By session, with the end that each reader knows.
    waiting: BTreeMap<u64, (u64, Pid<reader::Message>)>,
}

#[derive(Debug)]
pub(super) enum ToWatcher {
    /// Tells the reader once the end is beyond `end`.
    Wait {
        session: u64,
        end: u64,
        reader: Pid<reader::Message>,
    },
    Forget {
        session: u64,
    },
    Start,
    Watched(Result<u64, Error>),
}

impl Actor for Watcher {
    type Args = (Arc<dyn Log>, Partition, Progress);
    type Message = ToWatcher;

    async fn start((log, partition, end): Self::Args, ctx: &mut Context<Self>) -> Result<Self, Exit> {
        ctx.after(secs(0), "start", ToWatcher::Start);
        Ok(Watcher { log, partition, end, waiting: BTreeMap::new() })
    }

    async fn handle(&mut self, message: ToWatcher, ctx: &mut Context<Self>) -> Result<(), Exit> {
        match message {
            ToWatcher::Wait { end, reader, .. } if self.end.load(Relaxed) > end => wake(&reader),
            ToWatcher::Wait { session, end, reader } => drop(self.waiting.insert(session, (end, reader))),
            ToWatcher::Forget { session } => drop(self.waiting.remove(&session)),
            ToWatcher::Start => {
                let (log, partition) = (self.log.clone(), self.partition.clone());
                ctx.pipe(async move { Ok(log.offsets(&partition).await?.1) }, ToWatcher::Watched);
            }
            ToWatcher::Watched(Ok(end)) => {
                self.end.store(end, Relaxed);
                for (_, (_, reader)) in self.waiting.extract_if(.., |_, (known, _)| *known < end) {
                    wake(&reader);
                }
                let (log, partition) = (self.log.clone(), self.partition.clone());
                ctx.pipe(async move { log.watch(&partition, end).await }, ToWatcher::Watched);
            }
            ToWatcher::Watched(Err(error)) => {
                tracing::warn!(partition = %self.partition, %error, "cannot watch the partition; retrying");
                ctx.after(secs(1), "start", ToWatcher::Start);
            }
        }
        Ok(())
    }
}

/// A reader that misses this finds the records with its next call.
fn wake(reader: &Pid<reader::Message>) {
    let _ = reader.tell(reader::Message::Grown);
}
