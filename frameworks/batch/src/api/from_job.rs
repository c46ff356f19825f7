//! Answers the commands inside a job. They have the current rights of its submitter, but only for that submitter's jobs with the
//! same role and Unix user.

use libprocess::http::{Principal, Request};
use mesos_driver::access::Caller;
use mesos_executors::batch::{
    calls,
    protocol::{self, ToExecutor},
};
use mesos_framework::{ListedAgent, prelude::*};
use mesos_protocol::ids::ExecutorId;

use super::{admit, search::search, unknown_job};
use crate::{
    Batch,
    job::{Definition, Job},
    model::{JobId, JobSpec, site::Host},
};

struct Scope {
    caller: Caller,
    submitter: String,
    role: Role,
    user: String,
    agent: AgentId,
}

impl Scope {
    /// `None` unless the executor runs a job that may call.
    fn of(batch: &Batch, agent: &AgentId, executor: &ExecutorId) -> Option<Scope> {
        let job = batch.jobs.get(&Job::id_of_executor(executor)?).filter(|job| job.executors.runs_on(executor, agent))?;
        let Definition { caller, submitter, role, user, .. } = &job.definition;
        Some(Scope {
            caller: caller.clone()?,
            submitter: submitter.clone(),
            role: role.clone(),
            user: user.clone(),
            agent: agent.clone(),
        })
    }

    fn covers(&self, job: &Definition) -> bool {
        job.submitter == self.submitter && job.role == self.role && job.user == self.user
    }

    /// A job outside the scope looks like one that does not exist.
    fn check(&self, batch: &Batch, id: JobId) -> Result<(), ApiError> {
        match batch.jobs.get(&id) {
            Some(job) if self.covers(&job.definition) => Ok(()),
            _ => Err(unknown_job(&id.to_string())),
        }
    }

    /// Gives a job the scope's role and user as its defaults.
    fn complete(&self, body: &[u8]) -> Result<Vec<u8>, ApiError> {
        let mut spec: JobSpec = mesos_driver::json::from_slice(body)?;
        spec.role.get_or_insert_with(|| self.role.clone());
        if spec.user.is_none() && !self.user.is_empty() {
            spec.user = Some(self.user.clone());
        }
        Ok(serde_json::json!(spec).to_string().into_bytes())
    }
}

pub(crate) fn on_call(
    batch: &mut Batch,
    agent: &AgentId,
    executor: &ExecutorId,
    number: u64,
    call: calls::Call,
    step: &mut Step,
) {
    let result = match Scope::of(batch, agent, executor) {
        Some(scope) => respond(batch, &scope, call, step),
        None => Err(ApiError::new(403, "this job has ended, and its token with it")),
    };
    let response = result.unwrap_or_else(Response::from);
    let answer = protocol::encode(&calls::Answer { status: response.status, body: response.body.into() });
    step.send(agent, executor, protocol::encode(&ToExecutor::Inputs(number, Ok(answer))));
}

fn respond(batch: &mut Batch, scope: &Scope, call: calls::Call, step: &mut Step) -> Result<Response, ApiError> {
    let not_ready = || ApiError::new(503, "the batch scheduler is starting");
    let approver = batch.approver_for(&scope.caller).ok_or_else(not_ready)?;
    let path = Vec::from_iter(call.path.split('/').filter(|segment| !segment.is_empty()));
    let submits = call.method == "POST" && matches!(path[..], ["v1", "jobs"] | ["v1", "jobs", "plan"]);
    let mut request = Request {
        method: call.method,
        path: call.path.clone(),
        query: call.query,
        body: if submits { scope.complete(&call.body)? } else { call.body.to_vec() },
        principal: scope.caller.name().map(|name| Principal { value: Some(name.to_owned()), claims: Default::default() }),
        ..Request::default()
    };
    scope.caller.restore(&mut request);
    let call = Call::new(&request, &path, &approver);
    approver.check_workload(&mesos_driver::access::Workload::new(&scope.role, &scope.user))?;

    match (call.method, call.path) {
        _ if submits => {
            let definition = admit(&call, step)?;
            if !scope.covers(&definition) {
                return Err(ApiError::new(
                    403,
                    "a job can submit only with its own role and user; remove --role and --user",
                ));
            }
            for id in definition.spec.dependencies() {
                scope.check(batch, id)?;
            }
        }
        ("POST", ["v1", "jobs", "search"]) => {
            return Ok(Response::json(&search(batch, &call, |job| scope.covers(&job.definition))?));
        }
        ("GET", ["v1", "jobs", "hosts"]) => {
            let agents = step.listed_agents(&scope.agent).ok_or_else(not_ready)?;
            return Ok(Response::json(&Vec::from_iter(agents.iter().map(host))));
        }
        ("GET", ["v1", "jobs", "site"]) => {}
        (_, ["v1", "jobs", id, ..]) => scope.check(batch, id.parse().map_err(|_| call.no_route())?)?,
        _ => return Err(call.no_route()),
    }
    super::respond(batch, &call, step)
}

fn host(agent: &ListedAgent) -> Host {
    let mut used = agent.total.clone();
    used.subtract_what_is_there(&agent.unused);
    let attribute = |name: &str| agent.attributes.get(name).map(|attribute| attribute.value().to_string());
    Host {
        name: agent.hostname.clone(),
        address: Some(agent.address),
        is_active: agent.is_active,
        ..Host::new(&agent.total, &used, attribute)
    }
}
