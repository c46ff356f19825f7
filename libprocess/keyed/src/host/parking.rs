//! *Parked* keys run on no instance, because they would take it down: they have [blocked a thread](super::blocking), or have
//! crashed the process twice. Each instance stores them in its manifest.

use std::{collections::BTreeSet, net::SocketAddr, sync::Arc, time::Duration};

use libprocess::prelude::*;

use super::{Host, Manifest, Message};
use crate::{
    keyed::KeyedType,
    protocol::{POLL_TIMEOUT, Parking, actor_name},
};

const MAX_PARKED: usize = 256;
/// An instance remembers this many keys that have crashed it once.
const MAX_SUSPECTS: usize = 16;
/// The other instances may be restarting too.
const ANNOUNCE_FOR: Duration = mins(1);

/// A key that this instance has parked at its start, of which the others have yet to learn.
pub(super) struct Announcement {
    key: Arc<str>,
    told: BTreeSet<SocketAddr>,
    until: Duration,
}

impl Manifest {
    /// Counts the crash of the previous process, if one of this type's actors has caused it.
    pub(super) fn count_crash(&mut self, keyed: &KeyedType, now: Duration) -> Option<Announcement> {
        let prefix = actor_name(&keyed.public_name, "");
        let actor = keyed.site.lock().crashed_actor.take_if(|actor| actor.starts_with(&prefix))?;
        let key: Arc<str> = actor[prefix.len()..].into();
        let checksum = crc32fast::hash(key.as_bytes());
        if !self.suspects.contains(&checksum) {
            tracing::warn!("the previous process has crashed in {actor:?}; if that happens again, the key is parked");
            self.suspects.insert(0, checksum);
            self.suspects.truncate(MAX_SUSPECTS);
            return None;
        }
        tracing::error!("{actor:?} is parked, because it has crashed the process twice");
        if self.parked.len() < MAX_PARKED {
            self.parked.insert(key.clone());
        }
        Some(Announcement { key, told: BTreeSet::new(), until: now + ANNOUNCE_FOR })
    }
}

impl Host {
    pub(super) fn announce_parked(&mut self, ctx: &mut Context<Self>) {
        let now = ctx.clock().now();
        self.announcement.take_if(|it| now >= it.until || !self.keyed.parked.lock().contains(&it.key));
        let Some(Announcement { key, told, .. }) = &mut self.announcement else { return };
        for host in self.keyed.hosts(&ctx.node()) {
            let node = host.address().node;
            if told.insert(node) {
                let request = host.ask(|reply| Parking::Park(key.clone(), reply), POLL_TIMEOUT);
                ctx.pipe(request, move |result| Message::Announced(node, result));
            }
        }
    }

    /// The next tick repeats a request that has failed, unless the instance's release cannot park keys.
    pub(super) fn on_announced(&mut self, node: SocketAddr, result: Result<(), AskError>) {
        if let Some(announcement) = &mut self.announcement
            && result.is_err_and(|cause| cause != AskError::NotUnderstood)
        {
            announcement.told.remove(&node);
        }
    }

    /// The next tick stores the change in the manifest.
    pub(super) fn serve_parking(&self, request: Parking) {
        let mut parked = self.keyed.parked.lock();
        match request {
            Parking::Park(key, reply) => {
                if parked.len() < MAX_PARKED {
                    parked.insert(key);
                }
                reply.send(());
            }
            Parking::Unpark(key) => _ = parked.remove(&key),
        }
    }
}
