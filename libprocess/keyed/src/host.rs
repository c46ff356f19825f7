//! The host of a keyed type on one node. At each tick it compares the instances' reports with its own replicas, and acts.

mod blocking;
mod leadership;
mod manifest;
mod overview;
mod parking;
mod peers;
mod placement;
mod replicas;
mod storage;

use std::{
    collections::BTreeMap,
    sync::{Arc, atomic::Ordering::Relaxed},
    time::Duration,
};

use libprocess::{
    Phase,
    conditions::{Kind, Monitor, MonitorGuard},
    prelude::*,
};
use libprocess_raft::StateMachine;
use serde_bytes::ByteBuf;

use self::{
    blocking::Blocker,
    manifest::Restore,
    parking::Announcement,
    peers::Peers,
    replicas::{Damaged, Partition},
};
pub(crate) use self::{manifest::Manifest, overview::Overview, placement::nearest_instance};
use crate::{
    Site,
    backup::{self, Seeds},
    formats::Format,
    keyed::KeyedType,
    needs::Needs,
    protocol::{
        GetItemVersion, GetUsage, Location, POLL_INTERVAL, Parking, ROUTE_LIFETIME, RecentFailures, Report, Rewrite, ToHost,
        Usage,
    },
    state::State,
};

/// After its last handover, a stopping node keeps answering until no router has a route to it.
const LINGER: Duration = ROUTE_LIFETIME.saturating_add(millis(500));

/// A program starts its types one after the other, and the stored replicas of all must fit before any moves to disk.
const OTHER_TYPES_DELAY: Duration = secs(2);

#[derive(Debug)]
pub(crate) enum Message {
    Request(ToHost),
    GetUsage(Reply<Usage>),
    GetItemVersion(Reply<Option<u16>>),
    Rewrite(Rewrite),
    Parking(Parking),
    RecentFailures(RecentFailures),
    /// The instances have had the time to park a key that blocks a thread here.
    Parked,
    Announced(std::net::SocketAddr, Result<(), AskError>),
    Reported(Address, Result<Report, AskError>),
    UsageReported(Address, Result<Usage, AskError>),
    ItemVersionReported(Address, Result<Option<u16>, AskError>),
    LeadershipChanged(u32),
    Claimed {
        partition: u32,
        term: u64,
        epoch: Result<u64, libprocess_raft::Error>,
    },
    Transferred(u32),
    MembersChanged(u32),
    Exported,
    Tick,
    Stop(Reply<()>),
}

pub(crate) struct Host {
    keyed: Arc<KeyedType>,
    instance: u32,
    manifest: Manifest,
    /// Of the replicas. Each starts one child at a time.
    supervisors: Vec<Supervisor>,
    partitions: BTreeMap<u32, Partition>,
    /// The partitions whose replicas here are too damaged to start.
    damaged: BTreeMap<u32, Damaged>,
    /// For the partitions of a backup that is being restored.
    seeds: Seeds,
    peers: Peers,
    /// For how long some partition has had no leader.
    time_without_leader: Duration,
    /// Set while this instance's share of the replicas would fill its volume without any data.
    small_volume: Option<Needs>,
    /// The earliest time at which partitions may move to disk.
    stays_in_memory_until: Duration,
    /// One of the node's conditions, which the partitions that it leads show.
    condition: Option<String>,
    blocker: Option<Blocker>,
    announcement: Option<Announcement>,
    _disk_monitor: MonitorGuard,
    is_stopping: bool,
    /// The node's shutdown, and when it may go on.
    shutdown: Option<(Reply<()>, Duration)>,
}

impl Actor for Host {
    type Args = Arc<KeyedType>;
    type Message = Message;

    async fn start(keyed: Arc<KeyedType>, ctx: &mut Context<Self>) -> Result<Self, Exit> {
        let mut manifest = Manifest::open(&*ctx.disk(), &keyed).await?;
        let announcement = manifest.count_crash(&keyed, ctx.clock().now());
        let seeds = match manifest.restore {
            Restore::Begun => backup::restore(&Site::of(&ctx.node()).await?, &keyed, &manifest.formed).await?,
            Restore::None | Restore::Done => Seeds::default(),
        };
        manifest.save(&*ctx.disk(), &keyed).await?;
        keyed.parked.lock().clone_from(&manifest.parked);
        let mut host = Host {
            instance: manifest.instance,
            manifest,
            supervisors: replicas::start_supervisors(&keyed, ctx).await?,
            partitions: BTreeMap::new(),
            damaged: BTreeMap::new(),
            seeds,
            peers: Peers::new(&keyed),
            time_without_leader: Duration::ZERO,
            small_volume: None,
            stays_in_memory_until: Duration::ZERO,
            condition: None,
            blocker: None,
            announcement,
            _disk_monitor: Monitor::new(ctx.node(), Some(keyed.directory()), &[]).spawn(),
            is_stopping: false,
            shutdown: None,
            keyed,
        };
        host.open_stored_replicas(ctx).await?;
        if !host.partitions.is_empty() {
            host.stays_in_memory_until = ctx.clock().now() + OTHER_TYPES_DELAY;
        }
        host.tick(ctx).await?;
        ctx.port(|_, GetUsage(reply)| Message::GetUsage(reply));
        ctx.port(|_, GetItemVersion(reply)| Message::GetItemVersion(reply));
        ctx.port(|_, request| Message::Rewrite(request));
        ctx.port(|_, request| Message::Parking(request));
        ctx.port(|_, failures| Message::RecentFailures(failures));
        ctx.port(|_, request| Message::Request(request));
        ctx.join_group(host.peers.group.clone()).await?;
        ctx.join_shutdown(Phase::StopAccepting, Message::Stop);
        ctx.every(POLL_INTERVAL, "tick", || Message::Tick);
        Ok(host)
    }

    async fn handle(&mut self, message: Message, ctx: &mut Context<Self>) -> Result<(), Exit> {
        match message {
            // The other instances form no partition until this one answers.
            Message::Request(ToHost::Report(reply)) if self.keyed.check_is_no_rename().is_err() => {
                reply.refuse(AskError::NoSuchActor);
            }
            Message::Request(ToHost::Report(reply)) => {
                let mut report = self.peers.own().clone();
                // No leader picks a successor that cannot read the partition.
                if !ctx.node().conditions().is_healthy() {
                    report.readable.clear();
                }
                reply.send(report);
            }
            Message::Request(ToHost::Locate(formats, reply)) => reply.send(self.locate(&formats)),
            Message::Request(ToHost::Export(partition, reply)) => self.export(partition, reply, ctx),
            Message::GetUsage(reply) => reply.send(self.keyed.budget.usage()),
            Message::GetItemVersion(reply) => reply.send(self.keyed.types.item_version()),
            Message::Rewrite(Rewrite { partition, index, may_start, reply }) => {
                reply.send((self.instance, self.rewrite(partition, index, may_start)));
            }
            Message::Parking(request) => self.serve_parking(request),
            Message::RecentFailures(failures) => self.inherit(failures, ctx),
            Message::Parked => self.on_parked(ctx.clock().now()),
            Message::ItemVersionReported(address, result) => self.peers.on_item_version(&address, result),
            Message::UsageReported(address, result) => self.peers.on_usage(&address, result, ctx.clock().now()),
            Message::Reported(address, result) => self.peers.on_report(address, result, ctx.clock().now()),
            Message::LeadershipChanged(partition) => {
                self.watch_leadership(partition, ctx);
                self.claim(partition, ctx);
            }
            Message::Claimed { partition, term, epoch } => self.on_claimed(partition, term, epoch, ctx).await?,
            Message::Transferred(partition) => self.on_transferred(partition, ctx),
            Message::MembersChanged(partition) => self.on_members_changed(partition),
            Message::Announced(node, result) => self.on_announced(node, result),
            Message::Exported => {}
            Message::Tick => self.tick(ctx).await?,
            Message::Stop(reply) => {
                self.is_stopping = true;
                self.shutdown = Some((reply, ctx.clock().now() + LINGER));
                self.tick(ctx).await?;
            }
        }
        Ok(())
    }

    async fn exited(&mut self, notice: ExitNotice, ctx: &mut Context<Self>) -> Result<(), Exit> {
        if self.supervisors.iter().any(|supervisor| notice.pid.unpin() == supervisor.pid().unpin()) {
            return Err(Exit::failed(format!("the replicas have stopped: {}", notice.reason)));
        }
        self.on_owner_exit(&notice, ctx);
        Ok(())
    }

    fn inspect(&self) -> Inspection {
        Inspection(self.keyed.describe())
    }
}

impl Host {
    async fn tick(&mut self, ctx: &mut Context<Self>) -> Result<(), Exit> {
        let now = ctx.clock().now();
        self.count_stored();
        self.shrink_files(now);
        self.check_needs(&ctx.node());
        for partition in self.partitions.values() {
            self.update_limit(partition);
        }
        self.check_blocking(ctx);
        self.announce_parked(ctx);
        self.update_conditions(&ctx.node());
        // These are shown only with the partitions that they concern.
        let mut conditions = ctx.node().conditions().list();
        conditions.retain(|condition| {
            !matches!(
                condition.kind,
                Kind::StorageLow
                    | Kind::ReplicaDamaged
                    | Kind::MessagesStuck
                    | Kind::MemoryLow
                    | Kind::TypeDefective
                    | Kind::TypeRemoved
            )
        });
        self.condition = conditions.pop().map(|condition| condition.message);
        self.peers.set_own(self.report(), self.keyed.types.item_version(), ctx);
        self.peers.poll(ctx);
        self.record_leaders();
        let overview = self.overview(now);
        let lacks_leader = overview.lacks_leader() && !self.manifest.formed.is_empty();
        self.time_without_leader = if lacks_leader { self.time_without_leader + POLL_INTERVAL } else { Duration::ZERO };
        self.update_manifest(&overview, ctx).await?;
        self.keyed.is_new.fetch_and(self.manifest.formed.is_empty(), Relaxed);
        *self.keyed.overview.lock() = overview;
        for partition in 0..self.keyed.config.partitions {
            self.maintain_replica(partition, ctx).await?;
            self.lead(partition, ctx);
        }
        if let Some((_, until)) = &mut self.shutdown
            && self.partitions.values().any(Partition::is_owned)
        {
            *until = now + LINGER;
        }
        if let Some((reply, _)) = self.shutdown.take_if(|(_, until)| now >= *until) {
            reply.send(());
        }
        Ok(())
    }

    fn locate(&self, formats: &[Format]) -> Location {
        let reader = self.keyed.types.message;
        let version = match formats.iter().find(|format| reader.accepts(format.version)).or(formats.first()) {
            Some(format) => format.check_sent(reader).map(|()| format.version).map_err(|error| error.to_string()),
            None => Err("the request names no message type".to_owned()),
        };
        let tenures = self.partitions.iter().filter_map(|(number, partition)| Some((*number, partition.tenure()?)));
        Location {
            partitions: self.keyed.config.partitions,
            owned: tenures.filter(|(_, tenure)| tenure.has_lease()).map(|(number, tenure)| (number, tenure.epoch)).collect(),
            version,
            nodes: self.peers.live().map(|peer| peer.address.node).collect(),
        }
    }

    fn export(&self, partition: u32, reply: Reply<Result<ByteBuf, String>>, ctx: &mut Context<Self>) {
        let replica = self.partitions.get(&partition).map(|partition| partition.replica.clone());
        let node = ctx.node();
        let snapshot = async move {
            let replica = replica.ok_or("it has moved")?;
            replica.barrier().await.map_err(|error| error.to_string())?;
            let encode = |state: &State| {
                if state.table.is_on_disk() {
                    Err("it needs a backup by a newer release".to_owned())
                } else {
                    state.snapshot()
                }
            };
            let snapshot = node.offload(move || replica.read(encode)).await;
            snapshot.map_err(|error| error.to_string())?.map(ByteBuf::from)
        };
        ctx.pipe(async move { reply.send(snapshot.await) }, |()| Message::Exported);
    }
}
