//! Runs hooks and probes beside instances, through requests to their executors. Nothing here is stored.

mod purpose;

use std::{collections::BTreeMap, time::Duration};

use mesos_executors::command::requests::{Reply, Request};
use mesos_framework::{
    prelude::*,
    replicas::{Run, VOLUME_PATH},
};
use mesos_protocol::messages::task_nodes::{keyed, load::Sample};

pub(crate) use self::purpose::Purpose;
use super::{
    Service, actor_load, context,
    launch::{Configuration, prologue},
    members::Surroundings,
    render,
};
use crate::{
    revision::Spec,
    stack::{Autoscale, Time},
    template::{Format, Renderer},
};

/// The start of the key of a service's timer.
pub(crate) const TIMER: &str = "calls:";
/// A request is repeated this often until its reply arrives.
pub(super) const RESEND_INTERVAL: Duration = secs(2);
const MAX_RETRY_DELAY: Duration = secs(30);
const PROBE_TIMEOUT: Duration = secs(30);

#[derive(Default)]
struct Call {
    index: u32,
    /// The id of the run that has not been answered.
    run: Option<String>,
    /// When to send the next request, or to repeat this one.
    due: Duration,
    /// How often that run has been requested.
    attempts: u32,
    was_up: bool,
    failures: u32,
    failure: Option<String>,
    /// A probe's last line. For a reload, the configuration that it applies, and for `updated` the revision.
    value: Option<String>,
    /// When the CPU time was last read and its value.
    sample: Option<(Duration, f64)>,
    actors: Option<Sample>,
    needs: Option<keyed::Needs>,
    /// The instance's part of the service's load, in instances.
    load: Option<f64>,
}

#[derive(Default)]
pub(crate) struct Calls {
    calls: BTreeMap<(TaskId, Purpose), Call>,
    /// The time of the timer.
    next: Option<Duration>,
    next_review: Duration,
}

impl Calls {
    pub(crate) fn role(&self, task: &TaskId) -> Option<String> {
        self.calls.get(&(task.clone(), Purpose::Role))?.value.clone()
    }

    /// In MiB.
    pub(crate) fn used_space(&self, task: &TaskId) -> Option<f64> {
        let kibibytes: u64 = self.calls.get(&(task.clone(), Purpose::Disk))?.value.as_ref()?.parse().ok()?;
        Some(kibibytes as f64 / 1024.0)
    }

    pub(crate) fn program(&self, task: &TaskId) -> Option<&str> {
        self.calls.get(&(task.clone(), Purpose::Program))?.value.as_deref()
    }

    /// What the node of a keyed instance waits for, if the instance is leaving or not ready.
    pub(crate) fn keyed_wait(&self, task: &TaskId) -> Option<&str> {
        self.calls.get(&(task.clone(), Purpose::Keyed))?.value.as_deref()
    }

    /// What the program of a version cannot read in the volume of a keyed instance.
    pub(crate) fn unreadable_by(&self, version: u64) -> Option<&str> {
        let mut reports = self.calls.iter().filter(|((_, purpose), _)| *purpose == Purpose::Outdated);
        reports.find_map(|(_, call)| {
            let (last, what) = call.value.as_ref()?.split_once(' ')?;
            (version <= last.parse().ok()?).then_some(what)
        })
    }

    /// What the keyed instances have reported. They differ only during an update, or while the data changes.
    pub(crate) fn keyed_needs(&self) -> impl Iterator<Item = &keyed::Needs> {
        self.calls.values().filter_map(|call| call.needs.as_ref())
    }

    /// Whether the task's keyed program has started, and is of a release that checks backups.
    pub(crate) fn checks_backups(&self, task: &TaskId) -> bool {
        self.calls.get(&(task.clone(), Purpose::Needs)).is_some_and(|call| call.needs.is_some())
    }

    /// The failures in a row of a task's hook or load probe, and the last one.
    pub(crate) fn failure(&self, task: &TaskId) -> Option<(u32, &str)> {
        let calls = self.calls.range((task.clone(), Purpose::Join)..=(task.clone(), Purpose::Cpu));
        let mut reported = calls.filter(|((_, purpose), _)| *purpose != Purpose::Role);
        reported.find_map(|(_, call)| Some((call.failures, call.failure.as_deref()?)))
    }

    /// Whether a task has left several pings in a row unanswered.
    pub(crate) fn is_silent(&self, task: &TaskId) -> bool {
        self.calls.get(&(task.clone(), Purpose::Ping)).is_some_and(|call| call.attempts > 2)
    }

    fn wake_at(&mut self, time: Duration, spec: &Spec, step: &mut Step) {
        if self.next.is_none_or(|next| time < next) {
            self.next = Some(time);
            step.wake_at(format!("{TIMER}{}", spec.group()), time);
        }
    }
}

/// A command executor has the id of its task.
pub(super) fn send(run: &Run, request: &Request, step: &mut Step) {
    let data = serde_json::to_vec(request).expect("a request has only text and numbers");
    step.send(&run.site.agent, &run.task.clone().into(), data);
}

/// Calls fall on multiples of their interval, so that one timer serves all instances.
fn next_multiple(now: Duration, interval: Duration) -> Duration {
    let millis = interval.as_millis().max(1) as u64;
    Duration::from_millis((now.as_millis() as u64 / millis + 1) * millis)
}

impl Service {
    /// The calls that should be in progress, each with its instance.
    fn wanted_calls(&self) -> Vec<(u32, Purpose)> {
        let mut wanted = self.state.backups.wanted_calls();
        if self.state.backups.needs_idle_tasks() {
            return wanted;
        }
        wanted.extend(self.replicas.joining().map(|index| (index, Purpose::Join)));
        wanted.extend(self.replicas.leaving().map(|index| (index, Purpose::Leave)));
        wanted.extend(
            self.reloads.keys().find(|index| self.running(**index).is_some()).map(|index| (*index, Purpose::Reload)),
        );
        let (service, all) = (&self.spec.service, self.replicas.all());
        if service.role_probe.is_some() {
            wanted.extend(all.keys().map(|index| (*index, Purpose::Role)));
        }
        if self.spec.program.probe.is_some() {
            wanted.extend(all.keys().map(|index| (*index, Purpose::Program)));
        }
        let ready = self.ready();
        if service.volume.is_some() {
            wanted.extend(all.keys().map(|index| (*index, Purpose::Disk)));
        }
        if service.keyed {
            let waiting = all.iter().filter(|(_, replica)| replica.is_leaving || !replica.is_ready());
            wanted.extend(waiting.map(|(index, _)| (*index, Purpose::Keyed)));
            wanted.extend(all.keys().map(|index| (*index, Purpose::Outdated)));
            wanted.extend(all.keys().map(|index| (*index, Purpose::Needs)));
        }
        if self.awaits_updated_hook() && self.has_settled_instances() {
            wanted.extend(ready.clone().take(1).map(|index| (index, Purpose::Updated)));
        }
        if self.replicas.needs_confirmations(&self.spec.policy) {
            wanted.extend(ready.clone().map(|index| (index, Purpose::Ping)));
        }
        match &service.autoscale {
            Some(autoscale) if autoscale.cpu.is_some() => wanted.extend(ready.map(|index| (index, Purpose::Cpu))),
            Some(autoscale) if autoscale.actor.is_some() => wanted.extend(ready.map(|index| (index, Purpose::Actors))),
            Some(_) => wanted.extend(ready.take(1).map(|index| (index, Purpose::Load))),
            None => {}
        }
        wanted.retain(|(index, _)| !self.state.needs_idle_task(*index));
        wanted
    }

    /// Makes the list of calls match the instances. Returns the versions of the tasks whose calls are due.
    pub(crate) fn plan_calls(&mut self, step: &Step) -> Vec<u64> {
        let wanted = self.wanted_calls();
        let (mut before, mut due) = (std::mem::take(&mut self.calls.calls), Vec::new());
        for (index, purpose) in wanted {
            let Some(run) = self.running(index) else { continue };
            let key = (run.task.clone(), purpose);
            let mut call = before.remove(&key).unwrap_or(Call { index, ..Call::default() });
            // The role usually changes with the readiness.
            if call.was_up != run.is_up() && purpose != Purpose::Cpu {
                call.was_up = run.is_up();
                call.due = step.now();
            }
            due.extend((call.due <= step.now()).then_some(run.version));
            self.calls.calls.insert(key, call);
        }
        due
    }

    /// Sends the requests that are due. `surroundings` has the versions that `plan_calls` returned.
    pub(crate) fn send_calls(&mut self, surroundings: &BTreeMap<u64, Surroundings>, step: &mut Step) {
        let (mut calls, now) = (std::mem::take(&mut self.calls.calls), step.now());
        for ((_, purpose), call) in calls.iter_mut().filter(|(_, call)| call.due <= now) {
            let Some((run, around)) = self.running(call.index).and_then(|run| Some((run, surroundings.get(&run.version)?)))
            else {
                continue;
            };
            match self.request(*purpose, call, run, around, step) {
                Ok(request) => {
                    call.attempts = call.attempts.saturating_add(1);
                    call.due = next_multiple(now + RESEND_INTERVAL / 2, RESEND_INTERVAL);
                    send(run, &request, step);
                }
                Err(why) => call.fail(why, now),
            }
        }
        self.calls.next = None;
        if let Some(time) = calls.values().map(|call| call.due).min() {
            self.calls.wake_at(time, &self.spec, step);
        }
        self.calls.calls = calls;
    }

    fn request(
        &self,
        purpose: Purpose,
        call: &mut Call,
        run: &Run,
        around: &Surroundings,
        step: &mut Step,
    ) -> Result<Request, String> {
        let spec = self.spec_of(run.version);
        let context = context(spec, around, &self.replicas, call.index, &run.site);
        let mut renderer = Renderer::new(&context);
        // A task of an older version may lack the script, which then counts as done.
        let own = renderer.render(purpose.name(), purpose.script(spec).map_or("", |text| &text.0), Format::Shell)?;
        let mut environment = Vec::from_iter(renderer.variables);
        if matches!(purpose, Purpose::Backup | Purpose::Restore) {
            let request = self.backup_request(call.index, spec, &own, environment)?;
            call.run = Some(request.run.clone());
            return Ok(request);
        }
        let is_hook = purpose.interval(&self.spec).is_none();
        let mut script = prologue(spec) + if is_hook { "exec 2>&1\nset -e\n" } else { "" };
        if purpose == Purpose::Reload {
            let (rendered, configuration) =
                render(spec, around, &self.replicas, call.index, &run.site, self.state.restarts)?;
            let (write_files, contents) = rendered.write_files();
            script += &write_files;
            environment.extend(contents);
            // A reload changes no variable.
            let addresses = Configuration::parse(&run.configuration).addresses;
            call.apply(Configuration { addresses, ..configuration }.text());
        }
        if purpose == Purpose::Updated {
            call.apply(self.spec.revision.to_string());
        }
        if purpose == Purpose::Disk {
            script += &format!("du -sk {VOLUME_PATH}/ 2>/dev/null | cut -f 1");
        }
        if purpose == Purpose::Keyed {
            script += &format!("cat {} 2>/dev/null", keyed::WAITING_FILE);
        }
        if purpose == Purpose::Outdated {
            script += &format!("cat {} 2>/dev/null", keyed::OUTDATED_FILE);
        }
        if purpose == Purpose::Needs {
            script += &format!("cat {} 2>/dev/null || true", keyed::NEEDS_FILE);
        }
        if purpose == Purpose::Actors {
            let actor = self.spec.service.autoscale.as_ref().and_then(|autoscale| autoscale.actor.clone());
            environment.push((actor_load::TYPE_VARIABLE.to_owned(), actor.unwrap_or_default()));
            script = actor_load::probe();
        }
        Ok(Request {
            name: purpose.name().to_owned(),
            run: call.run.get_or_insert_with(|| step.new_id()).clone(),
            script: (!matches!(purpose, Purpose::Cpu | Purpose::Ping)).then(|| script + &own),
            environment,
            timeout: if is_hook { Time::or(spec.service.hooks.timeout, 600) } else { PROBE_TIMEOUT },
            transfer: None,
            copy: None,
        })
    }

    /// Returns whether the service has to be advanced.
    pub(crate) fn on_reply(&mut self, task: &TaskId, reply: Reply, step: &mut Step) -> bool {
        let Some(purpose) = Purpose::ALL.into_iter().find(|purpose| purpose.name() == reply.name) else { return false };
        let Some(call) = self.calls.calls.get_mut(&(task.clone(), purpose)) else { return false };
        if call.run.take_if(|run| *run == reply.run).is_none() {
            return false;
        }
        call.attempts = 0;
        let (now, index) = (step.now(), call.index);
        if matches!(purpose, Purpose::Backup | Purpose::Restore) {
            call.due = now;
            self.on_backup_reply(index, reply, step);
            return true;
        }
        let line = format!("{:.200}", reply.output.trim_end().lines().last().unwrap_or_default().trim());
        let number = line.parse::<f64>().ok().filter(|number| number.is_finite() && *number >= 0.0);
        let lacks_number = matches!(purpose, Purpose::Load | Purpose::Cpu) && number.is_none();
        let failure = reply.failure.or_else(|| lacks_number.then(|| "printed no number".to_owned()));
        let has_succeeded = failure.is_none();
        match failure {
            Some(why) => call.fail(format!("{} {why:.100}: {line}", purpose.name()), now),
            None => {
                call.failures = 0;
                call.failure = None;
            }
        }
        if let Some(interval) = purpose.interval(&self.spec) {
            call.due = next_multiple(now, interval);
            let width = match purpose {
                Purpose::Keyed | Purpose::Outdated => 200,
                Purpose::Program => 120,
                _ => 40,
            };
            call.value = Some(format!("{line:.width$}")).filter(|line| has_succeeded && !line.is_empty());
        }
        if purpose == Purpose::Needs {
            call.needs = serde_json::from_str(&reply.output).ok();
        }
        let autoscale = self.spec.service.autoscale.as_ref();
        if purpose == Purpose::Actors
            && has_succeeded
            && let Some(autoscale) = autoscale
        {
            call.measure_actors(autoscale, &reply.output);
        }
        if purpose == Purpose::Cpu
            && let Some(seconds) = number
            && let Some(share) = autoscale.and_then(|autoscale| autoscale.cpu.as_ref())
        {
            let before = call.sample.replace((now, seconds)).filter(|(time, _)| *time < now);
            let cpus = before.map(|(time, used)| (seconds - used).max(0.0) / (now - time).as_secs_f64());
            call.load = cpus.map(|cpus| cpus / (self.spec.service.cpus.get() * share.get()));
        }
        let (due, applied) = (call.due, call.value.clone());
        self.calls.wake_at(due, &self.spec, step);

        match purpose {
            Purpose::Ping => self.replicas.confirm(index, step),
            _ if !has_succeeded => return false,
            Purpose::Role
            | Purpose::Program
            | Purpose::Disk
            | Purpose::Keyed
            | Purpose::Outdated
            | Purpose::Needs
            | Purpose::Backup
            | Purpose::Restore => {
                return false;
            }
            Purpose::Updated => self.change(step, |state| state.updated = applied.and_then(|text| text.parse().ok())),
            Purpose::Actors | Purpose::Cpu => return self.follow_instances(purpose, step),
            Purpose::Load => {
                let target = self.spec.service.autoscale.as_ref().and_then(|autoscale| autoscale.target.as_ref());
                return self.follow(number.zip(target).map(|(load, target)| load / target.get()), step);
            }
            Purpose::Join => self.replicas.joined(index, step),
            Purpose::Leave => self.replicas.left(index, step),
            Purpose::Reload => {
                self.reloads.remove(&index);
                self.replicas.reconfigured(index, applied.unwrap_or_default(), step);
            }
        }
        true
    }

    /// Once per interval, when all ready instances have been measured.
    fn follow_instances(&mut self, probe: Purpose, step: &mut Step) -> bool {
        let Some(interval) = probe.interval(&self.spec) else { return false };
        if step.now() < self.calls.next_review {
            return false;
        }
        self.calls.next_review = next_multiple(step.now(), interval);
        let calls = self.calls.calls.iter().filter(|((_, purpose), _)| *purpose == probe);
        let load: Option<f64> = calls.map(|(_, call)| call.load).sum();
        self.follow(load, step)
    }

    fn follow(&mut self, load: Option<f64>, step: &mut Step) -> bool {
        let Some((autoscale, load)) = self.spec.service.autoscale.as_ref().zip(load) else { return false };
        let (current, limits) = (self.state.count, (autoscale.min.get(), autoscale.max.get()));
        let count = self.autoscaler.count(current, load, limits, Time::or(autoscale.cooldown, 300), step.now());
        self.change(step, |state| state.count = count);
        count != current
    }
}

impl Call {
    /// Sets what a hook applies. Anything else than before needs another run.
    fn apply(&mut self, value: String) {
        if self.value.as_ref() != Some(&value) {
            self.value = Some(value);
            self.run = None;
        }
    }

    fn measure_actors(&mut self, autoscale: &Autoscale, output: &str) {
        let Ok(sample) = serde_json::from_str::<Sample>(output) else {
            self.failure = Some("autoscale.actor: the node's figures are malformed".to_owned());
            return;
        };
        self.load = actor_load::load(autoscale, self.actors.replace(sample), sample);
        // Such actors may start later, so this is shown but not counted as a failure.
        if !sample.has_type
            && let Some(actor) = &autoscale.actor
        {
            self.failure =
                Some(format!("autoscale.actor: no actor has the type {actor}; `mesos top --by type` shows the types"));
        }
    }

    fn fail(&mut self, why: String, now: Duration) {
        self.failures = self.failures.saturating_add(1);
        self.failure = Some(why);
        self.due = now + (RESEND_INTERVAL * self.failures).min(MAX_RETRY_DELAY);
    }
}
