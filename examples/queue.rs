//! A highly available job queue. Each job is a shell command, which runs again if its task is lost.

use mesos_framework::prelude::*;
use serde::{Deserialize, Serialize};

#[derive(Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
struct Job {
    command: String,
    /// `None` while the job waits for resources.
    state: Option<TaskState>,
}

pub(crate) struct Queue {
    jobs: Table<Job>,
}

impl Framework for Queue {
    type Config = ();
    const DESCRIPTOR: Descriptor =
        Descriptor::new("queue", "Runs shell commands", 7100).routes(&[("/jobs", "Submits, shows and cancels jobs.")]);

    fn load(_config: &(), stored: &Snapshot, step: &mut Step) -> Result<Queue, LoadError> {
        let jobs = Table::<Job>::load(stored, "job/")?;
        for (name, _) in jobs.rows().iter().filter(|(_, job)| job.state.is_none()) {
            step.want(name, one_task());
        }
        Ok(Queue { jobs })
    }

    fn on_request(&mut self, call: &Call<'_>, step: &mut Step) -> Result<Response, ApiError> {
        match (call.method, call.path) {
            ("GET", ["jobs"]) => Ok(Response::json(self.jobs.rows())),
            ("GET", ["jobs", name]) => Ok(Response::json(self.jobs.find(name)?)),
            ("PUT", ["jobs", name]) if self.jobs.get(name).is_some() => {
                Err(ApiError::new(409, format!("job {name} exists; delete it, or choose another name")))
            }
            ("PUT", ["jobs", name]) => {
                self.jobs.insert(name, Job { state: None, ..call.json()? }, step)?;
                step.want(name, one_task());
                Ok(Response::json(self.jobs.find(name)?))
            }
            ("DELETE", ["jobs", name]) => {
                self.jobs.find(name)?;
                step.cancel(name);
                Ok(Response::json(&self.jobs.remove(name, step)))
            }
            _ => Err(call.no_route()),
        }
    }

    fn on_placed(&mut self, placement: &Placement, step: &mut Step) -> Option<TaskDraft> {
        let draft = self.jobs.update(step, &placement.owner, |job| {
            job.state = Some(TaskState::Staging);
            TaskDraft::new(CommandInfo::shell(&job.command))
        });
        draft.inspect_err(|error| tracing::error!(%error, "cannot launch a job")).ok()
    }

    fn on_task(&mut self, task: &Task, outcome: Outcome, status: &TaskStatus, step: &mut Step) {
        let state = match outcome {
            _ if task.is_killing => return, // its job was deleted, and another may have the name now
            Outcome::NeverStarted | Outcome::Lost => {
                step.want(&task.owner, one_task());
                None
            }
            _ => Some(status.state),
        };
        if let Err(error) = self.jobs.update(step, &task.owner, |job| job.state = state) {
            tracing::error!(%error, "cannot store a job's state");
        }
    }
}

fn one_task() -> Demand {
    Demand::new(Needs::new(0.5, 64.0, 0.0)) // CPUs, then memory and disk in MiB
}

fn main() -> std::process::ExitCode {
    mesos_framework::main::<Queue>()
}
