//! Reads the files that flags name for secrets.

use std::{fs, os::unix::fs::PermissionsExt, path::Path};

use libprocess::http::Credential;

use super::config::values;

/// Reads a text file that holds a secret.
pub fn read_text(file: &Path, flag: &str) -> Result<String, String> {
    values::decode(&read(file, flag)?).map_err(|why| format!("{flag}: {} cannot be used: {why}", file.display()))
}

/// Reads a file that holds a secret; `file://` before its path is understood.
pub fn read(file: &Path, flag: &str) -> Result<Vec<u8>, String> {
    let file = file.to_str().and_then(|text| text.strip_prefix("file://")).map_or(file, Path::new);
    let told = |error| format!("{flag}: {} cannot be read: {error}", file.display());
    let mode = fs::metadata(file).map_err(told)?.permissions().mode();
    if mode & 0o007 != 0 {
        tracing::warn!(file = %file.display(), flag, "secret file is accessible to all users; run chmod o-rwx on it");
    }
    fs::read(file).map_err(told)
}

/// Reads `--credential`.
pub(super) fn credential(value: &str) -> Result<Credential, String> {
    match value.starts_with('{') {
        true => Credential::from_json(value),
        false => Credential::from_json(&read_text(Path::new(value), "--credential")?),
    }
}
