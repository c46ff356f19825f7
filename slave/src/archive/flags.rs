//! The flags of the log archive. No error repeats a value that may hold a secret.

use std::{
    fs,
    path::{Path, PathBuf},
    time::Duration,
};

use mesos_download::objects::{Keys, S3, SettingNames, Target, parse_location};
use mesos_protocol::units::parse_bytes;

const NAMES: SettingNames =
    SettingNames { endpoint: "--log_archive_endpoint", keys_and_region: "--log_archive_credentials, --log_archive_region" };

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
        let location = parse_location(location).map_err(|why| format!("--log_archive {why}"))?;
        let endpoint = self.log_archive_endpoint.as_deref().ok_or("--log_archive=s3://... needs --log_archive_endpoint")?;
        let file = self.log_archive_credentials.clone();
        S3::new(location, endpoint, self.log_archive_region.clone(), &NAMES, move || read_keys(file.as_deref()))
    }
}

fn read_keys(file: Option<&Path>) -> Result<Keys, String> {
    let file = file.ok_or("--log_archive=s3://... needs --log_archive_credentials")?;
    if file.to_string_lossy().contains('{') {
        return Err("--log_archive_credentials must name a file; put the JSON into one".into());
    }
    let refusal = |cause| format!("--log_archive_credentials: {}: {cause}", file.display());
    let bytes = fs::read(file).map_err(|error| refusal(error.to_string()))?;
    // The parser's message could quote the secret.
    serde_json::from_slice(&bytes).map_err(|_| {
        refusal("expected JSON with only access_key_id and secret_access_key, and optionally session_token".into())
    })
}
