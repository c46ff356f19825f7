//! Requests and responses of the v1 APIs.

use std::collections::BTreeMap;
use std::fmt::Display;

use libprocess::http::{Request, Response};
use mesos_v1::{Encoding, Message};

/// Memory limit for a decoded call.
const DECODED_MAX: usize = 64 << 20;

/// Refuses other methods than `allowed` with 405.
pub fn require_method(request: &Request, allowed: &[&str]) -> Result<(), Response> {
    if allowed.contains(&request.method.as_str()) {
        return Ok(());
    }
    let why = format!("Expecting one of {{ '{}' }}, but received '{}'", allowed.join("', '"), request.method);
    let mut response = Response::error(405, &why);
    response.headers.insert("allow".to_owned(), allowed.join(", "));
    Err(response)
}

/// Decodes a POSTed call and checks its required fields. Fails with 400, 404, 405 or 415.
pub fn decode<M: Message + Default>(request: &Request) -> Result<M, Response> {
    let call: M = parse(request)?;
    call.check().map_err(invalid)?;
    Ok(call)
}

/// Like [`decode`], without checking the fields.
pub fn parse<M: Message + Default>(request: &Request) -> Result<M, Response> {
    if !request.rest.is_empty() {
        return Err(Response::error(404, &format!("no endpoint at {}; /help lists the endpoints", request.path)));
    }
    require_method(request, &["POST"])?;
    let content_type = request.headers.get("content-type");
    let content_type = content_type.ok_or_else(|| Response::error(400, "Expecting 'Content-Type' to be present"))?;
    let encoding = Encoding::of_media_type(content_type)
        .ok_or_else(|| Response::error(415, "Expecting 'Content-Type' of application/json or application/x-protobuf"))?;
    let body = match encoding {
        Encoding::Json => request.body.strip_prefix("\u{feff}".as_bytes()).unwrap_or(&request.body),
        Encoding::Protobuf => &request.body,
    };
    encoding
        .decode_within(body, DECODED_MAX)
        .map_err(|error| Response::error(400, &format!("Failed to parse body: {error}")))
}

/// The 400 response for a call that is well-formed but invalid.
pub fn invalid(error: impl Display) -> Response {
    Response::error(400, &format!("Failed to validate call: {error}"))
}

/// Whether a header such as `Accept` allows `media_type`. A missing header allows all types.
pub fn accepts(request: &Request, header: &str, media_type: &str) -> bool {
    let Some(ranges) = request.headers.get(header).filter(|ranges| !ranges.trim().is_empty()) else { return true };
    let wildcard = format!("{}/*", media_type.split('/').next().unwrap_or_default());
    let allows = |wanted: &str| {
        ranges.split(',').find_map(|range| {
            let mut parts = range.split(';').map(str::trim);
            let matches = parts.next()?.eq_ignore_ascii_case(wanted);
            matches.then(|| parts.filter_map(|part| part.strip_prefix("q=")).all(|weight| weight.parse() != Ok(0.0)))
        })
    };
    // The most specific range decides.
    [media_type, &wildcard, "*/*"].into_iter().find_map(allows).unwrap_or(false)
}

/// The response encoding that `Accept` asks for, preferring JSON. Fails with 406.
pub fn accepted(request: &Request) -> Result<Encoding, Response> {
    [Encoding::Json, Encoding::Protobuf]
        .into_iter()
        .find(|encoding| accepts(request, "accept", encoding.media_type()))
        .ok_or_else(|| Response::error(406, "Expecting 'Accept' to allow application/json or application/x-protobuf"))
}

/// A 200 response with a v1 message.
pub fn reply(encoding: Encoding, message: &dyn Message) -> Response {
    Response::bytes(encoding.media_type(), encoding.encode(message))
}

/// A response without a body.
pub fn empty(status: u16) -> Response {
    Response { status, ..Response::text("") }
}

/// The fields of a form-encoded body.
pub fn form(request: &Request) -> BTreeMap<String, String> {
    form_urlencoded::parse(request.body.trim_ascii()).into_owned().collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn negotiates_the_encoding() {
        for (header, expected) in [
            ("", Ok(Encoding::Json)),
            ("text/html, */*; q=.2", Ok(Encoding::Json)),
            ("application/x-protobuf, Application/JSON", Ok(Encoding::Json)),
            ("application/x-protobuf", Ok(Encoding::Protobuf)),
            ("application/*, application/json;q=0", Ok(Encoding::Protobuf)),
            ("text/*", Err(406)),
        ] {
            let mut request = Request::get("/");
            request.headers.insert("accept".into(), header.into());
            assert_eq!(accepted(&request).map_err(|response| response.status), expected, "{header}");
        }
    }
}
