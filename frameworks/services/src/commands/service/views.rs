//! Prints stacks, instances and volumes.

use std::collections::BTreeMap;

use clap::Args;
use mesos_client::{
    deploy::states,
    failure::Failure,
    output,
    remote::escaped,
    table::{Table, colours, printable},
};
use serde_json::{Value, json};

use super::client::{Client, SchedulerFlags};
use crate::model::{StackState, StackView, VolumeView};

#[derive(Args, Debug)]
pub(crate) struct ShowArgs {
    /// The stack.
    stack: String,
    /// Print its stack file instead.
    #[arg(long)]
    source: bool,
    /// Print the stack file of this revision.
    #[arg(long, requires = "source")]
    revision: Option<u64>,
    #[command(flatten)]
    pub(super) scheduler: SchedulerFlags,
}

#[derive(Args, Debug)]
pub(crate) struct EndpointsArgs {
    /// STACK.SERVICE, a stack with one service, or STACK.SERVICE-INDEX.
    service: String,
    /// The port's name [default: the first port].
    #[arg(long, value_name = "NAME")]
    port: Option<String>,
    #[command(flatten)]
    pub(super) scheduler: SchedulerFlags,
}

pub(crate) fn print(table: &Table) -> Result<(), Failure> {
    output::line(table.text(colours()))
}

/// Prints other users' text after an empty line.
pub(crate) fn paragraph(text: &str) -> Result<(), Failure> {
    output::line("")?;
    for line in text.trim_end().lines() {
        output::line(printable(line))?;
    }
    Ok(())
}

/// Text without its quotes, or else JSON.
pub(crate) fn plain(value: &Value) -> String {
    value.as_str().map_or_else(|| value.to_string(), str::to_owned)
}

fn state_name(stack: &StackView) -> String {
    states::SERVICES.name(&plain(&json!(stack.state))).to_owned()
}

fn headline(stack: &StackView) -> String {
    let verb = if stack.state == StackState::Paused { "has" } else { "is" };
    format!("{} {verb} {}", stack.name, state_name(stack))
}

fn ready_count(stack: &StackView) -> String {
    let (ready, wanted) = stack.services.iter().fold((0, 0), |sum, service| (sum.0 + service.ready, sum.1 + service.wanted));
    format!("{ready}/{wanted}")
}

/// One line, such as `kafka is deploying (update): 2/3 ready, 1 to update`.
pub(super) fn counts(stack: &StackView) -> String {
    let mut line = format!("{}: {} ready", headline(stack), ready_count(stack));
    let outdated: u32 = stack.services.iter().map(|service| service.wanted.saturating_sub(service.current)).sum();
    if outdated > 0 {
        line += &format!(", {outdated} to update");
    }
    line
}

/// The counts, and the message of the service that fails most.
pub(super) fn summary(stack: &StackView) -> String {
    let mut line = counts(stack);
    let with_message = stack.services.iter().rev().filter(|service| service.message.is_some());
    if let Some(service) = with_message.max_by_key(|service| service.failures) {
        line += &format!("; {}: {}", service.name, printable(service.message.as_deref().unwrap_or_default()));
    }
    line
}

pub(crate) fn list(stacks: &[StackView], as_json: bool, if_empty: &str) -> Result<(), Failure> {
    output::show(as_json, &json!(stacks), || stack_table(stacks), if_empty)
}

fn stack_table(stacks: &[StackView]) -> Table {
    let mut table = Table::new(&["STACK", "STATE", ">READY", ">REVISION", "PACKAGE", "ROLE"]);
    for stack in stacks {
        let package = stack.package.as_ref().zip(stack.version.as_ref()).map(|(name, version)| format!("{name} {version}"));
        let (name, revision) = (stack.name.clone(), stack.revision.to_string());
        table.row([name, state_name(stack), ready_count(stack), revision, or_dash(package), stack.role.clone()]);
    }
    table
}

fn or_dash(text: Option<String>) -> String {
    text.unwrap_or_else(|| "-".to_owned())
}

pub(super) async fn ps(client: &Client, pattern: &str, as_json: bool) -> Result<(), Failure> {
    let instances = client.instances(pattern).await?;
    if as_json {
        return output::json(&json!(instances));
    }
    let mut table = Table::new(&["INSTANCE", "ADDRESS", "AGENT", "STATE", "ROLE", ">RESTARTS", "MESSAGE"]);
    for instance in instances {
        // Several agents can share a host, and the ends of their ids tell them apart.
        let number = instance.agent.as_ref().and_then(|agent| agent.as_str().rsplit('-').next());
        let agent = instance.hostname.as_ref().zip(number).map(|(host, number)| format!("{host} ({number})"));
        table.row([
            instance.name,
            or_dash(instance.address),
            or_dash(agent),
            states::INSTANCES.name(&instance.state).to_owned(),
            or_dash(instance.role),
            instance.restarts.to_string(),
            instance.message.unwrap_or_default(),
        ]);
    }
    print(&table)
}

pub(super) async fn show(client: &Client, args: &ShowArgs, as_json: bool) -> Result<(), Failure> {
    if args.source {
        let query = args.revision.map(|number| format!("?revision={number}")).unwrap_or_default();
        return print_source(&client.text(&format!("stacks/{}/source{query}", escaped(&args.stack))).await?, as_json);
    }
    let stack = client.stack(&args.stack).await?;
    if as_json {
        return output::json(&json!(stack));
    }
    output::line(printable(&format!("{}; role {}, user {}", headline(&stack), stack.role, stack.user)))?;
    if let Some(why) = &stack.failure {
        output::line(format!("The last update failed: {}", printable(why)))?;
    }
    for service in &stack.services {
        for warning in &service.warnings {
            output::line(format!("Warning for {}: {}", service.name, printable(warning)))?;
        }
    }

    let mut services = Table::new(&["SERVICE", ">READY", ">CURRENT", "PORTS", "DNS", "MESSAGE"]);
    for service in &stack.services {
        services.row([
            service.name.clone(),
            format!("{}/{}", service.ready, service.wanted),
            service.current.to_string(),
            service.ports.join(","),
            service.dns.clone(),
            service.message.clone().unwrap_or_default(),
        ]);
    }
    let mut options = Table::new(&["OPTION", "VALUE"]);
    for (name, value) in &stack.options {
        options.row([name.clone(), plain(value)]);
    }
    let mut revisions = Table::new(&[">REVISION", "CREATED", "AUTHOR", "STATE"]);
    for revision in &stack.revisions {
        let state = match (revision.revision == stack.revision, revision.succeeded) {
            (true, _) => "current",
            (false, _) if revision.rejected => "rolled back",
            (false, true) => "rolled out",
            (false, false) => "not rolled out",
        };
        let created = jiff::Timestamp::from_second(revision.created.cast_signed()).unwrap_or_default().to_string();
        revisions.row([revision.revision.to_string(), created, or_dash(revision.author.clone()), state.to_owned()]);
    }
    for table in [services, program_table(&stack), options, revisions] {
        if !table.is_empty() {
            output::line("")?;
            print(&table)?;
        }
    }
    Ok(())
}

fn program_table(stack: &StackView) -> Table {
    let mut table = Table::new(&["PROGRAM OF", ">INSTANCES", "SOURCE", "FROM", "VERSION"]);
    for service in &stack.services {
        let mut counts = BTreeMap::<_, u32>::new();
        for program in service.instances.iter().filter_map(|instance| instance.program.clone()) {
            *counts.entry(program).or_default() += 1;
        }
        for (program, count) in counts {
            table.row([service.name.clone(), count.to_string(), program.source, program.origin, program.version]);
        }
    }
    table
}

/// A stack file has no control characters that a terminal would act on, or YAML would refuse it.
pub(crate) fn print_source(source: &str, as_json: bool) -> Result<(), Failure> {
    if as_json {
        output::json(&json!({ "source": source }))
    } else {
        output::line(source.strip_suffix('\n').unwrap_or(source))
    }
}

pub(super) async fn endpoints(client: &Client, args: &EndpointsArgs, as_json: bool) -> Result<(), Failure> {
    let (stack, service, index) = client.find_service(&args.service).await?;
    let name = format!("{stack}.{}", service.name);
    let Some(port) = service.ports.iter().find(|port| args.port.as_ref().is_none_or(|wanted| wanted == *port)) else {
        return Err(Failure::new(format!("{name} has no such port; its ports are [{}]", service.ports.join(", "))));
    };
    let ready = service.instances.iter().filter(|one| one.state == "ready" && index.is_none_or(|index| index == one.index));
    let addresses: Vec<&str> = ready.filter_map(|instance| Some(instance.addresses.get(port)?.as_str())).collect();
    if addresses.is_empty() {
        return Err(Failure::new(format!("{} has no ready instance; see `mesos service ps {name}`", args.service)));
    }
    if as_json { output::json(&json!(addresses)) } else { output::line(addresses.join(",")) }
}

pub(super) async fn volumes(client: &Client, as_json: bool) -> Result<(), Failure> {
    let volumes: Vec<VolumeView> = client.list("volumes").await?;
    if as_json {
        return output::json(&json!(volumes));
    }
    let mut table = Table::new(&["ID", "STATE", ">MIB", "ROLE", "HOST", "AGENT"]);
    for VolumeView { id, state, role, hostname, agent, size } in volumes {
        table.row([id, state, size.to_string(), role, hostname, agent.to_string()]);
    }
    print(&table)
}
