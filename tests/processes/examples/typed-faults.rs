//! A framework whose typed tasks do what the simulator cannot: they block their threads, and abort their process.

use std::{path::PathBuf, process::ExitCode};

use libprocess::prelude::*;
use mesos_framework::{prelude::*, table::Budget};

#[derive(Serialize, Deserialize, Wire)]
#[wire(name = "faults.job", version = 1)]
enum Job {
    /// Blocks its thread until this file exists.
    Block(PathBuf),
    Abort,
}

#[derive(Serialize, Deserialize, Wire)]
#[wire(name = "faults.process", version = 1)]
struct Process(u32);

struct Worker;

impl TypedTask for Worker {
    const NAME: &str = "worker";
    const RETRIES: u32 = 0;
    const KILL_GRACE: std::time::Duration = secs(1);
    type Input = Job;
    type Output = Process;
    type Progress = Never;

    fn demand(_job: &Job) -> Demand {
        Demand::new(Needs::new(0.1, 16.0, 0.0))
    }
}

impl Actor for Worker {
    type Args = Assignment<Self>;
    type Message = Never;

    async fn start(task: Assignment<Self>, ctx: &mut Context<Self>) -> Result<Self, Exit> {
        let Job::Block(path) = task.input() else { std::process::abort() };
        tracing::warn!("blocking on purpose");
        while !path.exists() {
            #[allow(clippy::disallowed_methods, reason = "blocking is what is tested")]
            std::thread::sleep(millis(20));
        }
        task.finish(&Process(std::process::id()), ctx)?;
        Ok(Worker)
    }

    async fn handle(&mut self, message: Never, _ctx: &mut Context<Self>) -> Result<(), Exit> {
        match message {}
    }
}

struct Faults {
    results: Table<Result<Process, String>>,
}

impl Framework for Faults {
    type Config = ();
    const DESCRIPTOR: Descriptor = Descriptor::new("faults", "", 7100).routes(&[("/jobs", "The jobs.")]);

    fn load(_config: &(), stored: &Snapshot, _step: &mut Step) -> Result<Faults, LoadError> {
        Ok(Faults { results: Table::load(stored, "result/")? })
    }

    fn task_types() -> TaskTypes<Self> {
        TaskTypes::new().with::<Worker>(|faults, name, result, step| {
            faults.results.insert(name, result.map_err(|error| error.to_string()), step).expect("the row is small");
        })
    }

    fn on_request(&mut self, call: &Call<'_>, step: &mut Step) -> Result<Response, ApiError> {
        match (call.method, call.path) {
            ("GET", ["jobs"]) => {}
            ("POST", ["jobs", "damaged"]) => step.put("result/damaged", &u128::MAX, Budget::NewWork)?,
            ("POST", ["jobs", name]) => step.spawn_task::<Worker>(name, &call.json()?)?,
            _ => return Err(call.no_route()),
        }
        Ok(Response::json(self.results.rows()))
    }
}

fn main() -> ExitCode {
    mesos_framework::main::<Faults>()
}
