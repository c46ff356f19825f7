//! Reads the files that flags name for secrets.

use std::{fs, os::unix::fs::PermissionsExt, path::Path};

use libprocess::http::Credential;

use super::config::values;

/// A line that starts with one of these is a comment. Otherwise a comment of one word would be a password.
const COMMENT_MARKS: [&str; 3] = ["#", "//", ";"];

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
    if value.starts_with('{') {
        return Credential::from_json(value);
    }
    credential_in_file(&read_text(Path::new(value), "--credential")?)
}

fn credential_in_file(text: &str) -> Result<Credential, String> {
    if text.trim_start().starts_with('{') {
        return Credential::from_json(text);
    }
    match plain_credentials(text)?[..] {
        [(principal, secret)] => Credential::new(principal, secret),
        _ => Err("it must have exactly one line, with a principal, a space and a secret".to_owned()),
    }
}

/// Parses the plain-text format of Mesos: a principal and its secret on each line that is not a comment. The error does not
/// quote the text.
pub fn plain_credentials(text: &str) -> Result<Vec<(&str, &str)>, String> {
    let mut credentials = Vec::new();
    for (line, number) in text.lines().zip(1..) {
        match Vec::from_iter(line.split_whitespace())[..] {
            [] => {}
            [first, ..] if COMMENT_MARKS.iter().any(|mark| first.starts_with(mark)) => {}
            [principal, secret] => credentials.push((principal, secret)),
            _ => return Err(format!("line {number} is not a credential; write a principal, a space and a secret, or JSON")),
        }
    }
    Ok(credentials)
}
