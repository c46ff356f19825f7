//! `mesos stop`, `remove`, `restart`, `scale` and `rollback` of a stack, which run the commands of `mesos service`.

use mesos_client::{failure::Failure, plan::YesFlag, workloads::ChangeRequest};
use mesos_framework::workloads::{Change, State};

use super::{ChangeFlags, Client, DownArgs, SchedulerFlags, ServiceCommand, down};
use crate::model::{StackState, UpRequest};

pub(crate) fn apply(request: &ChangeRequest<'_>) -> Result<String, Failure> {
    let stack = request.workload.id.clone();
    let name = request.part.unwrap_or(&stack).to_owned();
    let scheduler = SchedulerFlags { services: Some(request.scheduler.address.to_string()), remote: request.remote.clone() };
    let consent = YesFlag { yes: request.consent.yes };
    let flags = || ChangeFlags { consent, wait: request.wait, scheduler: scheduler.clone() };
    let run = |command| super::run(command, request.as_json);
    let read_stack = || Client::with(&scheduler, async |client| client.stack(&stack).await);
    if request.force {
        return Err(request.error("--force is for apps; omit it"));
    }
    if !matches!(request.change, Change::Scale(_) | Change::Restart) {
        request.require_whole()?;
    }
    match request.change {
        Change::Stop => match down::run(&stack, Change::Stop, &flags(), request.as_json)? {
            StackState::Down => Ok(String::new()),
            _ => Ok(format!("run `mesos restart {stack}`")),
        },
        Change::Remove { destroy_data } => {
            run(ServiceCommand::Down(DownArgs { stack, destroy_data, change: flags() }))?;
            let loss = if destroy_data { ", and restore a backup of its data" } else { "" };
            Ok(format!("deploy its file or install its package again{loss}"))
        }
        Change::Restart if request.part.is_some() => {
            run(ServiceCommand::Restart { name, change: flags() }).map(|()| String::new())
        }
        Change::Restart if matches!(request.workload.state, State::Stopping | State::Stopped) => {
            let start = UpRequest { name: Some(name), ..UpRequest::default() };
            Client::with(&scheduler, async |client| flags().submit(client, &start, request.as_json).await)?;
            Ok(format!("run `mesos stop {stack}`"))
        }
        Change::Restart => {
            flags().control(request.as_json, async |control| control.restart_stack(&stack).await)?;
            Ok(String::new())
        }
        Change::Scale(instances) => {
            let (_, before, _) = Client::with(&scheduler, async |client| client.find_service(&name).await)?;
            run(ServiceCommand::Scale { service: name.clone(), instances, force: false, change: flags() })?;
            Ok(if before.wanted == instances {
                String::new()
            } else {
                format!("run `mesos scale {name} {}`", before.wanted)
            })
        }
        Change::Rollback => {
            let to = request.to.map(str::parse).transpose().map_err(|_| request.error("--to takes a revision's number"))?;
            let before = read_stack()?.revision;
            run(ServiceCommand::Rollback { stack, to, change: flags() })?;
            Ok(format!("run `mesos rollback {name} --to {before}`"))
        }
        other => Err(request.error(other.refuse("see `mesos stack --help`"))),
    }
}
