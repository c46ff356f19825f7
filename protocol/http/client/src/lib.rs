//! The start of every reqwest client. Internal, without a stable interface.
//!
//! This is a crate of its own, so that an actor program does not compile reqwest, nor a framework the agent's fetcher.

#![doc(hidden)]

/// Whether a client's requests go through a proxy.
#[derive(Clone, Copy, Debug)]
pub enum Proxy {
    /// Never, as for servers inside the cluster.
    None,
    /// As `http_proxy`, `https_proxy` and `no_proxy` say.
    FromEnvironment,
}

/// Starts an asynchronous client.
pub fn builder(proxy: Proxy) -> reqwest::ClientBuilder {
    // Without a provider, reqwest panics.
    install_tls_provider();
    let builder = reqwest::Client::builder();
    match proxy {
        Proxy::None => builder.no_proxy(),
        Proxy::FromEnvironment => builder,
    }
}

/// Starts a blocking client for HTTP/1.
pub fn blocking_builder(proxy: Proxy) -> reqwest::blocking::ClientBuilder {
    builder(proxy).http1_only().into()
}

/// Makes ring the default provider of rustls, unless the process has one already.
pub fn install_tls_provider() {
    let _ = rustls::crypto::ring::default_provider().install_default();
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn clients_need_no_other_setup() {
        for proxy in [Proxy::None, Proxy::FromEnvironment] {
            blocking_builder(proxy).tls_certs_only([]).build().unwrap();
        }
    }
}
