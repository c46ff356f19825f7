//! Every protocol can be traced, so that no daemon logs a warning about it.

use libprocess_wire::WireType;

use crate::{
    messages::{
        agent_executor, authentication::Authenticated, executors, leadership, master_agent, master_scheduler, operations,
        state, task_nodes,
    },
    uploads::Download,
    usage::Submit,
};

#[test]
fn all_protocols_have_a_layout() {
    let protocols = [
        WireType::of::<agent_executor::ToAgent>(),
        WireType::of::<agent_executor::ToExecutor>(),
        WireType::of::<Authenticated<executors::ToMaster>>(),
        WireType::of::<Authenticated<master_scheduler::ToMaster>>(),
        WireType::of::<Authenticated<state::Request>>(),
        WireType::of::<executors::ToAgent>(),
        WireType::of::<crate::messages::Invitation>(),
        WireType::of::<leadership::Request>(),
        WireType::of::<master_agent::ToAgent>(),
        WireType::of::<master_agent::ToMaster>(),
        WireType::of::<master_scheduler::ToScheduler>(),
        WireType::of::<operations::Report>(),
        WireType::of::<operations::ToAgent>(),
        WireType::of::<task_nodes::ToAgent>(),
        WireType::of::<task_nodes::ToMaster>(),
        WireType::of::<Download>(),
        WireType::of::<Submit>(),
    ];
    for protocol in protocols {
        assert!(!protocol.layout().unwrap().text().contains("(unknown)"));
    }
}
