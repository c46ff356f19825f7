//! An executor that counts the words in each task's data, and echoes its scheduler's messages.
use mesos_executors::prelude::*;

pub(crate) struct Words {
    driver: Driver,
}

impl Actor for Words {
    type Args = Driver;
    type Message = Event;

    async fn start(driver: Driver, _: &mut Context<Self>) -> Result<Self, Exit> {
        Ok(Words { driver })
    }

    async fn handle(&mut self, event: Event, ctx: &mut Context<Self>) -> Result<(), Exit> {
        match event {
            Event::Launch(task) => {
                self.driver.report(&task.task_id, TaskState::Running).await?;
                let words = String::from_utf8_lossy(task.data.as_deref().unwrap_or_default()).split_whitespace().count();
                let finished = TaskStatus::new(task.task_id, TaskState::Finished, Source::Executor);
                self.driver.update(finished.message(format!("{words} words"))).await?;
            }
            Event::Message(data) => self.driver.send_message(data).await?,
            Event::Shutdown => ctx.exit(Exit::Normal),
            _ => {}
        }
        Ok(())
    }
}

fn main() -> std::process::ExitCode {
    mesos_executors::driver::main::<Words>()
}
