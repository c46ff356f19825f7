//! A node's identity directory: its own key in `key`, and its certificate and the revocations in `identity.json`.

use std::{fs, io, os::unix::fs::PermissionsExt, path::Path};

use serde::{Deserialize, Serialize};

use super::{Identity, Revocations};
use crate::{
    network::{
        keys::{ClusterKey, KeyFileError},
        transport::tls::enrolment::{Grant, PublicKey},
    },
    runtime::os::{
        blocking,
        files::{self, Durability, FileAccess, checked_json},
    },
};

const KEY: &str = "key";
const STATE: &str = "identity.json";
const VERSION: u32 = 1;

#[derive(Default, Serialize, Deserialize)]
struct State {
    version: u32,
    /// `None` for a holder of the cluster key.
    grant: Option<Grant>,
    revoked: Revocations,
}

/// The contents of an identity directory.
pub(crate) struct Stored {
    pub(super) secret: [u8; 32],
    pub(crate) grant: Option<Grant>,
    pub(super) revoked: Revocations,
}

impl Stored {
    /// Whether a node has used the directory before.
    pub(crate) fn exists(directory: &Path) -> bool {
        directory.join(KEY).exists()
    }

    /// Reads the directory, and generates the node's key if it has none.
    pub(crate) fn open(directory: &Path) -> io::Result<Stored> {
        let read = || -> io::Result<Stored> {
            create_parents(directory)?;
            let secret = *ClusterKey::of_user(&directory.join(KEY))?.bytes();
            let State { grant, revoked, .. } = match fs::read(directory.join(STATE)) {
                Err(error) if error.kind() == io::ErrorKind::NotFound => State::default(),
                bytes => parse(&bytes?)?,
            };
            let PublicKey(public) = PublicKey::of_node(&secret)?;
            if grant.as_ref().is_some_and(|grant| !grant.certificate.windows(public.len()).any(|bytes| bytes == public)) {
                return Err(io::Error::other(format!(
                    "the file `{KEY}` is damaged, since it does not match the certificate"
                )));
            }
            Ok(Stored { secret, grant, revoked })
        };
        read().map_err(|error| {
            let cause = match error.get_ref().and_then(|inner| inner.downcast_ref::<KeyFileError>()) {
                Some(error) => error.describe("node key"),
                None => error.to_string(),
            };
            let fix = "repair the directory, or remove it to start with a new identity; on an agent, also remove the directory \
                       `meta` beside it, which ends the agent's tasks";
            io::Error::new(error.kind(), format!("cannot use the identity in {}: {cause}; {fix}", directory.display()))
        })
    }
}

/// Creates the missing parents with mode 0755 whatever the umask: an agent's work directory must stay open to its tasks' users.
fn create_parents(directory: &Path) -> io::Result<()> {
    let Some(parent) = directory.parent().filter(|parent| !parent.as_os_str().is_empty() && !parent.exists()) else {
        return Ok(());
    };
    create_parents(parent)?;
    fs::create_dir_all(parent)?;
    fs::set_permissions(parent, fs::Permissions::from_mode(0o755))
}

fn parse(bytes: &[u8]) -> io::Result<State> {
    let json: serde_json::Value = checked_json::decode(bytes)?;
    if json["version"] != VERSION {
        return Err(io::Error::other(format!("{STATE} has version {}, which needs a newer release", json["version"])));
    }
    Ok(serde_json::from_value(json)?)
}

impl Identity {
    /// Stores the certificate and the revocations, if the node has a directory.
    pub(super) async fn save(&self) -> io::Result<()> {
        let Some(directory) = self.options.directory.clone() else { return Ok(()) };
        let (grant, revoked) = (self.grant().map(|(grant, _)| grant), self.admission.lock().revoked.clone());
        let bytes = checked_json::encode(&State { version: VERSION, grant, revoked })?;
        blocking::run(move || {
            let path = directory.join(STATE);
            files::replace_via(&path, &directory.join("identity.new"), &bytes, FileAccess::Private, Durability::Synced)
                .map_err(|error| io::Error::new(error.kind(), format!("cannot write {}: {error}", path.display())))
        })
        .await
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn error_names_the_node_key_and_keeps_its_path() {
        let root = tempfile::tempdir().unwrap();
        let directory = root.path().join("cluster key");
        Stored::open(&directory).unwrap();
        fs::write(directory.join(KEY), "damaged").unwrap();
        let error = Stored::open(&directory).err().unwrap();
        assert!(error.to_string().contains("cluster key/key is not a node key"), "{error}");
    }
}
