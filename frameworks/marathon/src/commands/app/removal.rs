//! `mesos app remove`, which names the volumes that go with an app, or keeps them.

use clap::Args;
use libprocess::http::Request;
use mesos_client::{failure::Failure, output, remote::escaped, rest::Rest};

use super::{
    ChangeArgs,
    changes::{self, Change},
    explain,
    replies::{InstanceVolumes, Volumes},
};

#[derive(Args, Debug)]
pub(crate) struct RemoveArgs {
    #[command(flatten)]
    pub(super) target: ChangeArgs,
    /// Keep the persistent volumes, for `mesos app volumes adopt`.
    #[arg(long = "keep-data", conflicts_with = "detach")]
    pub(super) keep_data: bool,
    /// Do not ask before destroying persistent volumes.
    #[arg(long, short, conflicts_with = "keep_data")]
    pub(super) yes: bool,
}

pub(super) fn run(args: &RemoveArgs, as_json: bool) -> Result<(), Failure> {
    let ChangeArgs { app, change: flags } = &args.target;
    app.marathon.with(async |rest| {
        let id = explain(rest, &app.id).await?.id;
        match volumes_of(rest, &id).await? {
            None if args.keep_data => return Err(Failure::new("this Marathon cannot keep volumes; upgrade it first")),
            // An instance may get its volumes until the app has stopped, so this applies to an empty list too.
            Some(_) if args.keep_data => {
                changes::stop(rest, &id, flags, as_json).await?;
                release(rest, &id).await?;
            }
            Some(volumes) if !volumes.is_empty() => confirm_destruction(&id, &volumes, args.yes)?,
            _ => {}
        }
        changes::apply(rest, &id, Change::Remove, flags, as_json).await
    })
}

/// The instances whose volumes the removal of an app would destroy. `None` for Marathon 0.2.0, which cannot list them.
async fn volumes_of(rest: &Rest, app: &str) -> Result<Option<Vec<InstanceVolumes>>, Failure> {
    let response = rest.send(Request::get(&format!("/v2/volumes?appId={}", escaped(app)))).await?;
    if response.status == 404 {
        return Ok(None);
    }
    let Volumes { mut volumes } = rest.decode(&response)?;
    volumes.retain(|one| {
        one.app_id.as_deref() == Some(app) && !matches!(one.state.as_str(), "unknown" | "foreign" | "destroying")
    });
    Ok(Some(volumes))
}

fn describe(InstanceVolumes { instance_id, host, persistence_ids, .. }: &InstanceVolumes) -> String {
    format!("  {instance_id} on {}: {}", host.as_deref().unwrap_or_default(), persistence_ids.join(", "))
}

async fn release(rest: &Rest, app: &str) -> Result<(), Failure> {
    let Some(instances) = volumes_of(rest, app).await?.filter(|instances| !instances.is_empty()) else { return Ok(()) };
    eprintln!("keeping the volumes of these instances:");
    for instance in instances {
        rest.call("POST", &format!("/v2/volumes/{}/release", escaped(&instance.instance_id)), None).await?;
        eprintln!("{}", describe(&instance));
    }
    eprintln!("to use them again, deploy {app} with the same volumes and resources");
    Ok(())
}

fn confirm_destruction(app: &str, volumes: &[InstanceVolumes], is_confirmed: bool) -> Result<(), Failure> {
    eprintln!("removing {app} destroys the volumes of these instances:");
    for instance in volumes {
        eprintln!("{}", describe(instance));
    }
    eprintln!(
        "to get the data back, copy it from volumes/destroyed in each agent's work directory, which keeps it for \
         --volume_retention (by default a day)"
    );
    match is_confirmed || output::confirm("Destroy them?", false) {
        true => Ok(()),
        false => Err(Failure::new("nothing was removed; --keep-data removes the app and keeps its volumes")),
    }
}
