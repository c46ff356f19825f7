//! A bucket of an S3-compatible server. Everything here blocks. Errors omit URLs, which hold signatures.

use std::{
    error::Error,
    io::{self, Read},
    sync::OnceLock,
    time::Duration,
};

use base64::{Engine, prelude::BASE64_STANDARD};
use md5::{Digest, Md5};
use reqwest::{Method, StatusCode, Url};
use rusty_s3::{Bucket, Credentials, S3Action, UrlStyle, actions::ListObjectsV2};
use serde::Deserialize;
use xmlparser::{Token, Tokenizer};

use super::OBJECT_MAX;
use crate::http::{Client, Failure, is_permanent_error, is_temporary_status};

const REQUEST_TIMEOUT: Duration = Duration::from_secs(60);

/// Keys in one reply, which has to stay below [`OBJECT_MAX`].
const PAGE_MAX: usize = 1000;

/// It also covers the difference between the clocks.
const SIGNATURE_LIFETIME: Duration = Duration::from_secs(900);

/// A bucket with Object Lock refuses an object without this header.
const CHECKSUM: &str = "content-md5";

const ERROR_MAX: u64 = 16 << 10;

/// What errors call the settings.
pub struct SettingNames {
    pub endpoint: &'static str,
    pub keys_and_region: &'static str,
}

pub struct S3 {
    bucket: Bucket,
    prefix: String,
    names: &'static SettingNames,
    /// It is called for each request, so that the keys can be replaced.
    read_keys: Box<dyn Fn() -> Result<Keys, String> + Send + Sync>,
    /// Made at the first request, because it starts a thread.
    client: OnceLock<Client>,
}

#[derive(Clone, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Keys {
    pub access_key_id: String,
    pub secret_access_key: String,
    /// Temporary keys have one.
    pub session_token: Option<String>,
}

struct Body {
    data: Vec<u8>,
    checksum: String,
}

impl S3 {
    /// Checks the settings, without contacting the server. The first argument comes from [`parse_location`].
    pub fn new(
        (bucket, prefix): (&str, String),
        endpoint: &str,
        region: Option<String>,
        names: &'static SettingNames,
        read_keys: impl Fn() -> Result<Keys, String> + Send + Sync + 'static,
    ) -> Result<S3, String> {
        let invalid =
            || format!("{} must be a URL such as https://s3.example.com, without a user or a query", names.endpoint);
        let is_plain = |url: &Url| url.username().is_empty() && url.password().is_none() && url.query().is_none();
        let endpoint = Url::parse(endpoint).ok().filter(is_plain).ok_or_else(invalid)?;
        let region = region.unwrap_or_else(|| "us-east-1".into());
        let bucket = Bucket::new(endpoint, UrlStyle::Path, bucket.to_owned(), region).map_err(|_| invalid())?;
        read_keys()?;
        Ok(S3 { bucket, prefix, names, read_keys: Box::new(read_keys), client: OnceLock::new() })
    }

    fn credentials(&self) -> io::Result<Credentials> {
        let keys = (self.read_keys)().map_err(io::Error::other)?;
        Ok(match keys.session_token {
            Some(token) => Credentials::new_with_token(keys.access_key_id, keys.secret_access_key, token),
            None => Credentials::new(keys.access_key_id, keys.secret_access_key),
        })
    }

    pub(super) fn put(&self, key: &str, data: Vec<u8>) -> Result<(), Failure> {
        let (credentials, key) = (self.credentials()?, format!("{}{key}", self.prefix));
        let checksum = BASE64_STANDARD.encode(Md5::digest(&data));
        let mut action = self.bucket.put_object(Some(&credentials), &key);
        action.headers_mut().insert(CHECKSUM, checksum.clone());
        self.send(Method::PUT, action.sign(SIGNATURE_LIFETIME), Some(Body { data, checksum })).map(drop)
    }

    pub(super) fn get(&self, key: &str) -> Result<Vec<u8>, Failure> {
        let (credentials, key) = (self.credentials()?, format!("{}{key}", self.prefix));
        self.send(Method::GET, self.bucket.get_object(Some(&credentials), &key).sign(SIGNATURE_LIFETIME), None)
    }

    pub(super) fn remove(&self, key: &str) -> Result<(), Failure> {
        let credentials = self.credentials()?;
        let key = format!("{}{key}", self.prefix);
        let url = self.bucket.delete_object(Some(&credentials), &key).sign(SIGNATURE_LIFETIME);
        self.send(Method::DELETE, url, None).map(drop)
    }

    /// See [`Store::list`](super::Store::list).
    pub(super) fn list(&self, directory: &str, limit: usize) -> Result<Vec<(String, u64)>, Failure> {
        let (credentials, prefix) = (self.credentials()?, format!("{}{directory}/", self.prefix));
        let mut action = self.bucket.list_objects_v2(Some(&credentials));
        action.with_prefix(&prefix);
        action.with_max_keys(limit.min(PAGE_MAX));
        let mut objects = Vec::new();
        loop {
            let reply = self.send(Method::GET, action.sign(SIGNATURE_LIFETIME), None)?;
            let page = ListObjectsV2::parse_response(&String::from_utf8_lossy(&reply))
                .map_err(|error| io::Error::other(format!("{} sent an invalid listing: {error}", self.names.endpoint)))?;
            for object in &page.contents {
                objects.extend(object.key.strip_prefix(&prefix).map(|name| (name.to_owned(), object.size.unwrap_or(0))));
            }
            match page.next_continuation_token {
                Some(token) if objects.len() < limit => action.with_continuation_token(token),
                _ => return Ok(objects),
            }
        }
    }

    fn send(&self, method: Method, url: Url, body: Option<Body>) -> Result<Vec<u8>, Failure> {
        let SettingNames { endpoint, keys_and_region } = self.names;
        let client = match self.client.get() {
            Some(client) => client,
            None => Client::new(None, None).map(|client| self.client.get_or_init(|| client))?,
        };
        mesos_http_client::check_proxy(&url).map_err(io::Error::other)?;
        let mut request = client.request(method.clone(), url.as_str()).timeout(REQUEST_TIMEOUT);
        if let Some(Body { data, checksum }) = body {
            request = request.header(CHECKSUM, checksum).body(data);
        }
        let response = request.send().map_err(|error| {
            let is_permanent = is_permanent_error(&error);
            let error = no_reply(endpoint, &error.without_url());
            if is_permanent { error.into() } else { Failure::temporary(error) }
        })?;
        let status = response.status();
        // A redirect may have turned a PUT into a GET that succeeds.
        if *response.url() != url {
            return Err(io::Error::other(format!("{endpoint} redirects; set it to the bucket's own endpoint")).into());
        }
        if !status.is_success() {
            let advice = match status {
                StatusCode::FORBIDDEN => &format!("; check {keys_and_region} and the clock"),
                StatusCode::NOT_FOUND => "; check that the bucket exists",
                _ => "",
            };
            let body = io::read_to_string(response.take(ERROR_MAX)).unwrap_or_default();
            let error = io::Error::other(format!("{endpoint} replied {status} to a {method}{}{advice}", cause(&body)));
            // S3 reports a stalled upload with the status 400, not 408.
            let is_temporary = is_temporary_status(status) || body.contains("<Code>RequestTimeout</Code>");
            return Err(if is_temporary { Failure::temporary(error) } else { error.into() });
        }
        let mut reply = Vec::new();
        response.take(OBJECT_MAX).read_to_end(&mut reply).map_err(|error| Failure::temporary(no_reply(endpoint, &error)))?;
        Ok(reply)
    }
}

/// The code and message of an error's body, each after a colon. Its other elements can repeat the token and the signature.
fn cause(body: &str) -> String {
    let mut cause = String::new();
    let mut is_shown = false;
    for token in Tokenizer::from(body).map_while(Result::ok) {
        match token {
            Token::ElementStart { local, .. } => is_shown = matches!(local.as_str(), "Code" | "Message"),
            Token::Text { text } if is_shown && !text.trim().is_empty() => {
                cause += &format!(": {:.300}", text.trim().replace(char::is_control, " "));
            }
            _ => {}
        }
    }
    cause
}

/// Only the innermost cause says what happened.
fn no_reply(endpoint: &str, error: &(dyn Error + 'static)) -> io::Error {
    match error.source() {
        Some(cause) => no_reply(endpoint, cause),
        None => io::Error::other(format!("no reply from {endpoint}: {error}")),
    }
}

/// Splits `BUCKET/PREFIX`. The prefix is empty or ends with a slash.
pub fn parse_location(location: &str) -> Result<(&str, String), &'static str> {
    let is_name = |name: &&str| {
        !name.trim_matches('.').is_empty() && name.chars().all(|c| c.is_ascii_alphanumeric() || "-_.".contains(c))
    };
    let names: Vec<_> = location.trim_end_matches('/').split('/').collect();
    match names.split_first() {
        Some((bucket, prefix)) if names.iter().all(is_name) => {
            Ok((bucket, prefix.iter().map(|name| format!("{name}/")).collect()))
        }
        _ => Err("must be s3://BUCKET/PREFIX, with names of letters, digits, '-', '_' and '.'"),
    }
}

#[cfg(test)]
mod tests {
    use std::{
        io::{BufRead, BufReader, Write},
        net::TcpListener,
    };

    use proptest::prelude::*;

    use super::*;

    #[test]
    fn sends_token_and_checksum_and_reports_the_cause() {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let endpoint = format!("http://{}", listener.local_addr().unwrap());
        let server = std::thread::spawn(move || {
            let (mut stream, _) = listener.accept().unwrap();
            let request: String =
                BufReader::new(&stream).lines().map(Result::unwrap).take_while(|line| line != "a").collect();
            let body = "<Error><Code>ExpiredToken</Code>\n<Message>Too old</Message><Token-0>hidden</Token-0></Error>";
            write!(stream, "HTTP/1.1 400 Bad Request\r\n\r\n{body}").unwrap();
            request
        });
        let keys = Keys { access_key_id: "a".into(), secret_access_key: "b".into(), session_token: Some("hidden".into()) };
        let names = &SettingNames { endpoint: "S3", keys_and_region: "the keys" };
        let s3 = S3::new(("logs", String::new()), &endpoint, None, names, move || Ok(keys.clone())).unwrap();
        let error = s3.put("key", b"a\n".into()).unwrap_err().into_error();
        assert_eq!(error.to_string(), "S3 replied 400 Bad Request to a PUT: ExpiredToken: Too old");
        let request = server.join().unwrap();
        for part in ["X-Amz-Security-Token=hidden", "SignedHeaders=content-md5", "YLcl8QychccNl4gN/oGRsw=="] {
            assert!(request.contains(part), "{request}");
        }
    }

    proptest! {
        #![proptest_config(ProptestConfig { rng_seed: prop::test_runner::RngSeed::Fixed(1), ..ProptestConfig::default() })]

        #[test]
        fn valid_locations_are_split(bucket in "[a-z][a-z0-9.-]{0,9}", prefix in "([a-z_][a-z.]{0,4}/){0,3}") {
            let location = format!("{bucket}/{prefix}");
            prop_assert_eq!(parse_location(&location), Ok((bucket.as_str(), prefix)));
        }

        #[test]
        fn locations_stay_in_their_bucket(location in "[ab./@:?é]{0,8}") {
            if let Ok((bucket, prefix)) = parse_location(&location) {
                let path = format!("/{bucket}/{prefix}");
                let url = Url::parse(&format!("http://localhost{path}")).unwrap();
                prop_assert_eq!(url.path(), path);
            }
        }
    }
}
