//! One master's access to the values of secrets.

use std::sync::Arc;

use futures_util::lock::Mutex;
use libprocess::prelude::*;
use mesos_access::balancers::StoredName;
use mesos_access::secrets::SecretName;
use mesos_protocol::values::Blob;

use super::cipher::Key;
use super::retired;
use super::store::{Edit, Stored, WrappedKey};
use crate::access::log::{self, CommitError, Entry};
use crate::replicated::Replica;

#[derive(Clone)]
pub(crate) struct Vault {
    node: Node,
    replica: Replica,
    /// The data key, once it was unwrapped. It outlasts a rotation that ends before the key is rewrapped.
    known: Arc<parking_lot::Mutex<Option<Key>>>,
    /// Held while the data key is chosen or rewrapped. It has the last failure of [`Vault::maintain`].
    writing: Arc<Mutex<Option<String>>>,
}

impl Vault {
    pub(crate) fn new(node: Node, replica: Replica) -> Vault {
        Vault { node, replica, known: Arc::default(), writing: Arc::default() }
    }

    fn wrapping_keys(&self) -> Result<Vec<Key>, String> {
        let key = self.node.cluster_key().ok_or("secrets need a cluster key; run the masters without --insecure")?;
        Ok(Key::wrapping(&key))
    }

    fn wrapped_key(&self) -> Option<WrappedKey> {
        self.replica.read(|state| state.access.secrets.key.clone())
    }

    /// Does not read the retired keys.
    fn data_key(&self, wrapped: &WrappedKey) -> Result<Key, String> {
        let mut known = self.known.lock();
        if let Some(key) = known.as_ref().filter(|key| key.id() == wrapped.id) {
            return Ok(key.clone());
        }
        *known = wrapped.unwrap_with(&self.wrapping_keys()?);
        known.clone().ok_or_else(|| {
            "the secrets are encrypted under a cluster key that the leading master does not have; add that key to the file \
             KEY_FILE.retired beside the master's key file"
                .to_owned()
        })
    }

    /// Returns the data key, if there is one. Falls back to the retired keys.
    async fn unlock(&self) -> Result<Option<Key>, String> {
        let Some(wrapped) = self.wrapped_key() else { return Ok(None) };
        let locked = match self.data_key(&wrapped) {
            Ok(key) => return Ok(Some(key)),
            Err(why) => why,
        };
        let Some(key_file) = self.node.cluster_key().and_then(|key| key.file().map(ToOwned::to_owned)) else {
            return Err(locked);
        };
        let read = move || {
            let path = retired::path(&key_file);
            retired::load(&path).map_err(|error| format!("cannot read {}: {error}", path.display()))
        };
        let retired = self.node.offload(read).await.map_err(|error| error.to_string())??;
        let key = wrapped.unwrap_with(&Vec::from_iter(retired.iter().flat_map(Key::wrapping))).ok_or(locked)?;
        *self.known.lock() = Some(key.clone());
        Ok(Some(key))
    }

    /// Lets [`Vault::reveal`] work before the data key is rewrapped. It reports any failure.
    pub(crate) async fn prepare(&self) {
        let _ = self.unlock().await;
    }

    pub(crate) fn reveal(&self, name: &SecretName) -> Result<Blob, String> {
        self.reveal_stored(&StoredName::OfRole(name.clone()))
    }

    pub(in crate::access) fn reveal_stored(&self, name: &StoredName) -> Result<Blob, String> {
        let found = self.replica.read(|state| {
            let secrets = &state.access.secrets;
            secrets.key.clone().zip(secrets.values.get(name).cloned())
        });
        let Some((wrapped, stored)) = found else {
            self.wrapping_keys()?;
            return Err(format!("there is no secret {name}; create it with `mesos secret put {name}`"));
        };
        let value = self.data_key(&wrapped)?.decrypt(name, &stored.value);
        value.map(Blob::from).ok_or_else(|| match name {
            StoredName::OfRole(_) => format!("the secret {name} is damaged; replace it with `mesos secret put {name}`"),
            StoredName::OfBalancers(_) => format!("the secret {name} is damaged; run `mesos secret remove {name}`"),
        })
    }

    pub(in crate::access) async fn put(&self, name: StoredName, value: &[u8]) -> Result<(), CommitError> {
        let _writing = self.writing.lock().await;
        let edit = self.encrypt(name, value).await.map_err(CommitError::Refused)?;
        self.commit(edit).await
    }

    /// Like [`put`](Self::put), but a secret that exists keeps its value. Returns the time of a new secret.
    pub(in crate::access) async fn create(&self, name: StoredName, value: &[u8]) -> Result<Option<u64>, CommitError> {
        let _writing = self.writing.lock().await;
        if self.replica.read(|state| state.access.secrets.values.contains_key(&name)) {
            return Ok(None);
        }
        let edit = self.encrypt(name.clone(), value).await.map_err(CommitError::Refused)?;
        self.commit(edit).await?;
        Ok(self.replica.read(|state| state.access.secrets.updated(&name)))
    }

    /// Removes a secret, unless it has been put since the time that [`create`](Self::create) returned.
    pub(super) async fn remove_if_unchanged(&self, name: StoredName, updated: u64) -> Result<(), CommitError> {
        let _writing = self.writing.lock().await;
        if self.replica.read(|state| state.access.secrets.updated(&name)) != Some(updated) {
            return Ok(());
        }
        self.commit(Edit::Remove { name }).await
    }

    async fn encrypt(&self, name: StoredName, value: &[u8]) -> Result<Edit, String> {
        let wrapping = self.wrapping_keys()?;
        let key = self.unlock().await?.map_or_else(Key::generate, Ok)?;
        let updated = self.stored_since(&name, value).unwrap_or_else(|| self.node.clock().since_epoch().as_millis() as u64);
        let secret = Stored { value: key.encrypt(&name, value)?, bytes: value.len(), updated };
        Ok(Edit::Put { name, secret, key: WrappedKey::new(&key, &wrapping)? })
    }

    /// When the secret got this value, if it has it. Putting the same value again does not make its users outdated.
    fn stored_since(&self, name: &StoredName, value: &[u8]) -> Option<u64> {
        if *self.reveal_stored(name).ok()? != *value {
            return None;
        }
        self.replica.read(|state| state.access.secrets.updated(name))
    }

    pub(super) async fn commit(&self, edit: Edit) -> Result<(), CommitError> {
        // Also checked when it is applied. This keeps a refused edit out of the log.
        self.replica.read(|state| state.access.secrets.check(&edit)).map_err(CommitError::Refused)?;
        log::commit(&self.node, &self.replica, Entry::Secrets(edit)).await
    }

    /// Call it regularly on every master. It unwraps the data key, and the leader rewraps it if the cluster key has changed.
    pub(crate) fn maintain(&self) {
        if self.wrapped_key().is_none() {
            return;
        }
        let vault = self.clone();
        self.node.spawn_future(async move {
            let Some(mut last_failure) = vault.writing.try_lock() else { return };
            let failure = vault.rewrap().await.err();
            if let Some(why) = failure.as_ref().filter(|_| failure != *last_failure) {
                tracing::warn!("cannot wrap the key of the secrets with the cluster key: {why}");
            }
            *last_failure = failure;
        });
    }

    async fn rewrap(&self) -> Result<(), String> {
        let unlocked = self.unlock().await;
        // A follower may be ahead of the leader in a rotation, or behind it in the log.
        if !self.replica.is_leading() {
            return Ok(());
        }
        let Some((key, wrapped)) = unlocked?.zip(self.wrapped_key()) else { return Ok(()) };
        let wrapping = self.wrapping_keys()?;
        if !wrapped.is_wrapped_by_exactly(&wrapping) {
            self.commit(Edit::Rewrap(WrappedKey::new(&key, &wrapping)?)).await.map_err(|error| error.to_string())?;
            tracing::info!(cluster_keys = wrapping.len(), "rewrapped the key of the secrets");
        }
        Ok(())
    }
}
