//! Answers the nodes that watch the policy. An edit is sent to each of them once, as the changed users only.

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

use libprocess::{
    Reply, Role, Sender,
    collections::{Collect, LookupMap},
};
use mesos_access::messages::{Update, Version, Watched, watch_interval};
use mesos_access::policy::{Policy, User};
use mesos_access::security::Security;
use serde_json::json;
use sha2::{Digest, Sha256};

use super::withdrawals::hold;
use crate::replicated::{Replica, Replicated};

/// As many as a node can have peers.
const MAX_WATCHERS: usize = 262_144;
const MAX_CACHED: usize = 8;

struct Watcher {
    /// `None` for agents and holders of the cluster key.
    principal: Option<String>,
    known: Option<Version>,
    since: Duration,
    reply: Reply<Watched>,
}

pub(super) struct Publisher {
    /// The part of the policy that comes from this master's flags.
    flags: Policy,
    requires_users: bool,
    /// `None` while this master does not lead.
    version: Option<Version>,
    /// Oldest first. All know `version`.
    waiting: VecDeque<Watcher>,
    /// Oldest first. They get the restored policy only after its [`hold`].
    withheld: VecDeque<Watcher>,
    /// Encoded updates to `version`, by the number of edits that they start from.
    cached: LookupMap<u64, Watched>,
}

impl Publisher {
    pub(super) fn new(security: &Security, root_submissions: bool) -> Publisher {
        let mut flags = Policy::default();
        flags.master_acls.clone_from(&security.acls);
        flags.forbids_root = !root_submissions;
        let requires_users = security.requires_users();
        Publisher {
            flags,
            requires_users,
            version: None,
            waiting: VecDeque::new(),
            withheld: VecDeque::new(),
            cached: LookupMap::new(),
        }
    }

    pub(super) fn watchers(&self) -> usize {
        self.waiting.len()
    }

    pub(super) fn watch(
        &mut self,
        sender: &Sender,
        known: Option<Version>,
        reply: Reply<Watched>,
        replica: &Replica,
        now: Duration,
    ) {
        self.refresh(replica, now);
        let principal = sender.principal().filter(|_| sender.role != Role::Agent).map(str::to_owned);
        let watcher = Watcher { principal, known, since: now, reply };
        if self.must_withhold(sender, known, replica) {
            if self.withheld.len() < MAX_WATCHERS {
                self.withheld.push_back(watcher);
            } else {
                watcher.reply.send(Watched::NotLeader);
            }
        } else if self.version.is_some() && known == self.version && self.waiting.len() < MAX_WATCHERS {
            self.waiting.push_back(watcher);
        } else {
            self.answer(watcher, replica);
        }
    }

    /// A restored policy may have users who were removed since, so a node is safer with the policy that it has. A framework
    /// without one refuses all users. Any other node would admit everybody, so it gets the restored policy.
    fn must_withhold(&self, sender: &Sender, known: Option<Version>, replica: &Replica) -> bool {
        let Some(version) = self.version else { return false };
        if !replica.read(hold::is_on) {
            return false;
        }
        match known {
            Some(known) => known.epoch != version.epoch,
            None => sender.role == Role::Framework,
        }
    }

    pub(super) fn refresh(&mut self, replica: &Replica, now: Duration) {
        let version = if replica.is_leading() { replica.read(|state| self.version_of(state)) } else { None };
        if version != self.version {
            self.version = version;
            self.cached.clear();
            for watcher in std::mem::take(&mut self.waiting) {
                self.answer(watcher, replica);
            }
        }
        if !self.withheld.is_empty() && (version.is_none() || !replica.read(hold::is_on)) {
            // The hold may have ended after `version` was read. The watcher then gets some users twice.
            for watcher in std::mem::take(&mut self.withheld) {
                self.answer(watcher, replica);
            }
        }
        let interval = watch_interval(self.waiting.len());
        while let Some(watcher) = self.withheld.pop_front_if(|watcher| watcher.since + interval <= now) {
            watcher.reply.send(Watched::Unchanged);
        }
        while let Some(watcher) = self.waiting.pop_front_if(|watcher| watcher.since + interval <= now) {
            watcher.reply.send(Watched::Unchanged);
        }
    }

    fn version_of(&self, state: &Replicated) -> Option<Version> {
        let cluster = &state.registry.as_ref()?.cluster_id;
        let epoch = self.version.map(|version| version.epoch).unwrap_or_else(|| {
            let restored = state.recovery.as_ref().map(|recovery| recovery.time);
            let digest = Sha256::digest(json!([cluster, restored, self.flags]).to_string());
            digest.iter().take(8).fold(0, |epoch, byte| epoch << 8 | u64::from(*byte))
        });
        Some(Version { epoch, edits: state.access.users.edits() })
    }

    fn answer(&mut self, watcher: Watcher, replica: &Replica) {
        let Some(version) = self.version else { return watcher.reply.send(Watched::NotLeader) };
        let known = watcher.known.filter(|known| known.epoch == version.epoch).map_or(0, |known| known.edits);
        // A new leader may not have applied its whole log yet. An equal version means that too many nodes are watching.
        if known > version.edits || watcher.known == Some(version) {
            return watcher.reply.send(Watched::NotLeader);
        }
        let update = replica.read(|state| self.update(state, version, known, watcher.principal.as_deref()));
        watcher.reply.send(update);
    }

    /// `state` may be newer than `version`. The watcher then gets some users twice.
    fn update(&mut self, state: &Replicated, version: Version, known: u64, principal: Option<&str>) -> Watched {
        let users = &state.access.users;
        let mut policy = self.flags.clone();
        policy.enforced = users.are_enforced(self.requires_users);
        let nobody = User::default();
        let own = principal.map(|name| users.get(name).unwrap_or(&nobody));
        if let Some(member) = own.filter(|own| !own.serves_all_roles()) {
            let visible = |(name, other): (String, Arc<User>)| Some((name, Arc::new(member.view_of(&other)?)));
            policy.users = users.changed_since(0).into_iter().filter_map(visible).collect_map();
            return encode(&Update { version, is_partial: false, policy });
        }
        // A node whose own user has changed may have had a member's view so far.
        let own_changed = principal.is_some_and(|name| users.changed_since(known).contains_key(name));
        let since = if own_changed || users.has_removal_since(known) { 0 } else { known };
        if let Some(update) = self.cached.get(&since) {
            return update.clone();
        }
        policy.users = users.changed_since(since);
        let update = encode(&Update { version, is_partial: since > 0, policy });
        if self.cached.len() < MAX_CACHED {
            self.cached.insert(since, update.clone());
        }
        update
    }
}

fn encode(update: &Update) -> Watched {
    Watched::Changed(serde_json::to_vec(update).unwrap_or_default().into())
}
