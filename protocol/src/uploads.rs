//! Files in the masters' upload store: their names, the bodies of `/master/uploads`, and an agent's request for them.
#![allow(missing_docs, reason = "public only so that the daemons and the command line can share it")]

use std::{collections::BTreeSet, fmt, str::FromStr};

use libprocess_wire::{Reply, Wire};
use serde::{Deserialize, Serialize};

use crate::{roles::Role, task::Uri, values::Blob};

/// A [`Content`] follows it. The URI has no role, because a task gets only the files of its own.
pub const URI_PREFIX: &str = "upload://";

/// A key of framework state with this prefix holds [`Files`] as JSON. The masters keep those files.
pub const REFERENCES_PREFIX: &str = "upload-references/v1/";

pub const MAX_FILE_BYTES: u64 = 2 << 30;

/// For one command, task or stack.
pub const MAX_FILES: usize = 100;

/// The most bytes of a file in one message.
pub const CHUNK_BYTES: usize = 512 << 10;

/// Identifies the bytes of a file, as `SHA256-SIZE`.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(try_from = "String", into = "String")]
pub struct Content {
    sha256: String,
    size: u64,
}

impl Content {
    pub fn new(sha256: [u8; 32], size: u64) -> Content {
        Content { sha256: hex::encode(sha256), size }
    }

    /// In lower-case hexadecimal digits.
    pub fn sha256(&self) -> &str {
        &self.sha256
    }

    pub fn size(&self) -> u64 {
        self.size
    }
}

impl fmt::Display for Content {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}-{}", self.sha256, self.size)
    }
}

impl FromStr for Content {
    type Err = String;

    fn from_str(text: &str) -> Result<Content, String> {
        let invalid = || format!("{text:.100?} does not name an upload; write its SHA-256 in lower case, `-` and its size");
        let (sha256, size) = text.split_once('-').ok_or_else(invalid)?;
        let size: u64 = size.parse().map_err(|_| invalid())?;
        if sha256.len() != 64 || !sha256.bytes().all(|byte| matches!(byte, b'0'..=b'9' | b'a'..=b'f')) {
            return Err(invalid());
        }
        if size > MAX_FILE_BYTES {
            return Err(format!("the upload {text:.100} is larger than 2 GiB; split it"));
        }
        Ok(Content { sha256: sha256.to_owned(), size })
    }
}

impl TryFrom<String> for Content {
    type Error = String;

    fn try_from(text: String) -> Result<Content, String> {
        text.parse()
    }
}

impl From<Content> for String {
    fn from(content: Content) -> String {
        content.to_string()
    }
}

/// A file in the store. Two roles share nothing, even if their files are equal.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct FileId {
    pub role: Role,
    pub content: Content,
}

impl fmt::Display for FileId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "upload {:.12} of role {}", self.content.sha256, self.role)
    }
}

/// Some files of one role.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Files {
    pub role: Role,
    pub files: BTreeSet<Content>,
}

impl Files {
    pub fn ids(&self) -> Vec<FileId> {
        self.files.iter().map(|content| FileId { role: self.role.clone(), content: content.clone() }).collect()
    }
}

/// The response of `/master/uploads/begin`.
#[derive(Debug, Serialize, Deserialize)]
pub struct Begun {
    /// The files that the leader does not have whole.
    pub incomplete: Vec<Received>,
    /// How long the masters keep a file without a reference.
    pub retention_secs: u64,
}

/// How much the leader has of a file. It is the response of `/master/uploads/append`.
#[derive(Debug, Serialize, Deserialize)]
pub struct Received {
    pub file: Content,
    pub offset: u64,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Kind {
    File,
    Executable,
    /// The content is a tar archive whose paths start with the directory's name.
    Directory,
}

/// A stored file as it appears in a sandbox.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Upload {
    pub name: String,
    pub kind: Kind,
    pub content: Content,
}

impl Upload {
    /// The URI for a task's command.
    pub fn uri(&self) -> Uri {
        let is_directory = self.kind == Kind::Directory;
        // The fetcher recognises an archive by its name, and does not leave a cached one in the sandbox.
        let output_file = if is_directory { format!("{}.tar", self.name) } else { self.name.clone() };
        Uri {
            value: format!("{URI_PREFIX}{}", self.content),
            executable: self.kind == Kind::Executable,
            extract: is_directory,
            cache: true,
            output_file: Some(output_file),
        }
    }
}

/// Checks that the uploads of one task can lie in its sandbox together.
pub fn check_names<'a>(uploads: impl IntoIterator<Item = &'a Upload>) -> Result<(), String> {
    let mut seen = BTreeSet::new();
    for Upload { name, .. } in uploads {
        if matches!(name.as_str(), "" | "." | ".." | "stdout" | "stderr") || name.contains(['/', '\0']) || name.len() > 255 {
            return Err(format!("a file in the sandbox cannot have the name {name:.100?}; rename it"));
        }
        if !seen.insert(name) {
            return Err(format!("two uploads have the name {name:?}; rename one, or upload their directories"));
        }
    }
    Ok(())
}

/// Asks for up to [`CHUNK_BYTES`] of a file. The fetcher sends it to its agent, which relays it to the leading master's actor
/// [`ACTOR`]. The fetcher retries it. It is sent by position and must not change.
#[derive(Debug, Serialize, Deserialize)]
pub struct Download {
    pub file: FileId,
    pub offset: u64,
    pub reply: Reply<Result<Blob, DownloadError>>,
}

impl Wire for Download {
    const NAME: &'static str = "mesos.uploads.download";
    const VERSION: u16 = 1;
    /// A [`Content`].
    const SAMPLES: &'static [&'static str] = &["0000000000000000000000000000000000000000000000000000000000000000-1"];
}

/// The name of the store's actor on every master.
pub const ACTOR: &str = "uploads";

#[derive(Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum DownloadError {
    /// A retry may succeed.
    Unavailable(String),
    Failed(String),
}
