//! The checksum at the end of a URI, as in `https://example.org/app.tgz#sha256=HEX`.

use std::{
    fs::File,
    io::{self, Seek},
};

use sha2::{Digest, Sha256};

/// Returns the URI without its checksum, and the checksum.
pub(crate) fn split(uri: &str) -> io::Result<(&str, Option<&str>)> {
    match uri.rsplit_once("#sha256=") {
        None => Ok((uri, None)),
        Some((address, hex)) if hex.len() == 64 && hex.bytes().all(|byte| byte.is_ascii_hexdigit()) => {
            Ok((address, Some(hex)))
        }
        Some(_) => Err(io::Error::other("#sha256= must be followed by 64 hexadecimal digits")),
    }
}

/// Reads the file from its start, and rewinds it.
pub(crate) fn verify(file: &mut File, expected: &str) -> io::Result<()> {
    let mut hasher = Sha256::new();
    io::copy(file, &mut hasher)?;
    let found = format!("{:x}", hasher.finalize());
    if !found.eq_ignore_ascii_case(expected) {
        return Err(io::Error::other(format!("the file has the SHA-256 checksum {found}; check the URI and its checksum")));
    }
    file.rewind()
}
