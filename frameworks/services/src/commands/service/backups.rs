//! `mesos service backup`, `restore` and `backups`.

use clap::Args;
use mesos_client::{
    failure::Failure,
    output,
    plan::{self, Action, ConsentFlags, Effect, Plan, Progress, WaitFlags},
    table::{Table, printable},
};
use serde::Serialize;
use serde_json::json;

use super::{
    client::{Client, SchedulerFlags},
    views, wait,
};
use crate::model::{BackupKind, BackupRequest, BackupView, RestoreRequest, ServiceView, StackState, StackView};

#[derive(Args, Debug)]
struct CommonArgs {
    /// STACK.SERVICE, or a stack with one service.
    service: String,
    /// Wait until it is complete. This is the default.
    #[arg(long)]
    wait: bool,
    /// Do not wait. `mesos service backups` shows the result.
    #[arg(long, short, conflicts_with = "wait")]
    detach: bool,
    #[command(flatten)]
    scheduler: SchedulerFlags,
}

#[derive(Args, Debug)]
pub(crate) struct BackupArgs {
    /// A directory that all agents mount, or s3://BUCKET/PREFIX [default: the service's backup.to].
    #[arg(long, value_name = "LOCATION")]
    to: Option<String>,
    /// Allow stopping all instances to copy their volumes. A service without a tool for backups, such as Kafka, needs this.
    #[arg(long)]
    stop: bool,
    /// Agree to back up a service that has lost its data. A restore then takes this backup, and scheduled backups go on.
    #[arg(long, short)]
    yes: bool,
    #[command(flatten)]
    common: CommonArgs,
}

#[derive(Args, Debug)]
pub(crate) struct RestoreArgs {
    /// The location that `backup` was given [default: the service's backup.to].
    #[arg(long, value_name = "LOCATION")]
    from: Option<String>,
    /// The backup's name [default: the newest of this service, unless several stacks of its name have made backups].
    #[arg(long, value_name = "NAME")]
    backup: Option<String>,
    /// Confirm that the service's present data is replaced.
    #[arg(long)]
    destroy_data: bool,
    #[command(flatten)]
    common: CommonArgs,
}

#[derive(Args, Debug)]
pub(crate) struct ListArgs {
    /// STACK.SERVICE, or a stack with one service.
    service: String,
    /// Cancel the backup or restore in progress.
    #[arg(long)]
    cancel: bool,
    #[command(flatten)]
    scheduler: SchedulerFlags,
}

pub(super) fn back_up(BackupArgs { to, stop, yes, common }: BackupArgs, as_json: bool) -> Result<(), Failure> {
    let request = |service: &ServiceView| {
        if service.awaits_lost_data {
            let name = &common.service;
            let effect = format!("give up the data that {name} has lost, which `mesos service restore` would bring back");
            ConsentFlags { yes, destroy_data: false }.require(&Plan::from_iter([Effect::implied(
                Action::Break,
                name,
                effect,
            )]))?;
        }
        Ok(BackupRequest { to: to.clone(), stop, accept_loss: service.awaits_lost_data })
    };
    run(&common, "backup", request, as_json)
}

pub(super) fn restore(
    RestoreArgs { from, backup, destroy_data, common }: RestoreArgs,
    as_json: bool,
) -> Result<(), Failure> {
    let loss =
        Effect::implied(Action::DestroyData, &common.service, format!("replace all present data of {}", common.service));
    ConsentFlags { yes: false, destroy_data }.require(&Plan::from_iter([loss]))?;
    let request = RestoreRequest { from, backup, destroy_data: true };
    run(&common, "restore", |_| Ok(request.clone()), as_json)
}

async fn find(client: &Client, name: &str) -> Result<(String, ServiceView), Failure> {
    match client.find_service(name).await? {
        (stack, service, None) => Ok((stack, service)),
        _ => Err(Failure::new(format!("{name}: expected a service, not one of its instances"))),
    }
}

fn run<R: Serialize>(
    args: &CommonArgs,
    action: &str,
    request: impl Fn(&ServiceView) -> Result<R, Failure>,
    as_json: bool,
) -> Result<(), Failure> {
    Client::with(&args.scheduler, async |client| {
        let (stack, service) = find(client, &args.service).await?;
        let path = format!("stacks/{stack}/services/{}/{action}", service.name);
        let mut view: BackupView = client.send_once("POST", &path, &request(&service)?).await?;
        let was_ready = service.ready == service.wanted;
        let mut state = StackState::Ready;
        let progress = async || {
            let polled: StackView = client.poll(&format!("stacks/{stack}")).await?;
            state = polled.state;
            let found = polled.services.into_iter().flat_map(|service| service.backups).find(|one| one.id == view.id);
            view = found.ok_or_else(|| Failure::new(format!("{stack} no longer has a record of this {action}")))?;
            Ok(match &view.progress {
                Some(progress) => Progress::Pending(format!("{stack} is {}", printable(progress))),
                None => Progress::Done,
            })
        };
        if !args.detach {
            plan::wait(&client.cluster().node, WaitFlags::unless_detached(false), progress).await?;
        }
        let BackupView { name, location, .. } = &view;
        let is_restore = view.kind == BackupKind::Restore;
        let place = format!("{} {location}", if is_restore { "from" } else { "to" });
        if let Some(why) = &view.failure {
            return Err(Failure::new(printable(&format!("the {action} {place} has failed: {why}"))));
        }
        if as_json {
            output::json(&json!(view))?;
        } else if args.detach {
            output::line(format!("the {action} has begun; see `mesos service backups {}`", args.service))?;
        } else {
            let verb = if is_restore { "restored" } else { "wrote" };
            output::line(printable(&format!("{verb} {name} {place} ({} bytes)", view.bytes.unwrap_or(0))))?;
        }
        // A degraded service may be backed up, and stays degraded.
        if state != StackState::Ready && (is_restore || was_ready) {
            wait::until_ready_again(client, &stack).await?;
        }
        Ok(())
    })
}

pub(super) fn list(args: &ListArgs, as_json: bool) -> Result<(), Failure> {
    let backups = Client::with(&args.scheduler, async |client| {
        let (stack, service) = find(client, &args.service).await?;
        if !args.cancel {
            return Ok(service.backups);
        }
        Ok(vec![client.send_once("POST", &format!("stacks/{stack}/services/{}/cancel", service.name), &()).await?])
    })?;
    let table = || {
        let mut table = Table::new(&["STARTED", "KIND", "BACKUP", ">BYTES", "LOCATION", "RESULT"]);
        for one in backups.clone() {
            let started = jiff::Timestamp::from_second(one.started.cast_signed()).unwrap_or_default().to_string();
            let result = one.failure.map(|why| format!("failed: {why}")).or(one.progress).unwrap_or("succeeded".to_owned());
            let bytes = one.bytes.map(|bytes| bytes.to_string()).unwrap_or_default();
            table.row([started, views::plain(&json!(one.kind)), one.name, bytes, one.location, result]);
        }
        table
    };
    output::show(as_json, &json!(backups), table, "no backups; make one with `mesos service backup`")
}
