//! Lets the pages of other origins call, by cross-origin resource sharing (CORS).

use std::{collections::BTreeSet, net::Ipv6Addr};

use actix_web::{
    HttpRequest, HttpResponse,
    http::{
        Method,
        header::{self, HeaderValue},
    },
};
use parking_lot::RwLock;

use super::is_call;
use crate::{management::http::Request, node::Node};

/// What a page of another origin is told about a call.
pub(in crate::management::http) const REFUSAL: &str =
    "cross-site requests are refused; pass the page's origin to Node::allow_origins, and call the service's own port";

/// Some replacements for `EventSource` send `Cache-Control`.
const REQUEST_HEADERS: &str = "authorization, cache-control, content-type, idempotency-key, last-event-id";
const RESPONSE_HEADERS: &str = "retry-after, www-authenticate";
const PREFLIGHT_CACHE_SECONDS: &str = "600";

/// A text is not an origin in the form in which browsers send it. See [`Node::allow_origins`].
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("cannot allow the origin {origin:?}: {defect}")]
pub struct OriginError {
    origin: String,
    defect: Defect,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
enum Defect {
    #[error("it has a wildcard; list each origin")]
    Wildcard,
    #[error("it has no scheme; write it like https://app.test")]
    Scheme,
    #[error("browsers send an origin in lower case; write it so")]
    UpperCase,
    #[error("an origin ends after its host or port; remove the rest, including a final slash")]
    Path,
    #[error("its host is invalid; write a name in ASCII (Punycode), or an address as browsers do")]
    Host,
    #[error("its port is invalid; write a number from 1 to 65535")]
    Port,
    #[error("browsers leave out the scheme's default port; remove it")]
    DefaultPort,
}

/// Origins are compared as text, so another spelling would never match.
fn check(origin: &str) -> Result<(), Defect> {
    let consists_of = |text: &str, others: &str| {
        !text.is_empty() && text.chars().all(|character| character.is_ascii_alphanumeric() || others.contains(character))
    };
    if origin.contains('*') {
        return Err(Defect::Wildcard);
    }
    let (scheme, authority) =
        origin.split_once("://").filter(|(scheme, _)| consists_of(scheme, "+-.")).ok_or(Defect::Scheme)?;
    if authority.contains(['/', '?', '#']) {
        return Err(Defect::Path);
    }
    if origin.contains(|character: char| character.is_ascii_uppercase()) {
        return Err(Defect::UpperCase);
    }
    let (host, port) = match authority.rsplit_once(':') {
        Some((host, port)) if !authority.ends_with(']') => (host, Some(port)),
        _ => (authority, None),
    };
    let is_valid_host = match host.strip_prefix('[').and_then(|host| host.strip_suffix(']')) {
        Some(address) => address.parse::<Ipv6Addr>().is_ok_and(|parsed| parsed.to_string() == address),
        None => consists_of(host, "-._"),
    };
    if !is_valid_host {
        return Err(Defect::Host);
    }
    match (scheme, port) {
        ("http", Some("80")) | ("https", Some("443")) => Err(Defect::DefaultPort),
        (_, Some(port)) if port.starts_with(['0', '+']) || port.parse::<u16>().is_err() => Err(Defect::Port),
        _ => Ok(()),
    }
}

impl Node {
    /// Lets the web pages of exactly these origins use `/call`, and no other endpoint. It replaces any earlier list.
    ///
    /// A page needs the same credentials as any other caller, usually a user token. Cookies are never accepted.
    ///
    /// ```
    /// # fn example(node: libprocess::Node) -> Result<(), libprocess::Exit> {
    /// node.allow_origins(["https://app.test", "http://localhost:3000"])?;
    /// # Ok(()) }
    /// ```
    ///
    /// # Errors
    /// A text is not `SCHEME://HOST` or `SCHEME://HOST:PORT`, as browsers send it. The earlier list then stays.
    #[doc(alias = "cors")]
    pub fn allow_origins(&self, origins: impl IntoIterator<Item = impl Into<String>>) -> Result<(), OriginError> {
        let mut allowed = BTreeSet::new();
        for origin in origins {
            let origin = origin.into();
            if let Err(defect) = check(&origin) {
                return Err(OriginError { origin, defect });
            }
            allowed.insert(origin);
        }
        *self.core.http().calls.origins.0.write() = allowed;
        Ok(())
    }
}

#[derive(Default)]
pub(in crate::management::http) struct Origins(RwLock<BTreeSet<String>>);

impl Origins {
    /// Whether this is a call from a page whose origin is allowed.
    pub(in crate::management::http) fn admit(&self, request: &Request) -> bool {
        is_call(&request.path) && request.headers.get("origin").is_some_and(|origin| self.0.read().contains(origin))
    }

    pub(in crate::management::http) fn sharing(&self, request: &HttpRequest) -> Sharing {
        if !is_call(request.path()) {
            return Sharing::Off;
        }
        let allowed = self.0.read();
        match request.headers().get(header::ORIGIN) {
            _ if allowed.is_empty() => Sharing::Off,
            Some(origin) if origin.to_str().is_ok_and(|origin| allowed.contains(origin)) => Sharing::With(origin.clone()),
            _ => Sharing::WithOthers,
        }
    }
}

/// Which pages may read the response to a request.
pub(in crate::management::http) enum Sharing {
    Off,
    /// Some origins may, but the request is from none of them.
    WithOthers,
    /// The request's origin may.
    With(HeaderValue),
}

impl Sharing {
    pub(in crate::management::http) fn is_allowed(&self) -> bool {
        matches!(self, Sharing::With(_))
    }

    /// The response, if the request is an allowed origin's preflight. A preflight never has credentials.
    pub(in crate::management::http) fn preflight(&self, request: &HttpRequest) -> Option<HttpResponse> {
        if !self.is_allowed() || request.method() != Method::OPTIONS {
            return None;
        }
        let mut response = HttpResponse::NoContent();
        response.insert_header((header::ACCESS_CONTROL_ALLOW_METHODS, "GET, POST"));
        response.insert_header((header::ACCESS_CONTROL_ALLOW_HEADERS, REQUEST_HEADERS));
        response.insert_header((header::ACCESS_CONTROL_MAX_AGE, PREFLIGHT_CACHE_SECONDS));
        Some(response.finish())
    }

    pub(in crate::management::http) fn add_headers(self, response: &mut HttpResponse) {
        let headers = response.headers_mut();
        if !matches!(self, Sharing::Off) {
            headers.append(header::VARY, HeaderValue::from_static("origin"));
        }
        if let Sharing::With(origin) = self {
            headers.insert(header::ACCESS_CONTROL_ALLOW_ORIGIN, origin);
            headers.insert(header::ACCESS_CONTROL_EXPOSE_HEADERS, HeaderValue::from_static(RESPONSE_HEADERS));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const VALID: [&str; 4] = ["https://app.test", "http://localhost:3000", "http://[::1]:8080", "capacitor://localhost"];

    #[test]
    fn origin_that_no_browser_sends_is_refused() {
        assert_eq!(VALID.map(check), [Ok(()); 4]);
        for (origin, defect) in [
            ("*", Defect::Wildcard),
            ("https://*.app.test", Defect::Wildcard),
            ("null", Defect::Scheme),
            ("app.test", Defect::Scheme),
            ("https://app.test/", Defect::Path),
            ("https://App.test", Defect::UpperCase),
            ("https://", Defect::Host),
            ("https://ann@app.test", Defect::Host),
            ("https://bücher.test", Defect::Host),
            ("http://[0::1]", Defect::Host),
            ("https://app.test:", Defect::Port),
            ("https://app.test:65536", Defect::Port),
            ("https://app.test:443", Defect::DefaultPort),
        ] {
            assert_eq!(check(origin), Err(defect), "{origin}");
        }
    }

    #[test]
    fn mutated_origins_are_header_values_or_refused() {
        crate::mutations::mutate_text(&VALID, |origin| {
            let is_valid = check(origin).is_ok();
            if is_valid {
                assert!(origin.bytes().all(|byte| byte.is_ascii_graphic()), "{origin}");
                assert_eq!(origin.matches('/').count(), 2, "{origin}");
            }
            is_valid
        });
    }
}
