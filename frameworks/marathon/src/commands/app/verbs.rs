//! `mesos stop`, `remove`, `restart`, `scale` and `rollback` of an app or pod, which run the commands of `mesos app`.

use mesos_client::{failure::Failure, workloads::ChangeRequest};
use mesos_framework::workloads::Change;

use super::{AppArgs, AppCommand, ChangeArgs, ChangeFlags, MarathonFlags, Urls, explain, removal::RemoveArgs};

pub(crate) fn apply(request: &ChangeRequest<'_>) -> Result<String, Failure> {
    request.require_whole()?;
    let id = &request.workload.id;
    let count = request.workload.wanted;
    let marathon = MarathonFlags { marathon: Some(request.scheduler.address.to_string()), remote: request.remote.clone() };
    // A stop also ends a deployment that is failing.
    let change = ChangeFlags::new(request.force || request.change == Change::Stop, request.detach);
    let target = ChangeArgs { app: AppArgs { id: id.clone(), marathon }, change };
    let scale_back = |instances| if instances == count { String::new() } else { format!("run `mesos scale {id} {count}`") };
    let (command, undo) = match request.change {
        Change::Stop => (AppCommand::Scale { target, instances: 0 }, scale_back(0)),
        Change::Scale(instances) => (AppCommand::Scale { target, instances }, scale_back(instances)),
        Change::Restart if count == 0 => {
            let instances = target.app.marathon.with(async |rest| explain(rest, id).await)?.running_count();
            (AppCommand::Scale { target, instances }, format!("run `mesos stop {id}`"))
        }
        Change::Restart => (AppCommand::Restart(target), String::new()),
        Change::Rollback => {
            let versions =
                target.app.marathon.with(async |rest| Urls::of(&explain(rest, id).await?).versions(rest).await)?;
            let undo = versions.first().map(|current| format!("run `mesos rollback {id} --to {current}`"));
            (AppCommand::Rollback { target, to: request.to.map(str::to_owned) }, undo.unwrap_or_default())
        }
        Change::Remove { destroy_data: false } if request.detach => {
            return Err(request.error("its volumes can be kept only once it has stopped; omit --detach"));
        }
        Change::Remove { destroy_data } => {
            let arguments = RemoveArgs { target, keep_data: !destroy_data, yes: destroy_data };
            (AppCommand::Remove(arguments), "deploy its file again".to_owned())
        }
        other => return Err(request.error(other.refuse("see `mesos app --help`"))),
    };
    super::run(command, request.as_json)?;
    Ok(undo)
}
