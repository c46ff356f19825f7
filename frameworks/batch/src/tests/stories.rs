//! Generated stories with the verbs of Slurm, from outside and inside jobs. The scheduler fails over after each step.

use std::collections::BTreeSet;

use proptest::prelude::*;

use super::*;

/// Each job has the indexes from 1 to this.
const TASKS: u64 = 2;

type TaskId = (u64, u64);

#[derive(Clone, Copy, Debug, PartialEq)]
enum Condition {
    Success,
    Failure,
    End,
}

#[derive(Clone, Debug)]
struct Shape {
    is_held: bool,
    is_delayed: bool,
    is_singleton: bool,
    at_most_once: bool,
    after: Option<(Condition, TaskId)>,
}

/// Numbers are taken modulo what exists.
#[derive(Clone, Debug)]
enum Action {
    Submit(Shape),
    SubmitFromJob(usize, Shape),
    Start,
    Finish(usize, u8),
    LoseExecutor(usize),
    Hold(u64, bool),
    Cancel(TaskId),
    Requeue(TaskId),
    Wait,
}

fn action() -> impl Strategy<Value = Action> {
    let task = || (0..9u64, 1..=TASKS);
    let condition = prop::sample::select(&[Condition::Success, Condition::Failure, Condition::End][..]);
    let rarely = || prop::bool::weighted(0.2);
    let shape = (rarely(), rarely(), rarely(), rarely(), prop::option::of((condition, task()))).prop_map(
        |(is_held, is_delayed, is_singleton, at_most_once, after)| Shape {
            is_held,
            is_delayed,
            is_singleton,
            at_most_once,
            after,
        },
    );
    prop_oneof![
        3 => shape.clone().prop_map(Action::Submit),
        1 => (0..9usize, shape).prop_map(|(run, shape)| Action::SubmitFromJob(run, shape)),
        6 => Just(Action::Start),
        4 => (0..9usize, 0..2u8).prop_map(|(run, code)| Action::Finish(run, code)),
        1 => (0..9usize).prop_map(Action::LoseExecutor),
        1 => (0..9u64, any::<bool>()).prop_map(|(job, is_held)| Action::Hold(job, is_held)),
        1 => task().prop_map(Action::Cancel),
        1 => task().prop_map(Action::Requeue),
        1 => Just(Action::Wait),
    ]
}

struct Expected {
    shape: Shape,
    not_before: u64,
    /// The jobs that a singleton waits for.
    namesakes: Vec<u64>,
    was_cancelled: bool,
}

struct Run {
    task: TaskId,
    slot: TaskInfo,
    item: Item,
}

#[derive(Default)]
struct Story {
    /// By number.
    jobs: BTreeMap<u64, Expected>,
    running: Vec<Run>,
    starts: BTreeMap<TaskId, u32>,
    /// Each result that a task has had so far, with `true` for a success.
    results: BTreeSet<(TaskId, bool)>,
    ended_jobs: BTreeSet<u64>,
    requeued_jobs: BTreeSet<u64>,
    hosts: u32,
}

impl Story {
    fn job(&self, number: u64) -> u64 {
        number % self.jobs.len().max(1) as u64 + 1
    }

    fn submit(&mut self, rig: &mut Rig, mut shape: Shape, from: Option<TaskInfo>) {
        let not_before = if shape.is_delayed { rig.0.step().now().as_secs() + 100 } else { 0 };
        let mut spec = json!({
            "command": "true", "array": format!("1-{TASKS}"), "env": { "MESOS_SBATCH_DIRECTORY": "/" }, "not_before": not_before,
            "slurm_variables": true, "singleton": shape.is_singleton, "at_most_once": shape.at_most_once, "max_running": shape.is_held.then_some(0),
        });
        if let Some((condition, (job, index))) = &mut shape.after {
            *job = self.job(*job);
            let member = match condition {
                Condition::Success => "after",
                Condition::Failure => "after_failure",
                Condition::End => "after_any",
            };
            spec[member] = json!([job]);
            spec["after_tasks"] = json!([{ "job": job, "indexes": index.to_string() }]);
        }
        let (status, reply) = match from {
            Some(slot) => rig.call_from(&slot, "POST", "", &spec),
            None => rig.call("POST", "", spec),
        };
        if status == 201 {
            let is_named = |job: &u64| shape.after.is_some_and(|(_, task)| task.0 == *job);
            let namesakes = self.jobs.keys().copied().filter(|job| shape.is_singleton && !is_named(job)).collect();
            self.jobs.insert(reply["id"].as_u64().unwrap(), Expected { shape, not_before, namesakes, was_cancelled: false });
        } else {
            let (condition, task) = shape.after.unwrap_or_else(|| panic!("{reply}"));
            let has_failed = condition == Condition::Success && self.results.contains(&(task, false));
            assert!(self.jobs.is_empty() || has_failed, "{reply}");
        }
    }

    fn was_met(&self, (condition, task): (Condition, TaskId)) -> bool {
        let has = |result| self.results.contains(&(task, result));
        match condition {
            Condition::Success => has(true),
            Condition::Failure => has(false),
            Condition::End => has(true) || has(false),
        }
    }

    /// Returns whether any job has wanted the slot.
    fn start(&mut self, rig: &mut Rig) -> bool {
        self.hosts += 1;
        let Some(slot) = rig.offer(&format!("host{}", self.hosts), 1).pop() else { return false };
        let Some(item) = rig.take(&slot, 1).pop() else {
            rig.end(&[slot], TaskState::Finished);
            return true;
        };
        let task = (crate::job::Job::id_of_executor(&slot.executor_id()).unwrap(), u64::from(item.position) + 1);
        let Expected { shape, not_before, namesakes, .. } = &self.jobs[&task.0];
        assert!(!shape.is_held && rig.0.step().now().as_secs() >= *not_before, "{task:?} starts too early");
        assert!(shape.after.is_none_or(|after| self.was_met(after)), "{task:?} starts before its dependency");
        let still_runs = |(_, other): (Condition, TaskId)| {
            !self.requeued_jobs.contains(&other.0) && self.running.iter().any(|run| run.task == other)
        };
        assert!(!shape.after.is_some_and(still_runs), "{task:?} starts while its dependency runs");
        assert_eq!(rig.get(&format!("{}/tasks/{}", task.0, task.1))["state"], "running");
        assert!(namesakes.iter().all(|job| self.ended_jobs.contains(job)), "{task:?} is no singleton");
        let starts = self.starts.entry(task).or_default();
        let restarts = item.environment.iter().find(|(name, _)| name == "SLURM_RESTART_COUNT");
        assert_eq!(restarts.is_some(), *starts > 0, "{task:?} is told wrongly whether it has run before");
        assert_eq!(variable(&item, "MESOS_SBATCH_HOST"), slot.agent_id.as_str());
        *starts += 1;
        assert!(*starts == 1 || !shape.at_most_once, "{task:?} runs again");
        self.running.push(Run { task, slot, item });
        true
    }

    fn apply(&mut self, rig: &mut Rig, action: Action) {
        let runs = self.running.len();
        match action {
            Action::Submit(shape) => self.submit(rig, shape, None),
            Action::SubmitFromJob(run, shape) if runs > 0 => {
                self.submit(rig, shape, Some(self.running[run % runs].slot.clone()))
            }
            Action::Start => drop(self.start(rig)),
            Action::Finish(run, exit_code) if runs > 0 => {
                let Run { slot, item, .. } = self.running.remove(run % runs);
                rig.report(&slot, Report { results: vec![result(&item, exit_code)], ..Report::default() });
                rig.end(std::slice::from_ref(&slot), TaskState::Finished);
                assert_eq!(rig.call_from(&slot, "POST", "search", &json!({})).0, 403, "the token has ended");
            }
            Action::LoseExecutor(run) if runs > 0 => rig.end(&[self.running.remove(run % runs).slot], TaskState::Gone),
            Action::Hold(job, is_held) => {
                let job = self.job(job);
                if rig.call("POST", &format!("{job}/{}", if is_held { "hold" } else { "release" }), Value::Null).0 == 200 {
                    self.jobs.get_mut(&job).unwrap().shape.is_held = is_held;
                }
            }
            Action::Cancel((job, index)) => {
                let job = self.job(job);
                if rig.call("POST", &format!("{job}/tasks/{index}/cancel"), Value::Null).0 == 200 {
                    self.jobs.get_mut(&job).unwrap().was_cancelled = true;
                    // The other task uses its grace period.
                    if index == 1 {
                        self.stop(rig, (job, index));
                    }
                }
            }
            Action::Requeue((job, index)) => {
                let job = self.job(job);
                if rig.call("POST", &format!("{job}/tasks/{index}/requeue"), Value::Null).0 == 200 {
                    self.requeued_jobs.insert(job);
                    self.stop(rig, (job, index));
                }
            }
            Action::Wait => rig.0.advance(secs(70)),
            _ => {}
        }
        rig.0.fail_over();
        self.observe(rig);
    }

    /// Does what an executor does with a task that it is told to give up.
    fn stop(&mut self, rig: &mut Rig, task: TaskId) {
        for Run { slot, item, .. } in Vec::from_iter(self.running.extract_if(.., |run| run.task == task)) {
            rig.report(&slot, Report { returned: vec![item.position], ..Report::default() });
            rig.end(&[slot], TaskState::Finished);
        }
    }

    fn observe(&mut self, rig: &mut Rig) {
        for &job in self.jobs.keys() {
            if !rig.get(&job.to_string())["ended"].is_null() {
                self.ended_jobs.insert(job);
            }
            for index in 1..=TASKS {
                match rig.get(&format!("{job}/tasks/{index}"))["state"].as_str().unwrap() {
                    "waiting" | "running" => {}
                    state => drop(self.results.insert(((job, index), state == "succeeded"))),
                }
            }
        }
    }

    fn check_progress(&mut self, rig: &mut Rig) {
        for job in 0..self.jobs.len() as u64 {
            self.apply(rig, Action::Hold(job, false));
        }
        rig.0.advance(secs(200));
        while !self.running.is_empty() || self.start(rig) {
            self.apply(rig, Action::Finish(0, 0));
        }
        self.observe(rig);
        assert_eq!(rig.call("POST", "search", json!({})).1["jobs"], json!([]), "squeue is empty");
        for (job, Expected { shape, was_cancelled, .. }) in &self.jobs {
            // After a requeue, a task has had several results, and it depends on the order which of them counts.
            let is_due = shape.after.is_none_or(|after| self.was_met(after) && self.requeued_jobs.is_empty());
            let has_run = (1..=TASKS).all(|index| self.starts.contains_key(&(*job, index)));
            assert!(has_run || !is_due || *was_cancelled, "job {job} has not run");
        }
    }
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 48, ..ProptestConfig::default() })]

    #[test]
    fn tasks_start_only_when_they_may_and_all_jobs_end(actions in prop::collection::vec(action(), 1..40)) {
        let mut rig = Rig::new();
        let mut story = Story::default();
        for action in actions {
            story.apply(&mut rig, action);
        }
        story.check_progress(&mut rig);
    }
}
