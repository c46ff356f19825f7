//! Runs five tasks that say hello, then ends.
use mesos_driver::prelude::*;

pub(crate) struct Hello {
    driver: Driver,
    left: u32,
    unfinished: u32,
}

impl Actor for Hello {
    type Args = u32;
    type Message = Event;

    async fn start(n: u32, ctx: &mut Context<Self>) -> Result<Self, Exit> {
        Ok(Hello { driver: Driver::subscribe(FrameworkInfo::named("hello"), ctx).await?, left: n, unfinished: n })
    }

    async fn handle(&mut self, event: Event, ctx: &mut Context<Self>) -> Result<(), Exit> {
        if let Event::Offers(offers) = event {
            for offer in offers {
                if self.left == 0 {
                    self.driver.decline(offer, Filters::forever());
                } else {
                    self.driver.launch(offer, [TaskInfo::command("echo hello from $(hostname)").cpus(0.1).mem(MiB(32))]);
                    self.left -= 1;
                }
            }
        } else if matches!(event, Event::Update(update) if update.state.is_terminal()) {
            self.unfinished -= 1;
        }
        if self.unfinished == 0 {
            ctx.exit(Exit::Normal);
        }
        Ok(())
    }
}

fn main() -> std::process::ExitCode {
    mesos_driver::main::<Hello>(5)
}
