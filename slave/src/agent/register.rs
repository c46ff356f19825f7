//! Registration, reregistration, and restarting as a new agent.

use std::{collections::BTreeSet, net::SocketAddr, time::Duration};

use libprocess::{Reply, backoff, prelude::*};
use mesos_access::secrets::Values;
use mesos_containerizer::actors::Command;
use mesos_detector::LeaderCheck;
use mesos_module::Launch;
use mesos_protocol::{
    agent::AgentInfo,
    ids::{AgentId, ClusterId, Term},
    messages::{
        Invitation,
        conditions::Unlimited,
        master_agent::{ToAgent, ToMaster},
    },
    status::Reason,
};

use super::{Agent, Membership, Message, Phase, REGISTER, SILENCE};
use crate::{
    checkpoint::{Event, Identity},
    status_updates::{self, TaskKey},
};

/// The Mesos API level.
const API_VERSION: &str = "1.11.0";

/// Maximum registration backoff: 1 min, as in Mesos.
pub(crate) const REGISTER_RETRY_MAX: Duration = secs(60);

/// Half of the first retry delay when jitter is disabled. It doubles with each attempt.
const RETRY_WITHOUT_CHANCE: Duration = millis(200);

/// Bounds of the delay between searches while there is no leader.
const SEARCH_DELAY: std::ops::Range<Duration> = millis(200)..millis(600);

/// Attempts to register since the agent was last connected.
#[derive(Default)]
pub(super) struct Attempts {
    /// Requests sent to the current leader.
    sent: u32,
    failed_searches: u32,
    /// The master has refused a request and given its reason.
    refused: bool,
}

/// The delay before attempt `k`, from 0: random up to `factor * 2^k`, at most a minute. A zero factor disables jitter and
/// the initial delay.
fn wait_before(k: u32, factor: Duration, random: impl FnOnce(Duration) -> Duration) -> Duration {
    let grown = |first| backoff::doubled_times(first, k.min(20), REGISTER_RETRY_MAX);
    match (factor.is_zero(), k) {
        (false, _) => random(grown(factor)),
        (true, 0) => Duration::ZERO,
        (true, _) => grown(RETRY_WITHOUT_CHANCE),
    }
}

impl Agent {
    fn enter(&mut self, phase: Phase) {
        self.phase = phase;
        self.metrics.show_registered(phase == Phase::Running);
    }

    /// Destroys all containers, forgets everything, and then registers as a new agent.
    pub(super) fn start_over(&mut self, ctx: &mut Context<Self>) {
        self.enter(Phase::Recovering);
        self.membership = Membership::default();
        self.state.clear();
        self.account(crate::usage::Event::Remaining(Default::default()), ctx);
        self.commits.reset();
        self.launches = Default::default();
        self.over.clear();
        self.exits.clear();
        self.operations.reset();
        self.reviews.drop_all();
        self.pings = super::run_task::Pings::default();
        ctx.cancel(SILENCE);
        ctx.cancel(REGISTER);
        self.status_updates.post(status_updates::Message::Attach(ctx.me()), ctx);
        let (done, emptied) = Reply::pair();
        self.containerizer.post(Command::destroy_executors(done), ctx);
        let containers = self.args.host.actors.clone();
        let released = async move {
            emptied.await?;
            containers.recover(BTreeSet::new(), false).await?;
            Ok(())
        };
        ctx.pipe(released, Message::Emptied);
    }

    /// Starts registering. A recovered agent does not wait, because its tasks' updates are overdue.
    pub(super) fn join(&mut self, ctx: &mut Context<Self>) {
        self.enter(Phase::Disconnected);
        self.seek(ctx);
        if self.membership.agent_id.is_some() {
            ctx.after(Duration::ZERO, REGISTER, Message::Register);
        }
    }

    /// Tries to register from the beginning.
    fn seek(&mut self, ctx: &mut Context<Self>) {
        self.attempts = Attempts::default();
        self.retry_later(ctx);
    }

    fn retry_later(&mut self, ctx: &mut Context<Self>) {
        let random = ctx.random();
        let factor = self.args.config.flags.registration_backoff_factor;
        let sent = self.attempts.sent;
        // A request that was just sent gets time for its reply, because a busy master would handle the retry too.
        let jitter = |most: Duration| if sent == 0 { random.duration(most) } else { most / 2 + random.duration(most / 2) };
        self.search_after(wait_before(sent, factor, jitter), ctx);
    }

    fn search_after(&self, delay: Duration, ctx: &mut Context<Self>) {
        ctx.after(delay.max(self.args.detector.search_delay(&ctx.node(), &ctx.random())), REGISTER, Message::Register);
    }

    /// The configured master, or the last known leader of a group.
    pub(super) fn master_name(&self) -> String {
        match self.leader.filter(|_| self.args.detector.members().len() > 1) {
            Some(leader) => leader.to_string(),
            None => self.args.detector.to_string(),
        }
    }

    pub(super) fn on_register(&mut self, ctx: &mut Context<Self>) {
        if self.phase == Phase::Disconnected {
            self.search(ctx);
        }
    }

    pub(super) fn check_leader(&mut self, mut check: LeaderCheck, ctx: &mut Context<Self>) {
        let Some(leader) = self.leader.filter(|_| self.phase == Phase::Running) else { return };
        let (is_search_due, next) = check.run(&ctx.node(), &self.args.detector, leader);
        if is_search_due && self.args.detector.members().len() > 1 {
            self.search(ctx);
        }
        ctx.after(next, "leader", Message::CheckLeader(check));
    }

    /// Reregisters without the usual backoff, since the leader paces its invitations.
    pub(super) fn on_invited(&mut self, sender: &Sender, invitation: &Invitation, ctx: &mut Context<Self>) {
        let Membership { cluster_id: Some(cluster_id), term, .. } = &self.membership else { return };
        let Some(leader) = sender.address.filter(|_| invitation.supersedes(cluster_id, *term)) else { return };
        self.disconnect("another master leads", ctx);
        let has_asked = self.leader == Some(leader) && self.attempts.sent > 0;
        if self.phase == Phase::Disconnected && !has_asked {
            self.register_with(leader, ctx);
        }
    }

    fn search(&mut self, ctx: &mut Context<Self>) {
        if !std::mem::replace(&mut self.searching, true) {
            let (detector, node) = (self.args.detector.clone(), ctx.node());
            ctx.pipe(async move { detector.find(&node).await }, Message::Found);
        }
    }

    pub(super) fn on_found(&mut self, found: Result<SocketAddr, mesos_detector::Error>, ctx: &mut Context<Self>) {
        self.searching = false;
        if found.as_ref().is_ok_and(|leader| Some(*leader) != self.leader) {
            self.disconnect("another master leads", ctx);
        }
        if self.phase != Phase::Disconnected {
            return;
        }
        match found {
            Ok(address) => self.register_with(address, ctx),
            Err(error) => {
                self.attempts.sent = 0;
                self.attempts.failed_searches += 1;
                if self.attempts.failed_searches.is_power_of_two() {
                    tracing::warn!("cannot register yet, still trying: {error}");
                }
                let delay = SEARCH_DELAY.start + ctx.random().duration(SEARCH_DELAY.end - SEARCH_DELAY.start);
                self.search_after(delay, ctx);
            }
        }
    }

    fn register_with(&mut self, address: SocketAddr, ctx: &mut Context<Self>) {
        if self.leader.is_some() {
            mesos_access::follower::leader_changed(&ctx.node(), address);
        }
        if self.leader.replace(address) != Some(address) {
            self.master.set_receiver(Some(ctx.node().pid(&Address::new("master", address))));
            self.runs.set_receiver(Some(ctx.node().pid(&Address::new("master", address))));
            self.attempts = Attempts::default();
            self.reports.set_receiver(Some(ctx.node().pid(&Address::new("master", address))));
        }
        let Attempts { sent, refused, .. } = self.attempts;
        if sent > 1 && sent.is_power_of_two() && !refused {
            tracing::warn!(master = %address, attempts = sent, "the master has not replied; still trying to register");
        }
        self.attempts.sent += 1;
        self.retry_later(ctx);
        let message = self.introduction();
        self.master.waiting().retain(|waiting| !is_introduction(waiting));
        if let ToMaster::Reregister { cluster_id, .. } = &message {
            self.master.post(ToMaster::HeardTerm { cluster_id: cluster_id.clone(), term: self.membership.term }, ctx);
        }
        self.post_registration(message, ctx);
    }

    /// Builds the registration or reregistration message.
    fn introduction(&self) -> ToMaster {
        let info = AgentInfo { resources: self.lasting_resources().clone(), ..AgentInfo::clone(&self.args.info) };
        let (info, version) = (Box::new(info), API_VERSION.to_owned());
        let (Some(agent_id), Some(cluster_id)) = (self.membership.agent_id.clone(), self.membership.cluster_id.clone())
        else {
            return ToMaster::Register { info, version };
        };
        let frameworks = self.state.frameworks.values().map(|framework| framework.info.as_ref().clone()).collect();
        let tasks = self.state.tasks().map(|(_, _, entry)| entry.task.clone()).collect();
        ToMaster::Reregister { agent_id, cluster_id, info, version, tasks, frameworks }
    }

    /// Dispatches a master's message.
    pub(super) fn on_master(&mut self, sender: &Sender, message: ToAgent, values: &Values, ctx: &mut Context<Self>) {
        let Some(from) = self.master_behind(sender) else {
            tracing::debug!(?sender, "ignoring a message that is not from the leading master");
            return;
        };
        // Terms of another cluster are not comparable. Only a reply to a registration can come from one.
        let answers = matches!(message, ToAgent::Refused { .. } | ToAgent::Shutdown { .. });
        if message.term() < self.membership.term && !(answers && self.phase == Phase::Disconnected) {
            return self.on_older(&message);
        }
        match message {
            ToAgent::Registered { term, cluster_id, agent_id, ping_timeout } => {
                self.on_registered(from, (term, cluster_id, agent_id), ping_timeout, Vec::new(), true, ctx);
            }
            ToAgent::Reregistered { term, cluster_id, agent_id, ping_timeout, reconcile } => {
                self.on_registered(from, (term, cluster_id, agent_id), ping_timeout, reconcile, false, ctx);
            }
            ToAgent::Refused { reason, shutdown, .. } => self.on_refused(&reason, shutdown, ctx),
            ToAgent::Ping { seq, connected, .. } => self.on_ping(&from, seq, connected, ctx),
            ToAgent::Shutdown { reason, .. } => self.on_shutdown(&reason, ctx),
            _ if self.phase != Phase::Running => {
                tracing::debug!("ignoring a message from the master while unregistered");
            }
            ToAgent::RunTask { after_ping, framework, task, .. } => {
                self.review(Launch::Command { after_ping, framework, task }, values, ctx);
            }
            ToAgent::KillTask { framework_id, task_id, kill_policy, .. } => {
                self.kill_waiting(|launch| launch.has_task(&framework_id, &task_id), ctx);
                self.on_kill_task((framework_id, task_id), kill_policy, ctx);
            }
            ToAgent::Acknowledge { framework_id, task_id, uuid, .. } => {
                self.on_acknowledge((framework_id, task_id), uuid, ctx);
            }
            ToAgent::UpdateFramework { framework, .. } => self.on_update_framework(*framework, ctx),
            ToAgent::ShutdownFramework { framework_id, .. } => {
                self.kill_waiting(|launch| launch.is_of(&framework_id), ctx);
                self.on_shutdown_framework(&framework_id, ctx);
            }
            ToAgent::FrameworkMessage { framework_id, executor_id, data, .. } => {
                self.on_framework_message(&framework_id, &executor_id, data, ctx);
            }
            ToAgent::ShutdownExecutor { framework_id, executor_id, .. } => {
                self.kill_waiting(|launch| launch.has_executor(&framework_id, &executor_id), ctx);
                self.on_shutdown_executor(&framework_id, &executor_id, ctx);
            }
        }
    }

    /// Ignores a message from an older term. A master that readmits this agent in such a term has a stale registry and
    /// missed the agent's `HeardTerm`; the next registration repeats it.
    fn on_older(&self, message: &ToAgent) {
        let (term, heard) = (message.term(), self.membership.term);
        let ToAgent::Reregistered { cluster_id, .. } = message else {
            return tracing::debug!(%term, %heard, "ignoring a message from an earlier term");
        };
        if self.phase != Phase::Disconnected || self.membership.cluster_id.as_ref() != Some(cluster_id) {
            return;
        }
        tracing::warn!(
            %term, %heard,
            "the master's term is stale, as after restoring its registry; waiting for a higher term"
        );
    }

    /// The sending master's incarnation, if it is the master that this agent expects.
    pub(super) fn master_behind(&self, sender: &Sender) -> Option<Pid<ToMaster>> {
        let pid = sender.as_pid::<ToMaster>().filter(|_| matches!(sender.role, Role::Master | Role::Anyone))?;
        let known = self.master.receiver()?;
        (pid.with_incarnation(None) == known.with_incarnation(None)).then_some(pid)
    }

    fn on_registered(
        &mut self,
        from: Pid<ToMaster>,
        (term, cluster_id, agent_id): (Term, ClusterId, AgentId),
        ping_timeout: Duration,
        reconcile: Vec<TaskKey>,
        as_new: bool,
        ctx: &mut Context<Self>,
    ) {
        if self.phase != Phase::Disconnected {
            return;
        }
        // Detect replies to an earlier request: a new agent has no id yet, and a reregistering one keeps its id.
        let fits = match &self.membership.agent_id {
            Some(own) => *own == agent_id,
            None => as_new,
        };
        if !fits {
            return tracing::debug!(%agent_id, "a late answer to a registration is ignored");
        }
        tracing::info!(%agent_id, %term, new = as_new, "registered");
        if !self.ending.leaving {
            self.commits.next.events.push(Event::Registered(Identity {
                agent_id: agent_id.clone(),
                cluster_id: cluster_id.clone(),
                term,
                info: self.args.info.clone(),
                address: ctx.node().address(),
                boot_id: self.args.boot_id.clone(),
            }));
        }
        if let Some(leader) = self.leader {
            *self.args.registration.lock() = Some((agent_id.clone(), leader));
            self.account(crate::usage::Event::Registered(agent_id.clone(), leader), ctx);
            crate::withdrawals::on_registered(&ctx.node(), cluster_id.clone(), leader);
            if let Some(why) = self.args.host.system.why_unlimited() {
                let master: Pid<Unlimited> = ctx.node().pid(&Address::new("master", leader));
                // If this is lost, `mesos status` omits the agent until its next registration.
                let _ = master.tell(Unlimited { agent_id: agent_id.clone(), why });
            }
        }
        self.membership = Membership { term, cluster_id: Some(cluster_id), agent_id: Some(agent_id) };
        self.enter(Phase::Running);
        self.ping_timeout = ping_timeout;
        self.pings.begin();
        ctx.cancel(REGISTER);
        ctx.after(ping_timeout, SILENCE, Message::Silence);
        self.watch(from, ctx);
        self.check_leader(LeaderCheck::default(), ctx);
        self.status_updates.post(status_updates::Message::Resume, ctx);
        self.reconcile(reconcile, ctx);
    }

    fn watch(&mut self, master: Pid<ToMaster>, ctx: &mut Context<Self>) {
        if let Some((monitor, former)) = self.watched.take() {
            ctx.demonitor(&former, monitor);
        }
        self.watched = Some((ctx.monitor(&master), master));
    }

    /// Reports tasks that the master knows and this agent does not.
    fn reconcile(&mut self, tasks: Vec<TaskKey>, ctx: &mut Context<Self>) {
        for key in tasks.into_iter().filter(|key| self.state.task(key).is_none()).collect::<Vec<_>>() {
            self.remember_over(&key);
            self.report_unknown(&key, Reason::Reconciliation, "Reconciliation: task unknown to the agent", ctx);
        }
    }

    fn on_refused(&mut self, reason: &str, shutdown: bool, ctx: &mut Context<Self>) {
        if self.phase != Phase::Disconnected {
            return;
        }
        tracing::warn!(shutdown, "the master refused this agent: {reason}");
        self.attempts.refused = true;
        if shutdown {
            self.start_over(ctx);
        }
    }

    /// The cluster has removed this agent: kills its tasks and registers as a new agent.
    fn on_shutdown(&mut self, reason: &str, ctx: &mut Context<Self>) {
        if self.phase != Phase::Recovering {
            tracing::warn!(reason, "the master removed this agent; killing its tasks and registering under a new id");
            self.start_over(ctx);
        }
    }

    fn on_ping(&mut self, from: &Pid<ToMaster>, seq: u64, connected: bool, ctx: &mut Context<Self>) {
        let Some(agent_id) = self.membership.agent_id.clone() else { return };
        self.pings.answer(seq);
        let answered = self.pings.answered;
        self.over.retain(|_, since| answered < *since + super::run_task::LATE_PINGS);
        self.pings.launches.retain(|key, _| self.over.contains_key(key) || self.state.task(key).is_some());
        self.master.waiting().retain(|waiting| !matches!(waiting, ToMaster::Pong { .. }));
        let tasks =
            self.state.report().into_iter().chain(self.operations.held_tasks()).chain(self.reviews.tasks()).collect();
        self.master.post(ToMaster::Pong { agent_id, seq, tasks }, ctx);
        self.report_estimate(ctx);
        if self.phase == Phase::Running {
            ctx.after(self.ping_timeout, SILENCE, Message::Silence);
            let other = self.watched.as_ref().is_some_and(|(_, watched)| watched != from);
            if !connected || other {
                self.disconnect("the master considers this agent disconnected", ctx);
            }
        }
        // A master that pings is the leader, and sends no invitation to an agent that it knows.
        let is_waiting = self.phase == Phase::Disconnected && self.attempts.sent == 0;
        if is_waiting && !self.args.detector.search_delay(&ctx.node(), &ctx.random()).is_zero() {
            self.register_with(from.address().node, ctx);
        }
    }

    /// Marks the agent as disconnected. Status updates pause, and tasks keep running.
    pub(super) fn disconnect(&mut self, why: &str, ctx: &mut Context<Self>) {
        if self.phase != Phase::Running {
            return;
        }
        tracing::warn!(why, "disconnected from the master; tasks keep running");
        self.operations.drop_held();
        self.reviews.drop_all();
        self.enter(Phase::Disconnected);
        ctx.cancel(SILENCE);
        if let Some((monitor, former)) = self.watched.take() {
            ctx.demonitor(&former, monitor);
        }
        self.status_updates.post(status_updates::Message::Pause, ctx);
        self.seek(ctx);
    }
}

fn is_introduction(message: &ToMaster) -> bool {
    matches!(message, ToMaster::Register { .. } | ToMaster::Reregister { .. } | ToMaster::HeardTerm { .. })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn tries_are_spread_over_a_span_that_doubles_up_to_a_minute() {
        let spans: Vec<_> = (0..8).map(|k| wait_before(k, secs(1), |most| most).as_secs()).collect();
        assert_eq!(spans, [1, 2, 4, 8, 16, 32, 60, 60]);
        assert_eq!(wait_before(3, secs(1), |most| most / 4), secs(2));
    }

    #[test]
    fn without_a_factor_there_is_no_chance_and_the_first_try_comes_at_once() {
        let waits: Vec<_> = (0..4).map(|k| wait_before(k, Duration::ZERO, |_| unreachable!()).as_millis()).collect();
        assert_eq!(waits, [0, 400, 800, 1600]);
    }
}
