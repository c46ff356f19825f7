//! Runs each distinct line of `jobs.txt` as a shell command, and remembers the results in the masters' replicated state.
//!
//! Start it twice: `work_queue --master a,b,c`. One instance works and the other waits for the lease. If the first one dies,
//! the second takes over its framework id and its running tasks.
use std::{
    collections::{BTreeMap, VecDeque},
    process::ExitCode,
};

use mesos_driver::{
    prelude::*,
    state::{Lease, Store},
};

/// The store holds `framework_id`, and for each job `job/<command>`: `waiting`, `running <task id>` or `done <state>`.
pub(crate) struct Queue {
    lease: Lease,
    driver: Driver,
    waiting: VecDeque<String>,
    running: BTreeMap<TaskId, String>,
}

#[derive(Debug)]
pub(crate) enum Message {
    Event(Event),
    LeaseLost,
}

impl From<Event> for Message {
    fn from(event: Event) -> Message {
        Message::Event(event)
    }
}

impl Actor for Queue {
    type Args = String;
    type Message = Message;

    async fn start(jobs: String, ctx: &mut Context<Self>) -> Result<Self, Exit> {
        let store = Store::joined(&ctx.node(), "work-queue").await?;
        println!("waiting for the lease");
        let lease = store.acquire(&ctx.node().address().to_string(), secs(10)).await?;
        ctx.pipe(lease.lost(), |()| Message::LeaseLost);

        // Read only now: the previous holder can no longer write.
        for key in jobs.lines().filter(|job| !job.trim().is_empty()).map(|job| format!("job/{job}")) {
            if store.get(&key).await?.is_none() {
                lease.store().put(key, "waiting").await?;
            }
        }
        let (mut waiting, mut running) = (VecDeque::new(), BTreeMap::new());
        for entry in store.list("job/").await? {
            let job = entry.key["job/".len()..].to_owned();
            match str::from_utf8(&entry.value)?.split_once(' ') {
                None => waiting.push_back(job),
                Some(("running", task)) => drop(running.insert(TaskId::new(task)?, job)),
                Some(_) => {}
            }
        }
        let mut info = FrameworkInfo::named("work-queue").failover_timeout(mins(7 * 24 * 60));
        info.checkpoint = true;
        if let Some(entry) = store.get("framework_id").await? {
            info = info.id(FrameworkId::new(str::from_utf8(&entry.value)?)?);
        }
        Ok(Queue { lease, driver: Driver::subscribe(info, ctx).await?, waiting, running })
    }

    async fn handle(&mut self, message: Message, ctx: &mut Context<Self>) -> Result<(), Exit> {
        match message {
            // A failure leaves the tasks running for the next holder.
            Message::LeaseLost => return Err(Exit::failed("lost the lease")),
            Message::Event(Event::Subscribed { framework_id, .. }) => {
                self.lease.store().put("framework_id", framework_id.as_str()).await?;
                println!("leading as {framework_id}");
                // A task that was recorded but never launched is reported as lost.
                self.driver.reconcile(self.running.keys().map(|task| (task.clone(), None)));
            }
            Message::Event(Event::Offers(offers)) => {
                for offer in offers {
                    self.on_offer(offer).await?;
                }
            }
            Message::Event(Event::Update(update)) if update.state.is_terminal() => self.on_task_ended(&update).await?,
            Message::Event(_) => {}
        }
        if self.waiting.is_empty() && self.running.is_empty() {
            // A normal exit removes the framework, so its id cannot be used again.
            self.lease.store().delete("framework_id").await?;
            ctx.exit(Exit::Normal);
        }
        Ok(())
    }
}

impl Queue {
    async fn on_offer(&mut self, offer: Offer) -> Result<(), Exit> {
        let mut offered = offer.resources.clone();
        offered.unallocate();
        if let Some(resources) = offered.find(&Resources::none().cpus(1).mem(MiB(32)))
            && let Some(job) = self.waiting.pop_front()
        {
            // Record the task before launching it, so that no task runs unknown to the next holder.
            let id = self.driver.new_task_id();
            self.record(&job, &format!("running {id}")).await?;
            let task = TaskInfo::command(&job).id(id.clone()).resources(resources);
            self.driver.launch_filtered(offer, [task], Filters::none());
            self.running.insert(id, job);
        } else {
            self.driver.decline(offer, Filters::default());
        }
        Ok(())
    }

    /// The driver acknowledges the update after `handle` returns `Ok`, and so after the result is committed.
    async fn on_task_ended(&mut self, update: &Update) -> Result<(), Exit> {
        let Some(job) = self.running.remove(&update.task_id) else { return Ok(()) };
        if update.state == TaskState::Lost {
            self.record(&job, "waiting").await?;
            self.waiting.push_back(job);
        } else {
            self.record(&job, &format!("done {}", update.state)).await?;
        }
        self.driver.revive([]);
        Ok(())
    }

    async fn record(&self, job: &str, state: &str) -> Result<(), Exit> {
        self.lease.store().put(format!("job/{job}"), state).await?;
        println!("{state}: {job}");
        Ok(())
    }
}

fn main() -> Result<ExitCode, String> {
    let jobs = std::fs::read_to_string("jobs.txt").map_err(|error| format!("cannot read jobs.txt: {error}"))?;
    Ok(mesos_driver::main::<Queue>(jobs))
}
