//! `mesos grant` and `mesos revoke`.

use clap::{Args, ValueEnum};
use mesos_access::policy::Grant;
use mesos_client::plan::YesFlag;
use mesos_protocol::roles::Role;
use serde_json::json;

use super::{check_administrators, edit, require_other_administrator};
use crate::{
    commands::on,
    failure::Failure,
    identity::Identity,
    remote::{Remote, RemoteFlags},
};

#[derive(Args, Debug)]
pub(crate) struct GrantArgs {
    /// The user's name.
    name: String,
    /// The level of access.
    level: Level,
    #[command(flatten)]
    membership: Membership,
    /// The topic of a reader or writer. A final * matches any ending.
    #[arg(long)]
    topic: Option<String>,
    #[command(flatten)]
    remote: RemoteFlags,
}

#[derive(Clone, Copy, Debug, ValueEnum)]
enum Level {
    /// Everything.
    Administrator,
    /// Read the listings and metrics of all roles.
    Viewer,
    /// Run tasks in every role as every user, as Marathon and Chronos do.
    Framework,
    /// Read what a viewer reads, and use the certificates that load balancers share, as `mesos lb` does.
    Balancer,
    /// Work in --role and the roles below it.
    Member,
    /// Deploy and roll back the stacks of --role and the roles below it, as CI does.
    Deployer,
    /// Read the events of --topic.
    Reader,
    /// Publish events to --topic.
    Writer,
}

// The variables have their own names, so that `MESOS_ROLE`, which is set for `mesos run`, grants nothing.
#[derive(Args, Debug)]
pub(super) struct Membership {
    /// The Mesos role of a member or deployer. It includes the roles below it.
    #[arg(long)]
    role: Option<Role>,
    /// The Unix users that its tasks may run as, separated by commas. root includes all others, host volumes and
    /// privileged containers.
    #[arg(long = "run-as", value_name = "USERS", value_delimiter = ',', requires = "role")]
    run_as: Vec<String>,
}

impl Membership {
    pub(super) fn member(&self) -> Option<Grant> {
        Some(Grant::Member { role: self.role.clone()?, run_as: self.run_as.iter().cloned().collect() })
    }

    pub(super) fn deployer(&self) -> Option<Grant> {
        Some(Grant::Deployer { role: self.role.clone()?, run_as: self.run_as.iter().cloned().collect() })
    }
}

impl GrantArgs {
    fn grant(&self) -> Result<Grant, Failure> {
        if matches!(self.level, Level::Reader | Level::Writer) != self.topic.is_some() {
            return Err(Failure::new("the levels reader and writer need --topic, and no other level takes it").with_code(2));
        }
        let topic = self.topic.clone().unwrap_or_default();
        let of_role =
            if matches!(self.level, Level::Deployer) { self.membership.deployer() } else { self.membership.member() };
        match (self.level, of_role) {
            (Level::Member | Level::Deployer, Some(grant)) => Ok(grant),
            (Level::Member | Level::Deployer, None) => {
                Err(Failure::new("the levels member and deployer need a role; set --role").with_code(2))
            }
            (_, Some(_)) => {
                Err(Failure::new("only the levels member and deployer take --role; the others cover all roles").with_code(2))
            }
            (Level::Administrator, None) => Ok(Grant::Administrator),
            (Level::Viewer, None) => Ok(Grant::Viewer),
            (Level::Framework, None) => Ok(Grant::Framework),
            (Level::Balancer, None) => Ok(Grant::Balancer),
            (Level::Reader, None) => Ok(Grant::Reader { topic }),
            (Level::Writer, None) => Ok(Grant::Writer { topic }),
        }
    }
}

pub(super) fn grant(args: &GrantArgs, as_json: bool) -> Result<(), Failure> {
    let grant = args.grant()?;
    on(&args.remote, async |cluster| {
        Identity::of(cluster).await?;
        send(cluster, "/master/users/grant", &args.name, &grant, as_json).await
    })
}

pub(super) fn revoke(args: &GrantArgs, consent: YesFlag, as_json: bool) -> Result<(), Failure> {
    let grant = args.grant()?;
    on(&args.remote, async |cluster| {
        let identity = Identity::of(cluster).await?;
        if grant == Grant::Administrator {
            require_other_administrator(cluster, &identity, &args.name, consent).await?;
        }
        if grant == Grant::Framework {
            super::require_no_scheduler(cluster, &args.name, consent).await?;
        }
        send(cluster, "/master/users/revoke", &args.name, &grant, as_json).await?;
        if grant == Grant::Administrator {
            check_administrators(cluster, as_json).await;
        }
        Ok(())
    })
}

async fn send(cluster: &Remote, path: &str, name: &str, grant: &Grant, as_json: bool) -> Result<(), Failure> {
    let body = json!({ "name": name, "grants": [grant] });
    edit(cluster, path, &body, as_json, |edited| format!("grants of {name}: {}", edited.grants_text())).await.map(drop)
}
