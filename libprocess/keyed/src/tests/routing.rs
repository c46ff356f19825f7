//! How a client learns where the partitions are, and what that costs.

use super::*;

fn messages_sent(sim: &Sim) -> u64 {
    sim.test_node().metrics().snapshot()["transport/messages_sent"] as u64
}

/// Its leaders have stopped moving, and its client knows them.
async fn settled_program(sim: &Sim) -> (Program, Keys<Request>) {
    let (program, keys) = Program::running(sim, 3, two_partitions()).await;
    program.wait(secs(10)).await;
    assert_eq!(call(&keys, "a", Action::Add(1)).await, Ok(1));
    (program, keys)
}

#[test]
fn busy_client_sends_only_its_calls() {
    simulate(few_seeds(), async |sim| {
        let (program, keys) = settled_program(&sim).await;
        let before = messages_sent(&sim);
        for _ in 0..100 {
            assert_eq!(call(&keys, "a", Action::Read).await, Ok(1));
            program.wait(millis(100)).await;
        }
        // Polling the three instances all the time would add 120.
        let sent = messages_sent(&sim) - before;
        assert!((100..115).contains(&sent), "{sent}");
    });
}

#[test]
fn client_stops_polling_with_its_last_call() {
    simulate(few_seeds(), async |sim| {
        let (program, _keys) = settled_program(&sim).await;
        program.wait(millis(500)).await;
        let before = messages_sent(&sim);
        program.wait(secs(10)).await;
        assert_eq!(messages_sent(&sim), before);
    });
}

#[test]
fn call_is_not_sent_to_a_leader_that_has_been_silent_for_a_second() {
    simulate(few_seeds(), async |sim| {
        let (program, keys) = settled_program(&sim).await;
        sim.pause(&program.node(program.leader_of("a").await));
        program.wait(secs(1)).await;
        assert_eq!(call(&keys, "a", Action::Add(1)).await, Ok(2));
    });
}

#[test]
fn call_that_waits_at_a_frozen_leader_is_repeated_at_the_next() {
    simulate(few_seeds(), async |sim| {
        let (program, keys) = settled_program(&sim).await;
        sim.pause(&program.node(program.leader_of("a").await));
        let began = sim.clock().now();
        assert_eq!(call_once(&keys, "a", "second", Action::Add(1)).await, Ok(2));
        assert!(sim.clock().now() - began < secs(5));
    });
}
