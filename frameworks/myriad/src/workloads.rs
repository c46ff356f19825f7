//! NodeManagers in the form that all frameworks share.

use mesos_framework::{
    prelude::*,
    replicas::Replica,
    workloads::{InstanceView, Problem, State, WorkloadView},
};

use crate::{
    Myriad, api,
    views::{name_of, state_of},
};

pub(crate) fn describe(myriad: &Myriad, call: &Call<'_>, step: &Step) -> Vec<WorkloadView> {
    if !call.approver.sees_workload(&api::workload(step)) {
        return Vec::new();
    }
    let nodes = myriad.replicas.all().iter().filter(|(index, _)| myriad.nodes.contains_key(index));
    nodes.map(|(index, replica)| describe_node(myriad, *index, replica, step)).collect()
}

fn describe_node(myriad: &Myriad, index: u32, replica: &Replica, step: &Step) -> WorkloadView {
    let (_, state) = state_of(replica.run.as_ref());
    let mut view = WorkloadView::new("node manager", &name_of(index), state);
    view.wanted = 1;
    view.ready = u32::from(state == State::Running);
    view.reasons.extend(myriad.message(index, step));
    view.instances = replica.runs().filter_map(|run| step.task(&run.task)).map(InstanceView::of).collect();
    view.last_task.clone_from(&replica.last_task);
    if replica.failures > 0 {
        view.problem = Some(Problem::Failing);
        view.failed_task.clone_from(&replica.last_task);
        if let Some(cause) = replica.message.as_ref().filter(|cause| !view.reasons.iter().any(|one| one.contains(*cause))) {
            view.reasons.insert(0, cause.clone());
        }
    } else if state == State::Waiting {
        view.problem = Some(Problem::Waiting);
        view.lacks_offers = step.why_waiting(&myriad.replicas.owner(index)).is_none();
    }
    view
}
