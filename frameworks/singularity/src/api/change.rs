//! What `mesos stop`, `remove`, `restart`, `scale` and `rollback` do to a request.

use mesos_framework::{prelude::*, workloads::Change};

use super::{by, find_to_change};
use crate::{Singularity, entry::State, model::Action};

pub(crate) fn apply(
    scheduler: &mut Singularity,
    id: &str,
    change: Change,
    call: &Call<'_>,
    step: &mut Step,
) -> Result<String, ApiError> {
    let by = &by(call, &None);
    let (entry, shared) = find_to_change(scheduler, call, id)?;
    let count = entry.record.definition.count();
    let mut action = Action::default();
    match change {
        Change::Stop => {
            action.kill_tasks = Some(true);
            entry.pause(action, by, shared, step)?;
            Ok(format!("run `mesos restart {id}`"))
        }
        Change::Restart if entry.record.state == State::Paused => {
            entry.unpause(&action, by, shared, step)?;
            Ok(format!("run `mesos stop {id}`"))
        }
        Change::Restart => entry.bounce(action, by, shared, step).map(|()| String::new()),
        Change::Scale(0) => Err(change.refuse(format!("a request has at least one instance; use `mesos stop {id}`"))),
        Change::Scale(instances) => {
            action.instances = Some(instances);
            entry.scale(action, true, by, shared, step)?;
            Ok(format!("run `mesos scale {id} {count}`"))
        }
        Change::Remove { .. } => {
            if entry.record.state != State::Deleting {
                entry.delete(by, shared, step);
            }
            Ok("post the request and its deploy again".to_owned())
        }
        _ => Err(change.refuse("Singularity rolls a failed deploy back itself; post an earlier one again with a new id")),
    }
}
