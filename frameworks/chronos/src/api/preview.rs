//! `POST /scheduler/plan`: what adding or replacing a job would change.

use std::hash::{DefaultHasher, Hasher};

use mesos_framework::{
    Step,
    http::Call,
    plan::{Action, Effect},
    preview::{Preview, Rollout, changed_members},
};
use serde_json::json;

use super::{Error, View};
use crate::{
    definition::{Counters, unknown_members},
    job::Job,
    jobs::Jobs,
    time::{self, Millis},
};

/// Changes with the job's definition, but not with its runs. It is not stored.
pub(super) fn version(job: &Job) -> String {
    let mut hasher = DefaultHasher::new();
    hasher.write(json!(job.definition).to_string().as_bytes());
    format!("{:016x}", hasher.finish())
}

pub(super) fn of(jobs: &Jobs, call: &Call<'_>, step: &Step) -> Result<Preview, Error> {
    let document = mesos_driver::json::parse(&call.request.body)?;
    let view = View::new(jobs, call, step);
    let definition = view.admit(&document)?;
    let counters = Counters::read(&document)?;
    let now = time::now(step);
    let schedule = jobs.validate(&definition, now)?;

    let name = definition.name.clone();
    let old = view.get(&name);
    let mut new = Job {
        definition: old.map(|old| old.definition.clone()).unwrap_or_default(),
        schedule: old.and_then(|old| old.schedule.clone()),
        state: old.map(|old| old.state.clone()).unwrap_or_default(),
    };
    new.redefine(definition, schedule, now);

    let mut preview = Preview::new(old.map(version));
    preview.warnings = unknown_members(&document).iter().map(ToString::to_string).collect();
    let mut rollout = Rollout::new(&name, new.definition.demand(&jobs.config));
    rollout.image_containerizer = new.definition.image_containerizer();
    preview.rollouts.push(rollout);
    preview.compare(&name, json!(old.map(|old| old.definition.members())), new.definition.members());
    let (action, steps) = match old {
        Some(old) => (Action::Update, replacement_steps(old, &new, &counters, now)),
        None => (Action::Start, vec![format!("add {name}, which {}", next_run(&new, now))]),
    };
    for step in steps {
        preview.add(Effect::named(action, &name, step));
    }
    Ok(preview)
}

/// Even the same definition can have an effect: it starts a schedule that has ended anew, and sets the counters.
fn replacement_steps(old: &Job, new: &Job, counters: &Counters, now: Millis) -> Vec<String> {
    let changed = changed_members(&old.definition.members(), &new.definition.members());
    let sets_counters = json!(old.state.counters) != json!(counters);
    if changed.is_empty() && !sets_counters && old.state.cursor.due() == new.state.cursor.due() {
        return Vec::new();
    }
    let mut steps = vec![format!("replace {}, which {}", new.definition.name, next_run(new, now))];
    if !changed.is_empty() {
        steps.push(format!("change {changed}"));
    }
    if sets_counters {
        steps.push("reset its counts of successes and failures".to_owned());
    }
    if new.tasks().next().is_some() {
        steps.push("leave its running tasks as they are".to_owned());
    }
    steps
}

fn next_run(job: &Job, now: Millis) -> String {
    match job.state.cursor.due() {
        _ if job.definition.disabled => "is disabled".to_owned(),
        _ if !job.definition.parents.is_empty() => "runs after its parents".to_owned(),
        Some(due) if due <= now => "is due at once".to_owned(),
        Some(due) => format!("runs next at {}", time::iso(due)),
        None => "runs only on request".to_owned(),
    }
}
