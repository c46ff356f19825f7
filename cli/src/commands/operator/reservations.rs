//! `mesos reserve` and `mesos volumes`.

use std::collections::BTreeSet;

use clap::{Args, Subcommand};
use mesos_client::{identity::decode, remote::replies::Agent};
use mesos_protocol::{
    container::Volume,
    resources::{DiskInfo, Name, Reservation, Resource, Resources},
    roles::Role,
    values::Scalar,
};
use serde_json::{Value, json};

use super::{Operator, agent_id};
use crate::{commands::list, failure::Failure};

#[derive(Args, Debug)]
pub(crate) struct Target {
    /// The agent's ID or host name.
    agent: String,
    /// The role of the reservation.
    role: Role,
}

#[derive(Subcommand, Debug, Default)]
pub(crate) enum Reserve {
    /// List static and dynamic reservations (the default).
    #[default]
    List,
    /// Reserve unused resources of an agent for a role.
    #[command(after_help = "Example:\n  mesos reserve add db-7 prod 'cpus:2;mem:4096;disk:10240'")]
    Add {
        #[command(flatten)]
        target: Target,
        /// The resources, in the syntax of an agent's --resources.
        #[arg(id = "reserved", value_name = "RESOURCES")]
        resources: Resources,
    },
    /// Release a dynamic reservation.
    #[command(after_help = "Example:\n  mesos reserve remove db-7 prod cpus:1")]
    Remove {
        #[command(flatten)]
        target: Target,
        /// The resources to release [default: all of the role's].
        #[arg(id = "reserved", value_name = "RESOURCES")]
        resources: Option<Resources>,
    },
}

#[derive(Args, Debug)]
pub(crate) struct VolumeName {
    #[command(flatten)]
    target: Target,
    /// The volume's ID, unique within the role on that agent.
    id: String,
}

#[derive(Subcommand, Debug, Default)]
pub(crate) enum Volumes {
    /// List persistent volumes (the default).
    #[default]
    List,
    /// Create a volume from reserved disk space.
    #[command(after_help = "Example:\n  mesos volumes create db-7 prod orders --size 4096 --path data")]
    Create {
        #[command(flatten)]
        name: VolumeName,
        /// The size in MiB.
        #[arg(long, value_name = "MIB", value_parser = clap::value_parser!(u32).range(1..))]
        size: u32,
        /// Where the volume appears in a task's sandbox.
        #[arg(long, default_value = "data")]
        path: String,
        /// Let several tasks use the volume at once.
        #[arg(long)]
        shared: bool,
    },
    /// Grow or shrink a volume that no task uses.
    Resize {
        #[command(flatten)]
        name: VolumeName,
        /// The new size in MiB.
        #[arg(long, value_name = "MIB", value_parser = clap::value_parser!(u32).range(1..))]
        size: u32,
    },
    /// Destroy a volume. Its agent keeps the data for --volume_retention, and the disk space stays reserved.
    Destroy(VolumeName),
}

pub(super) fn encode(resource: &Resource) -> Value {
    serde_json::from_slice(&mesos_v1::json::encode(&mesos_v1::Resource::from(resource))).unwrap_or_default()
}

pub(super) fn volume_id(resource: &Resource) -> Option<&str> {
    Some(&resource.disk()?.persistence.as_ref()?.id)
}

impl Target {
    /// The agent's id, and what the role has reserved there.
    async fn find(&self, operator: &Operator) -> Result<(Value, Resources), Failure> {
        let agent = operator.agent(&self.agent).await?;
        if agent["pid"].is_null() {
            return Err(Failure::new(format!("no registered agent is called {}; `mesos agents` lists them", self.agent)));
        }
        Ok((agent_id(&agent), decode::<Agent>(agent)?.reserved().reserved_for(&self.role)))
    }
}

impl VolumeName {
    async fn find(&self, operator: &Operator) -> Result<(Value, Resource), Failure> {
        let (agent_id, reserved) = self.target.find(operator).await?;
        let volume = reserved.iter().find(|one| volume_id(one) == Some(&self.id)).cloned();
        let missing = || format!("role {} has no volume {} there; `mesos volumes` lists them", self.target.role, self.id);
        Ok((agent_id, volume.ok_or_else(|| Failure::new(missing()))?))
    }
}

pub(super) async fn reserve(operator: &Operator, action: Reserve) -> Result<(), Failure> {
    let (call, verb, target, agent_id, resources) = match action {
        Reserve::List => return list_reservations(operator).await,
        Reserve::Add { target, resources } => {
            let resources = resources.push_reservation(&Reservation::dynamic(target.role.clone())).map_err(Failure::new)?;
            let (agent_id, _) = target.find(operator).await?;
            ("reserve_resources", "reserved", target, agent_id, resources)
        }
        Reserve::Remove { target, resources } => {
            let (agent_id, reserved) = target.find(operator).await?;
            let dynamic = reserved.filter(Resource::is_dynamically_reserved);
            let found =
                resources.map_or(Some(dynamic.clone()), |wanted| dynamic.find(&wanted)).filter(|all| !all.is_empty());
            let missing = format!("role {} has no such dynamic reservation there; see `mesos reserve`", target.role);
            ("unreserve_resources", "unreserved", target, agent_id, found.ok_or_else(|| Failure::new(missing))?)
        }
    };
    let done = format!("{verb} {} for {} on {}", resources.to_unreserved(), target.role, target.agent);
    operator
        .call(call, json!({ "agent_id": agent_id, "resources": resources.iter().map(encode).collect::<Value>() }), done)
        .await
}

async fn list_reservations(operator: &Operator) -> Result<(), Failure> {
    let (agents, mut rows) = (operator.get("slaves").await?, Vec::new());
    for agent in list(&agents, "slaves") {
        let all = decode::<Agent>(agent.clone())?.reserved();
        for reservation in all.iter().filter_map(Resource::reservation).collect::<BTreeSet<_>>() {
            let resources =
                all.filter(|one| one.reservation() == Some(reservation)).map(|one| one.without_disk().unreserved());
            rows.push(json!({
                "agent": agent["id"], "host": agent["hostname"], "role": reservation.role, "type": reservation.kind.name(),
                "principal": reservation.principal, "resources": resources.to_string(),
            }));
        }
    }
    operator.table(&["AGENT", "HOST", "ROLE", "TYPE", "PRINCIPAL", "RESOURCES"], rows, "no reservations")
}

pub(super) async fn volumes(operator: &Operator, action: Volumes) -> Result<(), Failure> {
    match action {
        Volumes::List => list_volumes(operator).await,
        Volumes::Create { name: VolumeName { target, id }, size, path, shared } => {
            let (agent_id, reserved) = target.find(operator).await?;
            let disks = reserved.iter().filter(|one| *one.name() == Name::DISK && !one.is_persistent_volume());
            let space =
                disks.filter(|disk| disk.scalar() >= Some(size.into())).find_map(|disk| disk.clone().shrink(size.into()));
            let Target { agent, role } = target;
            let missing = format!("too little disk is reserved; run `mesos reserve add {agent} {role} disk:{size}` first");
            let space = space.ok_or_else(|| Failure::new(missing))?;
            let source = space.disk().and_then(|disk| disk.source.clone());
            let disk = DiskInfo { source, ..DiskInfo::persistent(&id, None, Volume::at(path)) };
            let volume = space.with_disk(disk).and_then(|volume| volume.shared(shared)).map_err(Failure::new)?;
            let create = json!({ "agent_id": agent_id, "volumes": [encode(&volume)] });
            operator.call("create_volumes", create, format!("created volume {id}")).await
        }
        Volumes::Resize { name, size } => {
            let (agent_id, volume) = name.find(operator).await?;
            let (old, new) = (volume.scalar().unwrap_or(Scalar::ZERO), Scalar::from(size));
            let mut resize = json!({ "agent_id": agent_id, "volume": encode(&volume) });
            let call = match new.cmp(&old) {
                std::cmp::Ordering::Equal => return Err(Failure::new(format!("volume {} already has {size} MiB", name.id))),
                std::cmp::Ordering::Less => {
                    resize["subtract"] = json!({ "value": (old - new).as_f64() });
                    "shrink_volume"
                }
                std::cmp::Ordering::Greater => {
                    resize["addition"] = encode(&volume.without_disk().with_amount(new - old).map_err(Failure::new)?);
                    if let Some(source) = resize["volume"]["disk"].get("source").cloned() {
                        resize["addition"]["disk"] = json!({ "source": source });
                    }
                    "grow_volume"
                }
            };
            operator.call(call, resize, format!("resized volume {} to {size} MiB", name.id)).await
        }
        Volumes::Destroy(name) => {
            let (agent_id, volume) = name.find(operator).await?;
            let destroy = json!({ "agent_id": agent_id, "volumes": [encode(&volume)] });
            operator.call("destroy_volumes", destroy, format!("destroyed volume {}", name.id)).await
        }
    }
}

async fn list_volumes(operator: &Operator) -> Result<(), Failure> {
    let (agents, mut rows) = (operator.get("slaves").await?, Vec::new());
    for agent in list(&agents, "slaves") {
        let listed: Agent = decode(agent.clone())?;
        let used = listed.used();
        rows.extend(listed.reserved().persistent_volumes().iter().map(|volume| {
            let path = volume.disk().and_then(|disk| Some(&disk.volume.as_ref()?.container_path));
            json!({
                "agent": agent["id"], "host": agent["hostname"], "role": volume.reserved_for(), "id": volume_id(volume),
                "size": volume.scalar().map(Scalar::as_f64), "path": path, "shared": volume.is_shared(),
                "used": used.contains_one(volume),
            })
        }));
    }
    operator.table(&["AGENT", "HOST", "ROLE", "ID", ">SIZE", "PATH", "SHARED", "USED"], rows, "no persistent volumes")
}
