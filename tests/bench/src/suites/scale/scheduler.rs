//! A framework that fills every offer with tasks, and times their launches.

use std::{
    collections::BTreeMap,
    net::SocketAddr,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
    time::Instant,
};

use libprocess::{metrics::Counter, prelude::*};
use mesos_detector::Detector;
use mesos_protocol::{
    messages::master_scheduler::{ToMaster, ToScheduler},
    prelude::*,
    resources::Name,
};
use parking_lot::Mutex;

/// What all frameworks have seen.
#[derive(Default)]
pub(super) struct Seen {
    pub(super) subscriptions: Counter,
    pub(super) finished: Counter,
    /// Lost or failed tasks, lost agents and errors.
    pub(super) faults: Counter,
    pub(super) expects_errors: AtomicBool,
    /// Milliseconds from ACCEPT to TASK_RUNNING.
    pub(super) latencies: Mutex<Vec<f64>>,
}

#[derive(Debug)]
pub(super) enum Message {
    Master(ToScheduler),
    Search,
    Found(Option<SocketAddr>),
}

pub(super) struct Scheduler {
    detector: Detector,
    seen: Arc<Seen>,
    info: FrameworkInfo,
    leader: Option<Pid<ToMaster>>,
    launches: u64,
    starting: BTreeMap<TaskId, Instant>,
}

impl Actor for Scheduler {
    /// The framework takes the actor's name.
    type Args = (Detector, Arc<Seen>, FrameworkInfo);
    type Message = Message;

    async fn start((detector, seen, info): Self::Args, ctx: &mut Context<Self>) -> Result<Self, Exit> {
        ctx.port(|_, event| Message::Master(event));
        ctx.after(millis(0), "search", Message::Search);
        let info = FrameworkInfo { name: ctx.name().to_string(), failover_timeout: mins(60), checkpoint: true, ..info };
        Ok(Scheduler { detector, seen, info, leader: None, launches: 0, starting: BTreeMap::new() })
    }

    async fn handle(&mut self, message: Message, ctx: &mut Context<Self>) -> Result<(), Exit> {
        match message {
            Message::Search => {
                let (detector, node) = (self.detector.clone(), ctx.node());
                ctx.pipe(async move { detector.find(&node).await.ok() }, Message::Found);
            }
            Message::Found(None) => ctx.after(millis(200), "search", Message::Search),
            Message::Found(Some(address)) => {
                let leader = self.leader.insert(ctx.node().pid(&Address::new("master", address)));
                ctx.monitor(leader);
                self.send(ToMaster::Subscribe { info: Box::new(self.info.clone()), suppressed_roles: vec![] }).await;
            }
            Message::Master(ToScheduler::Subscribed { framework_id, .. }) => {
                self.info.id = Some(framework_id);
                self.seen.subscriptions.increment();
            }
            Message::Master(ToScheduler::Offers { offers, .. }) => {
                for offer in offers {
                    let call = self.fill(offer, ctx.name().as_ref())?;
                    self.send(call).await;
                }
            }
            Message::Master(ToScheduler::Update { status, .. }) => self.on_update(*status).await,
            Message::Master(ToScheduler::Heartbeat { .. }) => {}
            Message::Master(ToScheduler::Error { .. }) if self.seen.expects_errors.load(Ordering::SeqCst) => {}
            Message::Master(other) => self.fault(&other),
        }
        Ok(())
    }

    async fn exited(&mut self, _: ExitNotice, ctx: &mut Context<Self>) -> Result<(), Exit> {
        ctx.after(millis(0), "search", Message::Search);
        Ok(())
    }
}

impl Scheduler {
    async fn send(&self, call: ToMaster) {
        if let Some(leader) = &self.leader {
            let _ = leader.send(call).await;
        }
    }

    fn fault(&self, event: &dyn std::fmt::Debug) {
        if self.seen.faults.value() < 10 {
            eprintln!("a framework got {event:?}");
        }
        self.seen.faults.increment();
    }

    fn fill(&mut self, offer: Offer, name: &str) -> Result<ToMaster, Exit> {
        let cpus = offer.resources.iter().find(|resource| *resource.name() == Name::CPUS).and_then(|cpus| cpus.scalar());
        let mut tasks = Vec::new();
        for _ in 0..cpus.map_or(0, |cpus| cpus.thousandths() / 1000) {
            self.launches += 1;
            let id = TaskId::new(format!("{name}.{:08x}", self.launches))?;
            self.starting.insert(id.clone(), Instant::now());
            tasks.push(TaskInfo::command("true").cpus(1).mem(MiB(1024)).on(offer.agent_id.clone(), id));
        }
        let (offer_ids, operations) = (vec![offer.id], vec![Operation::launch(tasks)]);
        Ok(ToMaster::Accept { framework_id: offer.framework_id, offer_ids, operations, filters: Filters::none() })
    }

    async fn on_update(&mut self, status: TaskStatus) {
        match status.state {
            TaskState::Starting => {}
            TaskState::Running => {
                let accepted = self.starting.remove(&status.task_id);
                self.seen.latencies.lock().extend(accepted.map(|accepted| accepted.elapsed().as_secs_f64() * 1e3));
            }
            TaskState::Finished => self.seen.finished.increment(),
            _ => self.fault(&status),
        }
        if let (Some(framework_id), TaskStatus { task_id, agent_id: Some(agent_id), uuid: Some(uuid), .. }) =
            (self.info.id.clone(), status)
        {
            self.send(ToMaster::Acknowledge { framework_id, agent_id, task_id, uuid }).await;
        }
    }
}
