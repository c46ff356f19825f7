//! The stories that run on real processes. `tests/systems/workloads` runs them side by side.

use std::{cell::RefCell, time::Duration};

use futures_util::FutureExt;
use libprocess::{
    testing::{Seeds, seeds, simulate},
    time::mins,
};
use mesos_conformance::docker;

use super::{SPEED_UP, files::SECRET_VARIABLE};
use crate::workloads::{
    Story,
    steps::{
        self, Absence, Agents,
        Quality::Good,
        Service::{Db, Web},
        Shape,
        Step::{self, *},
    },
    worlds::Platform,
};

/// After this time, a generated story skips to its end.
const GENERATED_STORY_TIME: Duration = mins(5);

/// Real processes block, so a story on them never has to wait for a wake-up.
fn run<T>(work: impl Future<Output = T>) -> T {
    work.now_or_never().expect("only the simulator suspends a story")
}

fn apply(story: &mut Story, step: Step) {
    let earlier_lines = story.log.len();
    match step {
        Wait(seconds) => run(story.apply(Wait(seconds / u64::from(SPEED_UP)))),
        _ => run(story.apply(step)),
    }
    println!("{}", story.log[earlier_lines..].join("\n"));
}

/// Tells the story that the simulator tells for this seed, or for `MESOS_SEED`.
fn tell_generated(seed: u64) {
    if !docker::isolate() {
        return;
    }
    let chosen = if std::env::var_os("MESOS_SEED").is_some() { seeds(1) } else { Seeds::of([seed]) };
    let generated = RefCell::new(None);
    simulate(chosen.once(), async |sim| _ = generated.replace(Some(steps::generate(&sim.random()))));
    let (shape, steps) = generated.take().unwrap();

    let mut story = run(Story::begin(Platform::Processes, shape, &steps));
    for step in steps {
        if story.world.now() < GENERATED_STORY_TIME {
            apply(&mut story, step);
        }
    }
    apply(&mut story, Settle);
}

#[test]
#[ignore = "it takes minutes; run tests/run systems workloads"]
fn first_seed() {
    tell_generated(2);
}

#[test]
#[ignore = "it takes minutes; run tests/run systems workloads"]
fn second_seed() {
    tell_generated(5);
}

#[test]
#[ignore = "it takes minutes; run tests/run systems workloads"]
fn third_seed() {
    tell_generated(26);
}

#[test]
#[ignore = "it takes minutes; run tests/run systems workloads"]
fn hooks_secrets_and_restores() {
    if !docker::isolate() {
        return;
    }
    let shape = Shape { db_instances: 2, db_has_backup_hooks: true, ..Shape::default() };
    let steps = [
        &[Deploy(Web, Good), BackUpData, RestoreData, Settle][..],
        &[PutSecret, Wait(20), RemoveSecretForAWhile, Settle],
        &[BackUpMasters, CrashTask(Db), Settle, RestoreMasters, Settle],
        &[Away(Agents::All, Absence::CutFromMasters), Wait(60), Settle],
        &[Restart(Web), Settle],
    ]
    .concat();
    let mut story = run(Story::begin(Platform::Processes, shape, &steps));
    for step in steps {
        apply(&mut story, step);
    }
    for task in story.running(Web) {
        assert!(task.variables[SECRET_VARIABLE].starts_with("put at"), "{} has the secret's first value", task.id);
    }
}
