//! The `mesos app` commands that change something. Each is one request to `POST /v2/change`.

use std::time::Duration;

use clap::{Arg, Args, builder::Resettable};
use libprocess::http::Request;
use mesos_client::{
    changes::{self, Report},
    failure::Failure,
    output,
    plan::{self, Action, ApplyError, ConsentFlags, Operation, Outcome, Plan, Progress, WaitFlags, unreachable::OnAgent},
    rest::{Rest, TIMEOUT, decode},
};
use mesos_framework::preview::Preview;
use serde_json::{Value, json};

use super::{
    explain,
    outcome::Watch,
    removal::{Ending, Volumes},
    replies::{AppState, Lock},
};
use crate::{
    FileKind,
    intent::{Applied, Intent},
};

const MAX_FAILURES: usize = 3;
/// How often a stop that makes no progress asks the masters for unreachable agents.
const REACHABILITY_INTERVAL: Duration = Duration::from_secs(5);

#[derive(Args, Clone, Copy, Debug)]
#[command(mut_args = adapt_to_apps)]
pub(crate) struct ChangeFlags {
    /// Override a running deployment of the same apps. `deploy` needs no --force if that one has stalled.
    #[arg(long)]
    force: bool,
    /// Without a timeout, fail after this many task failures, and roll an update back; 0 sets no limit.
    #[arg(long = "max_failures", value_name = "NUMBER", default_value_t = MAX_FAILURES)]
    pub(super) max_failures: usize,
    #[command(flatten)]
    pub(super) wait: WaitFlags,
    /// A rollback would start again what the change has stopped, and on empty volumes if it has destroyed them.
    #[arg(skip)]
    only_stops: bool,
}

/// Marathon applies the timeout itself, so it also works with `--detach`.
fn adapt_to_apps(flag: Arg) -> Arg {
    match flag.get_id().as_str() {
        "timeout" => flag.help("Have Marathon roll the deployment back if it has not finished after this time. A removal or a lower scale goes on"),
        "detach" => flag
            .conflicts_with(Resettable::<clap::Id>::Reset)
            .conflicts_with_all(["wait", "min_uptime"])
            .help("Print the deployment's id without waiting for it"),
        _ => flag,
    }
}

impl ChangeFlags {
    pub(super) fn new(force: bool, wait: WaitFlags) -> ChangeFlags {
        ChangeFlags { force, max_failures: MAX_FAILURES, wait, only_stops: false }
    }

    fn path(&self) -> String {
        // Zero also overrides the app's and Marathon's default.
        let timeout = if self.only_stops { Some(Duration::ZERO) } else { self.wait.timeout };
        let timeout = timeout.map(|timeout| format!("&timeout={}", timeout.as_secs_f64().ceil()));
        format!("/v2/change?force={}&maxFailures={}{}", self.force, self.max_failures, timeout.unwrap_or_default())
    }
}

/// What a change would do now.
pub(super) async fn preview(rest: &Rest, intent: &Intent, flags: &ChangeFlags) -> Result<Preview, Failure> {
    let response = rest.send_within(&Request::post(&format!("{}&dryRun=true", flags.path()), intent), TIMEOUT).await?;
    rest.planned(decode(&response)).await
}

/// Plans and applies a change, and waits for its outcome. Returns the version that it has replaced, if it is of one app.
pub(super) async fn run(
    rest: &Rest,
    intent: Intent,
    consent: ConsentFlags,
    mut flags: ChangeFlags,
    as_json: bool,
) -> Result<Option<String>, Failure> {
    flags.only_stops = match &intent {
        Intent::Remove { .. } => true,
        Intent::Scale { id, instances } => u64::from(*instances) < explain(rest, id).await?.wanted,
        _ => false,
    };
    // With `--detach`, the standard output has only the deployment's id.
    let report = if flags.wait.detach { Report::Stderr } else { Report::new(as_json) };
    let mut change = AppChange {
        rest,
        intent,
        flags,
        report,
        before: AppState::default(),
        version: None,
        deployment: String::new(),
        ending: Ending::default(),
        next_reachability_check: rest.node.clock().now() + REACHABILITY_INTERVAL,
        watch: Watch::new(flags),
    };
    // The command outlasts the timeout, to see the rollback end.
    let mut wait = flags.wait;
    if !flags.only_stops {
        wait.timeout = None;
    }
    let outcome = plan::run(&rest.node, &mut change, consent, wait).await?;
    let AppChange { deployment, watch, version, .. } = change;
    match outcome {
        Outcome::Detached if as_json => output::json(&json!({ "id": deployment }))?,
        Outcome::Detached => output::line(deployment)?,
        Outcome::Holds if as_json => output::json(&watch.record)?,
        Outcome::Holds => output::line(format!("deployment {deployment} succeeded"))?,
    }
    Ok(version)
}

struct AppChange<'a> {
    rest: &'a Rest,
    intent: Intent,
    flags: ChangeFlags,
    report: Report,
    /// The app or pod that the command names, when the plan was made.
    before: AppState,
    /// Its version at that time.
    version: Option<String>,
    deployment: String,
    ending: Ending,
    next_reachability_check: Duration,
    watch: Watch,
}

impl Operation for AppChange<'_> {
    async fn plan(&mut self) -> Result<Plan, Failure> {
        if let Intent::Scale { id, .. } | Intent::Restart { id } | Intent::Rollback { id, .. } | Intent::Remove { id, .. } =
            &self.intent
        {
            self.before = explain(self.rest, id).await?;
        }
        // A restart of a stopped app starts it.
        if let Intent::Restart { id } = &self.intent
            && self.before.wanted == 0
        {
            self.intent = Intent::Scale { id: id.clone(), instances: self.before.last_instances.unwrap_or(1) };
        }
        let preview = preview(self.rest, &self.intent, &self.flags).await?;
        self.version = preview.version;
        Ok(preview.effects)
    }

    async fn apply(&mut self, plan: &Plan) -> Result<(), ApplyError> {
        let volumes = match self.intent {
            Intent::Remove { .. } => Volumes::of(self.rest, &self.before.id).await?,
            _ => Volumes::default(),
        };
        self.ending = self.read_ending(plan).await?;
        if self.rest.knows_masters {
            plan::volumes::require_active_agents(&self.rest.cluster, &self.ending.volumes).await?;
        }
        let request = Request::post(&format!("{}&{}", self.flags.path(), plan::if_plan(plan)), &self.intent);
        let response = plan::accepted(self.rest.send(request).await?)?;
        // Marathon also uses 409 for an id that is taken. Only a lock lists deployments.
        if response.status == 409
            && serde_json::from_slice(&response.body).is_ok_and(|lock: Lock| lock.deployments.is_some())
        {
            let advice = "see `mesos why app ID`, or override it with --force";
            return Err(Failure::new(format!("a deployment of this app is still running; {advice}")).into());
        }
        let applied: Applied = decode(&response)?;
        self.print(plan, &applied, &volumes)?;
        self.deployment.clone_from(&applied.deployment_id);
        self.watch.follow(applied);
        Ok(())
    }

    async fn progress(&mut self) -> Result<Progress, Failure> {
        let progress = self.watch.poll(self.rest).await?;
        let now = self.rest.node.clock().now();
        // Marathon waits without a limit for an unreachable instance whose volumes it keeps.
        if self.flags.only_stops && matches!(progress, Progress::Stalled { .. }) && now >= self.next_reachability_check {
            self.next_reachability_check = now + REACHABILITY_INTERVAL;
            self.ending.require_reachable(self.rest).await?;
        }
        if !matches!(progress, Progress::Up | Progress::Done) {
            return Ok(progress);
        }
        match self.ending.progress(self.rest).await? {
            Progress::Done => Ok(progress),
            unfinished => Ok(unfinished),
        }
    }
}

impl AppChange<'_> {
    async fn read_ending(&self, plan: &Plan) -> Result<Ending, Failure> {
        let mut ending = Ending::default();
        if matches!(self.intent, Intent::Remove { .. } | Intent::Scale { instances: 0, .. }) {
            ending.ids.push(self.before.id.clone());
            let tasks = self.before.tasks.iter();
            ending.tasks = tasks.map(|task| OnAgent { id: task.id.clone(), agent: task.agent_id.clone() }).collect();
        }
        for effect in plan.effects() {
            if matches!(effect.action, Action::Remove | Action::DestroyData) {
                ending.ids.push(effect.subject.clone());
            }
            if effect.action == Action::DestroyData {
                ending.volumes.extend(Volumes::of(self.rest, &effect.subject).await?.each());
            }
        }
        Ok(ending)
    }

    fn print(&self, plan: &Plan, applied: &Applied, volumes: &Volumes) -> Result<(), Failure> {
        let AppState { id, wanted, .. } = &self.before;
        let heading = match &self.intent {
            Intent::Deploy(file) => return self.report.steps(name_of(file), &plan.descriptions()),
            Intent::Rollback { .. } => return self.print_rollback(plan, applied),
            Intent::Scale { instances, .. } => changes::scaling(id, *wanted, *instances),
            Intent::Restart { .. } => changes::restarting(id, *wanted),
            Intent::Remove { .. } if *wanted == 0 => format!("removing {id}"),
            Intent::Remove { .. } => format!("removing {id} and its {}", changes::counted(*wanted, "instance")),
        };
        self.report.line(heading)?;
        self.report.side_effects(plan)?;
        if let Intent::Remove { destroy_data, .. } = self.intent {
            volumes.print_fate(id, destroy_data);
        }
        Ok(())
    }

    fn print_rollback(&self, plan: &Plan, applied: &Applied) -> Result<(), Failure> {
        let id = &self.before.id;
        let (Some(current), Some(restored)) = (&self.version, &applied.restores) else {
            return self.report.line(changes::nothing(format_args!("{id} has the configuration of that version already")));
        };
        self.report.line(format_args!("rolling {id} back from version {current} to {restored}"))?;
        for description in plan.descriptions() {
            self.report.line(format_args!("  {description}"))?;
        }
        Ok(())
    }
}

fn name_of(file: &Value) -> &str {
    match FileKind::of(file) {
        (FileKind::Apps, _) => "the list of apps",
        (_, definition) => definition.get("id").and_then(Value::as_str).unwrap_or("the definition"),
    }
}
