use libprocess_raft::StateMachine;
use mesos_protocol::ids::ClusterId;
use mesos_protocol::messages::state::CommitId;
use mesos_protocol::roles::Role;
use proptest::prelude::*;

use super::merge::{PLACEHOLDER, commands};
use super::record::{Body, Header, Invalid, Keys};
use super::*;
use crate::access::log::{Encoded, Entry};
use crate::access::users::PasswordHash;
use crate::access::{call_tokens, logouts};
use crate::framework_state::data::{Action, Operation};
use crate::replicated::{Command, Recovery};

/// Under the key of 32 bytes 7.
const FIXTURE: &[u8] = include_bytes!("../../../../tests/fixtures/withdrawn-access-1.txt");

/// A leader's state. Its clock advances by a millisecond with each change.
struct Rig {
    state: Replicated,
    now: u64,
}

impl Rig {
    fn new() -> Rig {
        let mut state = Replicated::default();
        state.apply(Command::Lead(ClusterId::new("shop").unwrap()));
        Rig { state, now: 1000 }
    }

    fn commit(&mut self, namespace: &str, writes: Vec<Write>) {
        self.now += 1;
        let action = Action::Commit { id: CommitId::new(self.now.into(), 1, 1), token: None, writes };
        self.state.store.apply(Operation { namespace: namespace.to_owned(), action }).unwrap();
    }

    /// Returns whether the change was accepted.
    fn edit(&mut self, name: &str, change: Change) -> bool {
        self.now += 1;
        let edit = Edit { name: name.to_owned(), time: self.now, change };
        let withdrawn = Withdrawal::of_edit(&edit);
        let is_accepted = self.state.apply(Command::Access(Encoded::new(&Entry::Users(edit)))).access.is_none();
        if is_accepted {
            self.commit(NAMESPACE, writes(&self.state, &withdrawn));
        }
        is_accepted
    }

    fn add(&mut self, name: &str, grants: Vec<Grant>) {
        assert!(self.edit(name, Change::Add { hash: Some(PasswordHash("first".into())), grants }));
    }

    fn backup(&self) -> Vec<u8> {
        self.state.snapshot().unwrap()
    }

    fn record(&self) -> Body {
        Body::of(&self.state, self.now)
    }

    fn restore(&mut self, backup: &[u8], record: &Body) {
        self.state = Replicated::restore(backup).unwrap();
        self.merge(record);
    }

    fn merge(&mut self, record: &Body) {
        self.now += 1;
        for command in commands(&self.state, record, self.now, self.now.into()) {
            self.state.apply(command);
        }
    }

    fn names(&self) -> Vec<&str> {
        self.state.access.users.names().collect()
    }
}

fn member(run_as: &[&str]) -> Grant {
    Grant::Member { role: Role::new("eng").unwrap(), run_as: run_as.iter().map(|name| name.to_string()).collect() }
}

#[test]
fn format_1_opens_and_takes_each_kind_of_access_away() {
    let (_, record) = Keys(vec![[8; 32], [7; 32]]).open(FIXTURE).unwrap();
    assert_eq!(Keys(vec![[8; 32]]).open(FIXTURE).unwrap_err(), Invalid::Signature);
    let mut rig = Rig::new();
    for name in ["ada", "bob", "kim"] {
        rig.add(name, vec![member(&["db", "web"])]);
    }
    let token = call_tokens::key_of("kim", "00ff");
    rig.commit(call_tokens::NAMESPACE, vec![Write::put(&token, "{}")]);
    rig.now = 10_000;
    rig.merge(&record);

    let Replicated { access, identities, store, .. } = &rig.state;
    assert_eq!(rig.names(), ["bob", "kim"]);
    assert!(access.users.is_locked("bob") && access.users.password("bob").is_none());
    assert!(access.users.password("kim").is_some());
    assert_eq!(access.users.get("kim").unwrap().grants(), [member(&["web"])]);
    assert_eq!(store.get(call_tokens::NAMESPACE, &token), None);
    assert_eq!([identities.revoked["ada"], identities.revoked["rack-7"]], [10_001, 6000]);
    assert_eq!(logouts::ended(&rig.state), record.logouts);
    assert_eq!(rig.record().withdrawals.len(), record.withdrawals.len());
}

#[test]
fn record_does_not_undo_what_follows_its_merge() {
    let mut rig = Rig::new();
    for name in ["ada", "bob"] {
        rig.add(name, vec![Grant::Administrator]);
    }
    let backup = rig.backup();
    assert!(rig.edit("ada", Change::Remove { disable_policy: false }));
    assert!(rig.edit("bob", Change::SetPassword(PasswordHash("second".into()))));
    let record = rig.record();
    rig.restore(&backup, &record);
    rig.add("ada", Vec::new());
    assert!(rig.edit("bob", Change::SetPassword(PasswordHash("third".into()))));
    assert!(commands(&rig.state, &record, rig.now, 1).is_empty());
}

#[test]
fn policy_stays_on_unless_the_backup_has_it_turned_off() {
    let mut rig = Rig::new();
    let before_users = rig.backup();
    rig.add("ada", vec![Grant::Administrator]);
    let (with_ada, record_with_ada) = (rig.backup(), rig.record());
    assert!(rig.edit("ada", Change::Remove { disable_policy: true }));
    let (turned_off, record_of_removal) = (rig.backup(), rig.record());

    rig.restore(&with_ada, &record_of_removal);
    assert_eq!(rig.names(), [PLACEHOLDER]);
    rig.restore(&turned_off, &record_with_ada);
    assert!(rig.names().is_empty());
    rig.restore(&before_users, &record_with_ada);
    assert_eq!(rig.names(), [PLACEHOLDER]);

    // The wrong backup was restored first. That its state lacks a user is no removal.
    let record_of_mistake = rig.record();
    rig.restore(&with_ada, &record_of_mistake);
    assert_eq!(rig.names(), ["ada"]);
}

#[test]
fn only_a_record_from_before_a_restore_of_its_cluster_counts() {
    let mut rig = Rig::new();
    assert_eq!(Header::of(&rig.state, None), None);
    rig.add("ada", Vec::new());
    let header = Header::of(&rig.state, None).unwrap();
    assert!(!header.precedes_restore_of(&rig.state));
    assert_ne!(Header::of(&rig.state, Some("rotated")).unwrap(), header);

    rig.state.recovery = Some(Recovery { time: 1, former_masters: Vec::new() });
    assert!(header.precedes_restore_of(&rig.state));
    assert!(Header::of(&rig.state, None).unwrap().supersedes(&Rig::new().state));
    rig.state.registry.as_mut().unwrap().cluster_id = ClusterId::new("other").unwrap();
    assert!(!header.precedes_restore_of(&rig.state));
}

#[test]
fn user_who_revokes_many_tokens_displaces_only_their_own() {
    let token =
        |user: &str, time: u64| Withdrawal { user: user.to_owned(), what: Withdrawn::CallToken(time.to_string()), time };
    let removal = Withdrawal { user: "eve".to_owned(), what: Withdrawn::User, time: 0 };
    let mut rig = Rig::new();
    rig.commit(NAMESPACE, writes(&rig.state, &[removal.clone(), token("ada", 1)]));
    let many = Vec::from_iter((2..).take(MAX_PER_KIND).map(|time| token("eve", time)));
    rig.commit(NAMESPACE, writes(&rig.state, &many));
    assert_eq!(rig.state.store.scan(NAMESPACE, "").count(), MAX_PER_KIND + 1);
    let is_kept = |withdrawal: Withdrawal| withdrawal.known_time(&rig.state).is_some();
    assert_eq!([removal, token("ada", 1), token("eve", 2), token("eve", 3)].map(is_kept), [true, true, false, true]);
}

const NAMES: [&str; 3] = ["ada", "bob", "kim"];

fn change_of(kind: u8, now: u64) -> Change {
    let hash = PasswordHash(now.to_string());
    match kind {
        0 | 1 => Change::Add { hash: Some(hash), grants: vec![Grant::Administrator, member(&["db"])] },
        2 => Change::Remove { disable_policy: false },
        3 => Change::SetPassword(hash),
        4 => Change::Grant(vec![Grant::Administrator, member(&["db", "web"])]),
        5 => Change::Revoke(vec![Grant::Administrator]),
        6 => Change::Revoke(vec![member(&["db", "web"])]),
        _ => Change::Revoke(vec![member(&[])]),
    }
}

proptest! {
    #![proptest_config(ProptestConfig {
        cases: 128,
        rng_seed: proptest::test_runner::RngSeed::Fixed(1),
        failure_persistence: None,
        ..ProptestConfig::default()
    })]

    #[test]
    fn restored_users_have_no_more_than_before_the_restore_or_in_the_backup(
        edits in prop::collection::vec((0..NAMES.len(), 0..8u8), 0..24),
        backup_at in 0..24usize,
    ) {
        let mut rig = Rig::new();
        let (mut backup, mut has_withdrawn) = (rig.backup(), false);
        for (step, (user, kind)) in edits.into_iter().enumerate() {
            has_withdrawn |= rig.edit(NAMES[user], change_of(kind, rig.now)) && ![0, 1, 4].contains(&kind);
            if step == backup_at {
                backup = rig.backup();
                has_withdrawn = false;
            }
        }
        let (latest, saved) = (Replicated::restore(&rig.backup()).unwrap(), Replicated::restore(&backup).unwrap());
        let record = rig.record();
        rig.restore(&backup, &record);

        let restored = &rig.state.access.users;
        prop_assert_eq!(restored.is_empty(), latest.access.users.is_empty());
        for name in restored.names().filter(|name| *name != PLACEHOLDER) {
            for bound in [&latest.access.users, &saved.access.users] {
                let mut user = bound.get(name).unwrap().clone();
                for grant in restored.get(name).unwrap().grants() {
                    user.grant(&grant);
                }
                prop_assert_eq!(Some(&user), bound.get(name));
                prop_assert!(restored.is_locked(name) || restored.password(name) == bound.password(name));
            }
        }
        if !has_withdrawn && !saved.access.users.is_empty() {
            prop_assert_eq!(restored, &saved.access.users);
        }
    }

    #[test]
    fn changed_record_does_not_open(at in 0..FIXTURE.len() - 1, bit in 0..8u8, is_cut: bool) {
        let keys = Keys(vec![[7; 32]]);
        let (header, body) = keys.open(FIXTURE).unwrap();
        let mut record = FIXTURE.to_vec();
        if is_cut {
            record.truncate(at);
        } else {
            record[at] ^= 1 << bit;
        }
        // A digit of the signature means the same in upper case.
        let is_in_signature = at >= FIXTURE.len() - 65;
        prop_assert!(keys.open(&record).is_err() || (is_in_signature && record.eq_ignore_ascii_case(FIXTURE)));
        let signed = keys.sign(&header, &body);
        prop_assert_eq!(keys.open(&signed), Ok((header, body)));
    }
}
