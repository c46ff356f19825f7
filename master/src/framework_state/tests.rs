use std::time::Duration;

use libprocess_raft::StateMachine;
use mesos_protocol::messages::state::*;

use super::data::{Action, Operation, Outcome};
use super::owners::{self, Client};
use super::{limits, sessions};
use crate::replicated::Replicated;

#[derive(Default)]
struct Fixture {
    state: Replicated,
    sequence: u64,
}

impl Fixture {
    fn apply(&mut self, namespace: &str, action: Action) -> Outcome {
        let operation = Operation { namespace: namespace.into(), action };
        limits::check(&operation)?;
        self.state.store.apply(operation)
    }

    fn commit(&mut self, namespace: &str, token: Option<u64>, writes: impl Into<Vec<Write>>) -> Outcome {
        self.sequence += 1;
        let id = CommitId::new(0, self.sequence, self.sequence);
        self.apply(namespace, Action::Commit { id, token, writes: writes.into() })
    }

    fn acquire(&mut self, session: u128) -> Outcome {
        self.apply("n", Action::Acquire { session, holder: format!("h{session}"), ttl: Duration::from_secs(5) })
    }

    fn value(&self, key: &str) -> Option<Vec<u8>> {
        self.state.store.get("n", key).map(|entry| entry.value.to_vec())
    }

    fn reload(&mut self) {
        let restored = Replicated::restore(&self.state.snapshot().unwrap()).unwrap();
        assert_eq!(restored, self.state);
        self.state = restored;
    }
}

fn assert_invalid(outcome: Outcome, text: &str) {
    assert!(matches!(&outcome, Err(StateError::Invalid(why)) if why.contains(text)), "{outcome:?}");
}

#[test]
fn batch_is_atomic() {
    let mut f = Fixture::default();
    let first = f.commit("n", None, [Write::put("a", "1").if_absent()]).unwrap();
    let conflict = f.commit("n", None, [Write::put("b", "2"), Write::delete("a").if_version(first + 1)]);
    assert_eq!(conflict, Err(StateError::Conflict { key: "a".into(), actual: first }));
    assert_eq!(f.value("b"), None);
    f.commit("n", None, [Write::put("b", "long"), Write::put("b", "2"), Write::delete("a").if_version(first)]).unwrap();
    f.commit("m", None, [Write::put("a", "other")]).unwrap();
    f.reload();
    assert_eq!((f.value("a"), f.value("b")), (None, Some(b"2".to_vec())));
    assert!(f.commit("n", None, [Write::put("a", "1").if_absent()]).unwrap() > first);
}

#[test]
fn retried_commit_applies_once() {
    let mut f = Fixture::default();
    let put = |sequence, completed_below, value| Action::Commit {
        id: CommitId::new(7, sequence, completed_below),
        token: None,
        writes: vec![Write::put("a", value)],
    };
    let first = f.apply("n", put(0, 0, "old"));
    f.apply("n", put(1, 0, "new")).unwrap();
    f.reload();
    assert_eq!(f.apply("n", put(0, 0, "old")), first);
    assert_eq!(f.value("a").unwrap(), b"new");
    f.apply("n", put(2, 2, "newest")).unwrap();
    assert_invalid(f.apply("n", put(0, 0, "old")), "no longer waits");
    assert_invalid(f.apply("n", put(2 + COMMIT_WINDOW, 2, "early")), "in flight");
    assert_eq!(f.value("a").unwrap(), b"newest");
}

#[test]
fn least_recently_used_sessions_are_evicted() {
    let mut sessions = sessions::Sessions::default();
    let id = |n: u64| CommitId::new(n.into(), 0, 0);
    (0..=sessions::MAX_RESULTS as u64).for_each(|n| sessions.record(id(n), n, Ok(n)));
    assert_eq!((sessions.replay(id(0)), sessions.replay(id(1))), (None, Some(Ok(1))));
}

#[test]
fn lease_fences_writers() {
    let mut f = Fixture::default();
    let old = f.acquire(1).unwrap();
    assert_eq!(f.acquire(1), Ok(old));
    // This expiry lost the race with the renewal.
    f.apply("n", Action::Expire { renewed: old }).unwrap();
    f.reload();
    assert_eq!(f.acquire(2), Err(StateError::LeaseHeld { holder: "h1".into() }));
    f.apply("n", Action::Expire { renewed: old + 1 }).unwrap();
    let new = f.acquire(2).unwrap();
    assert!(new > old);
    f.apply("n", Action::Release { token: old }).unwrap();
    for token in [None, Some(old)] {
        assert_eq!(f.commit("n", token, [Write::put("a", "1")]), Err(StateError::Fenced));
    }
    f.commit("n", Some(new), [Write::put("a", "1")]).unwrap();
    f.state.store.skip_to(1000);
    assert_eq!(f.commit("n", Some(new), [Write::put("a", "2")]), Err(StateError::Fenced));
}

#[test]
fn listing_pages_through_a_prefix() {
    let mut f = Fixture::default();
    f.commit("n", None, ["a", "b/1", "b/2", "b/3", "c"].map(|key| Write::put(key, vec![0; 150_000]))).unwrap();
    let page = |after| {
        let (entries, more) = f.state.store.list("n", "b/", after);
        (entries.into_iter().map(|entry| entry.key).collect::<Vec<_>>().join(" "), more)
    };
    assert_eq!(page(None), ("b/1 b/2".into(), true));
    assert_eq!(page(Some("")), page(None));
    assert_eq!(page(Some("b/2")), ("b/3".into(), false));
}

#[test]
fn limits_are_enforced() {
    let mut f = Fixture::default();
    assert_invalid(f.commit("", None, []), "name");
    assert_invalid(f.commit("n", None, [Write::delete("k".repeat(MAX_NAME_BYTES + 1))]), "1024");
    assert_invalid(f.commit("n", None, [Write::put("k", vec![0; MAX_BATCH_BYTES])]), "split");
    assert_invalid(f.commit("n", None, vec![Write::delete("k"); MAX_BATCH_WRITES + 1]), "split");
    assert_invalid(f.apply("n", Action::Acquire { session: 1, holder: "h".into(), ttl: Duration::MAX }), "time to live");

    let template = Write::put("", vec![0; (1 << 20) - 66]);
    let mebibyte = |n: usize| {
        let mut write = template.clone();
        write.key = format!("{n:02}");
        [write]
    };
    for namespace in ["a", "b", "c", "d"] {
        assert!((0..64).all(|n| f.commit(namespace, None, mebibyte(n)).is_ok()));
        assert_invalid(f.commit(namespace, None, [Write::put("k", "")]), "64 MiB");
    }
    assert_invalid(f.commit("e", None, [Write::put("k", "")]), "256 MiB");
    f.commit("a", None, [Write::delete("00")]).unwrap();

    assert!((4..MAX_NAMESPACES).all(|n| f.commit(&n.to_string(), None, [Write::put("k", "")]).is_ok()));
    assert_invalid(f.acquire(1), "namespaces");
    f.commit("4", None, [Write::delete("k")]).unwrap();
    f.acquire(1).unwrap();
}

#[test]
fn members_share_half_of_the_store() {
    let mut f = Fixture::default();
    let decide = |f: &Fixture, client: &Client, namespace: &str, write: Write| {
        let (id, reply) = (CommitId::new(0, 0, 0), libprocess::Reply::pair().0);
        let request = Request::Commit { namespace: namespace.into(), id, token: None, writes: vec![write], reply };
        owners::decide(&f.state, client, namespace, &request, || false).map(|_| 0)
    };
    for n in 0..MAX_NAMESPACES / 2 {
        f.state.identities.owners.insert(n.to_string(), format!("member-{n}"));
        f.state.access.member_namespaces.insert(n.to_string(), format!("member-{n}"));
    }
    let (member, shared) = (Client::Member("member-0".into()), Client::Owner("marathon".into()));
    assert_invalid(decide(&f, &member, "new", Write::put("k", "")), "512 namespaces");
    decide(&f, &member, "0", Write::put("k", "")).unwrap();

    let half_mebibyte = Write::put("k", vec![0; 512 << 10]);
    assert!((0..256).all(|n| f.commit(&n.to_string(), None, [half_mebibyte.clone()]).is_ok()));
    assert_invalid(decide(&f, &member, "0", Write::put("k", "")), &format!("of {}", 128 << 20));
    decide(&f, &member, "0", Write::delete("k")).unwrap();
    decide(&f, &shared, "new", Write::put("k", "")).unwrap();
}
