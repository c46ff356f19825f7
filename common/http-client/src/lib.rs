//! The start of every reqwest client. Internal, without a stable interface.
//!
//! This is a crate of its own, so that an actor program does not compile reqwest, nor a framework the agent's fetcher.

#![doc(hidden)]

use libprocess::proxy::{InvalidProxy, ProxySettings};
use reqwest::{ClientBuilder, Url, redirect::Policy};

/// Whether a client's requests go through a proxy.
#[derive(Clone, Copy, Debug)]
pub enum Proxy {
    /// Never, as for servers inside the cluster.
    None,
    /// As `http_proxy`, `https_proxy` and `no_proxy` say. Call [`check_proxy`] before each request.
    FromEnvironment,
}

/// Starts an asynchronous client.
pub fn builder(proxy: Proxy) -> ClientBuilder {
    // Without a provider, reqwest panics.
    install_tls_provider();
    let builder = reqwest::Client::builder();
    match proxy {
        Proxy::None => builder.no_proxy(),
        Proxy::FromEnvironment => with_proxies(builder, ProxySettings::from_env()),
    }
}

/// Checks the variable that names the proxy for `url`. reqwest cannot report an invalid one, and would connect directly.
///
/// # Errors
/// The variable is invalid.
pub fn check_proxy(url: &Url) -> Result<(), InvalidProxy> {
    proxy_for(&ProxySettings::from_env(), url).map(drop)
}

fn proxy_for(settings: &ProxySettings, url: &Url) -> Result<Option<Url>, InvalidProxy> {
    let Some(server) = settings.for_host(url.scheme(), url.host_str().unwrap_or_default())? else { return Ok(None) };
    Url::parse(&server.url).map(Some).map_err(|_| InvalidProxy { variable: server.variable })
}

fn with_proxies(builder: ClientBuilder, settings: ProxySettings) -> ClientBuilder {
    let for_redirects = settings.clone();
    let redirects = Policy::custom(move |attempt| match proxy_for(&for_redirects, attempt.url()) {
        Ok(_) => Policy::default().redirect(attempt),
        Err(invalid) => attempt.error(invalid),
    });
    builder.redirect(redirects).proxy(reqwest::Proxy::custom(move |url| proxy_for(&settings, url).ok().flatten()))
}

/// Starts a blocking client for HTTP/1.
pub fn blocking_builder(proxy: Proxy) -> reqwest::blocking::ClientBuilder {
    builder(proxy).http1_only().into()
}

/// Makes ring the default provider of rustls, unless the process has one already.
pub fn install_tls_provider() {
    let _ = libprocess::keys::crypto_provider().install_default();
}

#[cfg(test)]
mod tests {
    use std::{
        io::{BufRead, BufReader, Write},
        net::{SocketAddr, TcpListener},
        thread::{self, JoinHandle},
    };

    use super::*;

    /// Answers one request, and returns the lines of its head.
    fn serve_once(status_and_headers: &'static str) -> (SocketAddr, JoinHandle<Vec<String>>) {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let address = listener.local_addr().unwrap();
        let server = thread::spawn(move || {
            let (mut socket, _) = listener.accept().unwrap();
            let head = BufReader::new(&socket).lines().map(Result::unwrap).take_while(|line| !line.is_empty()).collect();
            write!(socket, "HTTP/1.1 {status_and_headers}\r\ncontent-length: 0\r\n\r\n").unwrap();
            head
        });
        (address, server)
    }

    fn client(variables: &[(&str, &str)]) -> reqwest::blocking::Client {
        let value = |name: &str| variables.iter().find(|(known, _)| *known == name).map(|(_, value)| (*value).to_owned());
        let builder = with_proxies(builder(Proxy::None), ProxySettings::from_variables(value));
        reqwest::blocking::ClientBuilder::from(builder).tls_certs_only([]).build().unwrap()
    }

    #[test]
    fn proxy_gets_a_user_with_a_backslash() {
        let (proxy, server) = serve_once("200 OK");
        let client = client(&[("HTTP_PROXY", ""), ("http_proxy", &format!(r"http://CORP\ann:secret@{proxy}"))]);
        assert_eq!(client.get("http://127.0.0.1:1/a").send().unwrap().status(), 200);
        let head = server.join().unwrap();
        assert_eq!(head[0], "GET http://127.0.0.1:1/a HTTP/1.1");
        assert!(head.contains(&"proxy-authorization: Basic Q09SUFxhbm46c2VjcmV0".to_owned()), "{head:?}");
    }

    #[test]
    fn redirect_does_not_bypass_an_invalid_proxy() {
        let (address, server) = serve_once("302 Found\r\nlocation: https://127.0.0.1:1/");
        let error = client(&[("https_proxy", "proxy:port")]).get(format!("http://{address}/")).send().unwrap_err();
        let cause = std::error::Error::source(&error).and_then(|cause| cause.downcast_ref());
        assert_eq!(cause, Some(&InvalidProxy { variable: "https_proxy" }));
        server.join().unwrap();
    }

    #[test]
    fn clients_need_no_other_setup() {
        for proxy in [Proxy::None, Proxy::FromEnvironment] {
            blocking_builder(proxy).tls_certs_only([]).build().unwrap();
        }
    }
}
