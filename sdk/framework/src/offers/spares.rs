//! Keeps unused offers for a moment while replicas are being launched in a large cluster.
//!
//! Without them, each batch of a rollout would revive the offers of all agents, and decline nearly all of them.

use std::{
    collections::BTreeMap,
    hash::{DefaultHasher, Hash, Hasher},
    mem::take,
    time::Duration,
};

use libprocess::time::secs;
use mesos_protocol::{ids::OfferId, offer::Offer};

use super::Reply;

/// With fewer, a revival is cheap, and lets the replicas choose among all agents.
const MIN_OFFERS: usize = 128;
/// Offers that a matching gets beyond one for each demand, so that replicas can be spread.
const EXTRA_OFFERS: usize = 64;
/// Other frameworks get the offers at the first commit after this time.
const LIFETIME: Duration = secs(1);

#[derive(Default)]
pub(super) struct Spares {
    /// In the order of a hash, so that neighbours are not in one rack.
    offers: BTreeMap<(u64, OfferId), Offer>,
    /// Set by a launch. Later launches do not extend it.
    deadline: Option<Duration>,
}

fn key(id: &OfferId) -> (u64, OfferId) {
    let mut hasher = DefaultHasher::new();
    id.as_str().hash(&mut hasher);
    (hasher.finish(), id.clone())
}

fn is_unused(reply: &Reply) -> bool {
    reply.tasks.is_empty() && reply.operations.is_empty() && !reply.wants_rest
}

impl Spares {
    pub(super) fn len(&self) -> usize {
        self.offers.len()
    }

    pub(super) fn rescind(&mut self, id: &OfferId) {
        self.offers.remove(&key(id));
    }

    /// Removes enough offers for this many demands.
    pub(super) fn sample(&mut self, demands: usize, random: u64) -> Vec<Offer> {
        if demands == 0 {
            return Vec::new();
        }
        let Some((_, any_id)) = self.offers.keys().next() else { return Vec::new() };
        let start = (random, any_id.clone());
        let keys = self.offers.range(&start..).chain(self.offers.range(..&start)).map(|(key, _)| key.clone());
        let keys: Vec<_> = keys.take(demands + EXTRA_OFFERS).collect();
        keys.iter().filter_map(|key| self.offers.remove(key)).collect()
    }

    /// Takes the unused offers out of `replies`, after a matching that has left no demand waiting. Returns false if it keeps
    /// nothing, and the offers that it has must be released.
    pub(super) fn keep(&mut self, replies: &mut Vec<Reply>, now: Duration) -> bool {
        let have_expired = self.deadline.take_if(|deadline| *deadline <= now).is_some() && !self.offers.is_empty();
        if self.deadline.is_none() && replies.iter().any(|reply| !reply.tasks.is_empty()) {
            self.deadline = Some(now + LIFETIME);
        }
        let unused = replies.iter().filter(|reply| is_unused(reply)).count();
        if have_expired || self.deadline.is_none() || self.len() + unused < MIN_OFFERS {
            return false;
        }
        let offers = replies.extract_if(.., |reply| is_unused(reply)).flat_map(|reply| reply.offers);
        self.offers.extend(offers.map(|offer| (key(&offer.id), offer)));
        true
    }

    pub(super) fn release(&mut self) -> Vec<Offer> {
        take(&mut self.offers).into_values().collect()
    }
}
