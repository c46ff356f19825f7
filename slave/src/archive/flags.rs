//! The flags of the log archive. No error repeats a value that may hold a secret.

use std::{path::PathBuf, time::Duration};

use mesos_protocol::units::parse_bytes;
use reqwest::Url;
use rusty_s3::{Bucket, UrlStyle};

use super::{s3::S3, store::Target};

#[derive(clap::Args, Clone, Debug)]
pub(crate) struct ArchiveFlags {
    /// Archive the tasks' stdout and stderr in this existing directory, or in s3://BUCKET/PREFIX.
    #[arg(long = "log_archive", env = "MESOS_LOG_ARCHIVE", value_name = "URI")]
    log_archive: Option<String>,

    /// URL of the S3-compatible server of --log_archive. There is no default.
    #[arg(long = "log_archive_endpoint", env = "MESOS_LOG_ARCHIVE_ENDPOINT", value_name = "URL")]
    log_archive_endpoint: Option<String>,

    /// Region for which requests to --log_archive_endpoint are signed [default: us-east-1].
    #[arg(long = "log_archive_region", env = "MESOS_LOG_ARCHIVE_REGION", value_name = "NAME")]
    log_archive_region: Option<String>,

    /// JSON file with the access_key_id and secret_access_key for --log_archive_endpoint.
    #[arg(long = "log_archive_credentials", env = "MESOS_LOG_ARCHIVE_CREDENTIALS", value_name = "FILE")]
    log_archive_credentials: Option<PathBuf>,

    /// Size of the rotated files of one stream that may wait for --log_archive. Further ones are not archived.
    #[arg(long = "log_archive_backlog", env = "MESOS_LOG_ARCHIVE_BACKLOG", value_name = "SIZE", default_value = "1GB",
          value_parser = parse_bytes)]
    pub(super) log_archive_backlog: u64,

    /// How long the logs of an ended container wait for --log_archive, and keep its sandbox from being collected.
    #[arg(long = "log_archive_timeout", env = "MESOS_LOG_ARCHIVE_TIMEOUT", value_name = "DURATION", default_value = "1days",
          value_parser = crate::config::parse_interval)]
    pub(super) log_archive_timeout: Duration,
}

impl ArchiveFlags {
    /// Checks the flags and their files, without contacting a server.
    pub(crate) fn target(&self) -> Result<Option<Target>, String> {
        let uri = self.log_archive.as_deref();
        if let Some(location) = uri.and_then(|uri| uri.strip_prefix("s3://")) {
            return self.s3(location).map(|s3| Some(Target::S3(s3.into())));
        }
        if self.log_archive_endpoint.is_some() || self.log_archive_region.is_some() || self.log_archive_credentials.is_some()
        {
            return Err("--log_archive_endpoint, --log_archive_region and --log_archive_credentials need \
                        --log_archive=s3://BUCKET/PREFIX"
                .into());
        }
        let Some(uri) = uri else { return Ok(None) };
        let path = uri.strip_prefix("file://").unwrap_or(uri);
        if path.contains("://") {
            return Err("--log_archive must be a directory or s3://BUCKET/PREFIX".into());
        }
        // It is not created, because it may be on a file system that is not mounted.
        match std::path::absolute(path) {
            Ok(directory) if directory.is_dir() => Ok(Some(Target::Directory(directory))),
            _ => Err(format!("--log_archive: {path:?} is not a directory; create or mount it")),
        }
    }

    fn s3(&self, location: &str) -> Result<S3, String> {
        let (bucket, prefix) = parse_location(location)
            .ok_or("--log_archive must be s3://BUCKET/PREFIX, with names of letters, digits, '-', '_' and '.'")?;
        let endpoint = self.log_archive_endpoint.as_deref().ok_or("--log_archive=s3://... needs --log_archive_endpoint")?;
        let invalid = "--log_archive_endpoint must be a URL such as https://s3.example.com, without a user or a query";
        let is_plain = |url: &Url| url.username().is_empty() && url.password().is_none() && url.query().is_none();
        let endpoint = Url::parse(endpoint).ok().filter(is_plain).ok_or(invalid)?;
        let region = self.log_archive_region.clone().unwrap_or_else(|| "us-east-1".into());
        let bucket = Bucket::new(endpoint, UrlStyle::Path, bucket.to_owned(), region).map_err(|_| invalid)?;
        let file = self.log_archive_credentials.clone().ok_or("--log_archive=s3://... needs --log_archive_credentials")?;
        if file.to_string_lossy().contains('{') {
            return Err("--log_archive_credentials must name a file; put the JSON into one".into());
        }
        S3::new(bucket, prefix, file).map_err(|error| error.to_string())
    }
}

/// Splits `BUCKET/PREFIX`. The prefix is empty or ends with a slash.
fn parse_location(location: &str) -> Option<(&str, String)> {
    let is_name = |name: &&str| {
        !name.trim_matches('.').is_empty() && name.chars().all(|c| c.is_ascii_alphanumeric() || "-_.".contains(c))
    };
    let names: Vec<_> = location.trim_end_matches('/').split('/').collect();
    let (bucket, prefix) = names.split_first().filter(|_| names.iter().all(is_name))?;
    Some((bucket, prefix.iter().map(|name| format!("{name}/")).collect()))
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #![proptest_config(ProptestConfig { rng_seed: prop::test_runner::RngSeed::Fixed(1), ..ProptestConfig::default() })]

        #[test]
        fn valid_locations_are_split(bucket in "[a-z][a-z0-9.-]{0,9}", prefix in "([a-z_][a-z.]{0,4}/){0,3}") {
            let location = format!("{bucket}/{prefix}");
            prop_assert_eq!(parse_location(&location), Some((bucket.as_str(), prefix)));
        }

        #[test]
        fn locations_stay_in_their_bucket(location in "[ab./@:?é]{0,8}") {
            if let Some((bucket, prefix)) = parse_location(&location) {
                let path = format!("/{bucket}/{prefix}");
                let url = Url::parse(&format!("http://localhost{path}")).unwrap();
                prop_assert_eq!(url.path(), path);
            }
        }
    }
}
