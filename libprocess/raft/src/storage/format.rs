//! The format version, and the reasons for refusing a file.

use std::{
    io,
    path::{Path, PathBuf},
};

use libprocess::{codec, wire::layout::LayoutError};
use serde::{Serialize, de::DeserializeOwned};

use super::database::HardState;
use crate::types::Schema;

const FORMAT: u16 = 1;
/// The format of the hard state while a write-ahead log continues the database. Releases without that log refuse it.
const WITH_WAL: u16 = 2;

const REPLACE: &str =
    "move its directory away, then restart to rejoin the other members, or restore a backup if there are none";

#[derive(Debug, thiserror::Error)]
pub(crate) enum Invalid {
    #[error("is damaged ({0}); {REPLACE}")]
    Damaged(String),
    #[error("is missing; {REPLACE}")]
    Missing,
    #[error(
        "was written by a newer release ({what} version {found}, this release reads up to {known}); run the newer release"
    )]
    Newer { what: String, found: u16, known: u16 },
    #[error("holds {found} data, not {expected}; use another directory")]
    Foreign { found: String, expected: String },
    #[error("holds a type that has changed: {0}")]
    Changed(LayoutError),
}

impl Invalid {
    pub(crate) fn damaged(cause: impl ToString) -> Self {
        Invalid::Damaged(cause.to_string())
    }

    pub(crate) fn at(self, path: &Path) -> io::Error {
        io::Error::new(io::ErrorKind::InvalidData, InvalidFile { path: path.to_owned(), cause: self })
    }
}

#[derive(Debug, thiserror::Error)]
#[error("{} {cause}", path.display())]
struct InvalidFile {
    path: PathBuf,
    cause: Invalid,
}

/// The file that an error finds damaged or missing. `None` for any other error, such as that of an intact file of another program.
pub(super) fn damaged_file(error: &io::Error) -> Option<&Path> {
    match error.get_ref()?.downcast_ref() {
        Some(InvalidFile { path, cause: Invalid::Damaged(_) | Invalid::Missing }) => Some(path),
        Some(_) => None,
        None => libprocess::journal::layouts::damaged_file(error),
    }
}

impl Schema {
    /// Checks that this program can read data of that name and version.
    pub(crate) fn check(&self, name: &str, version: u16) -> Result<(), Invalid> {
        if name != self.name {
            return Err(Invalid::Foreign { found: name.to_owned(), expected: self.name.clone() });
        }
        if version > self.version {
            return Err(Invalid::Newer { what: name.to_owned(), found: version, known: self.version });
        }
        Ok(())
    }
}

/// Encodes the format version, then `record`.
pub(super) fn encode(record: &impl Serialize) -> io::Result<Vec<u8>> {
    codec::encode(&(FORMAT, record)).map_err(io::Error::other)
}

pub(super) fn decode<T: DeserializeOwned>(bytes: &[u8]) -> Result<T, Invalid> {
    codec::decode(split_version(bytes, FORMAT)?.1).map_err(Invalid::damaged)
}

fn split_version(bytes: &[u8], known: u16) -> Result<(u16, &[u8]), Invalid> {
    let (version, record) = bytes.split_first_chunk().ok_or_else(|| Invalid::damaged("a record is empty"))?;
    match u16::from_le_bytes(*version) {
        found if found > known => Err(Invalid::Newer { what: "format".to_owned(), found, known }),
        found => Ok((found, record)),
    }
}

pub(super) fn encode_state(state: &HardState, generation: Option<u64>) -> io::Result<Vec<u8>> {
    match generation {
        Some(generation) => codec::encode(&(WITH_WAL, state, generation)).map_err(io::Error::other),
        None => encode(state),
    }
}

pub(super) fn decode_state(bytes: &[u8]) -> Result<(HardState, Option<u64>), Invalid> {
    match split_version(bytes, WITH_WAL)? {
        (WITH_WAL, record) => {
            let (state, generation) = codec::decode(record).map_err(Invalid::damaged)?;
            Ok((state, Some(generation)))
        }
        _ => Ok((decode(bytes)?, None)),
    }
}
