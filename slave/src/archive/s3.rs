//! A bucket of an S3-compatible server. Everything here blocks. Errors omit URLs, which hold signatures.

use std::{
    error::Error,
    fs,
    io::{self, Read},
    path::PathBuf,
    sync::OnceLock,
    time::Duration,
};

use mesos_fetcher::http::Client;
use reqwest::{Method, StatusCode, Url};
use rusty_s3::{Bucket, Credentials, S3Action, actions::ListObjectsV2};
use serde::Deserialize;

use super::store::OBJECT_MAX;

const REQUEST_TIMEOUT: Duration = Duration::from_secs(60);

/// Keys in one reply, which has to stay below [`OBJECT_MAX`].
const PAGE_MAX: usize = 1000;

/// It also covers the difference between the clocks.
const SIGNATURE_LIFETIME: Duration = Duration::from_secs(900);

pub(crate) struct S3 {
    bucket: Bucket,
    prefix: String,
    credentials: PathBuf,
    /// Made at the first request, because it starts a thread.
    client: OnceLock<Client>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct CredentialsFile {
    access_key_id: String,
    secret_access_key: String,
}

impl S3 {
    pub(super) fn new(bucket: Bucket, prefix: String, credentials: PathBuf) -> io::Result<S3> {
        let s3 = S3 { bucket, prefix, credentials, client: OnceLock::new() };
        s3.credentials()?;
        Ok(s3)
    }

    fn credentials(&self) -> io::Result<Credentials> {
        let refusal =
            |cause| io::Error::other(format!("--log_archive_credentials: {}: {cause}", self.credentials.display()));
        let bytes = fs::read(&self.credentials).map_err(|error| refusal(error.to_string()))?;
        // The parser's message could quote the secret.
        let file: CredentialsFile = serde_json::from_slice(&bytes)
            .map_err(|_| refusal("expected JSON with only access_key_id and secret_access_key".into()))?;
        Ok(Credentials::new(file.access_key_id, file.secret_access_key))
    }

    pub(super) fn put(&self, key: &str, data: Vec<u8>) -> io::Result<()> {
        let (credentials, key) = (self.credentials()?, format!("{}{key}", self.prefix));
        self.send(Method::PUT, self.bucket.put_object(Some(&credentials), &key).sign(SIGNATURE_LIFETIME), data).map(drop)
    }

    pub(super) fn get(&self, key: &str) -> io::Result<Vec<u8>> {
        let (credentials, key) = (self.credentials()?, format!("{}{key}", self.prefix));
        self.send(Method::GET, self.bucket.get_object(Some(&credentials), &key).sign(SIGNATURE_LIFETIME), Vec::new())
    }

    /// See [`Store::list`](super::store::Store::list).
    pub(super) fn list(&self, directory: &str, limit: usize) -> io::Result<Vec<(String, u64)>> {
        let (credentials, prefix) = (self.credentials()?, format!("{}{directory}/", self.prefix));
        let mut action = self.bucket.list_objects_v2(Some(&credentials));
        action.with_prefix(&prefix);
        action.with_max_keys(limit.min(PAGE_MAX));
        let mut objects = Vec::new();
        loop {
            let reply = self.send(Method::GET, action.sign(SIGNATURE_LIFETIME), Vec::new())?;
            let page = ListObjectsV2::parse_response(&String::from_utf8_lossy(&reply))
                .map_err(|error| io::Error::other(format!("--log_archive_endpoint sent an invalid listing: {error}")))?;
            for object in &page.contents {
                objects.extend(object.key.strip_prefix(&prefix).map(|name| (name.to_owned(), object.size.unwrap_or(0))));
            }
            match page.next_continuation_token {
                Some(token) if objects.len() < limit => action.with_continuation_token(token),
                _ => return Ok(objects),
            }
        }
    }

    fn send(&self, method: Method, url: Url, body: Vec<u8>) -> io::Result<Vec<u8>> {
        let client = match self.client.get() {
            Some(client) => client,
            None => Client::new(None, None).map(|client| self.client.get_or_init(|| client))?,
        };
        let mut request = client.request(method.clone(), url.as_str()).timeout(REQUEST_TIMEOUT);
        if method == Method::PUT {
            request = request.body(body);
        }
        let response = request.send().map_err(|error| no_reply(&error.without_url()))?;
        let status = response.status();
        // A redirect may have turned a PUT into a GET that succeeds.
        if *response.url() != url {
            return Err(io::Error::other("--log_archive_endpoint redirects; set it to the bucket's own endpoint"));
        }
        if !status.is_success() {
            let advice = match status {
                StatusCode::FORBIDDEN => "; check --log_archive_credentials, --log_archive_region and the clock",
                StatusCode::NOT_FOUND => "; check that the bucket exists",
                _ => "",
            };
            return Err(io::Error::other(format!("--log_archive_endpoint replied {status} to a {method}{advice}")));
        }
        let mut reply = Vec::new();
        response.take(OBJECT_MAX).read_to_end(&mut reply).map_err(|error| no_reply(&error))?;
        Ok(reply)
    }
}

/// Only the innermost cause says what happened.
fn no_reply(error: &(dyn Error + 'static)) -> io::Error {
    match error.source() {
        Some(cause) => no_reply(cause),
        None => io::Error::other(format!("no reply from --log_archive_endpoint: {error}")),
    }
}
