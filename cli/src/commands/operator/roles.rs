//! `mesos roles`, `mesos quota` and `mesos weights`.

use clap::Subcommand;
use mesos_protocol::{resources::Resource, roles::Role};
use serde_json::{Value, json};

use super::Operator;
use crate::{
    commands::{list, list_of},
    failure::Failure,
};

#[derive(Subcommand, Debug, Default)]
pub(crate) enum Quota {
    /// List quotas and their consumption (the default).
    #[default]
    List,
    /// Set the quota of a top-level role. An omitted flag keeps its current value.
    #[command(after_help = "Example:\n  mesos quota set prod --guarantee 'cpus:8;mem:16384' --limit cpus:32")]
    Set {
        /// The role.
        role: Role,
        /// Resources that are held back for the role.
        #[arg(long, value_name = "RESOURCES", value_parser = scalars, required_unless_present = "limit")]
        guarantee: Option<Value>,
        /// The most that the role may consume.
        #[arg(long, value_name = "RESOURCES", value_parser = scalars)]
        limit: Option<Value>,
        /// Allow a guarantee above the cluster's capacity, or a limit below the current consumption.
        #[arg(long)]
        force: bool,
    },
    /// Remove a role's quota.
    Remove {
        /// The role.
        role: Role,
    },
}

#[derive(Subcommand, Debug, Default)]
pub(crate) enum Weights {
    /// List the weights that are set (the default).
    #[default]
    List,
    /// Set a role's weight.
    #[command(after_help = "Example:\n  mesos weights set prod 2.5")]
    Set {
        /// The role.
        role: Role,
        /// A positive number. Roles start with 1.
        weight: f64,
    },
}

/// Keeps zeros, because a limit of zero forbids the resource.
fn scalars(text: &str) -> Result<Value, String> {
    let entry = |one: Resource| match one.scalar() {
        Some(amount) if one.is_unreserved() => Ok((one.name().to_string(), json!({ "value": amount.as_f64() }))),
        _ => Err(format!("{one} is not an unreserved scalar, such as cpus:4")),
    };
    Resource::parse_list(text, &Role::any()).map_err(|error| error.to_string())?.into_iter().map(entry).collect()
}

pub(super) async fn roles(operator: &Operator) -> Result<(), Failure> {
    let roles = operator.get("roles").await?;
    let rows = list(&roles, "roles").map(|role| {
        json!({
            "role": role["name"], "weight": role["weight"], "frameworks": list(role, "frameworks").count(),
            "allocated": role["allocated"], "offered": role["offered"], "reserved": role["reserved"],
            "guarantee": role["quota"]["guarantee"], "limit": role["quota"]["limit"],
        })
    });
    let columns = ["ROLE", ">WEIGHT", ">FRAMEWORKS", "ALLOCATED", "OFFERED", "RESERVED", "GUARANTEE", "LIMIT"];
    operator.table(&columns, rows, "no role has a framework, reservation, quota or weight")
}

pub(super) async fn quota(operator: &Operator, action: Quota) -> Result<(), Failure> {
    match action {
        Quota::List => {
            let roles = operator.get("roles").await?;
            let quotas = list(&roles, "roles").map(|role| role["quota"].clone());
            let rows = quotas.filter(|quota| quota["guarantee"] != json!({}) || quota["limit"] != json!({}));
            operator.table(&["ROLE", "GUARANTEE", "LIMIT", "CONSUMED"], rows, "no quota; add one with `mesos quota set`")
        }
        Quota::Set { role, guarantee, limit, force } => {
            let current = operator.get("quota").await?;
            let current = list(&current, "configs").find(|config| config["role"] == role.as_str());
            let mut config = current.cloned().unwrap_or_else(|| json!({ "role": role }));
            for (field, amounts) in [("guarantees", guarantee), ("limits", limit)] {
                if let Some(amounts) = amounts {
                    config[field] = amounts;
                }
            }
            let update = json!({ "force": force, "quota_configs": [config] });
            operator.call("update_quota", update, format!("set the quota of {role}")).await
        }
        Quota::Remove { role } => {
            operator.call("remove_quota", json!({ "role": role }), format!("removed the quota of {role}")).await
        }
    }
}

pub(super) async fn weights(operator: &Operator, action: Weights) -> Result<(), Failure> {
    match action {
        Weights::List => {
            let weights = operator.get("weights").await?;
            operator.table(&["ROLE", ">WEIGHT"], list_of(&weights).cloned(), "all roles have the weight 1")
        }
        Weights::Set { role, weight } => {
            let update = json!({ "weight_infos": [{ "role": role, "weight": weight }] });
            operator.call("update_weights", update, format!("set the weight of {role} to {weight}")).await
        }
    }
}
