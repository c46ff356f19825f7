//! Asks some agents whether they can get a revision's programs, before anything is created.

use futures_util::future::join_all;
use libprocess::{Node, collections::Collect, http::Request};
use mesos_download::programs::{Query, Verdict};
use mesos_framework::{capacity, http::Answer, offers::Demand, prelude::*};
use serde_json::json;

use crate::{
    Services,
    api::{
        secrets,
        up::{read_request, up_observed},
    },
    deployment::Deployment,
    images::lookup,
    model::UpRequest,
    revision::{Revision, Spec},
};

/// The agents that are asked about each service.
pub(crate) const SAMPLE: usize = 16;

struct Check {
    service: String,
    demand: Demand,
    query: Query,
}

/// A warning, or a reason to refuse the request.
struct Finding {
    message: String,
    is_fatal: bool,
}

/// Answers `POST /v1/stacks`. It asks the agents about programs only with `check_programs=true`.
pub(crate) fn answer(services: &mut Services, call: &Call<'_>, step: &mut Step) -> Result<Answer<Services>, ApiError> {
    services.before_commit(step);
    let request = read_request(call)?;
    let lookups = lookup::needed(services, call, &request, step);
    if lookups.is_empty() {
        return check_and_apply(services, call, request, step);
    }
    Ok(Answer::later(
        move |node| async move { lookup::resolve(&node, &lookups).await },
        move |images, services: &mut Services, call, step| {
            services.before_commit(step);
            let answer = images.and_then(|images| check_and_apply(services, call, UpRequest { images, ..request }, step));
            answer.unwrap_or_else(|error| Answer::Now(error.into()))
        },
    ))
}

fn check_and_apply(
    services: &mut Services,
    call: &Call<'_>,
    request: UpRequest,
    step: &mut Step,
) -> Result<Answer<Services>, ApiError> {
    let mut checks = Vec::new();
    let mut findings = Vec::new();
    if call.query("check_programs") == Some("true") {
        let trial = UpRequest { dry_run: true, ..request.clone() };
        up_observed(services, call, trial, step, |stack, next| {
            checks = checks_of(stack, next);
            findings = overridden_options(next, &request);
        })?;
    }
    if checks.is_empty() {
        return apply(services, call, request, &findings, step);
    }
    Ok(Answer::later(
        move |node| async move {
            let agents = capacity::agents(&node).await.unwrap_or_default();
            findings.extend(join_all(checks.iter().map(|check| check.run(&node, &agents))).await.into_iter().flatten());
            findings
        },
        move |findings, services, call, step| {
            apply(services, call, request, &findings, step).unwrap_or_else(|error| Answer::Now(error.into()))
        },
    ))
}

fn apply(
    services: &mut Services,
    call: &Call<'_>,
    request: UpRequest,
    findings: &[Finding],
    step: &mut Step,
) -> Result<Answer<Services>, ApiError> {
    if let Some(finding) = findings.iter().find(|finding| finding.is_fatal) {
        return Err(ApiError::new(409, finding.message.clone()));
    }
    let warnings = Vec::from_iter(findings.iter().map(|finding| finding.message.clone()));
    Ok(secrets::create_and_apply(services, call, request, step, |_, result| match result {
        Ok(mut plan) => {
            plan.warnings.extend(warnings);
            if let Some(preview) = &mut plan.preview {
                preview.warnings.clone_from(&plan.warnings);
            }
            Answer::Now(Response::json(&json!(plan)))
        }
        Err(error) => Answer::Now(error.into()),
    }))
}

/// An option that an earlier request has set just gives way to the path, URL or image.
fn overridden_options(next: &Revision, request: &UpRequest) -> Vec<Finding> {
    let names = next.services.values().flat_map(|spec| &spec.program.overridden_options).collect_set();
    let refuse = |name| Finding {
        message: format!("the option {name} installs nothing while path, url or image is set; omit it, or unset that"),
        is_fatal: true,
    };
    names.into_iter().filter(|name| request.options.contains_key(*name)).map(refuse).collect()
}

/// A running service whose program stays the same is not checked.
fn checks_of(stack: &Deployment, next: &Revision) -> Vec<Check> {
    let mut checks = Vec::new();
    for (name, spec) in &next.services {
        let Some(query) = query_of(spec) else { continue };
        let running = stack.services.get(name).filter(|service| service.state.ready_version.is_some());
        if running.is_none_or(|service| query_of(&service.spec).as_ref() != Some(&query)) {
            checks.push(Check { service: spec.group(), demand: spec.demand(), query });
        }
    }
    checks
}

/// `None` if there is nothing to ask, or only the task can find out.
fn query_of(spec: &Spec) -> Option<Query> {
    let program = &spec.program;
    if program.explicit_source().is_some() || spec.service.env.contains_key("PATH") {
        return None;
    }
    let needs = Vec::from_iter(program.needs.iter().filter(|name| !name.contains('/')).cloned());
    (program.installs() || !needs.is_empty()).then(|| Query {
        role: spec.stack.role.clone(),
        request: program.request(),
        needs,
    })
}

/// Whether a task with this demand and role could be placed on the agent.
pub(crate) fn is_eligible(agent: &capacity::Agent, demand: &Demand, role: &Role) -> bool {
    let location = mesos_driver::placement::Location::of_agent(&agent.hostname, &agent.attributes, agent.domain.as_ref());
    agent.is_active && demand.allows(&location) && !agent.total.allocatable_to(role).is_empty()
}

impl Check {
    async fn run(&self, node: &Node, agents: &[capacity::Agent]) -> Option<Finding> {
        let eligible = Vec::from_iter(agents.iter().filter(|agent| is_eligible(agent, &self.demand, &self.query.role)));
        let sample = eligible.iter().step_by(eligible.len().div_ceil(SAMPLE).max(1));
        let replies = join_all(sample.map(|agent| self.ask(node, agent))).await;
        let obstacles = Vec::from_iter(replies.iter().flatten());
        let (failed, asked) = (obstacles.len(), replies.len());
        let message = format!("{} cannot run on {failed} of {asked} checked agents; {}", self.service, obstacles.first()?);
        Some(Finding { message, is_fatal: failed == asked })
    }

    /// The agent's obstacle. One that does not reply, or is too old to know the route, may well have the program.
    async fn ask(&self, node: &Node, agent: &capacity::Agent) -> Option<String> {
        let mut request = Request::get("/containerizer/programs");
        request.query.insert("query".into(), json!(self.query).to_string());
        let response = node.fetch(agent.address, request, secs(3)).await.ok()?;
        let verdict: Verdict = serde_json::from_slice(&response.body).ok()?;
        Some(format!("on {}: {:.600}", agent.hostname, verdict.obstacle?))
    }
}
