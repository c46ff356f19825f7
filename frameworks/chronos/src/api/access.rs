//! Which jobs a caller sees, and which it may change.

use std::collections::BTreeSet;

use mesos_driver::{
    access::{Approver, Denied},
    json,
};
use mesos_framework::{Step, http::Call};
use serde_json::Value;

use super::Error;
use crate::{definition::Definition, job::Job, jobs::Jobs};

/// The jobs as one caller sees them. Handlers reach jobs only through it.
#[derive(Clone, Copy)]
pub(super) struct View<'a> {
    jobs: &'a Jobs,
    approver: &'a Approver,
    step: &'a Step,
}

impl<'a> View<'a> {
    pub(super) fn new(jobs: &'a Jobs, call: &Call<'a>, step: &'a Step) -> View<'a> {
        View { jobs, approver: call.approver, step }
    }

    fn sees(self, job: &Job) -> bool {
        !self.approver.is_enforcing() || self.approver.sees_workload(&job.definition.workload(&self.jobs.config))
    }

    pub(super) fn iter(self) -> impl Iterator<Item = &'a Job> {
        self.jobs.iter().filter(move |job| self.sees(job))
    }

    pub(super) fn queued(self) -> impl Iterator<Item = &'a Job> {
        self.iter().filter(|job| job.queued_since().is_some())
    }

    /// Why the last offers did not fit the job's queued run.
    pub(super) fn why_waiting(self, job: &Job) -> Option<&'a str> {
        self.step.why_waiting(&job.definition.name)
    }

    pub(super) fn get(self, name: &str) -> Option<&'a Job> {
        self.jobs.get(name).filter(|job| self.sees(job))
    }

    /// A hidden job looks like one that does not exist.
    pub(super) fn find(self, name: &str) -> Result<&'a Job, Error> {
        self.get(name).ok_or_else(|| Error::UnknownJob(name.to_owned()))
    }

    pub(super) fn parents(self, job: &'a Job) -> impl Iterator<Item = &'a String> {
        job.definition.parents.iter().filter(move |parent| self.get(parent).is_some())
    }

    pub(super) fn history(self, job: &'a Job) -> impl Iterator<Item = &'a crate::history::Entry> {
        self.jobs.history.of(&job.definition.name)
    }

    pub(super) fn history_limit(self) -> usize {
        self.jobs.config.job_history_limit
    }

    /// The job as the API returns it.
    pub(super) fn to_json(self, job: &'a Job) -> Value {
        let mut shown = job.to_json();
        if let Some(parents) = shown.get_mut("parents") {
            *parents = self.parents(job).cloned().collect();
        }
        shown
    }

    fn check(self, definition: &Definition) -> Result<(), Denied> {
        self.approver.check_workload(&definition.workload(&self.jobs.config))
    }

    /// Finds a job that the caller may change. This does not allow anything that affects its children.
    pub(super) fn find_own(self, name: &str) -> Result<&'a Job, Error> {
        let job = self.jobs.get(name).ok_or_else(|| Error::UnknownJob(name.to_owned()))?;
        if let Err(denied) = self.check(&job.definition) {
            // The refusal names the job's role and user.
            self.find(name)?;
            return Err(denied.into());
        }
        Ok(job)
    }

    /// Finds a job that the caller may replace, run, kill, mark or delete. Each of these triggers or blocks the jobs that
    /// depend on it, so the caller must be allowed to change those too.
    pub(super) fn find_to_change(self, name: &str) -> Result<&'a Job, Error> {
        let job = self.find_own(name)?;
        if !self.approver.is_enforcing() {
            return Ok(job);
        }
        let mut seen = BTreeSet::new();
        let mut open = self.jobs.children(name);
        while let Some(child) = open.pop() {
            match self.find_own(&child) {
                Ok(_) => open.extend(self.jobs.children(&child).into_iter().filter(|next| seen.insert(next.clone()))),
                Err(Error::Forbidden(why)) => {
                    return Err(Error::Forbidden(format!("job '{child}' depends on '{name}', and {why}")));
                }
                Err(_) => {
                    let why = format!("a job that you may not change depends on '{name}'; ask an administrator");
                    return Err(Error::Forbidden(why));
                }
            }
        }
        Ok(job)
    }

    /// Reads a definition, with the caller's default role and user, and checks that the caller may store it.
    pub(super) fn admit(self, document: &Value) -> Result<Definition, Error> {
        let config = &self.jobs.config;
        let previous = document["name"].as_str().and_then(|name| self.jobs.get(name));
        if let Some(previous) = previous {
            self.check_replace(previous)?;
        }
        let mut definition = Definition::read(document, previous.map(|job| &job.definition), config)?;
        definition.apply_defaults(self.approver, config);
        self.check(&definition)?;
        definition.check_secret_roles(config)?;
        // A child restricts who may change its parents, so only those who may change them can add one.
        for parent in definition.parents.iter().filter(|parent| **parent != definition.name) {
            self.find_own(parent).map_err(|error| match error {
                Error::Forbidden(why) => {
                    Error::Forbidden(format!("depending on '{parent}' needs the right to change it, but {why}"))
                }
                _ => json::Error::at("/parents", format!("there is no job '{parent}'; add it first")).into(),
            })?;
        }
        Ok(definition)
    }

    fn check_replace(self, job: &Job) -> Result<(), Error> {
        let name = &job.definition.name;
        self.find_to_change(name).map_err(|error| match error {
            Error::UnknownJob(_) => Error::Forbidden(format!("the name '{name}' is taken; choose another name")),
            other => other,
        })?;
        // The caller has not been shown such a parent, and would drop it unknowingly.
        if job.definition.parents.iter().any(|parent| self.get(parent).is_none() && self.find_own(parent).is_err()) {
            return Err(Error::Forbidden(format!("'{name}' depends on a job that you may not see; ask an administrator")));
        }
        Ok(())
    }
}
