//! SHA-256 content digests.

use std::{
    fmt,
    io::{self, Read},
};

use serde::{Deserialize, Serialize};
use sha2::{Digest as _, Sha256};

const PREFIX: &str = "sha256:";

/// `sha256:` and 64 hexadecimal digits.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(try_from = "String")]
pub(crate) struct Digest(String);

impl Digest {
    pub(crate) fn of(bytes: impl AsRef<[u8]>) -> Digest {
        Digest(format!("{PREFIX}{}", hex::encode(Sha256::digest(bytes))))
    }

    /// Safe to use as a file name.
    pub(crate) fn hex(&self) -> &str {
        &self.0[PREFIX.len()..]
    }

    pub(crate) fn verify(&self, actual: &Digest) -> io::Result<()> {
        if self == actual { Ok(()) } else { Err(io::Error::other(format!("wrong digest: expected {self}, got {actual}"))) }
    }
}

impl TryFrom<String> for Digest {
    type Error = io::Error;

    fn try_from(text: String) -> io::Result<Digest> {
        let is_hex = |hex: &str| hex.len() == 64 && hex.bytes().all(|c| matches!(c, b'0'..=b'9' | b'a'..=b'f'));
        if !text.strip_prefix(PREFIX).is_some_and(is_hex) {
            return Err(io::Error::other(format!("invalid digest {text:?}; expected {PREFIX} and 64 hexadecimal digits")));
        }
        Ok(Digest(text))
    }
}

impl fmt::Display for Digest {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

/// Hashes everything that is read through it.
pub(crate) struct Hashing<R>(R, Sha256);

impl<R: Read> Hashing<R> {
    pub(crate) fn new(reader: R) -> Self {
        Hashing(reader, Sha256::new())
    }

    /// Reads to the end.
    pub(crate) fn finish(mut self) -> io::Result<Digest> {
        io::copy(&mut self, &mut io::sink())?;
        Ok(Digest(format!("{PREFIX}{}", hex::encode(self.1.finalize()))))
    }
}

impl<R: Read> Read for Hashing<R> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let count = self.0.read(buffer)?;
        self.1.update(&buffer[..count]);
        Ok(count)
    }
}
