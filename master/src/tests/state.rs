//! The actor `state`: lease timing and overload.

use libprocess::prelude::*;
use libprocess::testing::{seeds, simulate};
use mesos_protocol::messages::state::{ACTOR, CommitId, Request, StateError, Write};

use super::kit::{Stage, flags};

fn server(stage: &Stage) -> Pid<Request> {
    stage.node.pid(&Address::new(ACTOR, stage.node.address()))
}

async fn acquire(stage: &Stage, session: u128) -> Result<u64, StateError> {
    let request = |reply| Request::Acquire { namespace: "n".into(), session, holder: "h".into(), ttl: secs(10), reply };
    server(stage).ask(request, secs(5)).await.unwrap()
}

#[test]
fn lease_lasts_its_ttl_across_renewals_and_restarts() {
    simulate(seeds(3), async |sim| {
        let stage = Stage::new(&sim, flags()).await;
        let token = acquire(&stage, 1).await.unwrap();
        sim.clock().advance(secs(9)).await;
        assert_eq!(acquire(&stage, 1).await, Ok(token));
        for actor in ["state", "raft", "leadership"] {
            sim.clock().advance(secs(9)).await;
            assert!(matches!(acquire(&stage, 2).await, Err(StateError::LeaseHeld { .. })));
            stage.kill(actor);
        }
        sim.clock().advance(secs(11)).await;
        assert!(acquire(&stage, 2).await.unwrap() > token);
    });
}

#[test]
fn overload_is_refused_and_starves_no_one() {
    simulate(seeds(1), async |sim| {
        let stage = Stage::new(&sim, crate::Flags { work_dir: Some("/m".into()), ..crate::Flags::default() }).await;
        let write = Write::put("k", vec![0; 600_000]);
        let commit = |n| {
            let (id, writes) = (CommitId::new(1, n, 0), vec![write.clone()]);
            server(&stage).ask(|reply| Request::Commit { namespace: "hog".into(), id, token: None, writes, reply }, mins(1))
        };
        let mut commits: Vec<_> = (0..100).map(commit).collect();
        assert_eq!(commits.pop().unwrap().await.unwrap(), Err(StateError::Busy));
        stage.admitted("a").await;
        acquire(&stage, 1).await.unwrap();
        let state = stage.read("/inspect/state/state").await;
        assert!(state["queued_writes"].as_u64() > Some(20), "{state}");
    });
}
