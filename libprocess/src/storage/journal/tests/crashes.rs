//! Acknowledged events are recovered exactly once, after a power cut at any disk step.

use std::{pin::pin, sync::atomic::AtomicBool};

use futures_util::future::{Either, select};

use super::*;
use crate::testing::found;

/// A segment size that holds few deposits, but is large enough to trigger preallocation.
const TINY: u64 = 600;

/// Checks that the account has its acknowledged deposits 1, 2, 3, … and at most one more, then deposits up to `most`.
async fn save(node: &Node, name: &str, confirmed: &mut u64, most: u64) {
    let all = |count: u64| count * (count + 1) / 2;
    let account = node.spawn::<Account>(name, ()).await.unwrap();
    let (total, count, _) = look(&account).await;
    assert!((*confirmed..=*confirmed + 1).contains(&count), "{name} has {count} deposits, and {confirmed} were confirmed");
    assert_eq!(total, all(count), "{name} has one of its {count} deposits twice, or has lost one");
    *confirmed = count;
    for n in count + 1..=most {
        assert_eq!(deposit(&account, n).await, all(n));
        *confirmed = n;
    }
}

/// One incarnation of the node: a busy account gets `most` deposits, which forces an idle account's history to be moved.
async fn live(node: &Node, [idle, busy]: &mut [u64; 2], most: u64) {
    node.open_journal_at(Place { segment_max: TINY, ..place() }).await.unwrap();
    save(node, "idle", idle, 1).await;
    save(node, "busy", busy, most).await;
}

/// Like `live`, with a power cut at the given disk step. Returns false if that step is not reached.
async fn is_cut_off(sim: &Sim, node: &Node, confirmed: &mut [u64; 2], most: u64, step: u64) -> bool {
    let incarnation = pin!(live(node, confirmed, most));
    let cut = pin!(sim.crash_at_step(node, step));
    matches!(select(incarnation, cut).await, Either::Right(_))
}

/// Cuts the power at `step`, again during or soon after recovery, and once more after all is acknowledged. Returns false if
/// the first incarnation does not reach `step`.
async fn outlives_a_cut(sim: &Sim, step: u64) -> bool {
    let (node, mut confirmed) = (sim.node("10.0.0.1:5050").start().await, [0; 2]);
    if !is_cut_off(sim, &node, &mut confirmed, 40, step).await {
        sim.clock().advance(secs(1)).await;
        assert!(!segments(&node).await.contains(&1), "nothing was moved");
        return false;
    }
    let node = sim.restart(&node).await;
    let soon = 1 + sim.random().below(20);
    assert!(is_cut_off(sim, &node, &mut confirmed, 50, soon).await);
    let node = sim.restart(&node).await;
    live(&node, &mut confirmed, 60).await;
    sim.crash(&node);
    live(&sim.restart(&node).await, &mut confirmed, 60).await;
    true
}

#[test]
fn all_that_was_confirmed_is_there_once_whichever_step_of_the_disk_the_power_is_cut_at() {
    for seed in seeds(3).quick(1).each() {
        let comes_to = |step: &u64| {
            let comes = AtomicBool::new(false);
            simulate(seed.clone(), async |sim| comes.store(outlives_a_cut(&sim, *step).await, Ordering::Relaxed));
            comes.into_inner()
        };
        let steps = (1..).take_while(comes_to).count();
        println!("the power was cut at each of {steps} steps");
    }
}

#[test]
fn a_journal_that_confirms_what_is_not_yet_synced_is_found() {
    let cut_somewhere = async |sim: Sim| {
        outlives_a_cut(&sim, 1 + sim.random().below(80)).await;
    };
    assert!(found(&planted::CONFIRMS_UNSYNCED, cut_somewhere).is_some());
}
