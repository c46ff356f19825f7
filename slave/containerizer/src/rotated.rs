//! Shows the files of a rotated stdout or stderr as one file, whose offsets keep growing.
//!
//! Each file has the offset of its first byte in an extended attribute, which follows it through the renames. On a file system
//! without those, each file starts at 0.

use std::fs::File;

use xattr::FileExt;

const OFFSET: &str = "user.mesos.offset";

/// Call it before the first write.
pub(crate) fn mark(file: &File, offset: u64) {
    // The output matters more than its offsets.
    let _ = file.set_xattr(OFFSET, offset.to_string().as_bytes());
}

pub(crate) fn start_of(file: &File) -> Option<u64> {
    String::from_utf8(file.get_xattr(OFFSET).ok()??).ok()?.parse().ok()
}

/// `stdout`, `stdout.1`, and so on.
pub(crate) fn name(stream: &str, age: u8) -> String {
    if age == 0 { stream.to_owned() } else { format!("{stream}.{age}") }
}

/// The file that has `offset`, and the offset of its first byte. That is the oldest file if the offset is gone, and the newest
/// without an offset. `None` if the stream is not rotated. `open` takes an age.
pub(crate) fn find(open: impl Fn(u8) -> Option<File>, offset: Option<u64>) -> Option<(File, u64)> {
    let mut found = None;
    let mut is_after_gap = false;
    // A rotation moves the files in this direction too, so none is missed. It leaves one name free at a time.
    for age in 0..=u8::MAX {
        let Some(file) = open(age) else {
            if is_after_gap {
                break;
            }
            is_after_gap = true;
            continue;
        };
        is_after_gap = false;
        // This is read first, because a new file is marked between its creation and its first byte.
        let is_new = age == 0 && file.metadata().ok()?.len() == 0;
        match start_of(&file) {
            Some(start) if offset.is_none_or(|offset| offset >= start) => return Some((file, start)),
            Some(start) => found = Some((file, start)),
            None if is_new => {}
            None => break,
        }
    }
    found
}
