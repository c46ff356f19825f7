//! `mesos why NAME [OWNER]`: a workload's reasons, or a framework's launch queue from its `GET /framework`.

use std::collections::BTreeMap;

use clap::Args;
use libprocess::http::Request;
use mesos_framework::workloads::{State, WorkloadView};
use serde_json::{Value, json};

use crate::{
    commands::{list, on, text, workload::details},
    failure::Failure,
    frameworks,
    keyed::data::KeyedType,
    output,
    remote::{Remote, RemoteFlags, Scheduler, escaped},
    rest::{Rest, json_of},
    table::printable,
    workloads::{self, Page, Workload, Workloads},
};

/// `/framework` lists at most this many demands, and this many tasks.
const MAX_LISTED: usize = 1000;

#[derive(Args, Debug)]
pub(crate) struct WorkArgs {
    /// A workload, an instance or a task; or a framework, such as batch or chronos.
    name: String,
    /// After a framework: one of its workloads.
    owner: Option<String>,
    /// The framework's instances, separated by commas, or any one of them [default: ask the master].
    #[arg(long, value_name = "HOST:PORT")]
    scheduler: Option<String>,
    #[command(flatten)]
    remote: RemoteFlags,
}

pub(super) fn explain(args: &WorkArgs, as_json: bool) -> Result<(), Failure> {
    let may_be_workload = args.owner.is_none() && args.scheduler.is_none();
    if may_be_workload && on(&args.remote, async |cluster| explain_workload(cluster, &args.name, as_json).await)? {
        return Ok(());
    }
    let (mut status, workload) = fetch_status(args).map_err(|failure| with_nearest_name(failure, &args.name))?;
    if let Some(workload) = workload {
        if as_json {
            status["workload"] = json!(workload);
        } else {
            if matches!(workload.view.state, State::Idle | State::Succeeded | State::Stopped) {
                output::line(describe(&status, args.owner.as_deref()))?;
            }
            // With --scheduler, there may be no master to ask.
            if args.scheduler.is_some() {
                return output::line(details::summary(&workload));
            }
            return on(&args.remote, async |cluster| details::explain(cluster, &workload, false).await);
        }
    }
    if !as_json {
        output::line(describe(&status, args.owner.as_deref()))?;
    }
    // A demand has no reason until it has been compared with an offer.
    let lacks_offers = list(&status, "queue").any(|demand| demand["reason"].is_null());
    if lacks_offers && let Some(id) = status["id"].as_str() {
        let path = format!("/master/why?framework={}", escaped(id));
        let explanation = on(&args.remote, async |cluster| cluster.json(cluster.master, &path).await)?;
        if !as_json {
            return output::line(format!("\nThe master explains:\n{}", text(&explanation, "text").trim_end()));
        }
        status["master"] = explanation;
    }
    if as_json { output::json(&status) } else { Ok(()) }
}

/// Returns false, without any output, if the name is that of a framework.
async fn explain_workload(cluster: &Remote, name: &str, as_json: bool) -> Result<bool, Failure> {
    let workloads = Workloads::open(cluster, None).await?;
    let trusted = &workloads.trusted;
    if trusted.frameworks.iter().any(|one| one.is_called(name)) || trusted.disconnected.iter().any(|other| other == name) {
        return Ok(false);
    }
    match workloads.find_any(name).await? {
        // A member's scheduler has the name of its stack.
        Some(workload) if workload.view.kind == "stack" && leader_of(cluster, name).await.is_some() => Ok(false),
        Some(workload) => details::explain(cluster, &workload, as_json).await.map(|()| true),
        None if frameworks::named(name).is_some() || cluster.framework_id(name).await? != name => Ok(false),
        None if KeyedType::of_actor(cluster, name).await.is_some() => {
            Err(Failure::new(printable(&format!("{name} is a keyed actor; use `mesos why actor`"))))
        }
        None => Err(workloads.unknown("why", name, &Vec::from_iter(other_words())).await),
    }
}

/// The address of a framework's leading scheduler, which need not be trusted.
async fn leader_of(cluster: &Remote, name: &str) -> Option<String> {
    match cluster.scheduler_named(name).await {
        Scheduler::Leading(leader) => Some(leader.address.to_string()),
        _ => None,
    }
}

/// The launch queue; and the workload, if the owner has neither demands nor tasks under that very name.
fn fetch_status(args: &WorkArgs) -> Result<(Value, Option<Workload>), Failure> {
    let name = &args.name;
    let default_port = frameworks::named(name).map_or(0, |framework| framework.port);
    if default_port == 0 && args.scheduler.as_ref().is_some_and(|list| !list.split(',').all(|one| one.contains(':'))) {
        return Err(Failure::new(format!("--scheduler: the port of {name} is not known; write HOST:PORT")));
    }
    let instances = match &args.scheduler {
        None if default_port == 0 => on(&args.remote, async |cluster| Ok(leader_of(cluster, name).await))?,
        given => given.clone(),
    };
    Rest::with_flag(name, "scheduler", instances.as_deref(), default_port, &args.remote, async |rest| {
        let status = read_queue(rest, name, args.owner.as_deref()).await?;
        let is_empty = list(&status, "queue").chain(list(&status, "tasks")).next().is_none();
        let (true, Some(owner)) = (is_empty, &args.owner) else { return Ok((status, None)) };
        let Some(view) = find_owner(rest, name, owner).await? else { return Ok((status, None)) };
        let status = read_queue(rest, name, Some(&view.id)).await?;
        let workload =
            Workload { framework: text(&status, "name"), framework_id: text(&status, "id"), view, scheduler: None };
        Ok((status, Some(workload)))
    })
}

/// Returns `None` if the framework does not describe its workloads.
async fn find_owner(rest: &Rest, framework: &str, owner: &str) -> Result<Option<WorkloadView>, Failure> {
    let read = async |query: &str| Page::of(&rest.send(Request::get(&format!("{}?{query}", workloads::ROUTE))).await?);
    let Some(mut page) = read(&format!("name={}", escaped(owner))).await? else { return Ok(None) };
    let why = match page.rows.len() {
        1 => return Ok(page.rows.pop()),
        0 => {
            let all = read("limit=500").await?.unwrap_or_default();
            let advice =
                workloads::suggest(&format!("why {framework}"), owner, all.rows.iter().map(|one| one.name.as_str()));
            format!("{framework} has no workload {owner}; {advice}")
        }
        _ => {
            let ids = Vec::from_iter(page.rows.iter().map(|one| one.id.as_str()));
            format!("several workloads match {owner}; use one of their ids: {}", ids.join(", "))
        }
    };
    Err(Failure::new(printable(&why)))
}

async fn read_queue(rest: &Rest, name: &str, owner: Option<&str>) -> Result<Value, Failure> {
    let query = owner.map(|owner| format!("?owner={}", escaped(owner))).unwrap_or_default();
    let response = rest.send(Request::get(&format!("/framework{query}"))).await?;
    if response.status == 404 {
        return Err(Failure::new(format!(
            "{name} does not list its waiting work; run `mesos why framework {name}`, or for a Marathon app `mesos why app ID`"
        )));
    }
    let status = json_of(&response)?;
    if !status["queue"].is_array() {
        return Err(Failure::new(format!("the reply of {name} to GET /framework has no launch queue")));
    }
    Ok(status)
}

/// What `mesos why` takes besides the names of workloads.
fn other_words() -> impl Iterator<Item = &'static str> {
    frameworks::names().chain(["framework", "role", "app", "job", "service", "actor"])
}

fn with_nearest_name(failure: Failure, name: &str) -> Failure {
    match frameworks::nearest(name, other_words()) {
        Some(nearest) => Failure { why: format!("{}; did you mean `mesos why {nearest}`?", failure.why), ..failure },
        None => failure,
    }
}

fn describe(status: &Value, owner: Option<&str>) -> String {
    let name = text(status, "name");
    let mut lines: Vec<String> = list(status, "queue").map(describe_demand).collect();
    match (lines.len(), owner) {
        (0, Some(owner)) => lines.push(format!("no task of {owner} waits for resources in {name}")),
        (0, None) => lines.push(format!("no task waits for resources in {name}")),
        (MAX_LISTED.., _) => lines.push(format!("only the first {MAX_LISTED} are listed; name an owner to see another")),
        _ => {}
    }
    let mut states: BTreeMap<String, usize> = BTreeMap::new();
    for task in list(status, "tasks") {
        *states.entry(text(task, "state")).or_default() += 1;
    }
    if !states.is_empty() {
        let counts: Vec<_> = states.iter().map(|(state, count)| format!("{count} {state}")).collect();
        let more = if states.values().sum::<usize>() >= MAX_LISTED { ", and possibly more" } else { "" };
        lines.push(format!("active tasks: {}{more}", counts.join(", ")));
    }
    if status["id"].is_null() {
        lines.push(format!("{name} has not subscribed at a master yet; its log has the reason"));
    }
    // Users choose the owners' names.
    Vec::from_iter(lines.iter().map(|line| line.replace(char::is_control, " "))).join("\n")
}

fn describe_demand(demand: &Value) -> String {
    let tasks = match demand["count"].as_u64().unwrap_or_default() {
        1 => "1 task waits".to_owned(),
        count => format!("{count} tasks wait"),
    };
    let reason = demand["reason"].as_str().unwrap_or("there has been no offer");
    format!("{}: {tasks} in role {}: {reason}", text(demand, "owner"), text(demand, "role"))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{
        args::{self, Command},
        commands::why::WhyCommand,
    };

    #[test]
    fn lists_waits_and_counts_tasks() {
        let status = json!({
            "name": "batch",
            "id": "f1",
            "queue": [
                { "owner": "a\u{1b}b", "count": 1, "role": "*", "reason": null },
                { "owner": "12", "count": 3, "role": "eng", "reason": "too few cpus" },
            ],
            "tasks": [{ "state": "running" }, { "state": "launched" }, { "state": "running" }],
        });
        let expected = "a b: 1 task waits in role *: there has been no offer\n\
                        12: 3 tasks wait in role eng: too few cpus\n\
                        active tasks: 1 launched, 2 running";
        assert_eq!(describe(&status, None), expected);
        assert!(describe(&json!({ "name": "batch" }), Some("7")).contains("no task of 7 waits"));
    }

    #[test]
    fn owner_may_have_the_name_of_a_subcommand() {
        let read = |line: &str| args::read(line.split(' ').map(Into::into).collect()).unwrap();
        let cli = read("mesos why --json chronos app --master h:1 --log-level warn");
        let Command::Why(WhyCommand::Work(work)) = cli.command else { panic!("another command") };
        assert_eq!((work.name.as_str(), work.owner.as_deref()), ("chronos", Some("app")));
        assert!(cli.common.json && work.remote.master.as_deref() == Some("h:1"));
        assert!(matches!(read("mesos why --json app /web").command, Command::Why(WhyCommand::OfKind(_))));
    }
}
