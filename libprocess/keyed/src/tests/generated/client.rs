//! Makes a story's calls, and tells the model their outcomes. A probe checks that an uninvolved key keeps answering.

use std::{collections::BTreeMap, sync::Arc, time::Duration};

use futures_util::{StreamExt, stream};
use libprocess::{prelude::*, testing::Sim, time::mins};
use parking_lot::Mutex;

use super::{
    TYPES,
    actor::{Message, Outside},
    linearizability::{Read, View},
    model::{Model, Outcome, Stored},
    script::{Ending, Job, Script, Spread, Target},
    steps::Calls,
};
use crate::{CallError, Keys, tests::program::addresses};

/// The longest that other keys may delay one that has no data.
const MAX_DELAY: Duration = secs(3);
/// Calls may still fail for this long after all instances are ready again.
const AFTERMATH: Duration = secs(3);
/// Keys with background work may keep others from waking for this long.
const MAX_BUSY_TIME: Duration = mins(2);
/// Of a call with an idempotency key.
const ATTEMPTS: u32 = 3;
const CALLS_PER_READ: u64 = 4;

#[derive(Clone)]
pub(super) struct Client {
    pub(super) node: Node,
    pub(super) types: [Keys<Message>; 2],
    pub(super) outside: Arc<Mutex<Outside>>,
    pub(super) model: Arc<Mutex<Model>>,
    progress: Arc<Mutex<Progress>>,
    memory_bytes: u64,
}

#[derive(Default)]
struct Progress {
    next_id: u64,
    open_calls: usize,
    disturbed_until: Duration,
}

impl Client {
    pub(super) async fn start(sim: &Sim, outside: Arc<Mutex<Outside>>, memory_bytes: u64) -> Client {
        let node = sim.test_node().clone();
        let connect = async |name| Keys::connect(&node, name, addresses()).await.unwrap();
        let types = [connect(TYPES[0]).await, connect(TYPES[1]).await];
        let client = Client { node, types, outside, model: Arc::default(), progress: Arc::default(), memory_bytes };
        client.node.spawn_future(client.clone().probe());
        client
    }

    fn now(&self) -> Duration {
        self.node.clock().now()
    }

    pub(super) fn begin_disturbance(&self) {
        self.progress.lock().disturbed_until = Duration::MAX;
    }

    pub(super) fn end_disturbance(&self) {
        self.progress.lock().disturbed_until = self.now() + AFTERMATH;
    }

    fn is_undisturbed_since(&self, time: Duration) -> bool {
        self.progress.lock().disturbed_until <= time
    }

    pub(super) fn has_open_calls(&self) -> bool {
        self.progress.lock().open_calls > 0
    }

    fn report(&self, violation: String) {
        self.outside.lock().violations.push(violation);
    }

    async fn probe(self) {
        for number in 0..u64::MAX {
            let began = self.now();
            let result = self.types[0].pid(format!("probe {number}")).ask(Message::Ping, MAX_DELAY).await;
            if let Err(cause) = result
                && self.is_undisturbed_since(began)
            {
                self.report(format!("an uninvolved key does not answer; since {began:?}: {cause}"));
            }
            self.node.sleep(secs(1)).await;
        }
    }

    pub(super) fn new_job(&self, script: Script) -> Job {
        let mut progress = self.progress.lock();
        let job = Job::new(progress.next_id, script);
        progress.next_id += job.script.size();
        job
    }

    pub(super) fn call(&self, calls: &Calls) {
        for number in 0..calls.count {
            let to = if calls.spread == Spread::ManyKeys { calls.to.offset(number) } else { calls.to };
            let job = self.new_job(calls.script.clone());
            let is_watched = job.id.is_multiple_of(CALLS_PER_READ);
            self.progress.lock().open_calls += 1;
            self.node.spawn_future(self.clone().run(to, job, calls.has_idempotency_key, calls.timeout));
            if is_watched {
                self.progress.lock().open_calls += 1;
                self.node.spawn_future(self.clone().watch(to, calls.timeout));
            }
        }
    }

    /// Reads a key while a call changes it.
    async fn watch(self, target: Target, timeout: Duration) {
        let began = Some(self.now());
        if let Ok(ids) = self.types[target.kind].pid(target.name()).ask(Message::List, timeout).await {
            self.outside.lock().reads.push(Read { target, view: View::of(&ids), began, ended: self.now() });
        }
        self.progress.lock().open_calls -= 1;
    }

    async fn run(self, to: Target, job: Job, has_idempotency_key: bool, timeout: Duration) {
        let began = self.now();
        let position = self.model.lock().add_call(to, job.clone(), began);
        self.outside.lock().replies.insert(job.id, (to, 0));
        let keys = &self.types[to.kind];
        let request = |reply| Message::Run(job.clone(), Some(reply));
        let mut outcome = Outcome::NotHandled;
        for _ in 0..if has_idempotency_key { ATTEMPTS } else { 1 } {
            let result = match has_idempotency_key {
                true => keys.call(to.name(), &job.id.to_string(), request, timeout).await,
                false => keys.pid(to.name()).ask(request, timeout).await.map_err(CallError::Failed),
            };
            match result {
                Ok(reply) if reply.len() != job.script.reply_size() => self.report(format!("a reply is wrong; for {job:?}")),
                Ok(_) | Err(CallError::ReplyLost) => {
                    outcome = Outcome::Acknowledged(self.now());
                    break;
                }
                Err(CallError::Failed(AskError::Full | AskError::NoSuchActor)) => {}
                Err(CallError::Failed(AskError::ConnectionLost)) if self.is_undisturbed_since(began) => {
                    self.report(format!("a leader was lost without a fault; during {job:?}"));
                }
                Err(CallError::Failed(AskError::HandlerFailed))
                    if !has_idempotency_key && self.outside.lock().pushed_back.contains(&job.id) =>
                {
                    self.report(format!("a call was pushed back, but its error says that it failed; {job:?}"));
                }
                Err(CallError::Failed(_)) => outcome = Outcome::Unknown,
                Err(error) => self.report(format!("a call is refused; {job:?}: {error}")),
            }
        }
        self.check_replies(job.id, began);
        let had_reply = matches!(outcome, Outcome::Acknowledged(_));
        if has_idempotency_key && had_reply && matches!(job.script.ending, Ending::LateWrite(_)) {
            self.node.sleep(secs(1)).await;
            let repeated = keys.call(to.name(), &job.id.to_string(), request, timeout).await;
            if repeated == Err(CallError::ReplyLost) && self.is_undisturbed_since(began) {
                self.report(format!("a reply is lost without a fault; for {job:?}"));
            }
        }
        self.model.lock().calls[position].outcome = outcome;
        self.progress.lock().open_calls -= 1;
    }

    /// The instances hold each reply until its caller has it. One reply of each key counts as a part of its actor.
    fn check_replies(&self, ended: u64, began: Duration) {
        let mut outside = self.outside.lock();
        if outside.replies.remove(&ended).is_none_or(|(_, size)| size == 0) {
            return;
        }
        let last_of_keys = BTreeMap::from_iter(outside.replies.values().copied().filter(|(_, size)| *size > 0));
        let held = outside.replies.values().map(|(_, size)| size).sum::<usize>() - last_of_keys.values().sum::<usize>();
        if held as u64 > self.memory_bytes && self.is_undisturbed_since(began) {
            outside.violations.push(format!("replies take more than an instance's memory; {held} bytes"));
        }
    }

    pub(super) async fn read_all(&self) -> Result<Stored, String> {
        let read = async |target: Target| {
            let key = self.types[target.kind].pid(target.name());
            let deadline = self.now() + MAX_BUSY_TIME;
            let mut ids = key.ask(Message::List, secs(30)).await;
            while ids == Err(AskError::Full) && self.now() < deadline {
                self.node.sleep(secs(1)).await;
                ids = key.ask(Message::List, secs(30)).await;
            }
            ids.map(|ids| (target, ids)).map_err(|cause| format!("a key cannot be read; {target:?}: {cause}"))
        };
        let targets = self.model.lock().targets.clone();
        let results: Vec<_> = stream::iter(targets).map(read).buffer_unordered(16).collect().await;
        results.into_iter().collect()
    }
}
