use libprocess::keys::{ClusterKey, RotationStep};
use libprocess_raft::StateMachine;
use mesos_access::balancers::StoredName;
use mesos_access::secrets::MAX_VALUE_BYTES;

use super::cipher::Key;
use super::store::{Stored, WrappedKey};
use super::{Edit, Secrets, keep_retired_key, retired};
use crate::access::log::{Encoded, Entry};
use crate::replicated::{Command, Replicated};

fn name(text: &str) -> StoredName {
    text.parse().unwrap()
}

fn put(key: &Key, secret: &str, bytes: usize) -> Edit {
    let (name, wrapped) = (name(secret), WrappedKey::new(key, &[]).unwrap());
    let secret = Stored { value: key.encrypt(&name, b"value").unwrap(), bytes, updated: 1 };
    Edit::Put { name, secret, key: wrapped }
}

/// The fixtures are log entries and the state after them. The last cluster key was 0101...01.
#[test]
fn stored_entries_open() {
    let mut state = Replicated::default();
    for entry in serde_json::from_str::<Vec<Entry>>(include_str!("../../../../tests/fixtures/secrets-1.json")).unwrap() {
        assert_eq!(state.apply(Command::Access(Encoded::new(&entry))).access, None);
    }
    let secrets = Replicated::restore(&state.snapshot().unwrap()).unwrap().access.secrets;
    let stored: Secrets = serde_json::from_str(include_str!("../../../../tests/fixtures/secrets-1-state.json")).unwrap();
    assert_eq!(secrets, stored);
    let wrapped = secrets.key.unwrap();
    let key = wrapped.unwrap_with(&Key::wrapping(&ClusterKey::from_text(&"01".repeat(32)).unwrap())).unwrap();
    let sealed = &secrets.values[&name("eng/db")].value;
    assert_eq!(key.decrypt(&name("eng/db"), sealed).unwrap(), b"correct horse");
    assert_eq!(key.decrypt(&name("ops/db"), sealed), None);
    assert!(wrapped.unwrap_with(&Key::wrapping(&ClusterKey::generate())).is_none());
}

/// The fixture has a user with the grant `balancer`, and a secret of the balancers.
#[test]
fn entries_of_balancers_survive_a_snapshot() {
    let fixture = include_str!("../../../../tests/fixtures/balancers-1.json");
    for entry in serde_json::from_str::<Vec<Entry>>(fixture).unwrap() {
        let mut state = Replicated::default();
        assert_eq!(state.apply(Command::Access(Encoded::new(&entry))).access, None);
        let snapshot = state.snapshot().unwrap();
        assert_eq!(snapshot[..4], 8u32.to_le_bytes());
        assert_eq!(Replicated::restore(&snapshot).unwrap(), state);
    }
}

#[test]
fn balancers_have_a_limit_of_their_own() {
    let (key, mut secrets) = (Key::generate().unwrap(), Secrets::default());
    for number in 0..64 {
        secrets.apply(put(&key, &format!("balancers:{number}"), MAX_VALUE_BYTES)).unwrap();
    }
    assert!(secrets.apply(put(&key, "balancers:more", 1)).unwrap_err().contains("the load balancers"));
    secrets.apply(put(&key, "balancers/more", 1)).unwrap();
    secrets.apply(put(&key, "more", 1)).unwrap();
}

#[test]
fn data_key_is_replaced_only_after_the_last_secret() {
    let [first, second] = [(); 2].map(|()| Key::generate().unwrap());
    let mut secrets = Secrets::default();
    secrets.apply(put(&first, "eng/db", 5)).unwrap();
    assert!(secrets.apply(put(&second, "eng/db", 5)).is_err());
    assert!(secrets.apply(Edit::Rewrap(WrappedKey::new(&second, &[]).unwrap())).is_err());
    assert!(secrets.apply(Edit::Remove { name: name("eng/other") }).unwrap_err().contains("no secret"));
    secrets.apply(Edit::Remove { name: name("eng/db") }).unwrap();
    secrets.apply(put(&second, "eng/db", 5)).unwrap();
    assert_eq!(secrets.key.unwrap().id, second.id());
}

#[test]
fn limits_apply_to_roles_and_the_cluster() {
    let (key, mut secrets) = (Key::generate().unwrap(), Secrets::default());
    for role in ["a", "b", "c", "d"] {
        for number in 0..64 {
            secrets.apply(put(&key, &format!("{role}/team/s{number}"), MAX_VALUE_BYTES)).unwrap();
        }
        assert!(secrets.apply(put(&key, &format!("{role}/more"), 1)).unwrap_err().contains(&format!("role {role}")));
    }
    assert!(secrets.apply(put(&key, "e/more", 1)).unwrap_err().contains("the cluster"));
    secrets.apply(put(&key, "a/team/s0", MAX_VALUE_BYTES)).unwrap();

    let mut secrets = Secrets::default();
    for number in 0..1000 {
        secrets.apply(put(&key, &format!("a/s{number}"), 1)).unwrap();
    }
    assert!(secrets.apply(put(&key, "a/more", 1)).unwrap_err().contains("at most 1000"));
}

#[test]
fn every_rotation_keeps_its_retired_key() {
    let directory = tempfile::tempdir().unwrap();
    let file = directory.path().join("key");
    ClusterKey::generate().write(&file).unwrap();
    let mut replaced = Vec::new();
    for _ in 0..2 {
        replaced.push(ClusterKey::load(&file).unwrap());
        ClusterKey::rotate(&file, RotationStep::Prepare).unwrap();
        assert_eq!(keep_retired_key(&file).unwrap(), None);
        ClusterKey::rotate(&file, RotationStep::Switch).unwrap();
        assert_eq!(keep_retired_key(&file).unwrap(), Some(retired::path(&file)));
        ClusterKey::rotate(&file, RotationStep::Finish).unwrap();
    }
    assert_eq!(retired::load(&retired::path(&file)).unwrap(), replaced);
}
