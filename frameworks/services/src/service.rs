//! One running service: its replicas, and the specifications that they were made from.

mod actor_load;
pub(crate) mod addresses;
pub(crate) mod backups;
pub(crate) mod calls;
pub(crate) mod draining;
mod found;
pub(crate) mod launch;
pub(crate) mod members;
pub(crate) mod moves;
pub(crate) mod runs;
mod schedule;
pub(crate) mod warnings;

use std::{
    collections::{BTreeMap, BTreeSet},
    hash::{DefaultHasher, Hash, Hasher},
    net::SocketAddr,
    sync::Arc,
    time::Duration,
};

use libprocess::collections::{Collect, LookupMap};
use mesos_framework::{
    prelude::*,
    replicas::{Autoscaler, Replica, Replicas, Run, Site, Target, index_of},
};
use serde::{Deserialize, Serialize};

use self::{
    addresses::Addresses,
    backups::{Backups, IDLE},
    calls::Calls,
    launch::{Configuration, Rendered},
    members::{Dependencies, Member, Surroundings, peers},
    moves::{Move, Mover},
    runs::{Ending, Runs},
    warnings::Alerts,
};
use crate::{program::status::Installations, recovery::Search, revision::Spec, storage};

/// The stored part of a service.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub(crate) struct State {
    /// The number of instances while it is not being stopped. For a service on every agent, it is the limit.
    pub(crate) count: u32,
    /// The number of requests to restart it.
    pub(crate) restarts: u64,
    /// The last request to scale it was forced.
    pub(crate) skips_leaving: bool,
    /// The last version at which all instances were ready, unless it has been stopped since.
    pub(crate) ready_version: Option<u64>,
    /// The instances whose volumes were not [found](crate::recovery) with those of the others.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub(crate) missing: BTreeSet<u32>,
    /// The stateful instances that have not been seen running since the masters were restored. They may have moved after the
    /// backup, so no dependent is restarted for their stored addresses.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub(crate) unconfirmed: BTreeSet<u32>,
    /// A task that was found after a restore of the masters may have a password or secret that the restored revision lacks.
    /// No instance starts until a user has chosen a revision.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(crate) awaits_deploy: bool,
    /// The ids of the volumes that its instances have given up. They go with the stack's data, even if their hosts are away then.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub(crate) replaced_volumes: BTreeSet<String>,
    /// The last revision for which the hook `updated` has succeeded, unless the service has been stopped or restored since.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) updated: Option<u64>,
    #[serde(default, skip_serializing_if = "Backups::is_unused")]
    pub(crate) backups: Backups,
    #[serde(default, skip_serializing_if = "Runs::is_unused")]
    pub(crate) runs: Runs,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) last_move: Option<Move>,
}

impl State {
    /// Whether an instance's task must hold its volume without running the program.
    pub(crate) fn needs_idle_task(&self, index: u32) -> bool {
        self.backups.needs_idle_tasks() || self.last_move.as_ref().and_then(Move::idle_instance) == Some(index)
    }
}

/// What a service's stack and dependencies allow.
#[derive(Clone, Copy, Default)]
pub(crate) struct Conditions {
    pub(crate) stops: bool,
    pub(crate) is_held: bool,
    pub(crate) may_fail: bool,
    pub(crate) is_rolling_back: bool,
    /// Its stack is.
    pub(crate) is_down: bool,
    /// It does not run yet, and waits for a hook `release`.
    pub(crate) is_unreleased: bool,
    /// It keeps an earlier revision, or does not start, until the hooks `release` have succeeded.
    pub(crate) awaits_release: bool,
    /// The revision whose hooks `release` may start.
    pub(crate) releases: Option<u64>,
}

/// What an owner of tasks is to its service.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Part {
    /// `STACK.SERVICE/INDEX`
    Instance,
    /// `STACK.SERVICE.move/0`
    StandIn,
    /// `STACK.SERVICE.` and a name
    Run,
}

impl Part {
    pub(crate) fn of(owner: &str) -> Part {
        match &owner[service_of(owner).len()..] {
            rest if rest.starts_with('/') => Part::Instance,
            rest if rest.contains('/') => Part::StandIn,
            _ => Part::Run,
        }
    }
}

/// The `STACK.SERVICE` that an owner or a group starts with.
pub(crate) fn service_of(owner: &str) -> &str {
    owner.match_indices(['.', '/']).nth(1).map_or(owner, |(end, _)| &owner[..end])
}

/// A task that has ended without a request.
pub(crate) struct Failure {
    pub(crate) task: TaskId,
    pub(crate) message: Option<String>,
    pub(crate) agent: Option<SocketAddr>,
    time: Duration,
    /// The service's version at that time.
    pub(crate) version: u64,
}

/// The progress of the restarts for an outdated address.
struct Redirection {
    /// The instances that still have to be restarted, and whose agents are reachable.
    remaining: Vec<u32>,
    /// When those last changed.
    since: Duration,
}

pub(crate) struct Service {
    pub(crate) state: State,
    pub(crate) replicas: Replicas,
    /// That of the stack's revision, or else of the last one that had the service.
    pub(crate) spec: Arc<Spec>,
    pub(crate) version: u64,
    /// The newest specification of each version.
    pub(crate) versions: BTreeMap<u64, Arc<Spec>>,
    /// Its specification in each revision that has one.
    pub(crate) revisions: BTreeMap<u64, Arc<Spec>>,
    pub(crate) conditions: Conditions,
    /// All instances are as they should be.
    pub(crate) has_converged: bool,
    /// Members have changed, and the instances have not been reviewed since.
    pub(crate) is_settling: bool,
    /// The configurations that instances have to reload, by index.
    reloads: BTreeMap<u32, String>,
    /// The tasks that have an outdated address of a dependency, with their instances.
    misdirected: Vec<(u32, TaskId)>,
    redirection: Option<Redirection>,
    pub(crate) calls: Calls,
    pub(crate) installations: Installations,
    pub(crate) search: Search,
    autoscaler: Autoscaler,
    /// Of the members, to notice changes.
    digest: Option<u64>,
    /// The agent of each instance's last launch under this leader, by owner.
    pub(crate) agents: LookupMap<String, SocketAddr>,
    pub(crate) last_failure: Option<Failure>,
    /// When each command's lease ends, by the id of its run.
    pub(crate) leases: BTreeMap<String, Duration>,
    /// Those that its stack has yet to record.
    pub(crate) ended_runs: Vec<(runs::Run, Ending)>,
    pub(crate) mover: Mover,
    /// When each delayed kill is due.
    draining: BTreeMap<TaskId, Duration>,
    /// As of the last `advance`.
    pub(crate) alerts: Alerts,
}

impl Service {
    pub(crate) fn new(state: State, replicas: Replicas, spec: Arc<Spec>) -> Service {
        Service {
            state,
            replicas,
            spec,
            version: 0,
            versions: BTreeMap::new(),
            revisions: BTreeMap::new(),
            conditions: Conditions::default(),
            has_converged: false,
            is_settling: false,
            reloads: BTreeMap::new(),
            misdirected: Vec::new(),
            redirection: None,
            calls: Calls::default(),
            installations: Installations::default(),
            search: Search::default(),
            autoscaler: Autoscaler::default(),
            digest: None,
            agents: LookupMap::new(),
            last_failure: None,
            leases: BTreeMap::new(),
            ended_runs: Vec::new(),
            mover: Mover::default(),
            draining: BTreeMap::new(),
            alerts: Alerts::default(),
        }
    }

    pub(crate) fn spec_of(&self, version: u64) -> &Arc<Spec> {
        self.versions.get(&version).unwrap_or(&self.spec)
    }

    pub(crate) fn on_task(&mut self, task: &Task, outcome: Outcome, status: &TaskStatus, step: &mut Step) {
        match Part::of(&task.owner) {
            Part::Instance => self.replicas.on_task(task, outcome, status, step),
            Part::Run => return self.on_run_task(task, outcome, status, step),
            Part::StandIn => {
                // The task may be that of an earlier move, which the stand-in ignores.
                if let Some(stand_in) = &mut self.mover.stand_in {
                    stand_in.on_task(task, outcome, status, step);
                }
                return;
            }
        }
        self.installations.on_status(status);
        if outcome == Outcome::Running
            && let Some(index) = index_of(&task.owner).filter(|index| self.state.unconfirmed.contains(index))
        {
            self.change(step, |state| _ = state.unconfirmed.remove(&index));
        }
        let replica = index_of(&task.owner).and_then(|index| self.replicas.all().get(&index));
        if let Some(replica) = replica.filter(|replica| replica.last_task.as_ref() == Some(&task.id)) {
            let agent = self.agents.get(&task.owner).copied();
            self.last_failure = Some(Failure {
                task: task.id.clone(),
                message: replica.message.clone(),
                agent,
                time: step.now(),
                version: self.version,
            });
        }
    }

    /// A recent failure counts too, because an instance in a crash loop is ready between its crashes.
    pub(crate) fn is_failing(&self, step: &Step) -> bool {
        let is_recent = |failure: &Failure| failure.version == self.version && step.now() < failure.time + secs(30);
        self.last_failure.as_ref().is_some_and(is_recent)
            || self.replicas.all().range(..self.index_limit()).any(|(_, replica)| replica.failures > 0)
    }

    /// The instances in service have indexes below this.
    pub(crate) fn index_limit(&self) -> u32 {
        if self.conditions.stops { 0 } else { self.state.count }
    }

    /// The number of instances in service.
    pub(crate) fn instance_count(&self) -> u32 {
        if self.spec.service.is_on_every_agent() { self.replicas.wanted() } else { self.index_limit() }
    }

    pub(crate) fn change(&mut self, step: &mut Step, change: impl FnOnce(&mut State)) {
        let before = self.state.clone();
        change(&mut self.state);
        if self.state != before {
            storage::put(step, storage::service(&self.spec.group()), &self.state);
        }
    }

    /// Those of its instances or of its runs.
    pub(crate) fn has_tasks(&self) -> bool {
        self.replicas.has_tasks() || self.state.runs.active.iter().any(|run| run.view.task.is_some())
    }

    /// Whether it is not wanted, and nothing of it runs.
    pub(crate) fn has_stopped(&self) -> bool {
        self.conditions.stops && !self.has_tasks() && self.state.runs.active.is_empty()
    }

    /// The id of an instance's volume.
    pub(crate) fn volume_of(&self, index: u32) -> Option<String> {
        let home = self.replicas.all().get(&index)?.home.as_ref()?;
        home.volume.is_some().then(|| home.id.clone())
    }

    /// Lets a stateful instance start empty.
    pub(crate) fn replace(&mut self, index: u32, destroys_data: bool, step: &mut Step) {
        if !destroys_data && let Some(id) = self.volume_of(index) {
            self.change(step, |state| _ = state.replaced_volumes.insert(id));
        }
        self.note_replacement(index, step);
        self.replicas.replace(index, destroys_data, step);
    }

    /// Whether a run that depends on this service would find it.
    pub(crate) fn can_serve_runs(&self) -> bool {
        self.state.ready_version.is_some() && (self.instance_count() == 0 || self.ready().next().is_some())
    }

    /// Its stack has another revision for it, or tries one again.
    pub(crate) fn begin_update(&mut self, count: u32, step: &mut Step) {
        self.state.skips_leaving &= self.state.count == count;
        self.state.count = count;
        self.replicas.resume(step);
        self.has_converged = false;
        storage::put(step, storage::service(&self.spec.group()), &self.state);
    }

    /// Refuses a change that would disturb a backup, a restore or a move.
    pub(crate) fn check_not_busy(&self) -> Result<(), String> {
        let group = self.spec.group();
        if let Some(progress) = self.state.backups.progress() {
            return Err(format!("{group} is {progress}; wait, or run `mesos service backups {group} --cancel`"));
        }
        match self.move_progress() {
            Some(progress) => Err(format!("{group} is {progress}; wait, or run `mesos service move {group} --cancel`")),
            None => Ok(()),
        }
    }

    /// Restarts the tasks that are idle and should not be, and the other way round.
    fn switch_idle_tasks(&mut self, step: &mut Step) {
        let runs = self.replicas.all().iter().filter_map(|(index, replica)| Some((*index, replica.run.as_ref()?)));
        let wrong = runs
            .filter(|(index, run)| !run.is_stopping && (run.configuration == IDLE) != self.state.needs_idle_task(*index));
        for index in Vec::from_iter(wrong.map(|(index, _)| index)) {
            self.replicas.restart(index, step);
        }
    }

    pub(crate) fn advance(&mut self, conditions: Conditions, step: &mut Step) {
        self.conditions = conditions;
        let balanced = self.balanced_tasks();
        self.advance_backups(step);
        self.advance_move(step);
        if self.spec.service.volume.is_some() {
            self.switch_idle_tasks(step);
        }
        self.advance_runs(step);
        self.restart_misdirected(step);
        let (spec, versions) = (&self.spec, &self.versions);
        let demand = |version| versions.get(&version).unwrap_or(spec).demand();
        let mut target = Target::new(self.version, self.index_limit(), &spec.policy, &demand);
        target.is_on_every_agent = spec.service.is_on_every_agent();
        target.is_held = conditions.is_held || (self.state.awaits_deploy && !conditions.stops);
        target.may_fail = conditions.may_fail && !self.state.backups.needs_idle_tasks();
        target.skips_canaries = conditions.is_rolling_back;
        target.skips_leaving = self.state.skips_leaving;
        target.data_set = Some(&spec.stack.id);
        target.waiting.clone_from(&self.search.waiting);
        if !step.await_tasks(&spec.group()) || conditions.is_unreleased || self.state.awaits_deploy {
            target.waiting.extend(0..target.count);
        }
        if let Some(role) = &spec.service.update.last {
            target.last = self.with_role(role).collect_set();
        }
        self.replicas.advance(&target, step);
        self.has_converged = self.replicas.has_converged(&target);
        self.reloads.retain(|index, _| *index < target.count && self.replicas.all().contains_key(index));
        if conditions.stops {
            self.change(step, |state| {
                state.ready_version = None;
                state.updated = None;
            });
        } else if self.has_converged {
            let version = self.version;
            self.change(step, |state| state.ready_version = Some(version));
        }
        self.drain(balanced, step);
        self.note_redirection(step);
        self.alerts = self.find_alerts(step);
    }

    fn note_redirection(&mut self, step: &Step) {
        let is_remaining = |(index, task): &&(u32, TaskId)| {
            let Some(replica) = self.replicas.all().get(index) else { return false };
            let is_unreachable = replica.unreachable().is_some_and(|run| run.task == *task);
            !is_unreachable && replica.runs().any(|run| run.task == *task && !run.is_stopping)
        };
        let remaining = Vec::from_iter(self.misdirected.iter().filter(is_remaining).map(|(index, _)| *index));
        if remaining.is_empty() {
            self.redirection = None;
        } else if self.redirection.as_ref().is_none_or(|before| before.remaining != remaining) {
            self.redirection = Some(Redirection { remaining, since: step.now() });
        }
    }

    /// An instance that has an outdated address of a dependency, if no restart has finished in the time that one may take.
    pub(crate) fn stalled_restart(&self, step: &Step) -> Option<u32> {
        let Redirection { remaining, since } = self.redirection.as_ref()?;
        let deadline = *since + self.spec.policy.timeout + self.spec.policy.watch;
        if step.now() > deadline { remaining.first().copied() } else { None }
    }

    /// An update stops no instance while too many are not ready. Those that cannot reach a dependency would never become so.
    fn restart_misdirected(&mut self, step: &mut Step) {
        self.misdirected.retain(|(_, task)| step.task(task).is_some());
        for (index, task) in self.misdirected.clone() {
            let is_serving = |replica: &Replica| replica.serving().any(|run| run.task == task);
            if self.running(index).is_some_and(|run| run.task == task)
                && !self.replicas.all().get(&index).is_some_and(is_serving)
                && let Some(task) = step.task(&task).cloned()
            {
                self.replicas.stop(&task, step);
            }
        }
    }

    /// Whether nothing is left to start, stop, update or reconfigure.
    pub(crate) fn is_settled(&self) -> bool {
        self.has_settled_instances() && !self.awaits_updated_hook()
    }

    fn has_settled_instances(&self) -> bool {
        self.has_converged && !self.is_settling && !self.is_reloading()
    }

    pub(crate) fn awaits_updated_hook(&self) -> bool {
        self.spec.service.hooks.updated.is_some()
            && self.instance_count() > 0
            && self.state.updated != Some(self.spec.revision)
    }

    /// The ready instances whose role probe has printed `role`.
    fn with_role(&self, role: &str) -> impl Iterator<Item = u32> {
        let has_role = move |run: &Run| self.calls.role(&run.task).as_deref() == Some(role);
        self.ready().filter(move |index| self.running(*index).is_some_and(has_role))
    }

    /// The instances in service that are ready.
    fn ready(&self) -> impl Iterator<Item = u32> + Clone {
        self.replicas.all().range(..self.index_limit()).filter(|(_, replica)| replica.is_ready()).map(|(index, _)| *index)
    }

    fn running(&self, index: u32) -> Option<&Run> {
        self.replicas.all().get(&index)?.run.as_ref().filter(|run| run.is_running && !run.is_stopping)
    }

    pub(crate) fn is_reloading(&self) -> bool {
        !self.reloads.is_empty()
    }

    /// Whether its members cannot be called final yet.
    pub(crate) fn is_being_placed(&self) -> bool {
        self.spec.service.stateful && !self.replicas.is_placed(self.index_limit())
    }

    /// Returns whether the members differ from those at the last call.
    pub(crate) fn note_members(&mut self) -> bool {
        let mut hasher = DefaultHasher::new();
        self.members().hash(&mut hasher);
        self.state.unconfirmed.hash(&mut hasher);
        self.spec.service.client_url_at("").hash(&mut hasher);
        if self.spec.follows_peers() {
            self.peers(&self.spec).hash(&mut hasher);
        }
        if self.spec.service.keyed {
            self.state.count.hash(&mut hasher);
        }
        let digest = hasher.finish();
        self.digest.replace(digest).is_some_and(|before| before != digest)
    }

    /// `dependencies` are those of the version that is launched.
    pub(crate) fn launch(
        &mut self,
        placement: &Placement,
        dependencies: &Dependencies,
        framework: &str,
        step: &mut Step,
    ) -> Option<TaskDraft> {
        let (spec, versions, state) = (&self.spec, &self.versions, &self.state);
        self.replicas.on_placed(placement, step, |replicas, index, version, site| {
            let spec = versions.get(&version).unwrap_or(spec);
            let surroundings =
                Surroundings::new(spec, state.count, &peers(spec, versions, replicas, state.count), dependencies)
                    .with_data_id(spec, state.backups.data_id.as_ref());
            let (mut rendered, mut configuration) = render(spec, &surroundings, replicas, index, site, state.restarts)?;
            configuration.addresses = Addresses::of(spec, dependencies);
            rendered.name_certificate(spec, site, framework);
            let member = Member::at(spec, index, site);
            if state.needs_idle_task(index) {
                return Ok((rendered.idle().task(spec, &member, dependencies), IDLE.to_owned()));
            }
            Ok((rendered.task(spec, &member, dependencies), configuration.text()))
        })
    }

    pub(crate) fn surroundings(&self, spec: &Spec, dependencies: &Dependencies) -> Surroundings {
        Surroundings::new(spec, self.state.count, &self.peers(spec), dependencies)
            .with_data_id(spec, self.state.backups.data_id.as_ref())
    }

    /// Finds the tasks that must be restarted or reloaded. Without an entry in `surroundings`, a version's tasks are
    /// restarted only on request, or for an outdated address. `addresses` has the confirmed ones for each version.
    pub(crate) fn review(&mut self, surroundings: &BTreeMap<u64, Surroundings>, addresses: &BTreeMap<u64, Addresses>) {
        let restarts = self.state.restarts.to_string();
        let mut stale = Vec::new();
        self.reloads.clear();
        self.misdirected.clear();
        for (index, replica) in self.replicas.all().range(..self.state.count) {
            for run in replica.runs().filter(|run| run.configuration != IDLE) {
                let (spec, had) = (self.spec_of(run.version).clone(), Configuration::parse(&run.configuration));
                let render = |around| render(&spec, around, &self.replicas, *index, &run.site, self.state.restarts).ok();
                // A task that could not be launched again is better left running.
                let wanted = if had.is_unknown() { None } else { surroundings.get(&run.version).and_then(render) };
                let wanted = wanted.map(|(_, wanted)| Configuration { addresses: had.addresses.clone(), ..wanted });
                let has_old_address = addresses.get(&run.version).is_some_and(|now| had.addresses.are_outdated_by(now));
                if has_old_address {
                    self.misdirected.push((*index, run.task.clone()));
                }
                match wanted.filter(|wanted| *wanted != had) {
                    _ if had.restarts != restarts || has_old_address => stale.push(run.task.clone()),
                    Some(wanted) if wanted.process == had.process && spec.service.hooks.reload.is_some() => {
                        self.reloads.insert(*index, wanted.text());
                    }
                    Some(_) => stale.push(run.task.clone()),
                    None => {}
                }
            }
        }
        stale.sort();
        self.replicas.review(|_, run| stale.binary_search(&run.task).is_ok());
    }

    /// A task of release 0.5.0, or one of 0.6.0 that was found after a restore, is taken to have the current addresses.
    pub(crate) fn record_addresses(&mut self, addresses: &BTreeMap<u64, Addresses>, step: &mut Step) {
        let mut completed = Vec::new();
        for (index, replica) in self.replicas.all() {
            let Some(run) = replica.run.as_ref().filter(|run| run.configuration != IDLE) else { continue };
            let Some(current) = addresses.get(&run.version).filter(|current| !current.is_empty()) else { continue };
            let had = Configuration::parse(&run.configuration);
            if had.addresses.is_empty() {
                completed.push((*index, Configuration { addresses: current.clone(), ..had }));
            }
        }
        for (index, configuration) in completed {
            self.replicas.reconfigured(index, configuration.text(), step);
        }
    }
}

/// Renders an instance's task, and returns it with its configuration.
fn render(
    spec: &Spec,
    surroundings: &Surroundings,
    replicas: &Replicas,
    index: u32,
    site: &Site,
    restarts: u64,
) -> Result<(Rendered, Configuration), String> {
    let rendered = Rendered::new(spec, &context(spec, surroundings, replicas, index, site))?;
    let mut configuration = rendered.configuration(restarts);
    // Each restart of a stateless instance changes its address. If that restarted its peers, the restarts would never end.
    if let Some(alone) = surroundings.alone() {
        let without_peers = Rendered::new(spec, &context(spec, &alone, replicas, index, site))?.configuration(restarts);
        configuration.process = without_peers.process;
        if spec.service.hooks.reload.is_none() {
            configuration.files = without_peers.files;
        }
    }
    Ok((rendered, configuration))
}

fn context(spec: &Spec, surroundings: &Surroundings, replicas: &Replicas, index: u32, site: &Site) -> minijinja::Value {
    let replaced = replicas.all().get(&index).and_then(|replica| replica.replaced.as_ref());
    surroundings.context(&Member::at(spec, index, site), replaced.map(|site| Member::at(spec, index, site)))
}
