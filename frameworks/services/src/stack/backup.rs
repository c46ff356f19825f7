//! A service's settings for backups.

use mesos_download::objects::parse_location;
use mesos_framework::schedule::{Cron, TimeZone};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::{Param, Service, Time, validate::require};

const MAX_LOCATION_BYTES: usize = 500;

/// Where and when a service is backed up.
#[derive(Clone, Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub(crate) struct Backup {
    /// The default location: a directory that all agents mount, or s3://BUCKET/PREFIX.
    pub(crate) to: String,
    /// A cron expression, in UTC.
    pub(crate) schedule: String,
    /// The number of scheduled backups to keep. 0 keeps all.
    pub(crate) keep: Param<u32>,
    /// The secret with the endpoint and the keys for S3.
    pub(crate) secret: String,
    /// The hook backup runs beside an instance whose role probe prints this.
    pub(crate) role: Option<String>,
    /// How long an instance may take to copy its data. The default is 6hrs.
    pub(crate) timeout: Option<Time>,
}

impl Backup {
    pub(crate) fn cron(&self) -> Result<Cron, String> {
        Cron::parse(&self.schedule, TimeZone::UTC, 0)
    }

    pub(crate) fn check_location(&self, location: &str) -> Result<(), String> {
        require(location.len() <= MAX_LOCATION_BYTES, || format!("a location has at most {MAX_LOCATION_BYTES} bytes"))?;
        let Some(bucket) = location.strip_prefix("s3://") else {
            return require(
                location.starts_with('/') && !location.contains(char::is_control),
                || "the location must be the absolute path of a directory that all agents mount, or s3://BUCKET/PREFIX",
            );
        };
        parse_location(bucket).map_err(|why| format!("the location {why}"))?;
        require(
            !self.secret.is_empty(),
            || "S3 needs a secret with the endpoint and the keys; name it in backup.secret, or in a package's option backup_secret",
        )
    }
}

impl Service {
    /// Whether a backup stops the instances and copies their volumes.
    pub(crate) fn copies_volumes(&self) -> bool {
        self.hooks.backup.is_none()
    }

    pub(super) fn validate_backup(&self) -> Result<(), String> {
        let Some(backup) = &self.backup else {
            let has_hook = self.hooks.backup.is_some() || self.hooks.restore.is_some();
            return require(!has_hook, || "hooks: backup and restore need the service's member backup; add `backup: {}`");
        };
        require(self.volume.is_some() && self.command.is_some(), || "backup: needs a volume and a command")?;
        require(self.copies_volumes() || self.hooks.restore.is_some(), || "hooks.backup: needs hooks.restore")?;
        let can_choose = self.role_probe.is_some() && !self.copies_volumes();
        require(backup.role.is_none() || can_choose, || "backup.role: needs role_probe and hooks.backup")?;
        if !backup.to.is_empty() {
            backup.check_location(&backup.to).map_err(|why| format!("backup.to: {why}"))?;
        }
        if !backup.schedule.is_empty() {
            backup.cron().map_err(|why| format!("backup.schedule: {why}; write cron's five fields, such as '0 3 * * *'"))?;
            require(!backup.to.is_empty(), || "backup.schedule: needs backup.to, or a package's option backup_to")?;
        }
        Ok(())
    }
}
