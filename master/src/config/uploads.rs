//! Flags for the upload store.

use std::path::{Path, PathBuf};
use std::time::Duration;

use libprocess::time::{hours, mins};
use mesos_protocol::units::{parse_bytes, parse_duration};

use crate::uploads::Settings;

#[derive(clap::Args, Clone, Debug, Default)]
#[command(rename_all = "snake_case")]
pub(crate) struct UploadFlags {
    /// Disk space in --work_dir for the files that users upload; 0B refuses new ones [default: 10GB].
    #[arg(long, env = "MESOS_UPLOAD_LIMIT", value_name = "SIZE", value_parser = parse_bytes)]
    upload_limit: Option<u64>,

    /// How long an uploaded file is kept after its last use or reference [default: 1hrs].
    #[arg(long, env = "MESOS_UPLOAD_RETENTION", value_name = "DURATION", value_parser = parse_retention)]
    upload_retention: Option<Duration>,

    #[arg(skip)]
    pub(super) fallback_directory: Option<PathBuf>,
}

fn parse_retention(text: &str) -> Result<Duration, String> {
    let retention = parse_duration(text)?;
    if retention < mins(1) {
        return Err("files would be deleted before their tasks start; use at least 1mins".to_owned());
    }
    Ok(retention)
}

impl UploadFlags {
    /// `None` if the master has no directory for uploads.
    pub(crate) fn settings(&self, work_dir: Option<&Path>) -> Option<Settings> {
        Some(Settings {
            directory: work_dir.or(self.fallback_directory.as_deref())?.join("uploads/v1"),
            limit: self.upload_limit.unwrap_or(10 << 30),
            retention: self.upload_retention.unwrap_or(hours(1)),
        })
    }
}
