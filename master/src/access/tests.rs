use libprocess_raft::StateMachine;
use mesos_access::policy::Grant;
use mesos_protocol::roles::Role;

use super::log::{Encoded, Entry};
use super::users::{Change, Edit, PasswordHash};
use crate::replicated::{Command, Replicated};

fn apply(state: &mut Replicated, name: &str, change: Change) -> Result<(), String> {
    let entry = Entry::Users(Edit { name: name.to_owned(), time: 1000, change });
    state.apply(Command::Access(Encoded::new(&entry))).access.map_or(Ok(()), Err)
}

fn member(role: &str, run_as: &[&str]) -> Grant {
    Grant::Member { role: Role::new(role).unwrap(), run_as: run_as.iter().map(|user| user.to_string()).collect() }
}

fn add(grants: Vec<Grant>) -> Change {
    Change::Add { hash: Some(PasswordHash("hash".into())), grants }
}

#[test]
fn edits_survive_a_snapshot() {
    let mut state = Replicated::default();
    apply(&mut state, "ada", add(vec![Grant::Administrator])).unwrap();
    apply(&mut state, "bob", add(vec![member("eng", &["web", "db"])])).unwrap();
    apply(&mut state, "bob", Change::Revoke(vec![member("eng", &["db"])])).unwrap();
    assert_eq!(state.access.users.get("bob").unwrap().grants(), [member("eng", &["web"])]);
    assert_eq!(Vec::from_iter(state.access.users.changed_since(1).into_keys()), ["bob"]);
    assert_eq!(Replicated::restore(&state.snapshot().unwrap()).unwrap(), state);
}

#[test]
fn deployer_survives_a_snapshot_and_has_a_members_limits() {
    let entry: Entry = serde_json::from_str(include_str!("../../../tests/fixtures/deployer-1.json")).unwrap();
    let mut state = Replicated::default();
    assert_eq!(state.apply(Command::Access(Encoded::new(&entry))).access, None);
    assert_eq!(state.access.users.get("ci").unwrap().grants()[0].to_string(), "deployer --role eng --run-as web");
    let snapshot = state.snapshot().unwrap();
    assert_eq!(snapshot[..4], 8u32.to_le_bytes());
    assert_eq!(Replicated::restore(&snapshot).unwrap(), state);

    let invalid = Grant::Deployer { role: Role::new("eng").unwrap(), run_as: ["a b".to_owned()].into() };
    assert!(apply(&mut state, "ci", Change::Grant(vec![invalid])).unwrap_err().contains("not a Unix user name"));
    assert!(apply(&mut state, "ci", Change::Revoke(vec![member("eng", &[])])).unwrap_err().contains("has no grant"));
}

#[test]
fn removal_and_new_password_revoke_tokens() {
    let mut state = Replicated::default();
    for name in ["ada", "bob"] {
        apply(&mut state, name, add(Vec::new())).unwrap();
    }
    apply(&mut state, "ada", Change::SetPassword(PasswordHash("other".into()))).unwrap();
    assert_eq!(state.access.users.get("ada").unwrap().password_set, Some(1001));
    apply(&mut state, "bob", Change::Remove { disable_policy: false }).unwrap();
    assert_eq!(Vec::from_iter(state.identities.revoked.keys()), ["ada", "bob"]);
    assert!(apply(&mut state, "ada", Change::Remove { disable_policy: false }).unwrap_err().contains("last user"));
    apply(&mut state, "ada", Change::Remove { disable_policy: true }).unwrap();
    assert!(state.access.users.is_empty());
}

#[test]
fn refused_edits_change_nothing() {
    let mut state = Replicated::default();
    apply(&mut state, "ada", add(vec![Grant::Viewer])).unwrap();
    let before = state.snapshot().unwrap();
    for (name, change, cause) in [
        ("ada", add(Vec::new()), "already exists"),
        ("a:b", add(Vec::new()), "a user name has"),
        ("adda", Change::Grant(vec![Grant::Viewer]), "no user"),
        ("ada", Change::Grant(vec![member("eng", &["a b"])]), "not a Unix user name"),
        ("ada", Change::Grant((0..64).map(|number| member(&format!("r{number}"), &[])).collect()), "at most 64"),
        ("ada", Change::Revoke(vec![Grant::Viewer, Grant::Framework]), "no grant `framework`"),
    ] {
        let error = apply(&mut state, name, change).unwrap_err();
        assert!(error.contains(cause), "{error}");
        assert_eq!(state.snapshot().unwrap(), before);
    }
}
