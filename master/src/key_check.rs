//! Notices a damaged cluster key, with which a master would lock out every node and could not read the secrets.
//!
//! A key file has no checksum, so the work directory keeps a fingerprint of the last key. An operator may replace the key, so
//! only one that differs in a single digit is refused.

use std::io;
use std::path::Path;

use libprocess::keys::ClusterKey;
use libprocess::prelude::*;

const FILE: &str = "key-fingerprint";
const VERSION: u8 = 1;
const KEY_DIGITS: usize = 64;

fn fingerprint(key: &ClusterKey) -> Vec<u8> {
    [&[VERSION], &key.derive("mesos/key-fingerprint")[0][..16]].concat()
}

/// The position and the digit that turn `key` into the one with this fingerprint.
fn find_repair(key: &ClusterKey, expected: &[u8]) -> Option<(usize, char)> {
    if fingerprint(key) == expected {
        return None;
    }
    let text = key.to_text();
    for position in 0..KEY_DIGITS {
        for digit in "0123456789abcdef".chars() {
            let repaired = format!("{}{digit}{}", &text[..position], &text[position + 1..KEY_DIGITS]);
            if fingerprint(&ClusterKey::from_text(&repaired)?) == expected {
                return Some((position, digit));
            }
        }
    }
    None
}

pub(crate) async fn verify(node: &Node, work_dir: &Path) -> Result<(), Exit> {
    let Some(key) = node.cluster_key() else { return Ok(()) };
    let (Some(file), Ok(expected)) = (key.file(), node.disk().read(&work_dir.join(FILE)).await) else { return Ok(()) };
    let Some((position, digit)) = find_repair(&key, &expected) else {
        if fingerprint(&key) != expected {
            tracing::warn!(
                "{} is not the key that this master used last; unless it was rotated, earlier nodes and logins are refused",
                file.display()
            );
        }
        return Ok(());
    };
    Err(Exit::failed(format!(
        "the cluster key {} is damaged; restore it from a copy, or change character {} of its first line to `{digit}`",
        file.display(),
        position + 1
    )))
}

pub(crate) async fn remember(node: &Node, work_dir: &Path, key: &ClusterKey) -> io::Result<()> {
    node.disk().write_atomic(&work_dir.join(FILE), fingerprint(key)).await
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn version_1_repairs_one_digit_and_accepts_another_key() {
        let stored = b"\x01\x9e\x36\x09\x29\x65\x56\xa4\xeb\x6a\xfe\x15\x52\xa8\x76\x63\xf8";
        let repair = |text: String| find_repair(&ClusterKey::from_text(&text).unwrap(), stored);
        assert_eq!(repair("01".repeat(32)), None);
        assert_eq!(repair(format!("41{}", "01".repeat(31))), Some((0, '0')));
        assert_eq!(repair(format!("{}03", "01".repeat(31))), Some((63, '1')));
        assert_eq!(repair("ab".repeat(32)), None);
    }
}
