//! A checksum for stored JSON objects, in which a flipped bit would often leave valid JSON.
//!
//! It is the object's first member, and covers the bytes after it. Earlier releases ignore it, and drop it when they write.

use std::io;

use serde::{Serialize, de::DeserializeOwned};

const PREFIX: &str = r#"{"crc32":""#;

fn header(members: &[u8]) -> String {
    format!(r#"{PREFIX}{:08x}","#, crc32fast::hash(members))
}

/// `value` must be a struct with at least one field.
pub fn encode(value: &impl Serialize) -> serde_json::Result<Vec<u8>> {
    let object = serde_json::to_vec(value)?;
    let members = &object[1..];
    Ok([header(members).as_bytes(), members].concat())
}

/// Passes a file that has no checksum.
pub fn verify(bytes: &[u8]) -> io::Result<()> {
    let members = bytes.get(header(&[]).len()..).unwrap_or_default().trim_ascii_end();
    if bytes.starts_with(PREFIX.as_bytes()) && !bytes.starts_with(header(members).as_bytes()) {
        return Err(io::Error::new(io::ErrorKind::InvalidData, "its checksum shows damage or an edit"));
    }
    Ok(())
}

/// [`verify`], and then parse.
pub fn decode<T: DeserializeOwned>(bytes: &[u8]) -> io::Result<T> {
    verify(bytes)?;
    Ok(serde_json::from_slice(bytes)?)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[derive(Debug, PartialEq, Serialize, serde::Deserialize)]
    struct Stored {
        version: u32,
        name: Option<String>,
    }

    fn decode(bytes: &[u8]) -> Option<Stored> {
        verify(bytes).ok()?;
        serde_json::from_slice(bytes).ok()
    }

    #[test]
    fn every_flip_and_cut_is_refused_or_harmless() {
        let stored = Stored { version: 1, name: Some("db".into()) };
        let bytes = encode(&stored).unwrap();
        assert_eq!(bytes, br#"{"crc32":"b568388b","version":1,"name":"db"}"#);
        assert_eq!(decode(&bytes).unwrap(), stored);
        assert_eq!(decode(&serde_json::to_vec(&stored).unwrap()).unwrap(), stored);
        for bit in 0..8 * bytes.len() {
            let mut damaged = bytes.clone();
            damaged[bit / 8] ^= 1 << (bit % 8);
            assert!(decode(&damaged).is_none_or(|found| found == stored), "bit {bit}");
            assert_eq!(decode(&bytes[..bit / 8]), None);
        }
    }
}
