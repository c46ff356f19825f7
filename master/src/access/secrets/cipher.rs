//! Encryption with AES-256-GCM and random nonces. Values are encrypted under the data key, and the data key under keys that
//! are derived from the cluster key.

use std::fmt;

use base64::{Engine, prelude::BASE64_STANDARD};
use libprocess::keys::ClusterKey;
use mesos_access::balancers::StoredName;
use ring::aead::{AES_256_GCM, Aad, LessSafeKey, NONCE_LEN, Nonce, UnboundKey};
use ring::rand::{SecureRandom, SystemRandom};
use serde::{Deserialize, Serialize};
use sha2::{Digest, Sha256};

const WRAPPING_PURPOSE: &str = "mesos/secrets/wrapping-key";
const DATA_KEY_CONTEXT: &str = "mesos/secrets/data-key";

/// The nonce, the ciphertext and the tag, in base64.
#[derive(Clone, PartialEq, Serialize, Deserialize)]
pub(crate) struct Sealed(String);

impl fmt::Debug for Sealed {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Sealed")
    }
}

#[derive(Clone)]
pub(super) struct Key([u8; 32]);

fn random<const N: usize>() -> Result<[u8; N], String> {
    let mut bytes = [0; N];
    SystemRandom::new().fill(&mut bytes).map_err(|_| "the system's random number generator failed")?;
    Ok(bytes)
}

/// Binds a value to its role and name, so that it cannot be moved to another secret.
fn value_context(name: &StoredName) -> String {
    format!("mesos/secrets/value/{name}")
}

impl Key {
    pub(super) fn generate() -> Result<Key, String> {
        random().map(Key)
    }

    /// The wrapping keys of a cluster key: two during a rotation, and otherwise one.
    pub(super) fn wrapping(cluster_key: &ClusterKey) -> Vec<Key> {
        cluster_key.derive(WRAPPING_PURPOSE).into_iter().map(Key).collect()
    }

    /// Identifies the key without revealing it.
    pub(super) fn id(&self) -> String {
        let digest = Sha256::new_with_prefix("mesos/secrets/key-id").chain_update(self.0).finalize();
        hex::encode(&digest[..8])
    }

    pub(super) fn wrap(&self, data_key: &Key) -> Result<Sealed, String> {
        self.seal(DATA_KEY_CONTEXT, &data_key.0)
    }

    pub(super) fn unwrap(&self, wrapped: &Sealed) -> Option<Key> {
        self.open(DATA_KEY_CONTEXT, wrapped)?.try_into().ok().map(Key)
    }

    pub(super) fn encrypt(&self, name: &StoredName, value: &[u8]) -> Result<Sealed, String> {
        self.seal(&value_context(name), value)
    }

    pub(super) fn decrypt(&self, name: &StoredName, sealed: &Sealed) -> Option<Vec<u8>> {
        self.open(&value_context(name), sealed)
    }

    fn cipher(&self) -> LessSafeKey {
        LessSafeKey::new(UnboundKey::new(&AES_256_GCM, &self.0).expect("AES-256 takes a key of 32 bytes"))
    }

    fn seal(&self, context: &str, plain: &[u8]) -> Result<Sealed, String> {
        let nonce: [u8; NONCE_LEN] = random()?;
        let mut bytes = plain.to_vec();
        self.cipher()
            .seal_in_place_append_tag(Nonce::assume_unique_for_key(nonce), Aad::from(context), &mut bytes)
            .map_err(|_| "the value is too large to encrypt")?;
        Ok(Sealed(BASE64_STANDARD.encode([nonce.as_slice(), bytes.as_slice()].concat())))
    }

    fn open(&self, context: &str, sealed: &Sealed) -> Option<Vec<u8>> {
        let mut bytes = BASE64_STANDARD.decode(&sealed.0).ok()?;
        let (nonce, rest) = bytes.split_first_chunk_mut::<NONCE_LEN>()?;
        let plain = self.cipher().open_in_place(Nonce::assume_unique_for_key(*nonce), Aad::from(context), rest).ok()?;
        Some(plain.to_vec())
    }
}
