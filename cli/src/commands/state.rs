//! `mesos state`: an actor's self-reported state, as JSON.

use serde_json::Value;

use crate::{
    actor_names::LocateActor,
    args::ActorArgs,
    failure::Failure,
    keyed::data::{KeyedType, has_data, parse},
    output,
    remote::{Remote, escaped},
    table::printable,
};

pub(super) async fn show(cluster: &Remote, args: &ActorArgs) -> Result<(), Failure> {
    let (name, state) = match cluster.locate_actor(&args.actor).await {
        Ok((node, name)) => {
            let state = cluster.json(node, &format!("/inspect/state/{}", escaped(&name))).await?;
            (name, state)
        }
        Err(failure) => (args.actor.clone(), state_of_key(cluster, &args.actor).await?.ok_or(failure)?),
    };
    if state.is_null() {
        return Err(Failure::new(format!("{name} exposes no state; `mesos mailbox {}` shows its mailbox", args.actor)));
    }
    output::json(&state)
}

/// Wakes a sleeping key. `None` if the name is not that of a key with data.
async fn state_of_key(cluster: &Remote, actor: &str) -> Result<Option<Value>, Failure> {
    let Some((keyed, key)) = KeyedType::of_actor(cluster, actor).await else { return Ok(None) };
    let mut description: Value = parse(&keyed.describe(&key, true).await?)?;
    if let Some(cause) = description["state_error"].as_str() {
        return Err(Failure::new(printable(&format!("cannot get the state of {actor}: {cause}"))));
    }
    Ok(has_data(&description).then(|| description["state"].take()))
}
