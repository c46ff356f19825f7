//! Keeps secret variables out of container records, which outlive their containers.
//!
//! Sessions and checks inherit a container's environment, also after the agent has restarted. So a detached container has its
//! secret variables in a private file, which is removed as soon as the container ends.

use std::{
    collections::BTreeMap,
    fs::{self, File},
    io::{self, Write},
    os::unix::fs::OpenOptionsExt,
};

use libprocess::collections::Collect;

use crate::{plan::Layout, record::cannot};

impl Layout {
    pub(crate) fn without_secrets(&self) -> Layout {
        let mut layout = self.clone();
        layout.environment.retain(|name, _| !self.secret_variables.contains(name));
        layout
    }

    pub(crate) fn save_secrets(&self) -> io::Result<()> {
        let Some(path) = &self.secrets_file else { return Ok(()) };
        let secrets = self.environment.iter().filter(|(name, _)| self.secret_variables.contains(*name)).collect_map();
        let file = File::options().write(true).create(true).truncate(true).mode(0o600).open(path);
        file.and_then(|mut file| file.write_all(&serde_json::to_vec(&secrets)?)).map_err(cannot("write", path))
    }

    /// The file is gone if the container has ended.
    pub(crate) fn with_saved_secrets(mut self) -> Layout {
        let saved = self.secrets_file.as_ref().and_then(|path| fs::read(path).ok());
        let secrets = saved.and_then(|json| serde_json::from_slice::<BTreeMap<String, String>>(&json).ok());
        self.environment.extend(secrets.unwrap_or_default());
        self
    }

    pub(crate) fn remove_secrets(&self) -> io::Result<()> {
        self.pod_files().map_or(Ok(()), |files| files.remove())?;
        let Some(path) = &self.secrets_file else { return Ok(()) };
        match fs::remove_file(path) {
            Err(error) if error.kind() != io::ErrorKind::NotFound => Err(cannot("remove", path)(error)),
            _ => Ok(()),
        }
    }
}
