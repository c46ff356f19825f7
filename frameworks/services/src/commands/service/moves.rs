//! `mesos service move`.

use clap::Args;
use mesos_client::{
    failure::Failure,
    output,
    plan::{self, Progress, WaitFlags, unreachable::OnAgent},
    table::printable,
};
use serde_json::json;

use super::{
    client::{Client, SchedulerFlags},
    wait,
};
use crate::model::{MoveRequest, MoveView, StackState, StackView};

#[derive(Args, Debug)]
pub(crate) struct MoveArgs {
    /// STACK.SERVICE-INDEX, as shown by `mesos service ps`. A service with one instance needs no index.
    instance: String,
    /// The host, as shown by `mesos agents` [default: any other that fits the service].
    #[arg(long, value_name = "HOST")]
    to: Option<String>,
    /// Cancel the move in progress.
    #[arg(long, conflicts_with_all = ["to", "detach"])]
    cancel: bool,
    /// Wait until it is complete. This is the default.
    #[arg(long)]
    wait: bool,
    /// Do not wait. `mesos service show` has the progress.
    #[arg(long, short, conflicts_with = "wait")]
    detach: bool,
    #[command(flatten)]
    scheduler: SchedulerFlags,
}

pub(super) fn run(args: &MoveArgs, as_json: bool) -> Result<(), Failure> {
    Client::with(&args.scheduler, async |client| {
        let (stack, service, index) = client.find_service(&args.instance).await?;
        let group = format!("{stack}.{}", service.name);
        let path = format!("stacks/{stack}/services/{}/move", service.name);
        if args.cancel {
            let view: MoveView = client.send_once("DELETE", &path, &()).await?;
            return print(&view, view.failure.clone().unwrap_or_default(), as_json);
        }
        let Some(index) = index.or((service.wanted == 1).then_some(0)) else {
            return Err(Failure::new(format!("{}: expected an instance, as in {group}-0", args.instance)));
        };
        if let Some(host) = &args.to {
            check_host(client, host).await?;
        }
        // These have to learn the new address.
        let is_affected =
            |other: &StackView| other.name == stack || other.services.iter().any(|one| one.dependencies.contains(&group));
        let mut affected = client.stacks().await?;
        affected.retain(|other| other.state == StackState::Ready && is_affected(other));
        let prefix = format!("{group}.{index}.");
        let old_volumes = client.volumes(|volume| volume.state == "used" && volume.id.starts_with(&prefix)).await?;
        let mut view: MoveView = client.send_once("POST", &path, &MoveRequest { index, to: args.to.clone() }).await?;
        if args.detach {
            return print(&view, format!("the move has begun; see `mesos service show {stack}`"), as_json);
        }
        let progress = async || {
            let polled: StackView = client.poll(&format!("stacks/{stack}")).await?;
            let found = polled.services.into_iter().filter_map(|service| service.last_move).find(|one| one.id == view.id);
            view = found.ok_or_else(|| Failure::new(format!("{stack} no longer has a record of this move")))?;
            Ok(match &view.progress {
                Some(progress) => Progress::Pending(format!("{group} is {}", printable(progress))),
                None => Progress::Done,
            })
        };
        plan::wait(&client.cluster().node, WaitFlags::unless_detached(false), progress).await?;
        if let Some(why) = &view.failure {
            return Err(Failure::new(printable(&format!("the move has failed: {why}"))));
        }
        await_destruction(client, old_volumes).await?;
        print(
            &view,
            format!("moved {group}-{index} from {} to {}", view.from, view.to.as_deref().unwrap_or_default()),
            as_json,
        )?;
        for other in affected {
            wait::until_ready_again(client, &other.name).await?;
        }
        Ok(())
    })
}

/// It does not wait for a deactivated agent, which keeps its volumes until it is reactivated.
async fn await_destruction(client: &Client, mut volumes: Vec<OnAgent>) -> Result<(), Failure> {
    if volumes.is_empty() || !client.rest().knows_masters {
        return Ok(());
    }
    let cluster = client.cluster();
    let agents = cluster.agents().await?.registered;
    volumes.retain(|volume| agents.iter().any(|agent| agent.active && agent.id == volume.agent));
    let progress = async || plan::volumes::destruction_within_reach(cluster, &volumes).await;
    wait::for_last_step(client, "mesos service volumes", progress).await
}

/// The scheduler would wait for such an agent to appear.
async fn check_host(client: &Client, host: &str) -> Result<(), Failure> {
    let agents = client.cluster().agents().await?.registered;
    if agents.iter().any(|agent| agent.hostname == host) {
        return Ok(());
    }
    let examples = Vec::from_iter(agents.iter().take(5).map(|agent| agent.hostname.as_str())).join(", ");
    Err(Failure::new(printable(&format!("--to: no agent has the host name {host:.100}; use one such as {examples}"))))
}

fn print(view: &MoveView, line: String, as_json: bool) -> Result<(), Failure> {
    if as_json { output::json(&json!(view)) } else { output::line(printable(&line)) }
}
