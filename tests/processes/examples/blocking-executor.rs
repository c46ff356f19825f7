//! A hand-written executor. A task with the data `block` blocks its thread for ever, and any other returns its data's length.

use mesos_executors::prelude::*;

#[derive(serde::Serialize, serde::Deserialize, libprocess::Wire)]
#[wire(name = "test.length", version = 1)]
struct Length(usize);

struct Executor(Driver);

impl Actor for Executor {
    type Args = Driver;
    type Message = Event;

    async fn start(driver: Driver, _: &mut Context<Self>) -> Result<Self, Exit> {
        Ok(Executor(driver))
    }

    async fn handle(&mut self, event: Event, _: &mut Context<Self>) -> Result<(), Exit> {
        let Event::Launch(task) = event else { return Ok(()) };
        let data = task.data.as_deref().unwrap_or_default();
        if data != b"block" {
            return self.0.finish_with(&task.task_id, &Length(data.len())).await;
        }
        self.0.report(&task.task_id, TaskState::Running).await?;
        loop {
            std::thread::park();
        }
    }
}

fn main() -> std::process::ExitCode {
    mesos_executors::driver::main::<Executor>()
}
