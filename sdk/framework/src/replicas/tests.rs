//! Seeded sequences of operators' requests and faults, under every combination of strategies.

mod service;
mod world;

use proptest::prelude::*;

use self::{
    service::Options,
    world::{Event, World},
};

fn options() -> impl Strategy<Value = Options> {
    (any::<[bool; 9]>(), 1..3u32, 1..4u32, 0..2u32).prop_map(|(switches, max_unavailable, batch, canaries)| {
        let [is_stateful, has_volume, surges, switches_together, has_hooks, needs_approval, confirms, in_order, rare] =
            switches;
        Options {
            is_stateful,
            has_volume,
            surges,
            switches_together,
            has_hooks,
            needs_approval,
            confirms,
            starts_in_order: in_order && !rare,
            updates_in_order: in_order && rare && !switches_together,
            max_unavailable,
            batch,
            canaries,
        }
    })
}

fn event() -> impl Strategy<Value = Event> {
    let number = || 0..60usize;
    prop_oneof![
        12 => Just(Event::Progress),
        2 => Just(Event::Offers),
        2 => number().prop_map(Event::Start),
        2 => (1..40u64).prop_map(Event::Wait),
        2 => Just(Event::Deploy),
        1 => Just(Event::RollBack),
        2 => (0..5u32).prop_map(Event::Scale),
        1 => any::<bool>().prop_map(Event::Hold),
        1 => Just(Event::Resume),
        1 => (0..4u32).prop_map(Event::Replace),
        1 => number().prop_map(Event::MakeStale),
        1 => number().prop_map(Event::Drain),
        2 => number().prop_map(Event::Fail),
        1 => number().prop_map(Event::Lose),
        1 => number().prop_map(Event::FailHealthCheck),
        1 => Just(Event::FailOver),
    ]
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(if std::env::var_os("MESOS_TEST_FULL").is_some() { 500 } else { 40 }))]

    /// `World::check` has the invariants, and runs after each callback.
    #[test]
    fn invariants_hold_and_the_group_converges(options in options(), events in prop::collection::vec(event(), 1..60)) {
        let mut world = World::new(options);
        for event in events {
            world.apply(event);
        }
        world.converge();
    }
}
