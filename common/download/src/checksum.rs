//! The checksum at the end of a URI, as in `https://example.org/app.tgz#sha256=HEX` or `#md5=HEX`.

use std::{
    fs::File,
    io::{self, Seek, Write},
};

use md5::Md5;
use sha2::{Digest, Sha256};

/// An expected checksum, in hexadecimal digits.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Checksum<'a> {
    Sha256(&'a str),
    Md5(&'a str),
}

/// Returns the URI without its checksum, and the checksum.
pub(crate) fn split(uri: &str) -> io::Result<(&str, Option<Checksum<'_>>)> {
    let (address, hex, name, digits, checksum) = match (uri.rsplit_once("#sha256="), uri.rsplit_once("#md5=")) {
        (None, None) => return Ok((uri, None)),
        (Some((address, hex)), None) => (address, hex, "sha256", 64, Checksum::Sha256(hex)),
        (None, Some((address, hex))) => (address, hex, "md5", 32, Checksum::Md5(hex)),
        (Some(_), Some(_)) => return Err(io::Error::other("a URI can have only one checksum; remove #md5=")),
    };
    if hex.len() != digits || !hex.bytes().all(|byte| byte.is_ascii_hexdigit()) {
        return Err(io::Error::other(format!("#{name}= must be followed by {digits} hexadecimal digits")));
    }
    Ok((address, Some(checksum)))
}

/// Reads the file from its start, and rewinds it.
pub(crate) fn verify(file: &mut File, expected: Checksum<'_>) -> io::Result<()> {
    let (name, expected, found) = match expected {
        Checksum::Sha256(digits) => ("SHA-256", digits, digest::<Sha256>(file)?),
        Checksum::Md5(digits) => ("MD5", digits, digest::<Md5>(file)?),
    };
    if !found.eq_ignore_ascii_case(expected) {
        return Err(io::Error::other(format!("the file has the {name} checksum {found}; check the URI and its checksum")));
    }
    file.rewind()
}

fn digest<D: Digest>(file: &mut File) -> io::Result<String> {
    let mut hasher = Hasher(D::new());
    io::copy(file, &mut hasher)?;
    Ok(hex::encode(hasher.0.finalize()))
}

struct Hasher<D>(D);

impl<D: Digest> Write for Hasher<D> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.0.update(bytes);
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Checks a file whose content is `a`, and returns the address.
    fn check(uri: &str) -> Result<&str, String> {
        let mut file = mesos_os::subprocess::memory_file(b"a").unwrap();
        let (address, checksum) = split(uri).map_err(|error| error.to_string())?;
        verify(&mut file, checksum.unwrap()).map_err(|error| error.to_string())?;
        assert_eq!(io::read_to_string(file).unwrap(), "a");
        Ok(address)
    }

    #[test]
    fn files_are_checked_with_md5_or_sha256() {
        let md5 = "0cc175b9c0f1b6a831c399e269772661";
        let sha256 = "ca978112ca1bbdcafac231b39a23dc4da786eff8147c4e72b9807785afee48bb";
        for suffix in [format!("md5={md5}"), format!("md5={}", md5.to_uppercase()), format!("sha256={sha256}")] {
            assert_eq!(check(&format!("/file#{suffix}")), Ok("/file"));
        }
        for (suffix, cause) in [
            (format!("md5={}", "0".repeat(32)), format!("has the MD5 checksum {md5}")),
            (format!("sha256={}", "0".repeat(64)), format!("has the SHA-256 checksum {sha256}")),
            (format!("md5={sha256}"), "#md5= must be followed by 32".into()),
            (format!("sha256={md5}"), "#sha256= must be followed by 64".into()),
            (format!("md5={md5}#sha256={sha256}"), "only one checksum".into()),
        ] {
            let error = check(&format!("/file#{suffix}")).unwrap_err();
            assert!(error.contains(&cause), "{error}");
        }
        assert_eq!(split("/file#part").unwrap(), ("/file#part", None));
    }
}
