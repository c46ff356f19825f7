//! Stored secrets.
//!
//! | File | Job |
//! |---|---|
//! | `store.rs` | The replicated state, and its limits |
//! | `cipher.rs` | Encryption of values, and of the data key |
//! | `vault.rs` | Finds the data key, and rewraps it during a rotation of the cluster key |
//! | `retired.rs` | The file with the cluster keys that rotations have removed |
//! | `generated.rs` | The records of the secrets that were generated for stacks |
//! | `api.rs` | `/master/secrets` |

pub(super) mod api;
mod cipher;
pub(crate) mod generated;
mod retired;
mod store;
#[cfg(test)]
mod tests;
mod vault;

pub use retired::keep_retired_key;
pub(crate) use store::{Edit, Secrets};
pub(crate) use vault::Vault;
