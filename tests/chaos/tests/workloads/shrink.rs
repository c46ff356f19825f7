//! Leaves out the steps that a failure does not need.

use std::panic::{AssertUnwindSafe, catch_unwind, set_hook, take_hook};

use libprocess::testing::{Seeds, Sim, simulate};

use super::{
    steps::{self, Shape, Step},
    tell,
};

/// The message of a simulation that fails.
pub(super) fn failure_of(seed: Seeds, body: impl AsyncFn(Sim)) -> Option<String> {
    let panic = catch_unwind(AssertUnwindSafe(|| simulate(seed, body))).err()?;
    Some(panic.downcast_ref::<String>().cloned().unwrap_or_else(|| "a panic without a message".to_owned()))
}

fn first_sentence(failure: &str) -> &str {
    failure.split([';', '\n']).next().unwrap_or_default()
}

/// Fails with the shortest story that it finds. Like the simulator, it does not shrink if `MESOS_FAULTS` is set.
pub(super) fn report(seed: &Seeds, shape: Shape, mut steps: Vec<Step>, mut failure: String) -> ! {
    let mut length = if std::env::var_os("MESOS_FAULTS").is_some() { 0 } else { steps.len() / 2 };
    // Each attempt that fails would print its whole story.
    let hook = take_hook();
    set_hook(Box::new(|_| {}));
    while length > 0 {
        let mut end = steps.len();
        while end >= length {
            let fewer = [&steps[..end - length], &steps[end..]].concat();
            let outcome = failure_of(seed.clone().must_fail(), async |sim| {
                // The first run drew its steps from the seed too.
                steps::generate(&sim.random());
                tell(&sim, shape, &fewer).await;
            });
            if let Some(shorter) = outcome.filter(|other| first_sentence(other) == first_sentence(&failure)) {
                steps = fewer;
                failure = shorter;
            }
            end -= length;
        }
        length /= 2;
    }
    set_hook(hook);
    panic!("{failure}\nThe steps are {steps:?}");
}
