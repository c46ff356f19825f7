//! Runs generated stories, and leaves out the steps that a failure does not need.

use std::{
    cell::RefCell,
    fmt::Debug,
    panic::{AssertUnwindSafe, catch_unwind, set_hook, take_hook},
};

use super::{Seeds, Sim, seeds, simulate};
use crate::Random;

/// The seeds are fixed, so that a rare find blocks no unrelated change. `tests/chaos/run` draws `fresh` others.
pub fn story_seeds(fixed: impl IntoIterator<Item = u64>, fresh: u64) -> Seeds {
    let is_exploring = ["MESOS_TEST_FULL", "MESOS_SEED"].iter().any(|name| std::env::var_os(name).is_some());
    let chosen = if is_exploring { seeds(fresh) } else { Seeds::of(fixed) };
    chosen.once()
}

/// Each seed generates a setting and steps, which `tell` runs and judges.
///
/// # Panics
/// With the shortest failing story that it finds. The first sentence of a failure must name no ids, because shrinking compares
/// it. Like the simulator, it does not shrink if `MESOS_FAULTS` is set.
pub fn explore<Setting: Clone + Debug, Step: Clone + Debug>(
    seeds: Seeds,
    generate: impl Fn(&Random) -> (Setting, Vec<Step>),
    tell: impl AsyncFn(&Sim, Setting, &[Step]),
) {
    for seed in seeds.each() {
        let generated = RefCell::new(None);
        let outcome = failure_of(seed.clone(), async |sim| {
            let (setting, steps) = generate(&sim.random());
            generated.replace(Some((setting.clone(), steps.clone())));
            tell(&sim, setting, &steps).await;
        });
        let Some((failure, (setting, steps))) = outcome.zip(generated.take()) else { continue };
        let (steps, failure) = shrink(steps, failure, |fewer| {
            failure_of(seed.clone().must_fail(), async |sim| {
                // The first run drew its steps from the seed too.
                generate(&sim.random());
                tell(&sim, setting.clone(), fewer).await;
            })
        });
        panic!("{failure}\nThe setting is {setting:?}, and the steps are {steps:?}");
    }
}

/// The message of a simulation that fails.
fn failure_of(seed: Seeds, body: impl AsyncFn(Sim)) -> Option<String> {
    let panic = catch_unwind(AssertUnwindSafe(|| simulate(seed, body))).err()?;
    Some(panic.downcast_ref::<String>().cloned().unwrap_or_else(|| "a panic without a message".to_owned()))
}

fn first_sentence(failure: &str) -> &str {
    failure.split([';', '\n']).next().unwrap_or_default()
}

fn shrink<Step: Clone>(
    mut steps: Vec<Step>,
    mut failure: String,
    run: impl Fn(&[Step]) -> Option<String>,
) -> (Vec<Step>, String) {
    let mut length = if std::env::var_os("MESOS_FAULTS").is_some() { 0 } else { steps.len() / 2 };
    // Each attempt that fails would print its whole story.
    let hook = take_hook();
    set_hook(Box::new(|_| {}));
    while length > 0 {
        let mut end = steps.len();
        while end >= length {
            let fewer = [&steps[..end - length], &steps[end..]].concat();
            if let Some(shorter) = run(&fewer).filter(|other| first_sentence(other) == first_sentence(&failure)) {
                steps = fewer;
                failure = shorter;
            }
            end -= length;
        }
        length /= 2;
    }
    set_hook(hook);
    (steps, failure)
}
