//! Pages of `/files/read` as JSON text.
//!
//! A page holds the characters that end inside the requested range. Pages therefore join up, whether the client advances by
//! the length it requested or by the bytes it received.

use std::borrow::Cow;

use mesos_containerizer::{Chunk, FileError};
use serde_json::{Value, json};

/// The longest UTF-8 sequence, and so the shortest page that is sure to advance.
const MAX_CHAR_BYTES: usize = 4;

/// Builds a page from `read(offset, length)`.
pub(super) async fn read<F: Future<Output = Result<Chunk, FileError>>>(
    read: impl Fn(Option<u64>, usize) -> F,
    offset: Option<u64>,
    length: usize,
) -> Result<Value, FileError> {
    let mut page = read(offset, length).await?;
    if page.data.first().is_some_and(|byte| is_continuation(*byte)) {
        let back = page.offset.min(MAX_CHAR_BYTES as u64 - 1);
        let before = read(Some(page.offset - back), back as usize).await?.data;
        let begun = &before[complete_length(&before)..];
        page = Chunk { data: [begun, &page.data].concat(), offset: page.offset - begun.len() as u64 };
    } else if !page.data.is_empty() && complete_length(&page.data) == 0 {
        page = read(offset, MAX_CHAR_BYTES).await?;
    }
    page.data.truncate(complete_length(&page.data));
    Ok(match String::from_utf8_lossy(&page.data) {
        Cow::Borrowed(text) => json!({ "data": text, "offset": page.offset }),
        // Replacement characters change the length, so the client cannot compute the next offset.
        Cow::Owned(text) => {
            json!({ "data": text, "offset": page.offset, "next_offset": page.offset + page.data.len() as u64 })
        }
    })
}

fn is_continuation(byte: u8) -> bool {
    byte & 0xC0 == 0x80
}

/// The length without an unfinished character at the end.
fn complete_length(bytes: &[u8]) -> usize {
    let last = bytes.iter().rposition(|byte| !is_continuation(*byte)).unwrap_or(0);
    match str::from_utf8(&bytes[last..]) {
        Err(error) if error.error_len().is_none() => last,
        _ => bytes.len(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn page(file: &[u8], offset: usize, length: usize) -> Value {
        let source = |offset: Option<u64>, length| {
            let offset = offset.unwrap();
            std::future::ready(Ok(Chunk { data: file.iter().skip(offset as usize).take(length).copied().collect(), offset }))
        };
        libprocess::os::blocking::wait(read(source, Some(offset as u64), length)).unwrap()
    }

    #[test]
    fn pages_join_up() {
        let file = "aü日🦀".repeat(5);
        for length in 1..12 {
            let text = |offset| page(file.as_bytes(), offset, length)["data"].as_str().unwrap().to_owned();
            assert_eq!((0..file.len()).fold(String::new(), |read, _| read.clone() + &text(read.len())), file);
            if length >= MAX_CHAR_BYTES {
                assert_eq!((0..file.len()).step_by(length).map(text).collect::<String>(), file);
            }
        }
    }

    #[test]
    fn invalid_bytes_report_the_next_offset() {
        assert_eq!(page(b"a\xffb\xe6\x97", 0, 9), json!({ "data": "a\u{fffd}b", "offset": 0, "next_offset": 3 }));
    }
}
