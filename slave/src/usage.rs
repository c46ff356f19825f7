//! The actor `usage`: measures what containers hold and use, and reports the sums to the leading master.
//!
//! A report is on disk before it is sent, and is repeated until the master confirms it. An idle agent runs no timer.

mod ledger;

use std::{
    collections::{BTreeMap, BTreeSet},
    io,
    net::SocketAddr,
    path::{Path, PathBuf},
    time::Duration,
};

use libprocess::prelude::*;
use mesos_containerizer::{FinalUsage, Usage};
use mesos_protocol::{
    ids::{AgentId, ContainerId},
    usage::{ACTOR, Account, MAX_ROWS, Submit},
};

use self::ledger::Ledger;
pub(crate) use self::ledger::Size;
use crate::sampler::Sampler;

/// In the work directory.
pub(crate) const FILE: &str = "meta/usage.json";

const SAMPLES_PER_REPORT: u32 = 6;

/// This long after a launch or an exit, new containers are sampled and the ledger is saved.
const CHANGE_DELAY: Duration = secs(1);

const REPORT_TIMEOUT: Duration = secs(30);

#[derive(Clone)]
pub(crate) struct Args {
    pub(crate) sampler: Sampler,
    /// `None` if the agent stores nothing.
    pub(crate) file: Option<PathBuf>,
    pub(crate) report_interval: Duration,
}

/// What the agent has observed.
#[derive(Debug)]
pub(crate) enum Event {
    Allocated(ContainerId, Account, Size),
    /// With the time at which its first task started.
    Recovered(ContainerId, Account, Size, Duration),
    /// No other containers exist.
    Remaining(BTreeSet<ContainerId>),
    Ended(ContainerId, Option<FinalUsage>),
    Registered(AgentId, SocketAddr),
}

#[derive(Debug)]
pub(crate) enum Message {
    /// With its time since the Unix epoch.
    Event(Event, Duration),
    Due(Round),
    Sampled(Round, Vec<ContainerId>, BTreeMap<ContainerId, Usage>),
    Reported(Result<(), AskError>),
}

/// Why containers are sampled.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Round {
    Regular,
    AfterChange,
}

/// Returns `None` if accounting is turned off.
pub(crate) async fn start(supervisor: &Supervisor, args: Args) -> Result<Option<Pid<Message>>, SpawnError> {
    if args.report_interval.is_zero() {
        return Ok(None);
    }
    // A stalled disk must not hold up the agent's shutdown.
    supervisor.child::<Accountant>(ACTOR, args).shutdown(secs(1)).start().await.map(Some)
}

struct Accountant {
    args: Args,
    node: Node,
    ledger: Ledger,
    master: Option<(AgentId, Pid<Submit>)>,
    /// The rounds that are scheduled or running.
    rounds: BTreeSet<Round>,
    samples: u32,
    is_reporting: bool,
    last_error: Option<String>,
}

impl Actor for Accountant {
    type Args = Args;
    type Message = Message;

    async fn start(args: Args, ctx: &mut Context<Self>) -> Result<Self, Exit> {
        let node = ctx.node();
        let ledger = match &args.file {
            Some(file) => load(&node, file).await?,
            None => Ledger::default(),
        };
        let rounds = BTreeSet::new();
        let mut accountant =
            Accountant { args, node, ledger, master: None, rounds, samples: 0, is_reporting: false, last_error: None };
        if accountant.ledger.saved_at.is_none() {
            // After a crash, the file's time tells which containers were never charged.
            accountant.save().await;
        }
        Ok(accountant)
    }

    async fn handle(&mut self, message: Message, ctx: &mut Context<Self>) -> Result<(), Exit> {
        match message {
            Message::Event(event, time) => self.on_event(event, time.as_secs_f64(), ctx),
            Message::Due(round) => self.sample(round, ctx),
            Message::Sampled(round, ids, measured) => {
                let now = self.now();
                for id in &ids {
                    self.ledger.sample(id, measured.get(id), now);
                }
                self.finish_round(round, ctx).await;
            }
            Message::Reported(outcome) => self.on_reported(outcome, ctx).await,
        }
        if !self.ledger.is_idle() {
            self.schedule(Round::Regular, ctx);
        }
        Ok(())
    }

    /// The agent may never return, so it sends a last report. If it does return, it repeats that report.
    async fn stop(&mut self, _why: &Exit, _ctx: &mut Context<Self>) {
        if !self.ledger.is_idle()
            && let Some((master, submit)) = self.prepare_report().await
        {
            let _ = master.tell(submit);
        }
    }

    fn inspect(&self) -> Inspection {
        Inspection(serde_json::json!({
            "containers": self.ledger.containers().len(),
            "unreported_rows": self.ledger.backlog(),
            "unconfirmed_rows": self.ledger.unconfirmed.as_ref().map_or(0, |report| report.rows.len()),
            "last_error": self.last_error,
        }))
    }
}

impl Accountant {
    fn now(&self) -> f64 {
        self.node.clock().since_epoch().as_secs_f64()
    }

    fn on_event(&mut self, event: Event, time: f64, ctx: &mut Context<Self>) {
        match event {
            Event::Allocated(id, account, size) => {
                self.ledger.allocate(id, account, size, time);
                self.schedule(Round::AfterChange, ctx);
            }
            Event::Ended(id, last) => {
                self.ledger.end(&id, last, time);
                self.schedule(Round::AfterChange, ctx);
            }
            Event::Recovered(id, account, size, started) => {
                self.ledger.recover(id, account, size, started.as_secs_f64(), time)
            }
            Event::Remaining(ids) => self.ledger.retain(&ids),
            Event::Registered(agent_id, leader) => {
                self.master = Some((agent_id, self.node.pid(&Address::new(ACTOR, leader))))
            }
        }
    }

    fn schedule(&mut self, round: Round, ctx: &mut Context<Self>) {
        let (delay, key) = match round {
            Round::Regular => (self.args.report_interval / SAMPLES_PER_REPORT, "sample"),
            Round::AfterChange => (CHANGE_DELAY, "change"),
        };
        if self.rounds.insert(round) {
            ctx.without_deadline(|ctx| ctx.after(delay, key, Message::Due(round)));
        }
    }

    fn sample(&self, round: Round, ctx: &mut Context<Self>) {
        let ids = match round {
            Round::Regular => self.ledger.containers(),
            Round::AfterChange => self.ledger.never_sampled(),
        };
        let sampler = self.args.sampler.clone();
        let wanted = ids.clone();
        ctx.pipe(async move { sampler.measure(wanted).await }, move |measured| Message::Sampled(round, ids, measured));
    }

    async fn finish_round(&mut self, round: Round, ctx: &mut Context<Self>) {
        self.rounds.remove(&round);
        if round == Round::AfterChange {
            self.save().await;
            return;
        }
        self.samples += 1;
        if self.samples >= SAMPLES_PER_REPORT && !self.is_reporting {
            self.samples = 0;
            self.report(ctx).await;
        }
    }

    async fn report(&mut self, ctx: &mut Context<Self>) {
        let Some((master, submit)) = self.prepare_report().await else { return };
        self.is_reporting = true;
        ctx.pipe(master.ask(|reply| Submit { reply: Some(reply), ..submit }, REPORT_TIMEOUT), Message::Reported);
    }

    /// A report that cannot be saved is not sent, because a restarted agent would charge its amounts again.
    async fn prepare_report(&mut self) -> Option<(Pid<Submit>, Submit)> {
        if let Some((agent_id, _)) = &self.master {
            self.ledger.prepare_report(agent_id, self.node.random().bits());
        }
        if !self.save().await {
            return None;
        }
        let (_, master) = self.master.clone()?;
        Some((master, Submit { report: self.ledger.unconfirmed.clone()?, reply: None }))
    }

    async fn on_reported(&mut self, outcome: Result<(), AskError>, ctx: &mut Context<Self>) {
        self.is_reporting = false;
        if let Err(error) = outcome {
            // This is normal during a failover, and while a master of an earlier release leads.
            self.last_error = Some(format!("the master did not confirm the report: {error}"));
            return;
        }
        self.last_error = None;
        self.ledger.unconfirmed = None;
        if self.ledger.backlog() >= MAX_ROWS {
            self.report(ctx).await;
        } else if self.ledger.is_idle() {
            // Otherwise a restart could repeat the report after the master has forgotten it.
            self.save().await;
        }
    }

    /// Returns whether it has succeeded.
    async fn save(&mut self) -> bool {
        let Some(file) = &self.args.file else { return true };
        let saved = match self.ledger.encode(self.now()) {
            Ok(bytes) => self.node.disk().write_atomic(file, bytes).await,
            Err(error) => Err(error.into()),
        };
        let Err(error) = saved else { return true };
        let message = format!("cannot write {}: {error}; usage is reported once it can be written", file.display());
        if self.last_error.as_ref() != Some(&message) {
            tracing::warn!("{message}");
        }
        self.last_error = Some(message);
        false
    }
}

/// A damaged file costs only the unreported usage, so it does not keep the agent from recovering its tasks.
async fn load(node: &Node, file: &Path) -> Result<Ledger, Exit> {
    #[derive(Deserialize)]
    struct Header {
        version: u32,
    }
    let bytes = match node.disk().read(file).await {
        Ok(bytes) => bytes,
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(Ledger::default()),
        Err(error) => return Err(Exit::failed(format!("cannot read {}: {error}; repair or remove it", file.display()))),
    };
    let verified = libprocess::os::checked_json::verify(&bytes);
    if verified.is_ok() && serde_json::from_slice::<Header>(&bytes).is_ok_and(|header| header.version > ledger::VERSION) {
        return Err(Exit::failed(format!(
            "{} is from a newer release; upgrade the agent or remove the file",
            file.display()
        )));
    }
    Ok(verified.and_then(|()| Ok(serde_json::from_slice(&bytes)?)).unwrap_or_else(|error| {
        tracing::warn!(file = %file.display(), %error, "the file is damaged; its unreported usage is lost");
        Ledger::default()
    }))
}
