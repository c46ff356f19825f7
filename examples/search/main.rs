//! A search for the best learning rate, which stops bad trials early.
//!
//! `mesos call search Start total=100` runs trials until there are 100, and `mesos call search Summary` shows the best.

use std::{collections::BTreeMap, process::ExitCode, time::Duration};

use libprocess::prelude::*;
use mesos_framework::{Handle, Host, Origin, prelude::*};

const EPOCHS: u32 = 20;
/// Stands for the time that real training takes.
const EPOCH_TIME: Duration = millis(50);
/// A trial is stopped once its loss is this many times the best of the same epoch.
const STOP_FACTOR: f64 = 100.0;
const MAX_TRIALS: usize = 10_000;

#[derive(Clone, Copy, Debug, Serialize, Deserialize, Wire)]
#[wire(name = "search.parameters", version = 1)]
struct Parameters {
    rate: f64,
}

#[derive(Clone, Copy, Debug, Serialize, Deserialize, Wire)]
#[wire(name = "search.score", version = 1)]
struct Score {
    epochs: u32,
    loss: f64,
}

#[derive(Default, Serialize, Deserialize, Wire)]
#[wire(name = "search.model", version = 1)]
struct Model {
    epochs: u32,
    weight: f64,
}

#[derive(Debug, Serialize, Deserialize, Wire)]
#[wire(name = "search.control", version = 1)]
enum Control {
    Train,
    Stop,
}

/// Fits one weight by gradient descent. It runs on an agent.
struct Trial {
    task: Assignment<Trial>,
    model: Model,
}

impl TypedTask for Trial {
    const NAME: &str = "trial";
    type Input = Parameters;
    type Output = Score;
    type Progress = Score;

    fn demand(_parameters: &Parameters) -> Demand {
        Demand::new(Needs::new(0.1, 16.0, 0.0)) // CPUs, then memory and disk in MiB
    }
}

impl Actor for Trial {
    type Args = Assignment<Self>;
    type Message = Control;

    async fn start(task: Assignment<Self>, ctx: &mut Context<Self>) -> Result<Self, Exit> {
        ctx.every(EPOCH_TIME, "train", || Control::Train);
        Ok(Trial { model: task.last_checkpoint()?.unwrap_or_default(), task })
    }

    async fn handle(&mut self, message: Control, ctx: &mut Context<Self>) -> Result<(), Exit> {
        if matches!(message, Control::Stop) || self.model.epochs == EPOCHS {
            return self.task.finish(&self.score(), ctx);
        }
        self.model.weight -= self.task.input().rate * 2.0 * (self.model.weight - 3.0);
        self.model.epochs += 1;
        if self.model.epochs.is_multiple_of(5) {
            self.task.save_checkpoint(&self.model).await?;
            self.task.report(&self.score()).await?;
        }
        Ok(())
    }
}

impl Trial {
    fn score(&self) -> Score {
        Score { epochs: self.model.epochs, loss: (self.model.weight - 3.0).powi(2) }
    }
}

#[derive(Clone, Debug, Serialize, Deserialize)]
struct Row {
    parameters: Parameters,
    /// `None` until the trial has ended.
    result: Option<Result<Score, String>>,
}

#[derive(Debug, Serialize, Deserialize)]
struct Summary {
    started: usize,
    ended: usize,
    best: Option<Row>,
}

/// What clients ask the scheduler.
#[derive(Debug, Serialize, Deserialize, Wire)]
#[wire(name = "search.request", version = 1)]
enum Request {
    /// Runs trials until there are `total`, so it is safe to repeat.
    Start {
        total: usize,
        reply: Reply<Result<(), String>>,
    },
    Summary(Reply<Summary>),
}

/// The scheduler.
struct Search {
    trials: Table<Row>,
    /// The lowest loss after each number of epochs. A new leader starts without them, and stops fewer trials at first.
    best: BTreeMap<u32, f64>,
}

impl Framework for Search {
    type Config = ();
    const DESCRIPTOR: Descriptor = Descriptor::new("search", "Searches for a learning rate", 7102);

    fn load(_config: &(), stored: &Snapshot, _step: &mut Step) -> Result<Search, LoadError> {
        Ok(Search { trials: Table::load(stored, "trial/")?, best: BTreeMap::new() })
    }

    fn task_types() -> TaskTypes<Self> {
        TaskTypes::new().with::<Trial>(Search::on_result).with_progress::<Trial>(Search::on_progress)
    }

    async fn start_actors(&mut self, ctx: &mut Context<Host<Self>>) -> Result<(), Exit> {
        Handle::serve_with_json(ctx, Search::on_call)?;
        Ok(())
    }
}

impl Search {
    fn on_call(&mut self, _origin: &Origin, request: Request, step: &mut Step) {
        match request {
            Request::Start { total, reply } => {
                let result = self.add_trials(total, step).map_err(|error| error.to_string());
                step.after_commit(move || reply.send(result));
            }
            Request::Summary(reply) => {
                let summary = self.summary();
                step.after_commit(move || reply.send(summary));
            }
        }
    }

    fn summary(&self) -> Summary {
        let rows = self.trials.rows();
        let loss = |row: &Row| match &row.result {
            Some(Ok(score)) => score.loss,
            _ => f64::INFINITY,
        };
        let ended = || rows.values().filter(|row| row.result.is_some());
        let best = ended().min_by(|one, other| loss(one).total_cmp(&loss(other)));
        Summary { started: rows.len(), ended: ended().count(), best: best.cloned() }
    }

    fn add_trials(&mut self, total: usize, step: &mut Step) -> Result<(), ApiError> {
        if total > MAX_TRIALS {
            return Err(ApiError::bad_request(format!("a search has at most {MAX_TRIALS} trials")));
        }
        for number in self.trials.rows().len()..total {
            let name = number.to_string();
            // The golden ratio spreads any number of rates evenly.
            let parameters = Parameters { rate: (number as f64 * 0.618_034).fract() };
            step.spawn_task::<Trial>(&name, &parameters)?;
            self.trials.insert(&name, Row { parameters, result: None }, step)?;
            // All trials together may not fit one commit, but each is committed whole.
            step.end_transaction();
        }
        Ok(())
    }

    fn on_progress(&mut self, name: &str, score: Score, step: &mut Step) {
        let best = self.best.entry(score.epochs).or_insert(score.loss);
        *best = best.min(score.loss);
        if score.loss > *best * STOP_FACTOR
            && let Err(error) = step.tell_task::<Trial>(name, &Control::Stop)
        {
            tracing::warn!(name, %error, "cannot stop a trial");
        }
    }

    fn on_result(&mut self, name: &str, result: Result<Score, TaskError>, step: &mut Step) {
        let result = result.map_err(|error| error.to_string());
        // A table refuses a loss that is NaN.
        if let Err(refusal) = self.trials.update(step, name, |row| row.result = Some(result))
            && let Err(error) = self.trials.update(step, name, |row| row.result = Some(Err(refusal.to_string())))
        {
            tracing::error!(name, %error, "cannot store the end of a trial");
        }
    }
}

fn main() -> ExitCode {
    mesos_framework::main::<Search>()
}

#[cfg(test)]
mod tests;
