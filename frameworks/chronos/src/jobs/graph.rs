//! Adds, replaces and deletes jobs, keeping their dependency graph complete and acyclic.

use std::collections::{BTreeMap, BTreeSet};

use libprocess::collections::Collect;
use mesos_driver::{
    access::{Approver, Capacity},
    json::Error,
};
use mesos_framework::{Step, prelude::Role, table};

use super::Jobs;
use crate::{
    definition::{Counters, Definition},
    job::{Job, State},
    notify::Notification,
    schedule::{Cursor, Schedule},
    storage,
    time::{self, Millis, iso},
};

const MAX_JOBS: usize = 10_000;
const MAX_ROLES: usize = 1000;
const MAX_DEFINITION_BYTES: usize = 16 << 20;

impl Jobs {
    /// Creates or replaces a job. Its running tasks continue.
    pub(crate) fn put(&mut self, definition: Definition, counters: Counters, step: &mut Step) -> Result<(), Error> {
        let now = time::now(step);
        let name = definition.name.clone();
        let schedule = self.validate(&definition, now)?;
        if !self.jobs.contains_key(&name) {
            let mut definition = Definition::default();
            definition.name.clone_from(&name);
            self.definition_bytes += table::size(&definition);
            let state = State { last_run_id: now - 1, ..State::default() };
            self.insert(Job { definition, schedule: None, state }, step);
        }
        let consumed = self.consumed(&name, &definition.parents);
        self.change(&name, step, |job, change| {
            job.redefine(definition, schedule, now);
            job.state.counters = counters;
            job.state.consumed = consumed;
            if job.definition.disabled {
                job.drop_waiting("the job was disabled", change);
            }
            job.on_time(change);
        });
        self.trigger(&name, step);
        Ok(())
    }

    /// Checks that a definition can be stored, and returns its schedule.
    pub(crate) fn validate(&self, definition: &Definition, now: Millis) -> Result<Option<Schedule>, Error> {
        let parse = || Schedule::parse(&definition.schedule, &definition.schedule_time_zone, now);
        let schedule = definition.parents.is_empty().then(parse).transpose()?;
        self.check_parents(definition)?;
        self.check_capacity(definition)?;
        Ok(schedule)
    }

    /// Deletes a job and kills its tasks. A child with no other parent inherits its parents or its schedule.
    pub(crate) fn delete(&mut self, name: &str, step: &mut Step) {
        let Some(deleted) = self.take(name) else { return };
        // The children go first, so that no stored job ever lacks a parent.
        for child in self.children(name) {
            let mut parents = self.jobs[&child].definition.parents.clone();
            parents.remove(name);
            let inherits = parents.is_empty();
            let parents = if inherits { deleted.definition.parents.clone() } else { parents };
            let consumed = self.consumed(&child, &parents);
            self.change(&child, step, |job, _| {
                job.definition.parents = parents;
                job.state.consumed = consumed;
                if inherits {
                    job.definition.schedule.clone_from(&deleted.definition.schedule);
                    job.definition.schedule_time_zone.clone_from(&deleted.definition.schedule_time_zone);
                    job.definition.disabled |= deleted.definition.disabled;
                    job.schedule = deleted.schedule.clone();
                    job.state.cursor = deleted.state.cursor;
                }
            });
            self.trigger(&child, step);
        }
        step.delete(storage::job_key(name));
        step.delete(storage::state_key(name));
        self.history.remove(name, step);
        self.definition_bytes -= table::size(&deleted.definition);
        step.cancel(name);
        step.cancel_timer(name);
        let (subject, text) = (format!("Your job '{name}' was deleted!"), format!("Deleted at {}.", iso(time::now(step))));
        self.notify_after_commit(Notification::new(&deleted, &self.config, subject, text), step);
    }

    pub(crate) fn children(&self, name: &str) -> Vec<String> {
        let edges = self.edges.range((name.to_owned(), String::new())..).take_while(|(parent, _)| parent == name);
        edges.map(|(_, child)| child.clone()).collect()
    }

    /// Runs a dependent job if each of its parents has completed since it was last triggered.
    pub(super) fn trigger(&mut self, name: &str, step: &mut Step) {
        let consumed = &self.jobs[name].state.consumed;
        if consumed.is_empty() || consumed.iter().any(|(parent, seen)| self.completions(parent) <= *seen) {
            return;
        }
        let consumed = consumed.keys().map(|parent| (parent.clone(), self.completions(parent))).collect_map();
        self.change(name, step, |job, change| {
            job.state.consumed = consumed;
            if !job.definition.disabled {
                job.run_now("", change);
            }
        });
    }

    fn completions(&self, name: &str) -> u64 {
        self.get(name).map_or(0, |job| job.state.completions)
    }

    /// Parents that the job already has keep their count. New ones count from now.
    fn consumed(&self, name: &str, parents: &BTreeSet<String>) -> BTreeMap<String, u64> {
        let kept = &self.jobs[name].state.consumed;
        parents
            .iter()
            .map(|parent| (parent.clone(), kept.get(parent).copied().unwrap_or(self.completions(parent))))
            .collect_map()
    }

    fn check_parents(&self, job: &Definition) -> Result<(), Error> {
        let (mut seen, mut open) = (BTreeSet::new(), Vec::from_iter(job.parents.iter().map(|parent| (parent, parent))));
        while let Some((parent, ancestor)) = open.pop() {
            if *ancestor == job.name {
                return Err(Error::at("/parents", format!("depending on '{parent}' would form a cycle")));
            }
            let unknown = || Error::at("/parents", format!("there is no job '{ancestor}'; add it first"));
            let above = &self.get(ancestor).ok_or_else(unknown)?.definition.parents;
            open.extend(above.iter().filter(|next| seen.insert(*next)).map(|next| (parent, next)));
        }
        Ok(())
    }

    /// Checks that the job leaves room for the jobs of other teams.
    pub(crate) fn check_share(&self, job: &Definition, approver: &Approver) -> Result<(), Error> {
        if approver.serves_all_roles() {
            return Ok(());
        }
        let (config, role) = (&self.config, job.role(&self.config));
        let team = format!("role {}", role.top_level());
        let is_of_team = |other: &Role| other.top_level() == role.top_level();
        let held = |size: fn(&Definition) -> usize| {
            let definitions = self.iter().map(|job| &job.definition).filter(|other| is_of_team(other.role(config)));
            let name = |other: &Definition| approver.sees_workload(&other.workload(config)).then(|| other.name.clone());
            Vec::from_iter(definitions.map(|other| (name(other), size(other))))
        };
        let replaced = self.get(&job.name).map(|old| table::size(&old.definition));
        let count = Capacity { unit: "jobs", limit: MAX_JOBS, used: self.jobs.len(), requested: replaced.is_none().into() };
        let requested = table::size(job).saturating_sub(replaced.unwrap_or(0));
        let bytes =
            Capacity { unit: "bytes of definitions", limit: MAX_DEFINITION_BYTES, used: self.definition_bytes, requested };
        let requested = usize::from(!self.roles.contains_key(role));
        let roles = Capacity { unit: "roles", limit: MAX_ROLES, used: self.roles.len(), requested };
        let own_roles = || self.roles.keys().filter(|other| is_of_team(other)).map(|_| (None::<String>, 1)).collect();
        let checked = count
            .check_share(&team, || held(|_| 1))
            .and_then(|()| bytes.check_share(&team, || held(table::size)))
            .and_then(|()| roles.check_share(&team, own_roles));
        checked.map_err(|why| Error::at("/", why))
    }

    fn check_capacity(&self, job: &Definition) -> Result<(), Error> {
        let replaced = self.get(&job.name).map(|old| table::size(&old.definition));
        if table::size(job) > 256 << 10 {
            return Err(Error::at("/", "with its defaults filled in, the definition is larger than 256 KiB"));
        }
        let bytes = self.definition_bytes + table::size(job) - replaced.unwrap_or(0);
        if bytes > MAX_DEFINITION_BYTES || (replaced.is_none() && self.jobs.len() >= MAX_JOBS) {
            return Err(Error::at("/", "Chronos holds at most 10,000 jobs and 16 MiB of definitions; delete unused jobs"));
        }
        if self.roles.len() >= MAX_ROLES && !self.roles.contains_key(job.role(&self.config)) {
            return Err(Error::at("/role", "Chronos' jobs can use at most 1,000 roles; use one of those"));
        }
        Ok(())
    }
}

impl Job {
    /// Sending the same schedule again, as written or as read, neither repeats nor shifts a run.
    pub(crate) fn redefine(&mut self, mut definition: Definition, schedule: Option<Schedule>, now: Millis) {
        let is_same = [&self.definition.schedule, &self.shown_schedule()].contains(&&definition.schedule)
            && self.definition.schedule_time_zone == definition.schedule_time_zone
            && self.state.cursor.due().is_some();
        if is_same {
            definition.schedule.clone_from(&self.definition.schedule);
        } else {
            self.state.cursor = schedule.as_ref().map_or_else(Cursor::default, |schedule| schedule.start(now));
            self.schedule = schedule;
        }
        // Runs that fell due while the job was disabled are not made up for.
        let done_until = if is_same && self.definition.disabled { Some(now) } else { self.state.last_due };
        if let (Some(schedule), Some(done_until), None) = (&self.schedule, done_until, self.state.cursor.remaining) {
            self.state.cursor.next = self.state.cursor.next.max(schedule.after(done_until));
        }
        self.definition = definition;
    }
}
