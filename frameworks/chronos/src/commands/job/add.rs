//! `mesos job add`.

use libprocess::http::Request;
use mesos_client::{
    changes::Report,
    deploy::{definition::DefinitionArgs, kind::Kind, preview},
    failure::Failure,
    output,
    plan::{self, ApplyError, Operation, Plan, Progress, WaitFlags, YesFlag},
    remote::{escaped, on},
    rest::{Rest, json_of, typed},
};
use serde_json::Value;

use super::{ChronosFlags, replies::Added};

const PLAN_ROUTE: &str = "/v1/scheduler/plan";

pub(super) fn run(file: &DefinitionArgs, consent: YesFlag, chronos: &ChronosFlags, as_json: bool) -> Result<(), Failure> {
    let definition = file.read(Kind::Job, crate::unknown_members)?;
    if file.dry_run {
        let planned = chronos.with(async |api| preview::request(api, PLAN_ROUTE, &definition).await)?;
        return on(&chronos.remote, async |cluster| preview::print(cluster, &planned, as_json).await);
    }
    chronos.with(async |api| {
        let mut add = Add { api, definition: &definition, as_json, is_new: false };
        plan::run(&api.node, &mut add, consent.into(), WaitFlags::unless_detached(false)).await.map(drop)
    })
}

struct Add<'a> {
    api: &'a Rest,
    definition: &'a Value,
    as_json: bool,
    is_new: bool,
}

impl Operation for Add<'_> {
    async fn plan(&mut self) -> Result<Plan, Failure> {
        let planned = preview::request(self.api, PLAN_ROUTE, self.definition).await?;
        self.is_new = planned.version.is_none();
        Ok(planned.effects)
    }

    async fn apply(&mut self, plan: &Plan) -> Result<(), ApplyError> {
        let request = Request::post(&format!("/v1/scheduler/iso8601?{}", plan::if_plan(plan)), self.definition);
        json_of(&plan::accepted(self.api.send(request).await?)?)?;
        let added: Added = typed(self.definition)?;
        let name = added.name();
        let report = Report::new(self.as_json);
        if self.is_new {
            report.line(format_args!("added {name}: {}", added.trigger()))?;
        } else {
            report.steps(&name, &plan.descriptions())?;
        }
        if self.as_json {
            output::json(&self.api.get(&format!("/v1/scheduler/job/{}", escaped(&name))).await?)?;
        }
        Ok(())
    }

    /// The outcome is that the job is stored.
    async fn progress(&mut self) -> Result<Progress, Failure> {
        Ok(Progress::Done)
    }
}
