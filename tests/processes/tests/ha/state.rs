//! The driver's state store against real masters.

use futures_util::future::{join, join_all};
use libprocess::{Node, Role, os::blocking, time::secs};
use mesos_driver::state::{Error, StateError, Store, Write};

use super::*;

fn with_store(test: impl AsyncFnOnce(&mut Group, &Node, Store)) {
    let mut group = Group::new(0);
    blocking::wait(async {
        let builder = Node::builder().bind("127.0.0.1:0").role(Role::Framework).cluster_key(group.testbed.path("key"));
        let node = builder.start().await.unwrap();
        let store = Store::new(&node, &group.list, "test").unwrap();
        test(&mut group, &node, store).await;
        node.shut_down(secs(1)).await;
    });
}

#[test]
fn concurrent_commits_apply_once_across_failovers() {
    with_store(async |group, _, store| {
        store.put("connected", "").await.unwrap();
        for signal in [Signal::SIGSTOP, Signal::SIGKILL] {
            let (leader, store) = (&group.masters[group.leader()], &store);
            // More commits than the window holds. One that was applied twice would fail its condition.
            let commits = (0..300).map(|n| async move {
                store.commit(vec![Write::put(format!("{signal}/{n}"), "x").if_absent()]).await.unwrap();
                if n == 0 {
                    leader.signal(signal);
                }
            });
            join_all(commits).await;
            leader.signal(Signal::SIGCONT);
            group.wait("one master leads", || (0..3).filter(|master| group.status(*master) == Some(200)).count() == 1);
        }
        group.crash_and_restart_masters();
        assert_eq!(store.list("SIG").await.unwrap().len(), 600);
    });
}

#[test]
fn batches_are_atomic_and_limited() {
    with_store(async |_, _, store| {
        let version = store.put("a", "1").await.unwrap();
        let stale = store.commit(vec![Write::put("b", "2"), Write::delete("a").if_version(version + 1)]).await;
        assert_eq!(stale, Err(StateError::Conflict { key: "a".into(), actual: version }.into()));
        assert_eq!(store.get("b").await, Ok(None));
        assert_eq!(&*store.get("a").await.unwrap().unwrap().value, b"1");
        store.delete("a").await.unwrap();
        for size in [1 << 20, 80 << 20] {
            let refused = store.put("a", vec![0; size]).await;
            assert!(matches!(refused, Err(Error::Rejected(StateError::Invalid(_)))), "{refused:?}");
        }
        for key in ["z", "x", "y"] {
            store.put(key, vec![0; 700 << 10]).await.unwrap();
        }
        let pages = store.list("").await.unwrap();
        assert_eq!(pages.iter().map(|entry| entry.key.as_str()).collect::<Vec<_>>(), ["x", "y", "z"]);
    });
}

#[test]
fn lease_fences_renews_and_reports_its_loss() {
    with_store(async |group, node, store| {
        let first = store.acquire("first", secs(3600)).await.unwrap();
        let (stale, token) = (first.store().clone(), first.token());
        let held = store.try_acquire("second", secs(8)).await.unwrap_err();
        assert_eq!(held, StateError::LeaseHeld { holder: "first".into() }.into());
        let killed = group.kill_leader();
        stale.put("a", "1").await.unwrap();
        first.release().await.unwrap();

        let dropped = store.try_acquire("dropped", secs(3600)).await.unwrap();
        let second = join(store.acquire("second", secs(8)), async { drop(dropped) }).await.0.unwrap();
        node.sleep(secs(9)).await;
        assert!(second.is_held() && second.token() > token);
        second.store().put("a", "2").await.unwrap();
        for fenced in [&stale, &store] {
            assert_eq!(fenced.put("a", "3").await, Err(StateError::Fenced.into()));
        }

        group.kill_leader();
        second.lost().await;
        assert!(!second.is_held());
        assert!(matches!(store.clone().with_timeout(secs(1)).get("a").await, Err(Error::TimedOut(_))));
        group.restart_master(killed);
        assert!(store.acquire("third", secs(8)).await.unwrap().token() > second.token());
    });
}
