//! Keeps the record current in this master's work directory, and on the leader at the agents that watch it.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use futures_util::lock::Mutex;
use libprocess::prelude::*;
use mesos_access::withdrawals::{Answer, Request, WATCH_INTERVAL};
use mesos_protocol::ids::ClusterId;
use mesos_protocol::values::Blob;

use super::record::{Body, Header, Keys, is_cluster};
use super::{hold, merge};
use crate::access::{Message, Server, Services};

/// So many agents get each change. That is enough copies, and a change costs the same in a cluster of any size.
const MAX_WATCHERS: usize = 32;
/// When an agent that is not needed asks again.
const IDLE_DELAY: Duration = Duration::from_mins(10);
/// When an agent asks again whose record could not be merged yet.
const RETRY_DELAY: Duration = Duration::from_secs(1);

#[derive(Debug)]
pub(crate) enum Event {
    Agent(Sender, Request),
    Merged(Result<(), libprocess_raft::Error>, Reply<Answer>),
    HoldChecked,
}

pub(in crate::access) struct Copies {
    /// `None` without a work directory.
    file: Option<PathBuf>,
    /// The header of the record in the file. It is locked during a write.
    stored: Arc<Mutex<Option<Header>>>,
    /// `None` while there is nothing to record.
    current: Option<(Header, Blob)>,
    /// The agents that have the current record, and since when they wait.
    watchers: BTreeMap<SocketAddr, (Duration, Reply<Answer>)>,
    is_merging: bool,
    is_checking_hold: bool,
}

impl Copies {
    pub(in crate::access) fn new(file: Option<PathBuf>) -> Copies {
        Copies {
            file,
            stored: Arc::default(),
            current: None,
            watchers: BTreeMap::new(),
            is_merging: false,
            is_checking_hold: false,
        }
    }

    /// Call it every second, on every master.
    pub(in crate::access) fn check_hold(&mut self, services: &Services, ctx: &mut Context<Server>) {
        if self.is_checking_hold || !services.replica.is_leading() || !services.replica.read(hold::is_on) {
            return;
        }
        self.is_checking_hold = true;
        let checking = hold::end_if_no_record_is_left(services.clone());
        ctx.without_deadline(|ctx| ctx.pipe(checking, |()| Message::Withdrawals(Event::HoldChecked)));
    }

    /// Call it every second, on every master.
    pub(in crate::access) fn refresh(&mut self, Services { node, replica, .. }: &Services) {
        let key_ids = node.cluster_key_ids();
        let time = node.clock().since_epoch().as_millis() as u64;
        let changed = replica.read(|state| {
            let header = Header::of(state, key_ids.first().map(String::as_str))?;
            let is_current = self.current.as_ref().is_some_and(|(current, _)| *current == header);
            if is_current { None } else { Some((header, Body::of(state, time))) }
        });
        if let Some((header, body)) = changed {
            let record = Blob::from(Keys::of(node).sign(&header, &body));
            for (_, reply) in std::mem::take(&mut self.watchers).into_values() {
                reply.send(Answer::Replace(record.clone()));
            }
            self.current = Some((header, record));
        }
        let now = node.clock().now();
        for (_, (_, reply)) in self.watchers.extract_if(.., |_, (since, _)| *since + WATCH_INTERVAL <= now) {
            reply.send(Answer::Keep(Duration::ZERO));
        }
        self.store(node);
    }

    fn store(&self, node: &Node) {
        let Some((file, (header, record))) = self.file.as_ref().zip(self.current.as_ref()) else { return };
        let Some(mut stored) = self.stored.try_lock_owned().filter(|stored| stored.as_ref() != Some(header)) else { return };
        let (writing, header) = (node.disk().write_atomic(file, record.to_vec()), header.clone());
        node.spawn_future(async move {
            match writing.await {
                Ok(()) => *stored = Some(header),
                // The next call retries, and the master's conditions report the disk.
                Err(error) => tracing::debug!(%error, "cannot store the record of withdrawn access"),
            }
        });
    }

    pub(in crate::access) fn handle(&mut self, event: Event, services: &Services, ctx: &mut Context<Server>) {
        match event {
            Event::Agent(sender, Request::Watch { cluster_id, header, reply }) => {
                let Some(agent) = sender.address else { return };
                match self.answer(agent, &cluster_id, Header::parse(&header), services) {
                    Some(answer) => reply.send(answer),
                    None => drop(self.watchers.insert(agent, (ctx.clock().now(), reply))),
                }
            }
            Event::Agent(_, Request::Submit { reply, .. }) if self.is_merging => reply.send(Answer::Keep(RETRY_DELAY)),
            Event::Agent(_, Request::Submit { record, reply }) => {
                self.is_merging = true;
                let services = services.clone();
                let merging = async move { merge::into_log(&services, &record).await };
                // The agent's deadline must not cut a merge short.
                ctx.without_deadline(|ctx| ctx.pipe(merging, |outcome| Message::Withdrawals(Event::Merged(outcome, reply))));
            }
            Event::HoldChecked => self.is_checking_hold = false,
            Event::Merged(Ok(()), reply) => {
                self.is_merging = false;
                self.refresh(services);
                reply.send(match &self.current {
                    Some((_, record)) => Answer::Replace(record.clone()),
                    None => Answer::Keep(IDLE_DELAY),
                });
            }
            Event::Merged(Err(error), reply) => {
                self.is_merging = false;
                tracing::warn!(%error, "cannot merge an agent's record of withdrawn access; retrying");
                reply.send(Answer::Keep(RETRY_DELAY));
            }
        }
    }

    /// `None` if the agent has to wait for a change. `held` is the header of its copy.
    fn answer(
        &self,
        agent: SocketAddr,
        cluster_id: &ClusterId,
        held: Option<Header>,
        services: &Services,
    ) -> Option<Answer> {
        let replica = &services.replica;
        // Masters that have lost their state must not overwrite the copies that a restore will need.
        let is_responsible = replica.is_leading()
            && replica
                .read(|state| is_cluster(state, cluster_id) && !held.as_ref().is_some_and(|held| held.supersedes(state)));
        if !is_responsible {
            return Some(Answer::Keep(WATCH_INTERVAL));
        }
        if held.as_ref().is_some_and(|held| replica.read(|state| held.precedes_restore_of(state))) {
            return Some(if self.is_merging { Answer::Keep(RETRY_DELAY) } else { Answer::Submit });
        }
        if self.watchers.len() >= MAX_WATCHERS && !self.watchers.contains_key(&agent) {
            return Some(Answer::Keep(IDLE_DELAY));
        }
        let (header, record) = self.current.as_ref()?;
        if held.as_ref() == Some(header) { None } else { Some(Answer::Replace(record.clone())) }
    }
}
