//! `mesos state`: an actor's self-reported state, as JSON.

use crate::{
    actor_names::LocateActor,
    args::ActorArgs,
    failure::Failure,
    output,
    remote::{Remote, escaped},
};

pub(super) async fn show(cluster: &Remote, args: &ActorArgs) -> Result<(), Failure> {
    let (node, name) = cluster.locate_actor(&args.actor).await?;
    let state = cluster.json(node, &format!("/inspect/state/{}", escaped(&name))).await?;
    if state.is_null() {
        return Err(Failure::new(format!("{name} exposes no state; `mesos mailbox {}` shows its mailbox", args.actor)));
    }
    output::json(&state)
}
