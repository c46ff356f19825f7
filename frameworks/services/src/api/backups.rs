//! Starts and cancels backups and restores.

use mesos_framework::prelude::*;

use super::{conflict, control::check_may_destroy};
use crate::{
    model::{BackupKind, BackupRequest, BackupView, RestoreRequest},
    service::Service,
};

const MAX_NAME_BYTES: usize = 200;

pub(super) fn respond(
    service: &mut Service,
    call: &Call<'_>,
    action: &str,
    step: &mut Step,
) -> Result<BackupView, ApiError> {
    let group = service.spec.group();
    let started = match action {
        "backup" => {
            let request: BackupRequest = call.json()?;
            let location = location(service, request.to, "--to")?;
            if !request.accept_loss
                && let Some(warning) = service.loss_warning()
            {
                return Err(conflict(warning));
            }
            if service.spec.service.copies_volumes() && !request.stop {
                return Err(conflict(format!(
                    "{group} has no tool for backups, so all its instances stop while their volumes are copied; add --stop \
                     to allow that"
                )));
            }
            service.start_backup(BackupKind::Backup, location, step)
        }
        "restore" => {
            let request: RestoreRequest = call.json()?;
            let location = location(service, request.from, "--from")?;
            check_may_destroy(call, &service.spec.stack.role, step)?;
            if request.backup.as_ref().is_some_and(|name| !(1..=MAX_NAME_BYTES).contains(&name.len())) {
                return Err(ApiError::bad_request("--backup: expected a name that `mesos service backup` has printed"));
            }
            if !request.destroy_data {
                return Err(conflict(format!(
                    "a restore stops {group} and replaces all its data; add --destroy-data to allow that"
                )));
            }
            service.start_restore(location, request.backup.unwrap_or_default(), step)
        }
        _ if service.state.backups.progress().is_none() => Err(format!("{group} has no backup or restore in progress")),
        _ => {
            service.fail_backup("it was cancelled", step);
            Ok(service.state.backups.views().pop().expect("the result was just recorded"))
        }
    };
    started.map_err(conflict)
}

fn location(service: &Service, given: Option<String>, flag: &str) -> Result<String, ApiError> {
    let Some(settings) = &service.spec.service.backup else {
        let advice = match &service.spec.package {
            Some(package) => format!("see `mesos package describe {package}`, and upgrade the stack if that has backup_to"),
            None => "add `backup: {}` to it in the stack file".to_owned(),
        };
        return Err(conflict(format!("{} does not support backups; {advice}", service.spec.group())));
    };
    let location = given.unwrap_or_else(|| settings.to.clone());
    settings.check_location(&location).map_err(|why| ApiError::bad_request(format!("{flag}: {why}")))?;
    Ok(location)
}
