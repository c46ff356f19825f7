//! `mesos app volumes`.

use clap::{Args, Subcommand};

use crate::{
    commands::{list, show, text},
    failure::Failure,
    output,
    remote::escaped,
    rest::Rest,
    table::Table,
};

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
    let app = text(&result, "appId");
    output::line(match text(&result, "state").as_str() {
        "destroying" => format!("the volumes of {instance} are destroyed as soon as their agent offers them"),
        "retired" => format!("{app} has adopted {instance}, which starts when you scale the app up"),
        _ => format!("{app} has adopted {instance}"),
    })
}

async fn list_all(rest: &Rest, as_json: bool) -> Result<(), Failure> {
    let all = rest.get("/v2/volumes").await?;
    let table = || {
        let mut table = Table::new(&["INSTANCE", "APP", "STATE", "HOST"]);
        for volume in list(&all, "volumes") {
            table.row(["instanceId", "appId", "state", "host"].map(|name| text(volume, name)));
        }
        table
    };
    show(as_json, &all, table, "no instance has volumes")
}
