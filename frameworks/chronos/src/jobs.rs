//! All jobs and their history. Every change is recorded in a [`Step`], with the job's next timer and its demand.

mod graph;
#[cfg(test)]
mod tests;

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use mesos_framework::{
    prelude::{LoadError, Role, Snapshot, Step},
    table,
};

use crate::{
    Config,
    history::History,
    job::{Change, Job},
    notify::{Notification, Notify},
    storage, time,
};

pub(crate) struct Jobs {
    pub(crate) config: Config,
    pub(crate) history: History,
    pub(crate) notify: Notify,
    jobs: BTreeMap<String, Job>,
    /// Parent, then child.
    edges: BTreeSet<(String, String)>,
    /// The number of jobs in each role.
    roles: BTreeMap<Role, usize>,
    definition_bytes: usize,
}

impl Jobs {
    pub(crate) fn restore(config: Config, stored: &Snapshot, step: &mut Step) -> Result<Jobs, LoadError> {
        let mut jobs = Jobs {
            config,
            history: storage::load_history(stored)?,
            notify: Arc::new(drop),
            jobs: BTreeMap::new(),
            edges: BTreeSet::new(),
            roles: BTreeMap::new(),
            definition_bytes: 0,
        };
        for job in storage::load_jobs(stored)? {
            jobs.definition_bytes += table::size(&job.definition);
            jobs.insert(job, step);
        }
        // The last leader may have died between a parent's batch and its children's.
        for name in jobs.jobs.keys().cloned().collect::<Vec<_>>() {
            jobs.trigger(&name, step);
        }
        Ok(jobs)
    }

    pub(crate) fn get(&self, name: &str) -> Option<&Job> {
        self.jobs.get(name)
    }

    pub(crate) fn iter(&self) -> impl ExactSizeIterator<Item = &Job> {
        self.jobs.values()
    }

    /// Applies a transition to a job, if it exists, and stores what changed in one transaction.
    pub(crate) fn change<T>(
        &mut self,
        name: &str,
        step: &mut Step,
        transition: impl FnOnce(&mut Job, &mut Change<'_>) -> T,
    ) -> Option<T> {
        let before = self.take(name)?;
        let mut job = before.clone();
        let mut change = Change::new(&self.config, step);
        let result = transition(&mut job, &mut change);
        let Change { history, notifications, .. } = change;
        for entry in history {
            self.history.push(name, entry, step);
        }
        for notification in notifications {
            self.notify_after_commit(notification, step);
        }
        let is_redefined = job.definition != before.definition;
        if is_redefined {
            self.definition_bytes += table::size(&job.definition);
            self.definition_bytes -= table::size(&before.definition);
            storage::put(step, storage::job_key(name), &job.definition);
        }
        if is_redefined || job.state != before.state {
            storage::put(step, storage::state_key(name), &job.state);
        }
        step.end_transaction();
        let has_completed = job.state.completions > before.state.completions;
        self.insert(job, step);
        if has_completed {
            for child in &self.children(name) {
                self.trigger(child, step);
            }
        }
        Some(result)
    }

    fn notify_after_commit(&self, notification: Notification, step: &mut Step) {
        let notify = self.notify.clone();
        step.after_commit(move || notify(notification));
    }

    /// Also brings the job's timer and demand up to date.
    fn insert(&mut self, job: Job, step: &mut Step) {
        let name = job.definition.name.clone();
        match job.wakes_at() {
            Some(time) => step.wake_at(&name, time::since_epoch(time)),
            None => step.cancel_timer(&name),
        }
        match job.queued_since() {
            Some(since) => step.want(&name, job.definition.demand(&self.config).since(time::since_epoch(since))),
            None => step.withdraw(&name),
        }
        self.edges.extend(job.definition.parents.iter().map(|parent| (parent.clone(), name.clone())));
        *self.roles.entry(job.definition.role(&self.config).clone()).or_default() += 1;
        self.jobs.insert(name, job);
    }

    fn take(&mut self, name: &str) -> Option<Job> {
        let job = self.jobs.remove(name)?;
        for parent in &job.definition.parents {
            self.edges.remove(&(parent.clone(), name.to_owned()));
        }
        let role = job.definition.role(&self.config);
        if let Some(count) = self.roles.get_mut(role) {
            *count -= 1;
            if *count == 0 {
                self.roles.remove(role);
            }
        }
        Some(job)
    }
}
