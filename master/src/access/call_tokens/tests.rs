use libprocess::time::secs;
use libprocess_raft::StateMachine;
use mesos_protocol::messages::state::CommitId;

use super::*;
use crate::framework_state::data::{Action, Operation};

const DAY: u64 = 86_400;

#[derive(Default)]
struct Rig {
    state: Replicated,
    commits: u64,
}

impl Rig {
    fn commit(&mut self, writes: Vec<Write>) {
        self.commits += 1;
        let action = Action::Commit { id: CommitId::new(1, self.commits, self.commits), token: None, writes };
        self.state.store.apply(Operation { namespace: NAMESPACE.to_owned(), action }).unwrap();
    }

    /// The token lasts for a day.
    fn issue(&mut self, user: &str, now: u64) -> CallToken {
        let mut token = without_id(user, now);
        let writes = record(&self.state, &mut token, format!("{:016x}", self.commits));
        self.commit(writes);
        token
    }

    fn records(&self) -> Vec<Record> {
        records(&self.state, PREFIX).collect()
    }
}

fn without_id(user: &str, now: u64) -> CallToken {
    CallToken { id: None, principal: Some(user.into()), name: "shop".into(), issued: secs(now), expires: secs(now + DAY) }
}

#[test]
fn format_1_is_unchanged() {
    let fixture = include_str!("../../../../tests/fixtures/call-tokens-1.json");
    let stored: serde_json::Map<_, _> = serde_json::from_str(fixture).unwrap();
    let mut loaded = Rig::default();
    loaded.state.identities.revoke_user("task/ann", 7);
    loaded.commit(stored.iter().map(|(key, value)| Write::put(key, value.to_string())).collect());

    let mut written = Rig::default();
    written.state.identities.revoke_user("task/ann", 7);
    let token = written.issue("task/ann", 100);
    assert_eq!(written.state.snapshot(), loaded.state.snapshot());
    assert!(!is_revoked(&loaded.state, &token));
}

#[test]
fn revocation_does_not_depend_on_clocks() {
    let mut rig = Rig::default();
    let [before, of_other] = ["ann", "anna"].map(|user| rig.issue(user, 1000));
    // The first revocation is dated before the token, and the second one after the next token.
    rig.state.identities.revoke_user("ann", 1);
    assert!(is_revoked(&rig.state, &before));
    rig.state.identities.revoke_user("ann", 5_000_000);
    let after = rig.issue("ann", 1001);
    assert_eq!([&before, &after, &of_other].map(|token| is_revoked(&rig.state, token)), [true, false, false]);
    assert_eq!(rig.records().len(), 2);
}

#[test]
fn token_of_0_5_0_needs_no_record() {
    let mut state = Replicated::default();
    let token = without_id("ann", 1000);
    assert!(!is_revoked(&state, &token));
    state.identities.revoke_user("ann", 1_000_000);
    assert!(is_revoked(&state, &token));
}

#[test]
fn tokens_beyond_the_limit_share_a_record() {
    let mut rig = Rig::default();
    let tokens = Vec::from_iter((0..MAX_SINGLE_RECORDS as u64 + 3).map(|now| rig.issue("ann", now)));
    assert!(tokens.iter().all(|token| !is_revoked(&rig.state, token)));
    let records = rig.records();
    let shared = records.last().unwrap();
    assert_eq!((records.len(), shared.count), (MAX_SINGLE_RECORDS + 1, 3));
    assert_eq!(secs(shared.expires), tokens.last().unwrap().expires);

    rig.commit(vec![Write::delete(shared.key())]);
    let next = rig.issue("ann", 1000);
    let revoked = tokens.iter().chain([&next]).filter(|token| is_revoked(&rig.state, token));
    assert!(revoked.eq(&tokens[MAX_SINGLE_RECORDS..]));

    rig.issue("ann", 3 * DAY);
    assert_eq!(rig.records().len(), 1);
}
