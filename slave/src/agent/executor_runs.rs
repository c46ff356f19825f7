//! Keeps the master's list of custom and default executors in step with the agent's.

use libprocess::prelude::*;
use mesos_access::secrets::Values;
use mesos_module::Launch;
use mesos_protocol::messages::{
    authentication::Authenticated,
    executors::{RunId, ToAgent, ToMaster},
    master_agent,
};

use super::{Agent, Phase};

const EXITS_MAX: usize = 1024;

impl Agent {
    pub(super) fn on_runs(&mut self, sender: &Sender, message: ToAgent, values: &Values, ctx: &mut Context<Self>) {
        let leads = self.phase == Phase::Running && self.master_behind(sender).is_some();
        match message {
            ToAgent::Launch { term, launch } if leads && term >= self.membership.term => {
                self.review(Launch::Executor(launch), values, ctx);
            }
            ToAgent::Reconcile { term, runs } if leads && term >= self.membership.term => {
                runs.into_iter().for_each(|run| self.report_if_exited(run, None, ctx));
            }
            _ => tracing::debug!(?sender, "ignoring a message that is not from the leading master"),
        }
    }

    pub(super) fn report_if_exited(&mut self, run: RunId, status: Option<i32>, ctx: &mut Context<Self>) {
        let has_exited = !self.state.has_run(&run) && !self.reviews.will_start(&run);
        if let Some(agent_id) = self.membership.agent_id.clone().filter(|_| has_exited) {
            if let Some(status) = status {
                self.exits.push_front((run.clone(), status));
                self.exits.truncate(EXITS_MAX);
            }
            let status = self.exits.iter().find(|(exited, _)| *exited == run).map_or(-1, |(_, status)| *status);
            self.runs.post(ToMaster::Exited { agent_id, run, status }, ctx);
        }
    }

    /// Sends a registration, together with the executors if there are any.
    pub(super) fn post_registration(&mut self, registration: master_agent::ToMaster, ctx: &mut Context<Self>) {
        let executors =
            self.state.executors().filter_map(|(_, _, executor)| Some((executor.run.clone()?, executor.info.clone())));
        let executors: Vec<_> = executors.filter(|(run, _)| self.state.has_run(run)).collect();
        self.runs.waiting().retain(|waiting| !matches!(waiting, ToMaster::Reregister { .. }));
        if let Some((proof, leader)) = ctx.node().credential_proof().zip(self.leader) {
            let message =
                Authenticated::new(proof, ToMaster::Reregister { registration: Box::new(registration), executors });
            // A lost registration is repeated.
            let _ = ctx.node().pid(&Address::new("master", leader)).tell(message);
        } else if executors.is_empty() {
            self.master.post(registration, ctx);
        } else {
            self.runs.post(ToMaster::Reregister { registration: Box::new(registration), executors }, ctx);
        }
    }
}
