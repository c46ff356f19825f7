//! Reads the proxy variables of the environment as curl does, for every client in the workspace.
//!
//! Two differences remain from earlier releases: `HTTP_PROXY` counts too, and an `http://` proxy's default port is 80.

use std::fmt::Write;

use hyper::{Uri, header::HeaderValue};
use hyper_util::client::proxy::matcher::{Intercept, Matcher};

const SCHEMES: [&str; 6] = ["http", "https", "socks4", "socks4a", "socks5", "socks5h"];

/// A variable that names no proxy. The message omits its value, which may hold a password.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error(
    "{variable} is not the URL of a proxy; write http://[USER:PASSWORD@]HOST:PORT, with %2F, %3F and %23 for /, ? and # in a \
     password"
)]
pub struct InvalidProxy {
    /// Its name.
    pub variable: &'static str,
}

/// The proxy for the URLs of one scheme.
#[derive(Clone)]
pub struct ProxyServer {
    /// The variable that names it.
    pub variable: &'static str,
    /// With the user and the password, which are percent-encoded.
    pub url: String,
    parts: Intercept,
}

impl ProxyServer {
    fn parse(variable: &'static str, text: &str) -> Result<ProxyServer, InvalidProxy> {
        let url = normalise(text).ok_or(InvalidProxy { variable })?;
        let any_target = Uri::from_static("http://localhost");
        let parts = Matcher::builder().all(&url).build_lossy().intercept(&any_target).ok_or(InvalidProxy { variable })?;
        Ok(ProxyServer { variable, url, parts })
    }

    /// The URL without a user and a password.
    pub fn uri(&self) -> &Uri {
        self.parts.uri()
    }

    /// An IPv6 address has brackets.
    pub fn host(&self) -> &str {
        self.uri().host().unwrap_or_default()
    }

    /// The URL's port, or the default of its scheme.
    pub fn port(&self) -> u16 {
        self.uri().port_u16().unwrap_or(match self.uri().scheme_str() {
            Some("http") => 80,
            Some("https") => 443,
            _ => 1080,
        })
    }

    /// The value of the header `Proxy-Authorization`.
    pub fn authorization(&self) -> Option<&HeaderValue> {
        self.parts.basic_auth()
    }
}

/// Adds the default scheme, drops the path, and encodes what a strict parser would refuse in a user or password, such as `\`.
fn normalise(text: &str) -> Option<String> {
    let (scheme, rest) = text.trim().split_once("://").unwrap_or(("http", text.trim()));
    let scheme = SCHEMES.into_iter().find(|known| known.eq_ignore_ascii_case(scheme))?;
    let (authority, path) = rest.split_at(rest.find(['/', '?', '#']).unwrap_or(rest.len()));
    // A password with a slash would otherwise make the user's name the host.
    if path.contains('@') {
        return None;
    }
    let (credentials, address) = match authority.rsplit_once('@') {
        Some((credentials, address)) => {
            let (user, password) = credentials.split_once(':').unwrap_or((credentials, ""));
            (format!("{}:{}@", encode(user), encode(password)), address)
        }
        None => (String::new(), authority),
    };
    let uri: Uri = format!("http://{address}").parse().ok()?;
    let host = uri.host().filter(|host| !host.is_empty())?;
    let port = match address.strip_prefix(host)? {
        "" | ":" => String::new(),
        _ => format!(":{}", uri.port_u16()?),
    };
    Some(format!("{scheme}://{credentials}{host}{port}"))
}

/// Keeps `%`, since the text may be encoded already.
fn encode(text: &str) -> String {
    let mut encoded = String::new();
    for byte in text.bytes() {
        if byte.is_ascii_alphanumeric() || byte == b'%' {
            encoded.push(char::from(byte));
        } else {
            let _ = write!(encoded, "%{byte:02X}");
        }
    }
    encoded
}

/// What `http_proxy`, `https_proxy`, `all_proxy` and `no_proxy` say. Lower case comes first, and an empty variable is unset.
#[derive(Clone)]
pub struct ProxySettings {
    http: Result<Option<ProxyServer>, InvalidProxy>,
    https: Result<Option<ProxyServer>, InvalidProxy>,
    exceptions: Vec<String>,
}

impl ProxySettings {
    /// Reads this process's environment.
    pub fn from_env() -> ProxySettings {
        ProxySettings::from_variables(|name| Some(std::env::var_os(name)?.to_string_lossy().into_owned()))
    }

    /// `variable` returns the value for a name.
    pub fn from_variables(variable: impl Fn(&str) -> Option<String>) -> ProxySettings {
        let first = |names: &[&'static str]| {
            names.iter().find_map(|name| Some((*name, variable(name).filter(|value| !value.trim().is_empty())?)))
        };
        let exceptions = first(&["no_proxy", "NO_PROXY"]).map(|(_, list)| list).unwrap_or_default();
        let exceptions = exceptions.split([',', ' ', '\t']).map(|host| host.trim_matches('.'));
        let exceptions = Vec::from_iter(exceptions.filter(|host| !host.is_empty()).map(str::to_owned));
        if exceptions.iter().any(|host| host == "*") {
            return ProxySettings { http: Ok(None), https: Ok(None), exceptions };
        }
        let server = |names: &[&'static str]| {
            let chosen = first(names).or_else(|| first(&["all_proxy", "ALL_PROXY"]));
            chosen.map(|(name, value)| ProxyServer::parse(name, &value)).transpose()
        };
        // In a CGI program, `HTTP_PROXY` is the header `Proxy` of somebody's request.
        let is_cgi = variable("REQUEST_METHOD").is_some();
        let http = if is_cgi { server(&["http_proxy"]) } else { server(&["http_proxy", "HTTP_PROXY"]) };
        ProxySettings { http, https: server(&["https_proxy", "HTTPS_PROXY"]), exceptions }
    }

    /// The domains, addresses and networks that are reached directly.
    pub fn exceptions(&self) -> &[String] {
        &self.exceptions
    }

    /// The proxy for the URLs of a scheme, apart from the exceptions.
    ///
    /// # Errors
    /// The variable for that scheme is invalid.
    pub fn for_scheme(&self, scheme: &str) -> Result<Option<&ProxyServer>, InvalidProxy> {
        let server = match scheme {
            "http" => &self.http,
            "https" => &self.https,
            _ => return Ok(None),
        };
        server.as_ref().map(Option::as_ref).map_err(Clone::clone)
    }

    /// The proxy for a URL with this scheme and host. An IPv6 address has brackets.
    ///
    /// # Errors
    /// The variable that applies is invalid. Do not connect directly then.
    pub fn for_host(&self, scheme: &str, host: &str) -> Result<Option<&ProxyServer>, InvalidProxy> {
        if self.is_exception(host) { Ok(None) } else { self.for_scheme(scheme) }
    }

    fn is_exception(&self, host: &str) -> bool {
        // The matcher only compares the host with the list, so any proxy will do.
        let matcher = Matcher::builder().all("localhost").no(self.exceptions.join(",")).build_lossy();
        let target = format!("http://{}", host.trim_end_matches('.')).parse::<Uri>();
        target.is_ok_and(|target| matcher.intercept(&target).is_none())
    }
}

#[cfg(test)]
mod tests {
    use base64::{Engine as _, engine::general_purpose::STANDARD};
    use proptest::{prelude::*, test_runner::RngSeed};

    use super::*;

    /// Takes `NAME=VALUE;NAME=VALUE`.
    fn settings(variables: &str) -> ProxySettings {
        ProxySettings::from_variables(|name| {
            variables.split(';').find_map(|pair| pair.strip_prefix(name)?.strip_prefix('=')).map(str::to_owned)
        })
    }

    fn credentials(server: &ProxyServer) -> String {
        let encoded = server.authorization().unwrap().to_str().unwrap().strip_prefix("Basic ").unwrap();
        String::from_utf8(STANDARD.decode(encoded).unwrap()).unwrap()
    }

    #[test]
    fn variables_are_chosen_as_by_curl() {
        for (variables, scheme, host, expected) in [
            ("HTTPS_PROXY=;https_proxy=a:1", "https", "web", Some("a:1")),
            ("HTTPS_PROXY=a:1;https_proxy=", "https", "web", Some("a:1")),
            ("HTTPS_PROXY=b:2;https_proxy=a:1", "https", "web", Some("a:1")),
            ("https_proxy=;ALL_PROXY=HTTP://[::1]:1/", "https", "web", Some("[::1]:1")),
            ("https_proxy=a:1;all_proxy=socks://b:2", "https", "web", Some("a:1")),
            ("https_proxy=a:1", "http", "web", None),
            ("HTTP_PROXY=a", "http", "web", Some("a:80")),
            ("HTTP_PROXY=a;REQUEST_METHOD=GET", "http", "web", None),
            ("http_proxy=a:1;NO_PROXY=;no_proxy=b .test", "http", "web.test.", None),
            ("http_proxy=a:1;NO_PROXY=test.;no_proxy=", "http", "web.test", None),
            ("http_proxy=a:1;no_proxy=test", "http", "latest", Some("a:1")),
            ("http_proxy=a:1;no_proxy=b, 10.0.0.0/8", "http", "10.1.2.3", None),
            ("http_proxy=a:1;no_proxy=::1", "http", "[::1]", None),
            ("http_proxy=a:1;no_proxy=*", "http", "10.1.2.3", None),
            ("http_proxy=a:b;no_proxy=web", "http", "web", None),
        ] {
            let settings = settings(variables);
            let server = settings.for_host(scheme, host).unwrap();
            let address = server.map(|server| format!("{}:{}", server.host(), server.port()));
            assert_eq!(address.as_deref(), expected, "{variables}");
        }
    }

    #[test]
    fn credentials_may_be_encoded_or_not() {
        for (written, sent) in [
            (r"CORP\ann:secret", r"CORP\ann:secret"),
            ("CORP%5Cann:a%2Fb", r"CORP\ann:a/b"),
            ("ann@corp:100%:ü^", "ann@corp:100%:ü^"),
            ("ann", "ann:"),
        ] {
            let server = ProxyServer::parse("https_proxy", &format!("http://{written}@proxy:3128")).unwrap();
            assert_eq!(credentials(&server), sent);
        }
    }

    #[test]
    fn invalid_value_is_an_error() {
        for value in ["http://", "ftp://proxy", "proxy:port", "proxy:65536", "two words", "http://ann:12/34@proxy", ":3128"]
        {
            let error = settings(&format!("HTTPS_PROXY={value};all_proxy=a:1")).for_host("https", "web").err();
            assert_eq!(error, Some(InvalidProxy { variable: "HTTPS_PROXY" }), "{value}");
        }
    }

    proptest! {
        #![proptest_config(ProptestConfig { rng_seed: RngSeed::Fixed(1), failure_persistence: None, ..Default::default() })]

        #[test]
        fn credentials_stay_apart_from_the_address(user in "[^/?#%:]{0,12}", password in "[^/?#%]{0,12}", port: u16) {
            let server = ProxyServer::parse("http_proxy", &format!("http://{user}:{password}@proxy:{port}")).unwrap();
            prop_assert_eq!((server.host(), server.port()), ("proxy", port));
            prop_assert_eq!(credentials(&server), format!("{user}:{password}"));
        }

        #[test]
        fn accepted_url_is_read_the_same_again(text in r"(http://|socks5://)?[a1:@/%\[\]\\ .]{0,12}") {
            if let Ok(server) = ProxyServer::parse("http_proxy", &text) {
                prop_assert!(!server.host().is_empty());
                prop_assert_eq!(ProxyServer::parse("http_proxy", &server.url).unwrap().url, server.url);
            }
        }
    }
}
