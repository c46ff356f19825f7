//! Reads a URI: a local file, HTTP(S), or anything that the `hadoop` client knows.

use std::{
    collections::BTreeMap,
    fs::{self, File},
    io::{self, Seek},
    os::unix::fs::OpenOptionsExt,
    path::{Path, PathBuf},
    time::Duration,
};

use libprocess::os::{blocking, process::Launch};
use nix::fcntl::OFlag;
use reqwest::{Method, StatusCode};
use serde::{Deserialize, Serialize};

use crate::{
    FetcherFlags,
    http::{self, Failure},
    progress, stall,
};
use mesos_os::{context, subprocess};

const NAME_MAX: usize = 255;

#[derive(Clone, Serialize, Deserialize)]
pub(crate) struct Sources {
    frameworks_home: Option<PathBuf>,
    hadoop: PathBuf,
    pub(crate) stall_timeout: Option<Duration>,
    /// The task's own variables for `hadoop`.
    aws_keys: BTreeMap<String, String>,
}

#[derive(Debug, PartialEq)]
pub(crate) enum Source<'a> {
    Local(PathBuf),
    Http(&'a str),
    Hadoop(&'a str),
}

impl Source<'_> {
    /// The last segment of the path, if a file can have that name.
    pub(crate) fn file_name(&self) -> Option<&str> {
        fn path_of(uri: &str) -> Option<&str> {
            Some(uri.split_once("://")?.1.split_once('/')?.1)
        }
        let path = match self {
            Source::Local(path) => path.to_str()?,
            Source::Http(url) => path_of(url.split(['?', '#']).next()?)?,
            Source::Hadoop(uri) => path_of(uri)?,
        };
        let name = path.trim_end_matches('/').rsplit('/').next()?;
        Some(name).filter(|name| !matches!(*name, "" | "." | "..") && name.len() <= NAME_MAX)
    }
}

impl Sources {
    pub(crate) fn new(flags: &FetcherFlags) -> io::Result<Sources> {
        let directory = |path: Option<String>| path.filter(|path| !path.is_empty()).map(std::path::absolute).transpose();
        let hadoop_home = directory(flags.hadoop_home.clone())?.or(directory(std::env::var("HADOOP_HOME").ok())?);
        Ok(Sources {
            frameworks_home: directory(flags.frameworks_home.clone())?,
            hadoop: hadoop_home.map_or("hadoop".into(), |home| home.join("bin/hadoop")),
            stall_timeout: Some(flags.fetcher_stall_timeout).filter(|timeout| !timeout.is_zero()),
            aws_keys: BTreeMap::new(),
        })
    }

    /// The sources for one URI. Only `hadoop` gets the keys.
    pub(crate) fn with_aws_keys(&self, uri: &str, aws_keys: BTreeMap<String, String>) -> Sources {
        match self.parse(uri.trim_start()) {
            Ok(Source::Hadoop(_)) => Sources { aws_keys, ..self.clone() },
            _ => self.clone(),
        }
    }

    /// A task gets a cached file only with the keys that have fetched it.
    pub(crate) fn cache_name(&self, uri: &str) -> String {
        format!("{:?} {uri}", self.aws_keys)
    }

    pub(crate) fn parse<'a>(&self, uri: &'a str) -> io::Result<Source<'a>> {
        let split = uri.split_once("://").filter(|(scheme, _)| is_scheme(scheme));
        let Some((scheme, rest)) = split else {
            return match (uri.strip_prefix("file:").unwrap_or(uri), &self.frameworks_home) {
                (path, _) if path.starts_with('/') => Ok(Source::Local(path.into())),
                (path, Some(home)) => Ok(Source::Local(home.join(path))),
                _ => Err(io::Error::other("a relative path needs the agent's --frameworks_home")),
            };
        };
        match (scheme.to_lowercase().as_str(), rest.strip_prefix("localhost").unwrap_or(rest)) {
            ("file", path) if path.starts_with('/') => Ok(Source::Local(path.into())),
            ("file", _) => Err(io::Error::other("a file URI needs an absolute path, as in file:///opt/app.tgz")),
            ("http" | "https", _) => Ok(Source::Http(uri)),
            _ => Ok(Source::Hadoop(uri)),
        }
    }

    pub(crate) fn download(&self, source: &Source<'_>, sandbox: &Path, target: &mut File) -> io::Result<()> {
        match source {
            Source::Local(path) => {
                progress::report("copying");
                self.copy(path, target)
            }
            Source::Http(url) => self.http(url, target),
            Source::Hadoop(uri) => {
                progress::report("running the Hadoop client");
                let directory = tempfile::tempdir_in(sandbox)?;
                let path = directory.path().join("download");
                let hadoop = Launch::new(&self.hadoop).args(["fs", "-copyToLocal", *uri]).arg(&path).dir(sandbox);
                let hadoop = hadoop.envs(std::env::vars_os()).envs(&self.aws_keys).same_session();
                // The client writes to a temporary name first.
                let written = || {
                    let files = fs::read_dir(directory.path()).into_iter().flatten().flatten();
                    files.flat_map(|file| file.metadata()).map(|metadata| metadata.len()).sum::<u64>()
                };
                stall::watch(self.stall_timeout, written, || blocking::wait(subprocess::run(hadoop, Vec::new())))
                    .map_err(context("the Hadoop client (see --hadoop_home) failed"))?;
                self.copy(&path, target)
            }
        }
    }

    fn copy(&self, path: &Path, target: &File) -> io::Result<()> {
        let written = || target.metadata().map_or(0, |metadata| metadata.len());
        stall::watch(self.stall_timeout, written, || copy(path, target))
    }

    fn http(&self, url: &str, target: &mut File) -> io::Result<()> {
        const FAILED: &str = "the download failed";
        let client = http::Client::new(self.stall_timeout, None)?;
        http::retry(|| {
            let response = client.send(client.request(Method::GET, url), FAILED)?;
            if response.status() != StatusCode::OK {
                return Err(Failure::status("the server", &response));
            }
            // An earlier attempt may have written a part.
            target.set_len(0)?;
            target.rewind()?;
            let mut counting = progress::Counting::new(target, response.content_length());
            client.receive(response, &mut counting, FAILED)
        })
    }
}

fn is_scheme(text: &str) -> bool {
    text.starts_with(|c: char| c.is_ascii_alphabetic())
        && text.chars().all(|c| c.is_ascii_alphanumeric() || "+-._".contains(c))
}

fn copy(path: &Path, mut target: &File) -> io::Result<()> {
    // Opening a FIFO would block.
    let mut file = File::options().read(true).custom_flags(OFlag::O_NONBLOCK.bits()).open(path)?;
    if !file.metadata()?.is_file() {
        return Err(io::Error::other("not a regular file; pack a directory into an archive"));
    }
    io::copy(&mut file, &mut target).map(drop)
}

/// Removes the user info and the query of `uri` from `message`. They can hold a password or a signature.
pub(crate) fn redact(message: &str, uri: &str) -> String {
    let (address, query) = uri.split_at(uri.find('?').unwrap_or(uri.len()));
    let authority = address.split_once("://").and_then(|(_, rest)| rest.split('/').next()).unwrap_or_default();
    let user_info = authority.rfind('@').map_or("", |at| &authority[..=at]);
    message.replace(query, "").replace(user_info, "")
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn sources() -> Sources {
        Sources {
            frameworks_home: Some("/opt".into()),
            hadoop: "hadoop".into(),
            stall_timeout: None,
            aws_keys: BTreeMap::new(),
        }
    }

    proptest! {
        #[test]
        fn urls_are_named_by_their_path_and_keep_their_secrets(
            scheme in "https?|HTTPS?",
            login in "([A-Z]{1,4}:SECRET[A-Z:@%]{0,4}@)?",
            directories in "(/[a-z.:@%]{0,4}){0,3}",
            name in "[a-z][a-z.%=&@ ]{0,8}",
            query in "(\\?[a-z/:@=&?.]{0,8}SECRET[a-z/.]{0,8})?",
            fragment in "(#[a-z/?.]{0,8})?",
        ) {
            let uri = format!("{scheme}://{login}host:8080{directories}/{name}{query}{fragment}");
            let source = sources().parse(&uri).unwrap();
            prop_assert_eq!(&source, &Source::Http(&uri));
            prop_assert_eq!(source.file_name(), Some(name.as_str()));
            let message = redact(&format!("cannot fetch {uri}"), &uri);
            prop_assert!(message.starts_with(&format!("cannot fetch {scheme}://host:8080{directories}/{name}")), "{}", message);
            prop_assert!(!message.contains("SECRET"), "{}", message);
        }

        #[test]
        fn paths_are_taken_literally(
            prefix in "|file:|file://|file://localhost",
            directories in "(/[a-z?#%: ]{1,4}){0,3}",
            name in "[a-z?#%: é]{1,8}",
        ) {
            let path = format!("{directories}/{name}");
            let uri = format!("{prefix}{path}");
            let source = sources().parse(&uri).unwrap();
            prop_assert_eq!(source.file_name(), Some(name.as_str()));
            prop_assert_eq!(source, Source::Local(path.into()));
        }

        #[test]
        fn any_text_gives_an_error_or_a_safe_source(uri in "(http|file|s3a|localhost|://|\\.\\.|[-/:?#@. é]|\\PC){0,10}") {
            prop_assert!(redact(&uri, &uri).len() <= uri.len());
            let Ok(source) = sources().parse(&uri) else { return Ok(()) };
            if let Some(name) = source.file_name() {
                prop_assert_eq!(Path::new(name).file_name(), Some(name.as_ref()));
            }
            match source {
                Source::Local(path) => prop_assert!(path.is_absolute()),
                // The Hadoop client must not take the URI for an option.
                Source::Http(uri) | Source::Hadoop(uri) => prop_assert!(uri.starts_with(char::is_alphabetic)),
            }
        }
    }

    #[test]
    fn keys_separate_only_what_hadoop_has_fetched() {
        let name = |uri, key: &str| {
            sources().with_aws_keys(uri, [("AWS_SECRET_ACCESS_KEY".to_owned(), key.to_owned())].into()).cache_name(uri)
        };
        assert_ne!(name("s3a://bucket/a", "one"), name("s3a://bucket/a", "two"));
        assert_eq!(name("https://host/a", "one"), name("https://host/a", "two"));
    }

    #[test]
    fn parses_uris() {
        let mut sources = Sources { frameworks_home: None, ..sources() };
        assert!(sources.parse("a").unwrap_err().to_string().contains("--frameworks_home"));
        assert!(sources.parse("file://opt/a").unwrap_err().to_string().contains("absolute"));
        sources.frameworks_home = Some("/opt".into());
        for uri in ["a", "/opt/a", "file:/opt/a", "file:///opt/a", "file://localhost/opt/a"] {
            assert_eq!(sources.parse(uri).unwrap(), Source::Local("/opt/a".into()));
        }
        assert!(matches!(sources.parse("HTTPS://host/a"), Ok(Source::Http(_))));
        assert!(matches!(sources.parse("s3a://bucket/a"), Ok(Source::Hadoop(_))));
        assert!(matches!(sources.parse("-D://a"), Ok(Source::Local(_))));
    }
}
