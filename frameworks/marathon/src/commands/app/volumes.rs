//! `mesos app volumes`.

use clap::{Args, Subcommand};
use mesos_client::{
    failure::Failure,
    output::{self, show},
    plan::{self, WaitFlags},
    remote::escaped,
    rest::{Rest, typed},
    table::Table,
};

use super::{
    removal::Ending,
    replies::{InstanceVolumes, Volumes},
};

#[derive(Subcommand, Debug, Default)]
pub(crate) enum Action {
    /// List the instances that have volumes, including those that Marathon does not know (the default).
    #[default]
    List,
    /// Give the volumes of an unknown instance back to its app.
    Adopt(Target),
    /// Destroy the volumes of an instance. An app that needs the instance gets a new one, with empty volumes.
    Destroy {
        #[command(flatten)]
        target: Target,
        #[command(flatten)]
        wait: WaitFlags,
    },
}

#[derive(Args, Debug)]
pub(crate) struct Target {
    /// The instance's id, as listed by `mesos app volumes`.
    instance: String,
    /// Go on even if the instance runs, or was reserved under another framework id.
    #[arg(long)]
    force: bool,
}

pub(super) async fn run(rest: &Rest, action: Action, as_json: bool) -> Result<(), Failure> {
    match action {
        Action::List => list_all(rest, as_json).await,
        Action::Adopt(target) => adopt(rest, target, as_json).await,
        Action::Destroy { target, wait } => destroy(rest, target, wait, as_json).await,
    }
}

async fn adopt(rest: &Rest, Target { instance, force }: Target, as_json: bool) -> Result<(), Failure> {
    let result = rest.call("POST", &format!("/v2/volumes/{}/adopt?force={force}", escaped(&instance)), None).await?;
    if as_json {
        return output::json(&result);
    }
    let InstanceVolumes { app_id, state, .. } = typed(&result)?;
    let app = app_id.unwrap_or_default();
    output::line(match state.as_str() {
        "retired" => format!("{app} has adopted {instance}, which starts when you scale the app up"),
        _ => format!("{app} has adopted {instance}"),
    })
}

async fn destroy(rest: &Rest, Target { instance, force }: Target, wait: WaitFlags, as_json: bool) -> Result<(), Failure> {
    let Volumes { volumes } = rest.read("/v2/volumes").await?;
    let own = volumes.iter().filter(|volumes| volumes.instance_id == instance);
    let ending = Ending { volumes: own.flat_map(InstanceVolumes::each).collect(), ..Ending::default() };
    let mut result = rest.call("DELETE", &format!("/v2/volumes/{}?force={force}", escaped(&instance)), None).await?;
    if !wait.detach {
        plan::wait(&rest.node, wait, async || ending.progress(rest).await).await?;
        result["state"] = "destroyed".into();
    }
    if as_json {
        return output::json(&result);
    }
    let when = if wait.detach { " as soon as their agent offers them" } else { "" };
    output::line(format!("the volumes of {instance} are destroyed{when}"))
}

async fn list_all(rest: &Rest, as_json: bool) -> Result<(), Failure> {
    let all = rest.get("/v2/volumes").await?;
    let Volumes { volumes } = typed(&all)?;
    let table = || {
        let mut table = Table::new(&["INSTANCE", "APP", "STATE", "HOST"]);
        for volume in volumes {
            table.row([
                volume.instance_id,
                volume.app_id.unwrap_or_default(),
                volume.state,
                volume.host.unwrap_or_default(),
            ]);
        }
        table
    };
    show(as_json, &all, table, "no instance has volumes")
}
