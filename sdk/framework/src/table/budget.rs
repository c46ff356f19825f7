//! How much a write may store.

use mesos_protocol::messages::state::{MAX_BATCH_BYTES, MAX_NAME_BYTES};

use crate::http::ApiError;

const MAX_NEW_BYTES: usize = 256 << 10;
/// The rest of a commit is for the keys that the library deletes with a task's result.
const MAX_ACCEPTED_BYTES: usize = MAX_BATCH_BYTES - (4 << 10);

/// The limits of a write. New work gets less, so that the work that has been accepted can still store its progress.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Budget {
    /// For what a user submits: 256 KiB, while the stored state stays within 56 MiB.
    NewWork,
    /// For states and results: 1,020 KiB with the key, while the stored state stays within 63 MiB.
    AcceptedWork,
}

impl Budget {
    pub(crate) fn check_size(self, key: &str, value: &[u8]) -> Result<(), ApiError> {
        if key.len() > MAX_NAME_BYTES {
            return Err(ApiError::bad_request("the name is too long; a stored key has at most 1,024 bytes"));
        }
        let bytes = key.len() + value.len();
        match self {
            Budget::NewWork if value.len() > MAX_NEW_BYTES => {
                Err(ApiError::new(413, "the definition is larger than 256 KiB; move its data into a file to fetch"))
            }
            Budget::AcceptedWork if bytes > MAX_ACCEPTED_BYTES => Err(ApiError::new(
                413,
                format!("{key} would have {bytes} bytes, and the limit is 1,020 KiB; store less of it"),
            )),
            _ => Ok(()),
        }
    }
}
