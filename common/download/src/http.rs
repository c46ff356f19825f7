//! The HTTP client of downloads and image pulls. Everything here blocks.

mod retry;
mod tls;

use std::{
    error::Error,
    io::{self, Read, Write},
    time::Duration,
};

use mesos_http_client::Proxy;
use mesos_protocol::units::display_duration;
use reqwest::{
    Method,
    blocking::{RequestBuilder, Response},
};

use mesos_os::context;
pub(crate) use retry::is_temporary_status;
pub use retry::{Failure, retry};

/// Follows redirects, and tells temporary failures from permanent ones. Its errors contain no URLs.
pub struct Client {
    client: reqwest::blocking::Client,
    stall_timeout: Option<Duration>,
}

impl Client {
    /// The certificate of `unverified_host` is not checked.
    ///
    /// # Errors
    /// The client's thread cannot be started.
    pub fn new(stall_timeout: Option<Duration>, unverified_host: Option<&str>) -> io::Result<Client> {
        let builder = mesos_http_client::blocking_builder(Proxy::FromEnvironment)
            .user_agent("mesos-fetcher")
            // The blocking client applies its timeout to each read.
            .timeout(stall_timeout)
            // The query of the previous URL may be a signature.
            .referer(false)
            .tls_backend_preconfigured(tls::config(unverified_host)?);
        Ok(Client { client: builder.build().map_err(context("cannot set up the HTTP client"))?, stall_timeout })
    }

    /// Starts a request for [`send`](Self::send).
    pub fn request(&self, method: Method, url: &str) -> RequestBuilder {
        self.client.request(method, url)
    }

    /// Returns the reply, whatever its status.
    ///
    /// # Errors
    /// There is no reply. The message starts with `what`.
    pub fn send(&self, request: RequestBuilder, what: &str) -> Result<Response, Failure> {
        let request = request.build().map_err(|error| self.failure(error.without_url(), what))?;
        mesos_http_client::check_proxy(request.url()).map_err(|error| context(what)(io::Error::other(error)))?;
        self.client.execute(request).map_err(|error| self.failure(error.without_url(), what))
    }

    /// Copies the body of a reply.
    ///
    /// # Errors
    /// The body is incomplete, and the message starts with `what`; or `target` failed.
    pub fn receive(&self, mut response: Response, target: &mut dyn Write, what: &str) -> Result<(), Failure> {
        let mut buffer = vec![0; 64 << 10];
        loop {
            match response.read(&mut buffer).map_err(io::Error::downcast::<reqwest::Error>) {
                Ok(0) => return Ok(()),
                Ok(count) => target.write_all(&buffer[..count])?,
                Err(Ok(error)) => return Err(self.failure(error.without_url(), what)),
                Err(Err(error)) => return Err(Failure::temporary(context(what)(error))),
            }
        }
    }

    fn failure(&self, error: reqwest::Error, what: &str) -> Failure {
        if let Some(timeout) = self.stall_timeout.filter(|_| error.is_timeout()) {
            let timeout = display_duration(timeout);
            return io::Error::other(format!("{what}: no data for {timeout}; see --fetcher_stall_timeout")).into();
        }
        let is_permanent = is_permanent_error(&error);
        let error = context(what)(error);
        if is_permanent { error.into() } else { Failure::temporary(error) }
    }
}

pub(crate) fn is_permanent_error(error: &reqwest::Error) -> bool {
    error.is_builder() || error.is_redirect() || is_refused_by_tls(error)
}

fn is_refused_by_tls(error: &(dyn Error + 'static)) -> bool {
    if let Some(error) = error.downcast_ref::<rustls::Error>() {
        return !matches!(error, rustls::Error::DecryptError);
    }
    // `source` would skip the error that an I/O error wraps.
    match error.downcast_ref::<io::Error>() {
        Some(error) => error.get_ref().is_some_and(|inner| is_refused_by_tls(inner)),
        None => error.source().is_some_and(is_refused_by_tls),
    }
}
