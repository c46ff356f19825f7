//! The pause between rounds, and the syncs of the third replica.

use futures_util::future::join_all;

use super::*;

const ROUND_TRIP: Duration = millis(4);
const CALLS: u32 = 100;

async fn distant_program(sim: &Sim, partitions: u32) -> (Program, Keys<Request>) {
    sim.network().delay(ROUND_TRIP * 2 / 5..=ROUND_TRIP * 3 / 5);
    let (program, keys) = Program::running(sim, 3, Config::new().partitions(partitions)).await;
    program.until_on_disk().await;
    program.wait(secs(10)).await;
    (program, keys)
}

/// Each caller writes its own key, and thinks for a while between calls. Returns the mean time of a call.
async fn mean_latency(program: &Program, keys: &Keys<Request>, callers: u32, think: Duration) -> Duration {
    let clock = program.sim.clock();
    let caller = async |number: u32| {
        let mut total = Duration::ZERO;
        for _ in 0..CALLS {
            program.wait(program.sim.random().duration(think)).await;
            let began = clock.now();
            call(keys, &number.to_string(), Action::Add(1)).await.unwrap();
            total += clock.now() - began;
        }
        total
    };
    join_all((0..callers).map(caller)).await.into_iter().sum::<Duration>() / (callers * CALLS)
}

fn syncs(program: &Program) -> u64 {
    (0..3).map(|instance| program.sim.disk(&program.node(instance)).syncs()).sum()
}

#[test]
fn node_pauses_only_while_it_is_short_of_cpu() {
    simulate(few_seeds(), async |sim| {
        let (program, keys) = distant_program(&sim, 6).await;
        let measure = async |delay| {
            QUEUEING_DELAY.set(delay);
            let before = syncs(&program);
            (mean_latency(&program, &keys, 48, ROUND_TRIP).await, syncs(&program) - before)
        };
        let (loaded_latency, loaded_syncs) = measure(millis(1)).await;
        let (latency, syncs) = measure(Duration::ZERO).await;
        assert!(latency < loaded_latency, "{latency:?} and {loaded_latency:?}");
        assert!(loaded_syncs < syncs * 9 / 10, "{loaded_syncs} and {syncs}");
    });
}

#[test]
fn single_caller_never_pauses() {
    simulate(few_seeds(), async |sim| {
        let (program, keys) = distant_program(&sim, 1).await;
        QUEUEING_DELAY.set(Duration::ZERO);
        let idle = mean_latency(&program, &keys, 1, Duration::ZERO).await;
        QUEUEING_DELAY.set(millis(1));
        let loaded = mean_latency(&program, &keys, 1, Duration::ZERO).await;
        assert!(loaded < idle + ROUND_TRIP / 8, "{loaded:?} and {idle:?}");
    });
}

#[test]
fn third_replica_syncs_rarely_and_replaces_a_stalled_one() {
    simulate(few_seeds(), async |sim| {
        let (program, keys) = distant_program(&sim, 1).await;
        let leader = program.leader_of("0").await;
        let leader_disk = sim.disk(&program.node(leader));
        let before = (leader_disk.syncs(), syncs(&program));
        mean_latency(&program, &keys, 1, millis(10)).await;
        // All replicas also sync their tables, and do so equally often.
        let saved = 3 * (leader_disk.syncs() - before.0) - (syncs(&program) - before.1);
        assert!(saved > u64::from(CALLS) * 3 / 4, "{saved} syncs saved in {CALLS} calls");

        for follower in [(leader + 1) % 3, (leader + 2) % 3] {
            mean_latency(&program, &keys, 1, Duration::ZERO).await;
            let disk = sim.disk(&program.node(follower));
            disk.stall(true);
            for _ in 0..20 {
                let began = sim.clock().now();
                call(&keys, "0", Action::Add(1)).await.unwrap();
                assert!(sim.clock().now() - began < millis(50) + 5 * ROUND_TRIP, "{:?}", sim.clock().now() - began);
            }
            disk.stall(false);
        }
    });
}
