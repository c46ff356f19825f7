//! Repairs two things that release 0.5.0 has accepted, and that actix-http now refuses before a handler runs: an empty `Host`,
//! and a repeated `Content-Type`, which Aurora's client gorealis sends.
//!
//! Bytes are replaced in place, so no length changes. This follows only simple connections: after a head that arrives in
//! pieces, a chunked body or an upgrade, it changes nothing more.

/// As long as `Content-Type`.
const REPLACEMENT: &[u8; 12] = b"X-Duplicated";
/// That of actix-http.
const MAX_HEADERS: usize = 96;

/// Where a connection's next byte belongs.
#[derive(Clone, Copy, Debug)]
pub(super) enum Position {
    /// A head follows after this many bytes.
    BeforeHead(u64),
    Unknown,
}

impl Position {
    pub(super) const START: Position = Position::BeforeHead(0);

    /// Takes the next bytes of the connection.
    pub(super) fn repair(&mut self, mut bytes: &mut [u8]) {
        while let Position::BeforeHead(body) = *self {
            if body >= bytes.len() as u64 {
                *self = Position::BeforeHead(body - bytes.len() as u64);
                return;
            }
            bytes = &mut bytes[body as usize..];
            *self = repair_head(bytes).map_or(Position::Unknown, Position::BeforeHead);
        }
    }
}

/// Returns the length of the whole request.
fn repair_head(bytes: &mut [u8]) -> Option<u64> {
    let mut headers = [httparse::EMPTY_HEADER; MAX_HEADERS];
    let mut request = httparse::Request::new(&mut headers);
    let Ok(httparse::Status::Complete(head_length)) = request.parse(bytes) else { return None };
    let named = |name: &'static str| request.headers.iter().filter(move |header| header.name.eq_ignore_ascii_case(name));
    if request.method == Some("CONNECT") || named("transfer-encoding").chain(named("upgrade")).next().is_some() {
        return None;
    }
    // actix-http closes the connection if there are several.
    let body_length: u64 = match named("content-length").next() {
        Some(header) => str::from_utf8(header.value).ok()?.parse().ok()?,
        None => 0,
    };
    let offset = |header: &httparse::Header<'_>| header.name.as_ptr().addr() - bytes.as_ptr().addr();
    let mut types = named("content-type");
    let repetition = types.next().zip(types.next()).filter(|(first, second)| first.value == second.value);
    let repetition = repetition.map(|(_, second)| offset(second));
    let empty_host = named("host").next().filter(|host| host.value.is_empty()).map(offset);
    if let Some(offset) = repetition {
        bytes[offset..][..REPLACEMENT.len()].copy_from_slice(REPLACEMENT);
    }
    // The value takes the place of a space, or of the line's CR. Like an empty one, it does not name this machine.
    if let Some(offset) = empty_host
        && let byte @ (b' ' | b'\t' | b'\r') = &mut bytes[offset + "Host:".len()]
    {
        *byte = b'-';
    }
    body_length.checked_add(head_length as u64)
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn request(second: &str, body: &str) -> String {
        format!("POST / HTTP/1.1\r\nContent-Type: a\r\nContent-Length: {}\r\n{second}\r\n\r\n{body}", body.len())
    }

    proptest! {
        #[test]
        fn only_a_repetition_in_a_head_changes(count in 1..4usize, piece in 1..400usize) {
            let body = request("Content-Type: a", "");
            let sent = request("content-type: a", &body).repeat(count) + &request("Content-Type: b", &body);
            let mut received = sent.clone().into_bytes();
            let mut position = Position::START;
            for bytes in received.chunks_mut(piece) {
                position.repair(bytes);
            }
            let received = String::from_utf8(received).unwrap();
            prop_assert_eq!(received.replace("X-Duplicated", "content-type"), sent);
            if let Position::BeforeHead(rest) = position {
                prop_assert_eq!((rest, received.matches("X-Duplicated").count()), (0, count));
            }
        }
    }
}
