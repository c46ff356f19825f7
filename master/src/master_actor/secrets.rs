//! Sends a launch with the values of its secrets.

use std::time::Duration;

use libprocess::prelude::*;
use mesos_access::internal::Values;
use mesos_access::internal::messages::{Launch, ToAgent};
use mesos_protocol::ids::AgentId;

use super::{Leader, Message, Outgoing};
use crate::state::TaskKey;

/// Without a reply, the next pong shows whether the tasks have arrived.
const PROBE_TIMEOUT: Duration = secs(15);

impl Leader {
    pub(super) fn launch_with_secrets(
        &mut self,
        id: AgentId,
        tasks: Vec<TaskKey>,
        launch: Launch,
        values: Values,
        ctx: &mut Context<Self>,
    ) {
        self.tell_agent(&id, Outgoing::Secrets(ToAgent::Launch { launch, values }), ctx);
        // The version that agents report is that of the Mesos API, and does not tell whether they have this protocol.
        let Some(agent) = self.master.state.agents.get(&id) else { return };
        let pid: Pid<ToAgent> = ctx.node().pid(&agent.address);
        let probe = async move { pid.ask(|reply| ToAgent::Probe { reply }, PROBE_TIMEOUT).await };
        ctx.pipe(probe, move |outcome| Message::SecretsProbed(id, tasks, outcome));
    }

    pub(super) fn on_secrets_probed(&mut self, id: &AgentId, tasks: Vec<TaskKey>, outcome: Result<(), AskError>) {
        if outcome == Err(AskError::NotUnderstood) {
            self.master.on_secrets_unsupported(id, tasks);
        }
    }
}
