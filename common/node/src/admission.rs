//! A node's copy of its group, which decides who may connect.

use std::{
    collections::{BTreeMap, BTreeSet, VecDeque},
    net::SocketAddr,
    time::Duration,
};

use libprocess::{Role, identity::tasks::Candidate, time::secs};
use mesos_protocol::messages::task_nodes::{LISTS_RELATED, Member, Roster, Settings, Stage};

/// Nodes that ended before these are refused for being absent from the group.
const MAX_ENDED: usize = 1024;

/// The number of peers through which a node joins the gossip.
const SEEDS: usize = 3;

#[derive(Default)]
pub(crate) struct Group {
    /// `None` before the first roster.
    pub(crate) settings: Option<Settings>,
    pub(crate) members: BTreeMap<String, Member>,
    reaches: Vec<String>,
    ended: VecDeque<String>,
    /// The leader's time at which `members` was last known to list every node.
    complete_at: Duration,
    /// The nodes of other groups that this node may talk to.
    pub(crate) related: BTreeSet<String>,
    /// As `complete_at`, for `related`. It is zero while the leader is too old to list them.
    related_complete_at: Duration,
}

impl Group {
    /// Returns the gossip addresses of the members that have ended.
    pub(crate) fn apply(&mut self, roster: Roster) -> Vec<SocketAddr> {
        let lists_related = roster.reaches.iter().any(|entry| entry == LISTS_RELATED);
        if !lists_related {
            self.related.clear();
            self.related_complete_at = Duration::ZERO;
        }
        let mut changes = roster.members;
        if let Some(settings) = roster.settings {
            // A new leader also omits the nodes that it has not heard from yet.
            if settings.is_complete {
                for id in self.members.keys().chain(&self.related) {
                    changes.entry(id.clone()).or_insert(None);
                }
            }
            self.settings = Some(settings);
        }
        if self.settings.as_ref().is_some_and(|settings| settings.is_complete) {
            self.complete_at = roster.as_of;
            if lists_related {
                self.related_complete_at = roster.as_of;
            }
        }
        self.reaches = roster.reaches;
        let mut ended = Vec::new();
        for (id, member) in changes {
            if member == Some(Member::RELATED) {
                self.related.insert(id);
                continue;
            }
            self.related.remove(&id);
            if let Some(member) = member {
                self.members.insert(id, member);
                continue;
            }
            ended.extend(self.members.remove(&id).map(|member| member.gossip));
            if self.ended.len() == MAX_ENDED {
                self.ended.pop_front();
            }
            self.ended.push_back(id);
        }
        // A daemon's successor may have the same port.
        ended.retain(|address| self.members.values().all(|member| member.gossip != *address));
        ended
    }

    /// The next members in order of address. So the seeds form a ring, and no node is the seed of many.
    pub(crate) fn seeds(&self, own: SocketAddr) -> Vec<SocketAddr> {
        let reachable = self.members.values().filter(|member| matches!(member.stage, Stage::Starting | Stage::Ready));
        let mut seeds = Vec::from_iter(reachable.map(|member| member.gossip).filter(|address| *address != own));
        seeds.sort_unstable_by_key(|address| (*address < own, *address));
        seeds.truncate(SEEDS);
        seeds
    }

    pub(crate) fn is_named(&self, name: &str) -> bool {
        self.settings.as_ref().is_some_and(|settings| settings.group == name)
    }

    /// Holders of the cluster key are not candidates, and may always connect.
    pub(crate) fn admit(&self, candidate: Candidate<'_>, agent: SocketAddr) -> Result<(), String> {
        let settings = || self.settings.as_ref().ok_or("this node has not joined its group yet");
        match candidate {
            Candidate::Enrolled { role: Role::Agent, address, .. } if address == agent => Ok(()),
            Candidate::Enrolled { role: Role::Agent, .. } => Err("it is not this task's agent".to_owned()),
            Candidate::Enrolled { principal, is_login, .. } => match &settings()?.principals {
                Some(principals) if principals.contains(principal) => Ok(()),
                None if !is_login => Ok(()),
                _ => Err(format!("{principal} is not a member of this task's role")),
            },
            Candidate::Task { claims, id, issued } if self.is_named(&claims.group) => {
                if self.members.contains_key(id) {
                    Ok(())
                } else {
                    self.admit_unlisted(id, issued, self.complete_at)
                }
            }
            Candidate::Task { claims, id, issued } => {
                let is_related = self.reaches.contains(&claims.group) || claims.reaches.contains(&settings()?.group);
                if !is_related {
                    return Err("it is a task of another group".to_owned());
                }
                if self.related.contains(id) { Ok(()) } else { self.admit_unlisted(id, issued, self.related_complete_at) }
            }
        }
    }

    /// A new node may connect before this one has heard of it. Certificates state their time in whole seconds.
    fn admit_unlisted(&self, id: &str, issued: Duration, complete_at: Duration) -> Result<(), String> {
        let may_be_new = issued + secs(1) > complete_at && !self.ended.iter().any(|ended| ended == id);
        if may_be_new { Ok(()) } else { Err("its task has ended".to_owned()) }
    }
}

#[cfg(test)]
mod tests;
