//! `mesos stop`, `remove`, `restart`, `scale` and `rollback` of an app or pod, which do what the commands of `mesos app` do.

use mesos_client::{failure::Failure, workloads::ChangeRequest};
use mesos_framework::workloads::Change;

use super::{ChangeFlags, MarathonFlags, changes};
use crate::intent::Intent;

pub(crate) fn apply(request: &ChangeRequest<'_>) -> Result<String, Failure> {
    request.require_whole()?;
    let marathon = MarathonFlags { marathon: Some(request.scheduler.address.to_string()), remote: request.remote.clone() };
    marathon.with(async |rest| {
        let id = request.workload.id.clone();
        let intent = match request.change {
            Change::Stop => Intent::Scale { id, instances: 0 },
            Change::Scale(instances) => Intent::Scale { id, instances },
            Change::Restart => Intent::Restart { id },
            Change::Rollback => Intent::Rollback { id, to: request.to.map(str::to_owned) },
            Change::Remove { destroy_data } => Intent::Remove { id, destroy_data },
            other => return Err(request.error(other.refuse("see `mesos app --help`"))),
        };
        let flags = ChangeFlags::new(request.force, request.wait);
        let replaced = changes::run(rest, intent, request.consent, flags, request.as_json).await?;
        Ok(undo(request, replaced))
    })
}

/// `replaced` is the version before the change.
fn undo(request: &ChangeRequest<'_>, replaced: Option<String>) -> String {
    let id = &request.workload.id;
    let count = request.workload.wanted;
    match request.change {
        Change::Stop if count > 0 => format!("run `mesos scale {id} {count}`"),
        Change::Scale(instances) if instances != count => format!("run `mesos scale {id} {count}`"),
        Change::Restart if count == 0 => format!("run `mesos stop {id}`"),
        Change::Rollback => replaced.map(|version| format!("run `mesos rollback {id} --to {version}`")).unwrap_or_default(),
        Change::Remove { .. } => "deploy its file again".to_owned(),
        _ => String::new(),
    }
}
