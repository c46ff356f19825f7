//! `mesos app remove`, and the end of an app's tasks and volumes.

use clap::Args;
use mesos_client::{
    failure::Failure,
    plan::{
        self, ConsentFlags, Progress,
        unreachable::{OnAgent, Unreachable},
    },
    remote::{Remote, escaped},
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

    pub(super) fn each(&self) -> impl Iterator<Item = OnAgent> {
        self.0.iter().flat_map(InstanceVolumes::each)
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

/// What a change ends. Marathon does not list the tasks and volumes of removed instances, so the masters are asked.
#[derive(Default)]
pub(super) struct Ending {
    /// The apps and pods that are left without instances.
    pub(super) ids: Vec<String>,
    /// Their tasks before the change, as far as the command has read them.
    pub(super) tasks: Vec<OnAgent>,
    pub(super) volumes: Vec<OnAgent>,
}

impl Ending {
    /// Call it once Marathon is done.
    pub(super) async fn progress(&self, rest: &Rest) -> Result<Progress, Failure> {
        if !self.volumes.is_empty() {
            let progress = plan::volumes::destruction_within_reach(&masters(rest).await?, &self.volumes).await?;
            if progress != Progress::Done {
                return Ok(progress);
            }
        }
        self.require_reachable(rest).await?;
        Ok(Progress::Done)
    }

    pub(super) async fn require_reachable(&self, rest: &Rest) -> Result<(), Failure> {
        if self.ids.is_empty() && self.volumes.is_empty() {
            return Ok(());
        }
        let cluster = masters(rest).await?;
        let mut unreachable = match Unreachable::read(&cluster).await {
            Ok(unreachable) => unreachable,
            // Marathon's address for its masters need not work on this host.
            Err(_) if !rest.knows_masters => return Ok(()),
            Err(failure) => return Err(failure),
        };
        unreachable.add_tasks(&self.tasks);
        unreachable.add_volumes(&self.volumes);
        unreachable.search(Some(rest), |task| self.ids.iter().any(|id| id == task.workload())).await?;
        unreachable.require_none()
    }
}

async fn masters(rest: &Rest) -> Result<Remote, Failure> {
    if rest.knows_masters {
        return Ok(rest.cluster.clone());
    }
    rest.cluster_at(&rest.read::<Info>("/v2/info").await?.marathon_config.master)
}
