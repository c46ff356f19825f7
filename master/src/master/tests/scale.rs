//! Large clusters and overload.

use super::*;

/// A world with registered agents and no allocator run yet.
fn with_agents(count: usize) -> World {
    let mut world = World::new();
    for n in 0..count {
        world.master.on_register(address(n), info(0), "1.11.0".into(), None);
    }
    for effect in world.master.take_effects() {
        if let Effect::Change(change) = effect {
            world.master.on_applied(change, Ok(()));
        }
    }
    world
}

fn address(n: usize) -> Address {
    Address::new(format!("agent-{n}"), ([10, 0, 0, 2], 5051).into())
}

/// Fires the ping timer for this long, and returns each ping's agent by the second in which it was sent.
fn ping_for(master: &mut Master, seconds: u64) -> BTreeMap<u64, Vec<AgentId>> {
    let (end, mut pings) = (master.moment.now + Duration::from_secs(seconds), BTreeMap::<_, Vec<_>>::new());
    master.take_effects();
    loop {
        master.on_timer(Timer::Pings);
        let mut next = end;
        for effect in std::mem::take(&mut master.effects) {
            match effect {
                Effect::ToAgent(id, ToAgent::Ping { .. }) => pings.entry(master.moment.now.as_secs()).or_default().push(id),
                Effect::After(Timer::Pings, delay) => next = next.min(master.moment.now + delay),
                _ => {}
            }
        }
        if master.moment.now == end && next == end {
            return pings;
        }
        master.moment.now = next;
    }
}

#[test]
fn pings_are_spread_over_the_interval() {
    let mut world = with_agents(3000);
    let pings = ping_for(&mut world.master, 16);
    assert_eq!(BTreeSet::from_iter(pings.values().flatten()).len(), 3000);
    let busiest = pings.values().map(Vec::len).max().unwrap();
    assert!(busiest < 500, "{busiest} pings in one second");
}

#[test]
fn largest_clusters_ping_half_as_often_and_give_up_in_time() {
    let mut world = with_agents(crate::master::pings::THINNED_ABOVE + 1);
    let ids: Vec<_> = world.master.state.agents.keys().cloned().collect();
    let (dead, live) = ids.split_first().unwrap();
    world.master.heard_of(dead);
    let mut pings = BTreeMap::<AgentId, usize>::new();
    for round in 1..=6 {
        assert!(world.master.waiting.is_empty(), "round {round}");
        live.iter().for_each(|id| world.master.heard_of(id));
        let pinged = Vec::from_iter(ping_for(&mut world.master, 15).into_values().flatten());
        assert!((8000..8400).contains(&pinged.len()), "round {round} has {} pings", pinged.len());
        for id in pinged {
            *pings.entry(id).or_default() += 1;
        }
    }
    // A ping that is due at the very end may not have been sent yet.
    assert!(live.iter().all(|id| (2..=3).contains(&pings[id])));
    assert!(pings[dead] >= 4, "a silent agent gets every ping: {}", pings[dead]);
    assert_eq!(Vec::from_iter(world.master.waiting.keys()), [dead]);
}

#[test]
fn overload_marks_only_disconnected_agents_unreachable() {
    let mut world = with_agents(2);
    let (id, from) = world.master.state.agents.first().map(|(id, agent)| (id.clone(), agent.address.clone())).unwrap();
    world.master.on_agent_lost(&id, &from);
    world.master.is_overloaded = true;
    ping_for(&mut world.master, 300);
    assert_eq!(Vec::from_iter(world.master.waiting.keys()), [&id]);

    world.master.is_overloaded = false;
    ping_for(&mut world.master, 90);
    assert_eq!(world.master.waiting.len(), 2);
}

#[test]
fn large_allocation_is_offered_in_turns() {
    let mut world = with_agents(2500);
    world.master.on_subscribe(
        address(9999),
        KEY_HOLDER,
        FrameworkInfo::named("shop"),
        Vec::new(),
        &OfferConstraints::none(),
    );
    let facts = world.master.take_effects().into_iter().filter_map(|effect| match effect {
        Effect::Fact(fact) => Some(fact),
        _ => None,
    });
    let mut allocator = Known::new(Options::default(), world.master.allocator_incarnation().0);
    allocator.hear(world.master.facts(), 0, facts.collect(), Duration::ZERO).unwrap();
    world.master.on_allocated(allocator.decide(Duration::ZERO, true, &mut || 7).unwrap());
    for (offers, taken) in [(1000, 0), (2000, 0), (2500, 1)] {
        assert_eq!((world.master.state.offers.len(), world.master.allocator_incarnation().1), (offers, taken));
        let continues =
            world.master.take_effects().iter().any(|effect| matches!(effect, Effect::After(Timer::Allocation, _)));
        assert_eq!(continues, taken == 0);
        world.master.on_timer(Timer::Allocation);
    }
    world.master.state.check().unwrap();
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 40, failure_persistence: None, ..ProptestConfig::default() })]

    #[test]
    fn deferred_view_catches_up(batches in prop::collection::vec(prop::collection::vec(step(), 1..40), 1..10)) {
        let mut world = World::new();
        for steps in batches {
            for step in steps {
                world.happen(step);
                world.apply_effects();
                world.publisher.update_if_due(&mut world.master.state, Duration::ZERO);
            }
            world.step(Step::RegistryGc);
        }
    }
}
