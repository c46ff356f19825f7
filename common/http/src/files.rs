//! The parameters and responses of `/files/*`.

use std::borrow::Cow;

use libprocess::http::{Request, Response};
use mesos_v1::FileInfo;
use serde_json::{Value, json};

/// The most bytes that one read returns.
pub const READ_MAX: usize = 64 << 10;

/// The longest UTF-8 sequence, and so the shortest page that is sure to advance.
const MAX_CHAR_BYTES: usize = 4;

/// A numeric query parameter; `-1` counts as absent.
pub fn number(request: &Request, name: &str) -> Result<Option<u64>, Response> {
    let Some(text) = request.query.get(name).filter(|text| *text != "-1") else { return Ok(None) };
    text.parse().map(Some).map_err(|_| Response::error(400, &format!("{name}={text} is not a non-negative integer")))
}

/// The response of `/files/browse`.
pub fn browse(files: Vec<FileInfo>) -> Response {
    let entries = files.into_iter().map(|file| {
        json!({
            "path": file.path,
            "size": file.size,
            "nlink": file.nlink,
            "mtime": file.mtime.and_then(|time| time.nanoseconds).map(|nanos| nanos / 1_000_000_000),
            "mode": file.mode.map(mode_text),
            "uid": file.uid,
            "gid": file.gid,
        })
    });
    Response::json(&entries.collect::<Value>())
}

/// A mode as `ls -l` shows it, without the special bits.
fn mode_text(mode: u32) -> String {
    let kind = char::from(b"-pc-d-b---l-s---"[(mode >> 12) as usize & 0xf]);
    let permissions = "rwxrwxrwx".char_indices().map(|(at, letter)| if mode & (0o400 >> at) == 0 { '-' } else { letter });
    std::iter::once(kind).chain(permissions).collect()
}

/// Builds a page of `/files/read` from `read(offset, length)`, which returns the actual offset and the data.
///
/// A page holds the characters that end inside the requested range. Pages therefore join up, whether the client advances by
/// the length it requested or by the bytes it received.
pub async fn text_page<E, F: Future<Output = Result<(u64, Vec<u8>), E>>>(
    read: impl Fn(Option<u64>, usize) -> F,
    offset: Option<u64>,
    length: usize,
) -> Result<Value, E> {
    let (mut start, mut data) = read(offset, length).await?;
    if data.first().is_some_and(|byte| is_continuation(*byte)) {
        let back = start.min(MAX_CHAR_BYTES as u64 - 1);
        let (_, before) = read(Some(start - back), back as usize).await?;
        let begun = &before[complete_length(&before)..];
        (start, data) = (start - begun.len() as u64, [begun, &data].concat());
    } else if !data.is_empty() && complete_length(&data) == 0 {
        (start, data) = read(offset, MAX_CHAR_BYTES).await?;
    }
    data.truncate(complete_length(&data));
    Ok(match String::from_utf8_lossy(&data) {
        Cow::Borrowed(text) => json!({ "data": text, "offset": start }),
        // Replacement characters change the length, so the client cannot compute the next offset.
        Cow::Owned(text) => json!({ "data": text, "offset": start, "next_offset": start + data.len() as u64 }),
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
            std::future::ready(Ok::<_, ()>((offset, file.iter().skip(offset as usize).take(length).copied().collect())))
        };
        libprocess::os::blocking::wait(text_page(source, Some(offset as u64), length)).unwrap()
    }

    #[test]
    fn only_minus_one_may_be_negative() {
        let query = |text: &str| number(&Request::get(&format!("/files/read?{text}")), "offset");
        assert_eq!((query(""), query("offset=-1"), query("offset=7")), (Ok(None), Ok(None), Ok(Some(7))));
        assert!(query("offset=-2").is_err() && query("offset=x").is_err());
    }

    #[test]
    fn formats_modes() {
        assert_eq!([0o100_644, 0o040_750, 0o120_777].map(mode_text), ["-rw-r--r--", "drwxr-x---", "lrwxrwxrwx"]);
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
