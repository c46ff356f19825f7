//! `mesos app remove`, and what it says about the app's volumes.

use clap::Args;
use mesos_client::{
    failure::Failure,
    plan::{self, ConsentFlags, Progress},
    remote::escaped,
    rest::Rest,
    table::printable,
};

use super::{
    AppArgs,
    changes::ChangeFlags,
    replies::{self, Info, InstanceVolumes},
};

#[derive(Args, Debug)]
pub(crate) struct RemoveArgs {
    #[command(flatten)]
    pub(super) app: AppArgs,
    #[command(flatten)]
    pub(super) change: ChangeFlags,
    #[command(flatten)]
    pub(super) consent: ConsentFlags,
    /// Keep the persistent volumes. This is the default.
    #[arg(long = "keep-data", conflicts_with = "destroy_data")]
    keep_data: bool,
}

/// The instances of an app that have volumes.
#[derive(Default)]
pub(super) struct Volumes(Vec<InstanceVolumes>);

impl Volumes {
    pub(super) async fn of(rest: &Rest, app: &str) -> Result<Volumes, Failure> {
        let replies::Volumes { mut volumes } = rest.read(&format!("/v2/volumes?appId={}", escaped(app))).await?;
        volumes.retain(|one| {
            one.app_id.as_deref() == Some(app) && !matches!(one.state.as_str(), "unknown" | "foreign" | "destroying")
        });
        Ok(Volumes(volumes))
    }

    pub(super) fn persistence_ids(self) -> impl Iterator<Item = String> {
        self.0.into_iter().flat_map(|instance| instance.persistence_ids)
    }

    pub(super) fn print_fate(&self, app: &str, are_destroyed: bool) {
        if self.0.is_empty() {
            return;
        }
        eprintln!("{} the volumes of these instances:", if are_destroyed { "destroying" } else { "keeping" });
        for InstanceVolumes { instance_id, host, persistence_ids, .. } in &self.0 {
            let host = host.as_deref().unwrap_or_default();
            eprintln!("  {}", printable(&format!("{instance_id} on {host}: {}", persistence_ids.join(", "))));
        }
        if are_destroyed {
            eprintln!(
                "to get the data back, copy it from volumes/destroyed in each agent's work directory, which keeps it for \
                 --volume_retention (by default a day)"
            );
        } else {
            eprintln!("to use them again, deploy {app} with the same volumes and resources");
        }
    }
}

/// How far the destruction of these volumes has come. Marathon does not list those of removed instances.
pub(super) async fn destruction(rest: &Rest, ids: &[String]) -> Result<Progress, Failure> {
    if ids.is_empty() {
        return Ok(Progress::Done);
    }
    if rest.knows_masters {
        return plan::volumes::destruction(&rest.cluster, ids).await;
    }
    let info: Info = rest.read("/v2/info").await?;
    plan::volumes::destruction(&rest.cluster_at(&info.marathon_config.master)?, ids).await
}
