//! The envelope of registry and backup files: the line `mesos registry <format> sha256:<checksum>`, then the body.

use sha2::{Digest, Sha256};

const PREFIX: &str = "mesos registry ";

/// Why stored state cannot be read.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub(crate) enum Damaged {
    #[error("it is damaged: its first line is not a registry header")]
    Header,
    #[error("it is damaged: its bytes from {begin} to {end} do not match their checksum")]
    Checksum { begin: usize, end: usize },
    #[error("it is damaged: {0}")]
    Body(String),
    #[error("it has format {0}, which only a newer release of mesos can read")]
    Format(u32),
}

pub(crate) fn seal(format: u32, body: &[u8]) -> Vec<u8> {
    [format!("{PREFIX}{format} sha256:{}\n", checksum(body)).as_bytes(), body].concat()
}

/// Returns the format and the verified body.
pub(crate) fn open(bytes: &[u8], newest: u32) -> Result<(u32, &[u8]), Damaged> {
    let end = bytes.iter().position(|byte| *byte == b'\n').ok_or(Damaged::Header)?;
    let header = std::str::from_utf8(&bytes[..end]).ok().and_then(|line| line.strip_prefix(PREFIX)?.split_once(' '));
    let (format, expected) = header.ok_or(Damaged::Header)?;
    let format = format.parse().ok().filter(|format| *format > 0).ok_or(Damaged::Header)?;
    if format > newest {
        return Err(Damaged::Format(format));
    }
    let body = &bytes[end + 1..];
    match expected.strip_prefix("sha256:") == Some(&checksum(body)) {
        true => Ok((format, body)),
        false => Err(Damaged::Checksum { begin: end + 1, end: bytes.len() }),
    }
}

fn checksum(body: &[u8]) -> String {
    hex::encode(Sha256::digest(body))
}
