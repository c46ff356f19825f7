//! Generated stories about a program with two keyed types, under faults, updates, scaling and restores.
//!
//! A seed chooses the [`steps`]. Their calls carry [`script`]s, which an [`actor`] interprets. Once all has drained, a [`model`] of
//! the manual judges what the keys have stored. Keep the steps of a failure in [`stories`].

mod actor;
mod client;
mod dropped_types;
mod items;
mod linearizability;
mod model;
mod operator;
mod script;
mod steps;
mod stories;

use std::{cell::RefCell, sync::Arc};

use libprocess::{
    conditions::Kind,
    testing::stories::{explore, story_seeds},
};
use parking_lot::Mutex;

use self::{
    actor::{Environment, Interpreter, Outside},
    client::Client,
    dropped_types::DroppedType,
    items::{Streaming, stream_config},
    operator::Backup,
    steps::{Shape, Step},
};
use super::*;
use crate::{Keyed, config::Limits, state::mail::Count};

const TYPES: [&str; 2] = ["account", "loan"];
const RENAMED_TYPES: [&str; 2] = ["account", "credit"];
/// Of a mailbox, and so of a stash.
const MIN_CAPACITY: usize = 16;
const CHECK_INTERVAL: Duration = millis(250);
const JOB_TIME: Duration = secs(60);
const MAX_SIMULATION_STEPS: u64 = 200_000_000;

thread_local! {
    static OUTSIDE: RefCell<Arc<Mutex<Outside>>> = RefCell::default();
}

pub(super) async fn start_types(node: &Node, config: &Config) -> Result<(), Exit> {
    let outside = OUTSIDE.with_borrow(Arc::clone);
    let lacks_stored_as = outside.lock().lacks_stored_as;
    let type_names = if lacks_stored_as || outside.lock().is_renamed { RENAMED_TYPES } else { TYPES };
    let has_streams = outside.lock().streaming != Streaming::Never;
    let config_of =
        |name: &str| if has_streams { config.clone().stream(stream_config(&outside, node, name)) } else { config.clone() };
    for (name, stored_name) in type_names.into_iter().zip(TYPES) {
        let mut config = config_of(stored_name);
        if name != stored_name && !lacks_stored_as {
            config = config.stored_as(stored_name);
        }
        Keyed::<Interpreter>::start_with(node, name, Environment { outside: outside.clone(), type_names }, config).await?;
    }
    let third_type = outside.lock().third_type.clone();
    if let Some(name) = third_type {
        let mut config = config_of(&name);
        for earlier in &outside.lock().earlier_third_types {
            config = config.unrelated_to(earlier);
        }
        Keyed::<Interpreter>::start_with(node, &name, Environment { outside, type_names }, config).await?;
    }
    Ok(())
}

struct Story {
    program: Program,
    client: Client,
    backup: Option<Backup>,
    dropped_types: Vec<DroppedType>,
    /// The steps so far.
    log: Vec<String>,
}

impl Story {
    async fn begin(sim: &Sim, shape: Shape) -> Story {
        sim.expect_panics(actor::PANIC);
        let outside = Arc::<Mutex<Outside>>::default();
        outside.lock().queueing = shape.queueing;
        outside.lock().streaming = shape.streaming;
        OUTSIDE.set(outside.clone());
        super::QUEUEING_DELAY.set(if shape.is_short_of_cpu { millis(1) } else { Duration::ZERO });
        let limits = Limits {
            outbox: Count { rows: shape.outbox, ..Limits::DEFAULT.outbox },
            inbox: Count { rows: 2 * shape.outbox, ..Limits::DEFAULT.inbox },
            job_time: JOB_TIME,
            ..Limits::DEFAULT
        };
        let config = Config { limits, ..Config::new() }
            .partitions(shape.partitions)
            .idle_after(shape.idle_after)
            .max_active(shape.max_active)
            .capacity(shape.capacity);
        let mut program = Program::new(sim, shape.instances, config);
        program.release.set(Release::Scripted);
        program.memory_bytes = Some(shape.memory_mebibytes << 20);
        program.max_state_bytes = shape.max_state_bytes;
        program.start_all().await;
        program.until_on_disk().await;
        let client = Client::start(sim, outside, shape.memory_mebibytes << 20).await;
        Story { program, client, backup: None, dropped_types: Vec::new(), log: vec![format!("{shape:?}")] }
    }

    fn now(&self) -> Duration {
        self.program.sim.clock().now()
    }

    fn fail(&self, problem: &str) -> ! {
        panic!("{problem}\nafter {:?} of this story:\n{}", self.now(), self.log.join("\n"))
    }

    fn check_violations(&self) {
        let violation = self.client.outside.lock().violations.first().cloned();
        if let Some(violation) = violation {
            self.fail(&violation);
        }
    }

    async fn apply(&mut self, step: &Step) {
        self.log.push(format!("{:>7} ms {step:?}", self.now().as_millis()));
        match step {
            Step::Call(calls) => self.client.call(calls),
            Step::Wait(time) => self.program.wait(*time).await,
            Step::Follow(target, pause) => self.client.follow(*target, *pause),
            Step::BackUp => self.back_up().await,
            Step::Erase(None) => self.erase(None).await,
            Step::Import(target) => self.import(*target).await,
            change => {
                self.client.begin_disturbance();
                self.disturb(change).await;
                self.program.ready().await;
                self.client.end_disturbance();
            }
        }
        self.check_violations();
    }

    async fn finish(&mut self) {
        while self.client.has_open_calls() {
            self.program.wait(CHECK_INTERVAL).await;
        }
        self.drain().await;
        self.check_violations();
        let stored = self.client.read_all().await.unwrap_or_else(|problem| self.fail(&problem));
        let verdict = self.client.model.lock().check(&stored, &self.client.outside.lock());
        if let Err(problem) = verdict {
            self.fail(&problem);
        }
        if let Err(problem) = self.check_streams(&stored).await {
            self.fail(&problem);
        }
        self.check_violations();
    }
}

async fn tell(sim: &Sim, shape: Shape, steps: &[Step]) {
    if std::env::var_os("RUST_LOG").is_some() {
        libprocess::logging::init();
    }
    let mut story = Story::begin(sim, shape).await;
    for step in steps {
        story.apply(step).await;
    }
    story.finish().await;
}

#[test]
fn generated_programs() {
    explore(story_seeds(1001..=1011, 50).max_steps(MAX_SIMULATION_STEPS), steps::generate, tell);
}
