//! Authenticates agents and frameworks when they register, and logs the changes that they ask for.

use std::sync::Arc;

use libprocess::prelude::*;
use mesos_access::Caller;
use mesos_http::acl::Approver;
use mesos_http::security::Security;
use mesos_protocol::framework::FrameworkInfo;
use mesos_protocol::ids::FrameworkId;
use mesos_protocol::messages::authentication::Authenticated;
use mesos_protocol::messages::{executors, master_agent, master_scheduler::ToMaster};
use mesos_protocol::operation::Operation;

use super::throttle::Throttle;
use super::{Leader, Message};

pub(super) struct Admission {
    security: Arc<Security>,
    pub(super) throttle: Throttle,
}

impl Admission {
    /// Opens the ports for nodes that have a credential.
    pub(super) fn start(ctx: &mut Context<Leader>) -> Admission {
        ctx.port_for(&[Role::Master, Role::Agent], |sender, wrapped: Authenticated<executors::ToMaster>| {
            Message::WithCredential(Proof(wrapped.proof), Box::new(Message::Executors(sender, wrapped.message)))
        });
        ctx.port_for(&[Role::Master, Role::Framework, Role::Operator], |sender, wrapped: Authenticated<ToMaster>| {
            Message::WithCredential(
                Proof(wrapped.proof),
                Box::new(Message::Scheduler { sender, message: wrapped.message, verified: false }),
            )
        });
        let security = Security::of(&ctx.node());
        Admission { throttle: Throttle::new(security.rate_limits.as_ref(), ctx.node().metrics()), security }
    }
}

/// The proof of a credential, which stays out of mailbox listings and traces.
pub(crate) struct Proof(String);

impl std::fmt::Debug for Proof {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("(hidden)")
    }
}

/// Records the authenticated principal in a subscription. With ACLs, nobody may merely claim one.
pub(crate) fn bind_principal(
    info: &mut FrameworkInfo,
    authenticated: Option<&str>,
    approver: &Approver,
) -> Result<(), String> {
    match (authenticated, &info.principal) {
        (Some(name), Some(claimed)) if name != claimed => {
            Err(format!("Authenticated principal '{name}' does not match principal '{claimed}' set in FrameworkInfo"))
        }
        (None, Some(claimed)) if approver.is_enforcing() => Err(format!(
            "the master has ACLs, so the framework must authenticate as its principal '{claimed}'; set --credential, or send \
             HTTP credentials"
        )),
        (Some(name), _) => {
            info.principal = Some(name.to_owned());
            Ok(())
        }
        (None, _) => Ok(()),
    }
}

impl Leader {
    /// Returns the message to handle now, unless it is refused or has to wait for `--rate_limits`.
    pub(super) fn admit(&mut self, message: Message, ctx: &mut Context<Self>) -> Option<Message> {
        let (proof, mut message) = match message {
            Message::RateLimitDue(queue) => return self.admission.throttle.release(queue, ctx),
            Message::WithCredential(Proof(proof), message) => (Some(proof), *message),
            message => (None, message),
        };
        let admitted = match &mut message {
            Message::Agent { sender, message } => self.admit_agent(sender, proof.as_deref(), message),
            Message::Executors(sender, executors::ToMaster::Reregister { registration, .. }) => {
                self.admit_agent(sender, proof.as_deref(), registration)
            }
            Message::Scheduler {
                sender,
                message: ToMaster::Subscribe { info, .. } | ToMaster::SubscribeConstrained { info, .. },
                verified,
            } => self.admit_framework(sender, proof.as_deref(), info, verified),
            _ => true,
        };
        if admitted { self.limit_rate(message, ctx) } else { None }
    }

    fn admit_agent(&mut self, sender: &Sender, proof: Option<&str>, message: &master_agent::ToMaster) -> bool {
        let (master_agent::ToMaster::Register { info, .. } | master_agent::ToMaster::Reregister { info, .. }) = message
        else {
            return true;
        };
        let Some(from) = sender.pid.as_ref().map(Pid::address) else { return false };
        self.master.ownership.has_principals |= sender.principal().is_some();
        let security = &self.admission.security;
        let checked = security.authenticate(sender, proof).and_then(|principal| {
            if principal.is_none() && security.authenticate_agents {
                return Err("the master requires agents to authenticate; set --credential".to_owned());
            }
            self.master.authorize_agent(principal.as_deref(), info).map_err(|denied| denied.to_string())?;
            tracing::info!(target: "audit", principal, %from, hostname = info.hostname, "agent registration");
            Ok(())
        });
        checked.map_err(|why| self.master.turn_away(from, why, false)).is_ok()
    }

    fn admit_framework(
        &mut self,
        sender: &Sender,
        proof: Option<&str>,
        info: &mut FrameworkInfo,
        verified: &mut bool,
    ) -> bool {
        let Some(from) = sender.pid.as_ref().map(Pid::address) else { return false };
        let security = &self.admission.security;
        // The driver repeats a subscription that gets no reply. A refusal would end the framework, and then its tasks.
        if sender.is_login() && security.holds_users() {
            return false;
        }
        let checked = security.authenticate(sender, proof).and_then(|principal| match principal {
            None if security.authenticate_frameworks => {
                Err("the master requires frameworks to authenticate; set --credential".to_owned())
            }
            principal => {
                *verified = principal.is_some();
                let approver = self.master.approver.for_caller(&Caller::of_sender(sender, principal.as_deref()));
                bind_principal(info, principal.as_deref(), &approver)
            }
        });
        let Err(why) = checked else { return true };
        tracing::info!(target: "audit", %from, why, "refused a framework");
        self.master.refuse(from, why);
        false
    }

    /// Logs a scheduler's call if it asks for a change. The outcome follows in the log, or in a status update.
    pub(super) fn audit_scheduler(&self, from: &Address, message: &ToMaster) {
        if !tracing::enabled!(target: "audit", tracing::Level::INFO) {
            return;
        }
        let log = |id: &FrameworkId, call: &str, object: &str| {
            if let Some(framework) = self.master.state.framework_at(id, from) {
                let principal = framework.info.principal.as_deref();
                tracing::info!(target: "audit", principal, framework = %id, call, object, "scheduler call");
            }
        };
        let apply = |id: &FrameworkId, operation: &Operation| {
            let tasks = match operation {
                Operation::Launch { tasks } | Operation::LaunchGroup { tasks, .. } => tasks.as_slice(),
                _ => &[],
            };
            log(id, operation.name(), &Vec::from_iter(tasks.iter().map(|task| task.task_id.as_str())).join(","));
        };
        match message {
            ToMaster::Subscribe { info, .. } | ToMaster::SubscribeConstrained { info, .. } => {
                let principal = info.principal.as_deref();
                tracing::info!(target: "audit", principal, %from, call = "SUBSCRIBE", object = info.name, "scheduler call");
            }
            ToMaster::UpdateFramework { info, .. } => info.id.iter().for_each(|id| log(id, "UPDATE_FRAMEWORK", &info.name)),
            ToMaster::Accept { framework_id, operations, .. } => operations.iter().for_each(|one| apply(framework_id, one)),
            ToMaster::AcceptTracked { framework_id, operations, .. } => {
                operations.iter().for_each(|one| apply(framework_id, &one.operation));
            }
            ToMaster::Kill { framework_id, task_id, .. } => log(framework_id, "KILL", task_id.as_str()),
            ToMaster::Shutdown { framework_id, executor_id, .. } => log(framework_id, "SHUTDOWN", executor_id.as_str()),
            ToMaster::Teardown { framework_id } => log(framework_id, "TEARDOWN", framework_id.as_str()),
            _ => {}
        }
    }
}
