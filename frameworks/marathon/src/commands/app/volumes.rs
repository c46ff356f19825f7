//! `mesos app volumes`.

use clap::{Args, Subcommand};
use mesos_client::{
    failure::Failure,
    output::{self, show},
    remote::escaped,
    rest::{Rest, typed},
    table::Table,
};

use super::replies::{InstanceVolumes, Volumes};

#[derive(Subcommand, Debug, Default)]
pub(crate) enum Action {
    /// List the instances that have volumes, including those that Marathon does not know (the default).
    #[default]
    List,
    /// Give the volumes of an unknown instance back to its app.
    Adopt(Target),
    /// Destroy the volumes of an instance. An app that needs the instance gets a new one, with empty volumes.
    Destroy(Target),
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
    let (method, suffix, Target { instance, force }) = match action {
        Action::List => return list_all(rest, as_json).await,
        Action::Adopt(target) => ("POST", "/adopt", target),
        Action::Destroy(target) => ("DELETE", "", target),
    };
    let result = rest.call(method, &format!("/v2/volumes/{}{suffix}?force={force}", escaped(&instance)), None).await?;
    if as_json {
        return output::json(&result);
    }
    let InstanceVolumes { app_id, state, .. } = typed(&result)?;
    let app = app_id.unwrap_or_default();
    output::line(match state.as_str() {
        "destroying" => format!("the volumes of {instance} are destroyed as soon as their agent offers them"),
        "retired" => format!("{app} has adopted {instance}, which starts when you scale the app up"),
        _ => format!("{app} has adopted {instance}"),
    })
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
