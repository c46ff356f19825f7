//! Reads the files that commands send to frameworks.

use std::{
    fs::File,
    io::Read,
    path::{Path, PathBuf},
    sync::OnceLock,
};

use crate::failure::Failure;

/// The servers' limit for a request body.
const MAX_FILE_BYTES: u64 = 4 << 20;

static PEEKED: OnceLock<(PathBuf, String)> = OnceLock::new();

/// Like [`read_text`], which then returns the same text even if the file is a pipe. A command can peek at one file.
pub fn peek_text(file: &Path) -> Result<String, Failure> {
    let text = read_text(file)?;
    PEEKED.get_or_init(|| (file.to_owned(), text.clone()));
    Ok(text)
}

/// Reads UTF-8 or UTF-16 from a file, or from stdin for `-`.
pub fn read_text(file: &Path) -> Result<String, Failure> {
    if let Some((path, text)) = PEEKED.get()
        && path == file
    {
        return Ok(text.clone());
    }
    let failed = |why: String| Failure::new(format!("{}: {why}", file.display()));
    let source: Box<dyn Read> = match file.to_str() {
        Some("-") => Box::new(std::io::stdin()),
        _ => Box::new(File::open(file).map_err(|error| failed(error.to_string()))?),
    };
    let mut bytes = Vec::new();
    if source.take(MAX_FILE_BYTES + 1).read_to_end(&mut bytes).map_err(|error| failed(error.to_string()))? as u64
        > MAX_FILE_BYTES
    {
        return Err(failed("the file is larger than 4 MiB".into()));
    }
    mesos_driver::json::text(&bytes).map_err(|error| match error {
        mesos_driver::json::Error::Syntax(why) => failed(why),
        other => failed(other.to_string()),
    })
}
