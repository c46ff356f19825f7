//! Reads a URI: a local file, HTTP(S), or anything that the `hadoop` client knows.

use std::{
    fs::File,
    io,
    os::unix::fs::OpenOptionsExt,
    path::{Path, PathBuf},
    time::Duration,
};

use libprocess::os::{blocking, process::Launch};
use mesos_protocol::units::display_duration;
use nix::fcntl::OFlag;
use serde::{Deserialize, Serialize};

use crate::{FetcherFlags, context, subprocess};

#[derive(Clone, Serialize, Deserialize)]
pub(crate) struct Sources {
    frameworks_home: Option<PathBuf>,
    hadoop: PathBuf,
    pub(crate) stall_timeout: Option<Duration>,
}

#[derive(Debug, PartialEq)]
pub(crate) enum Source<'a> {
    Local(PathBuf),
    Http(&'a str),
    Hadoop(&'a str),
}

impl Sources {
    pub(crate) fn new(flags: &FetcherFlags) -> io::Result<Sources> {
        let directory = |path: Option<String>| path.filter(|path| !path.is_empty()).map(std::path::absolute).transpose();
        let hadoop_home = directory(flags.hadoop_home.clone())?.or(directory(std::env::var("HADOOP_HOME").ok())?);
        Ok(Sources {
            frameworks_home: directory(flags.frameworks_home.clone())?,
            hadoop: hadoop_home.map_or("hadoop".into(), |home| home.join("bin/hadoop")),
            stall_timeout: Some(flags.fetcher_stall_timeout).filter(|timeout| !timeout.is_zero()),
        })
    }

    pub(crate) fn parse<'a>(&self, uri: &'a str) -> io::Result<Source<'a>> {
        let split = uri.split_once("://").filter(|(scheme, _)| scheme.starts_with(char::is_alphabetic));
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
            Source::Local(path) => copy(path, target),
            Source::Http(url) => self.http(url, target),
            Source::Hadoop(uri) => {
                let directory = tempfile::tempdir_in(sandbox)?;
                let path = directory.path().join("download");
                let hadoop = Launch::new(&self.hadoop).args(["fs", "-copyToLocal", *uri]).arg(&path).dir(sandbox);
                let hadoop = hadoop.envs(std::env::vars_os()).same_session();
                blocking::wait(subprocess::run(hadoop, Vec::new()))
                    .map_err(context("the Hadoop client (see --hadoop_home) failed"))?;
                copy(&path, target)
            }
        }
    }

    fn http(&self, url: &str, target: &mut File) -> io::Result<()> {
        // The blocking client applies its timeout to each read.
        let builder = || reqwest::blocking::Client::builder().timeout(self.stall_timeout).user_agent("mesos-fetcher");
        // Plain HTTP must work on a machine without CA certificates.
        let client = builder().build().or_else(|_| builder().tls_certs_only([]).build());
        let failed = |error: reqwest::Error| match self.stall_timeout.filter(|_| error.is_timeout()) {
            Some(timeout) => {
                io::Error::other(format!("no data for {}; see --fetcher_stall_timeout", display_duration(timeout)))
            }
            None => context("the download failed")(error.without_url()),
        };
        let mut response = client.and_then(|client| client.get(url).send()).map_err(failed)?;
        if response.status() != reqwest::StatusCode::OK {
            return Err(io::Error::other(format!("the server replied {}", response.status())));
        }
        response.copy_to(target).map(drop).map_err(failed)
    }
}

fn copy(path: &Path, target: &mut File) -> io::Result<()> {
    // Opening a FIFO would block.
    let mut file = File::options().read(true).custom_flags(OFlag::O_NONBLOCK.bits()).open(path)?;
    if !file.metadata()?.is_file() {
        return Err(io::Error::other("not a regular file; pack a directory into an archive"));
    }
    io::copy(&mut file, target).map(drop)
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
    use super::*;

    #[test]
    fn parses_uris() {
        let mut sources = Sources { frameworks_home: None, hadoop: "hadoop".into(), stall_timeout: None };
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
