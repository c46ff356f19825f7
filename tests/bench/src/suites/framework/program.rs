//! The measured framework. This program is its scheduler, and so also its executor.

use std::{env, process::ExitCode};

use libprocess::prelude::*;
use mesos_framework::{Handle, Host, Origin, prelude::*};

pub(super) const NAME: &str = "echoes";
/// Makes this program the scheduler.
pub(super) const VARIABLE: &str = "MESOS_BENCH_FRAMEWORK";

pub(crate) fn run_if_started() -> Option<ExitCode> {
    let is_executor = env::args_os().nth(1).is_some_and(|word| word == "run-typed-tasks");
    (is_executor || env::var_os(VARIABLE).is_some()).then(mesos_framework::main::<Echoes>)
}

/// Runs tasks for the numbers from 1, and replies with the sum of their results once the last one is committed.
#[derive(Debug, Serialize, Deserialize, Wire)]
#[wire(name = "bench.run", version = 1)]
pub(super) struct Run {
    pub(super) tasks: u64,
    pub(super) reply: Reply<Result<u64, String>>,
}

#[derive(Serialize, Deserialize, Wire)]
#[wire(name = "bench.number", version = 1)]
struct Number(u64);

struct Echo;

impl TypedTask for Echo {
    const NAME: &str = "echo";
    type Input = Number;
    type Output = Number;
    type Progress = Never;

    fn demand(_number: &Number) -> Demand {
        Demand::new(Needs::new(0.1, 1.0, 0.0))
    }
}

impl Actor for Echo {
    type Args = Assignment<Self>;
    type Message = Never;

    async fn start(task: Assignment<Self>, ctx: &mut Context<Self>) -> Result<Self, Exit> {
        task.finish(task.input(), ctx)?;
        Ok(Echo)
    }

    async fn handle(&mut self, message: Never, _ctx: &mut Context<Self>) -> Result<(), Exit> {
        match message {}
    }
}

struct Echoes {
    results: Table<u64>,
    spawned: u64,
    /// With the number of tasks that are left.
    run: Option<Run>,
    sum: u64,
}

impl Framework for Echoes {
    type Config = ();
    const DESCRIPTOR: Descriptor = Descriptor::new(NAME, "Runs empty tasks", 0);

    fn load(_config: &(), stored: &Snapshot, _step: &mut Step) -> Result<Echoes, LoadError> {
        Ok(Echoes { results: Table::load(stored, "result/")?, spawned: 0, run: None, sum: 0 })
    }

    fn task_types() -> TaskTypes<Self> {
        TaskTypes::new().with::<Echo>(Echoes::on_result)
    }

    async fn start_actors(&mut self, ctx: &mut Context<Host<Self>>) -> Result<(), Exit> {
        Handle::serve(ctx, Echoes::on_run);
        Ok(())
    }
}

impl Echoes {
    fn on_run(&mut self, _origin: &Origin, run: Run, step: &mut Step) {
        for number in 1..=run.tasks {
            self.spawned += 1;
            if let Err(error) = step.spawn_task::<Echo>(&self.spawned.to_string(), &Number(number)) {
                return run.reply.send(Err(error.to_string()));
            }
            step.end_transaction();
        }
        self.run = Some(run);
        self.sum = 0;
    }

    fn on_result(&mut self, name: &str, result: Result<Number, TaskError>, step: &mut Step) {
        let Some(mut run) = self.run.take() else { return };
        let number = match result {
            Ok(Number(number)) => number,
            Err(error) => return run.reply.send(Err(error.to_string())),
        };
        if let Err(error) = self.results.insert(name, number, step) {
            return run.reply.send(Err(error.to_string()));
        }
        self.sum += number;
        run.tasks -= 1;
        if run.tasks > 0 {
            self.run = Some(run);
            return;
        }
        let sum = self.sum;
        step.after_commit(move || run.reply.send(Ok(sum)));
    }
}
