//! What a host reports: its own part to the other instances, and all partitions to the user.

use std::{collections::BTreeMap, net::SocketAddr, sync::atomic::Ordering::Relaxed, time::Duration};

use libprocess::prelude::*;
use libprocess_raft::Status;

use super::{Host, peers::instance_of, placement, replicas::Partition};
use crate::{
    formats::Versions,
    needs::Needs,
    protocol::{Led, Member, Report},
    state::{Summary, mail::Count},
};

/// Longer than forming a partition, or restarting its instances.
const ADVISE_AFTER: Duration = secs(15);

/// Lets a test stand for a program with an instance of release 0.4.0.
#[cfg(test)]
fn is_held_at_v1() -> bool {
    crate::tests::STAYS_IN_MEMORY.get()
}

#[cfg(not(test))]
fn is_held_at_v1() -> bool {
    false
}

#[derive(Default)]
pub(crate) struct Overview {
    pub(crate) waiting_for: Option<String>,
    /// How many instances run the type, and answer.
    pub(crate) live: usize,
    /// Their addresses.
    pub(crate) nodes: Vec<SocketAddr>,
    pub(crate) partitions: Vec<PartitionView>,
    /// The number of replicas on this node.
    pub(crate) replicas: usize,
    /// The versions that all instances read.
    pub(crate) common: Versions,
    /// The same for the items of streams. `None` until it is known.
    pub(crate) common_item: Option<u16>,
    /// The newest versions of events and of reminders in the replicas on this node. 0 if there are none.
    pub(crate) stored: Versions,
    pub(crate) stored_item: Option<u16>,
    /// Whether some replica on this node has moved to disk.
    pub(crate) has_moved: bool,
    /// Whether all replicas on this node have moved to disk.
    pub(crate) is_on_disk: bool,
    pub(crate) may_move_to_disk: bool,
    pub(crate) messages: MessageCounts,
    /// Of the projection that is furthest behind in the partitions that this node owns.
    pub(crate) projection_lag: Duration,
    instance: u32,
}

/// The stored messages of the partitions that this node owns.
#[derive(Default)]
pub(crate) struct MessageCounts {
    pub(crate) outbox: u64,
    pub(crate) inbox: u64,
    pub(crate) parked: u64,
    /// Of the calls with an idempotency key.
    pub(crate) receipts: Count,
}

impl Overview {
    pub(crate) fn lacks_leader(&self) -> bool {
        self.without_leader() > 0
    }

    pub(crate) fn without_leader(&self) -> usize {
        self.partitions.iter().filter(|view| view.leader.is_none()).count()
    }

    /// The partitions that this node leads.
    pub(crate) fn led(&self) -> impl Iterator<Item = &Led> {
        self.partitions.iter().filter(|view| view.leader == Some(self.instance)).map(|view| &view.led)
    }

    /// A partition's leader and members. `None` if it has no leader.
    pub(crate) fn members_of(&self, partition: u32) -> Option<(u32, Vec<u32>)> {
        let view = self.partitions.get(partition as usize)?;
        Some((view.leader?, view.led.replicas.iter().map(|member| member.instance).collect()))
    }

    pub(crate) fn starting() -> Overview {
        Overview { waiting_for: Some("opening the replicas".to_owned()), ..Overview::default() }
    }
}

#[derive(Serialize)]
pub(crate) struct PartitionView {
    partition: u32,
    leader: Option<u32>,
    /// The leader's address.
    pub(crate) node: Option<SocketAddr>,
    #[serde(flatten)]
    pub(crate) led: Led,
}

impl Host {
    /// This instance's report, without the partitions that it leads.
    pub(super) fn report(&self) -> Report {
        let site = self.keyed.site.lock().clone();
        let mut report = Report {
            instance: self.instance,
            instances: site.instances,
            partitions: self.keyed.config.partitions,
            domain: site.domain,
            versions: self.keyed.types.versions(),
            is_stopping: self.is_stopping,
            hosts: self.peers.live().map(|peer| peer.address.clone()).collect(),
            formed: self.manifest.formed.clone(),
            readable: Default::default(),
            led: BTreeMap::new(),
        };
        for (number, Partition { replica, .. }) in &self.partitions {
            if replica.status().formed {
                report.formed.insert(*number);
            }
            if replica.read(|state| state.summary.formats.check(self.keyed.types)).is_ok() && self.damage(*number).is_none()
            {
                report.readable.insert(*number);
            }
        }
        report
    }

    /// Adds the led partitions to the report. Their placement depends on the rest of it.
    pub(super) fn record_leaders(&mut self) {
        let mut all = BTreeMap::new();
        for (number, partition) in &self.partitions {
            let status = partition.replica.status();
            if status.leading {
                let led = self.describe(partition, status);
                let wanted = placement::wanted(&self.keyed.name, *number, &led.replicas, &self.peers);
                all.insert(*number, Led { wanted, ..led });
            }
        }
        self.peers.set_own_led(all);
    }

    fn describe(&self, partition: &Partition, status: Status) -> Led {
        let members = status.members.iter().filter_map(|member| {
            let instance = instance_of(&member.address)?;
            let reachable = member.reachable.unwrap_or_else(|| self.peers.get(instance).is_some());
            Some(Member { instance, voter: member.voter, reachable, lag: member.lag })
        });
        let damage = partition.damage.get().map(|path| format!("{path} is damaged"));
        let nearly_full = self.explain_nearly_full(partition).or_else(|| self.small_volume.map(Needs::explain_volume));
        let backlog = partition.tenure().and_then(|tenure| tenure.backlog.lock().problem.clone());
        // Stuck messages may be what fills the volume.
        let warnings = nearly_full.into_iter().chain(backlog).reduce(|first, second| format!("{first}; and {second}"));
        partition.replica.read(|state| {
            let Summary { formats, totals, .. } = &state.summary;
            Led {
                term: status.term,
                replicas: members.collect(),
                wanted: Vec::new(),
                keys: totals.keys,
                bytes: totals.bytes(),
                active: partition.tenure().map_or(0, |tenure| tenure.active.load(Relaxed)),
                reminders: totals.reminders(),
                problem: formats
                    .check(self.keyed.types)
                    .err()
                    .map(|error| error.to_string())
                    .or(status.disk_full)
                    .or(damage)
                    .or(self.condition.clone())
                    .or(warnings),
            }
        })
    }

    pub(super) fn overview(&self, now: Duration) -> Overview {
        let partitions: Vec<PartitionView> = (0..self.keyed.config.partitions).map(|number| self.view(number)).collect();
        let waiting_for =
            partitions.iter().find_map(|view| Some(format!("partition {}: {}", view.partition, self.obstacle(view)?)));
        let live = self.peers.live().count();
        Overview {
            waiting_for,
            live,
            nodes: self.peers.live().map(|peer| peer.address.node).collect(),
            partitions,
            replicas: self.partitions.len() + self.damaged.len(),
            common: self.peers.common_versions(),
            common_item: self.peers.common_item_version(),
            stored: self.manifest.formats.newest(),
            stored_item: self.manifest.formats.newest_item(),
            has_moved: self.partitions.values().any(Partition::is_on_disk),
            is_on_disk: self.partitions.values().all(Partition::is_on_disk),
            may_move_to_disk: self.is_ready_for_disk(now) && self.peers.are_ready_for_disk() && !is_held_at_v1(),
            messages: self.count_messages(),
            projection_lag: self.projection_lag(),
            instance: self.instance,
        }
    }

    fn projection_lag(&self) -> Duration {
        let tenures = self.partitions.values().filter_map(Partition::tenure);
        tenures.map(|tenure| tenure.streams.lag(tenure.node.clock().since_epoch())).max().unwrap_or_default()
    }

    fn count_messages(&self) -> MessageCounts {
        let mut counts = MessageCounts::default();
        for tenure in self.partitions.values().filter_map(Partition::tenure) {
            tenure.replica.read(|state| {
                counts.outbox += state.summary.totals.mail.outbox.rows;
                counts.inbox += state.summary.totals.mail.inbox.rows;
                counts.receipts += state.summary.totals.mail.receipts;
            });
            counts.parked += tenure.backlog.lock().parked;
        }
        counts
    }

    fn view(&self, number: u32) -> PartitionView {
        if let Some((leader, led)) = self.peers.leader_of(number) {
            let node = Some(leader.address.node);
            return PartitionView { partition: number, leader: Some(leader.report.instance), node, led: led.clone() };
        }
        let local = self.partitions.get(&number).map(|partition| self.describe(partition, partition.replica.status()));
        let led = Led { problem: Some(self.explain_no_leader(number)), ..local.unwrap_or_default() };
        PartitionView { partition: number, leader: None, node: None, led }
    }

    fn explain_no_leader(&self, number: u32) -> String {
        if let Some(conflict) = self.peers.conflicts.values().next() {
            return conflict.clone();
        }
        let own = self.peers.own();
        let silent: Vec<u32> = (0..own.instances).filter(|instance| self.peers.get(*instance).is_none()).collect();
        if own.formed.contains(&number) {
            let mut text = "it has no leader".to_owned();
            if !silent.is_empty() {
                text += &format!(", and instances {silent:?} do not answer");
            }
            if self.time_without_leader > ADVISE_AFTER + 2 * self.keyed.config.election_timeout {
                text += "; if most of its replicas are lost for good, restore a backup";
            }
            return text;
        }
        match self.peers.live().find(|peer| peer.report.instances != own.instances) {
            Some(peer) => format!("instance {} expects another number of instances; use one number", peer.report.instance),
            None if silent.is_empty() => "it is forming".to_owned(),
            None => format!("it forms once instances {silent:?} answer"),
        }
    }

    /// Why this instance does not yet count for the partition's majority.
    fn obstacle(&self, view: &PartitionView) -> Option<String> {
        if view.leader.is_none() {
            return view.led.problem.clone();
        }
        if !view.led.involves(self.instance) {
            // A leader that has not heard from a new instance may yet give it a replica.
            let (leader, _) = self.peers.leader_of(view.partition)?;
            let own_node = self.peers.get(self.instance)?.address.node;
            let is_known = leader.report.hosts.iter().any(|host| host.node == own_node);
            return (!is_known)
                .then(|| format!("its leader, instance {}, has not heard from this one", leader.report.instance));
        }
        if let Some(path) = self.damage(view.partition) {
            return Some(format!("{path} is damaged, and is copied again once two other replicas are healthy"));
        }
        if !self.partitions.contains_key(&view.partition) && !self.has_space_for(view.led.bytes) {
            return Some("this instance's volume has no space for its replica; raise the service's volume".to_owned());
        }
        // Without the leader, these two could not hold an election.
        let mut reachable = view.led.replicas.iter().filter(|member| member.reachable);
        if let Some(member) = reachable.find(|member| self.peers.get(member.instance).is_none()) {
            return Some(format!("instance {} answers the leader, but not this instance", member.instance));
        }
        let status = self.partitions.get(&view.partition).map(|partition| partition.replica.status()).unwrap_or_default();
        if status.leader.is_some() && status.waiting_for.is_none() && view.led.is_healthy(self.instance) {
            return None;
        }
        if self.seeds.by_partition.contains_key(&view.partition) && !status.formed {
            return Some("other instances hold data, so the backup is not restored; stop and empty them all".to_owned());
        }
        let conflict = self.peers.conflicts.values().next().cloned();
        Some(status.disk_full.or(conflict).unwrap_or_else(|| "the replica here is catching up".to_owned()))
    }
}
