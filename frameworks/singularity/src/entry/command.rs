//! A task's command line and variables.

use mesos_framework::prelude::*;
use serde_json::{Value, json};

use super::TaskRecord;
use crate::model::{Deploy, ExecutorData, Request, RunNow, Texts};

/// One word for the shell.
pub(super) fn quote(text: &str) -> String {
    format!("'{}'", text.replace('\'', r"'\''"))
}

fn with_shell(line: &str, arguments: &[String]) -> CommandInfo {
    let quoted = arguments.iter().map(|argument| format!(" {}", quote(argument)));
    CommandInfo::shell(format!("{}{}", line.trim_end(), quoted.collect::<String>()))
}

/// Docker passes both to the image's entry point. Elsewhere, a program's `arguments` begin with its `argv[0]`.
fn without_shell(program: Option<&String>, arguments: Vec<String>) -> CommandInfo {
    CommandInfo { shell: false, value: program.cloned(), arguments, ..CommandInfo::shell("") }
}

/// With arguments or a container, a command is a program and not a line for the shell, unless `shell` says so.
pub(super) fn command(deploy: &Deploy, run_arguments: &[String]) -> CommandInfo {
    if deploy.is_format_1 {
        return command_of_format_1(deploy, run_arguments);
    }
    if let Some(data) = &deploy.executor_data {
        return command_of_executor(deploy, data, run_arguments);
    }
    let arguments = [&deploy.arguments, run_arguments].concat();
    let uses_shell = deploy.shell.unwrap_or(arguments.is_empty() && deploy.container_info.is_none());
    match deploy.command.as_ref().filter(|line| !line.is_empty()) {
        Some(line) if uses_shell => with_shell(line, &arguments),
        Some(program) if arguments.is_empty() && !deploy.is_docker() => CommandInfo::program(program, arguments),
        program => without_shell(program, arguments),
    }
}

fn command_of_executor(deploy: &Deploy, data: &ExecutorData, run_arguments: &[String]) -> CommandInfo {
    match data.words() {
        Some(words) if deploy.is_docker() && deploy.shell != Some(true) => {
            without_shell(None, [&words, run_arguments].concat())
        }
        _ => with_shell(&data.line(), run_arguments),
    }
}

/// A container does not turn the shell off, `argv[0]` is added, and all arguments are quoted.
fn command_of_format_1(deploy: &Deploy, run_arguments: &[String]) -> CommandInfo {
    let (line, own_arguments) = match &deploy.executor_data {
        Some(data) => (Some(&data.cmd), &data.extra_cmd_line_args),
        None => (deploy.command.as_ref(), &deploy.arguments),
    };
    let arguments = [own_arguments, run_arguments].concat();
    let uses_shell = deploy.shell.unwrap_or(arguments.is_empty() || deploy.executor_data.is_some());
    match line {
        Some(line) if uses_shell => with_shell(line, &arguments),
        Some(program) if !deploy.is_docker() => CommandInfo::program(program, arguments),
        _ => without_shell(line, arguments),
    }
}

impl TaskRecord {
    /// `mesosTask.command`. It lacks the user's variables and URIs, which may hold passwords.
    pub(crate) fn command_object(&self, deploy: &Deploy) -> Value {
        let none = RunNow::default();
        let run = self.run.as_ref().map_or(&none, |run| &run.body);
        let CommandInfo { value, shell, arguments, .. } = command(deploy, &run.command_line_args);
        let ports = if deploy.is_format_1 { &self.site.ports } else { self.offered_ports(deploy, run) };
        let variables = identity_variables(self).into_iter().chain(port_variables(ports));
        let variables = Vec::from_iter(variables.map(|(name, value)| json!({ "name": name, "value": value })));
        json!({ "value": value, "shell": shell, "arguments": arguments, "environment": { "variables": variables } })
    }

    /// Replaces references such as `${TASK_INSTANCE_NO}`.
    pub(super) fn fill_in(&self, deploy: &Deploy, text: &str) -> String {
        let values = [
            ("STARTED_AT", self.started_at.to_string()),
            ("INSTANCE_NO", self.instance.to_string()),
            ("HOST", self.site.location.hostname().to_owned()),
            ("RACK_ID", self.rack.clone()),
            ("ID", self.id.to_string()),
        ];
        deploy.fill_in(text, &values)
    }

    /// The ports for `numPorts`. The literal host ports follow them.
    pub(super) fn offered_ports(&self, deploy: &Deploy, run: &RunNow) -> &[u16] {
        let count = run.resources.as_ref().unwrap_or(deploy.resources()).num_ports;
        self.site.ports.get(..count.into()).unwrap_or(&self.site.ports)
    }
}

fn port_variables(ports: &[u16]) -> impl Iterator<Item = (String, String)> {
    let numbered = ports.iter().enumerate().map(|(index, port)| (format!("PORT{index}"), port.to_string()));
    numbered.chain(ports.first().map(|port| ("PORT".to_owned(), port.to_string())))
}

fn identity_variables(task: &TaskRecord) -> Texts {
    let variables = [
        ("INSTANCE_NO", task.instance.to_string()),
        ("TASK_HOST", task.site.location.hostname().to_owned()),
        ("TASK_REQUEST_ID", task.request_id.clone()),
        ("TASK_DEPLOY_ID", task.deploy_id.clone()),
        ("TASK_ID", task.id.to_string()),
        ("TASK_RACK_ID", task.rack.clone()),
        ("AVAILABILITY_ZONE", task.rack.clone()),
    ];
    Texts::from_iter(variables.map(|(name, value)| (name.to_owned(), value)))
}

/// A later value of a variable replaces an earlier one.
pub(super) fn variables(task: &TaskRecord, request: &Request, deploy: &Deploy, run: &RunNow) -> Texts {
    let resources = run.resources.as_ref().unwrap_or(deploy.resources());
    let own = [
        ("ESTIMATED_INSTANCE_COUNT", request.count().to_string()),
        ("DEPLOY_CPUS", resources.cpus.to_string()),
        ("DEPLOY_MEM", resources.memory_mb.to_string()),
    ];
    let mut variables = identity_variables(task);
    variables.extend(own.map(|(name, value)| (name.to_owned(), value)));
    if deploy.is_format_1 {
        variables.extend(port_variables(&task.site.ports));
    }
    variables.extend(task.run.as_ref().and_then(|run| run.user.clone()).map(|user| ("STARTED_BY_USER".to_owned(), user)));
    let of_instance = deploy.task_env.get(&task.instance.to_string()).into_iter().flatten();
    variables.extend(deploy.env.iter().chain(of_instance).map(|(name, value)| (name.clone(), task.fill_in(deploy, value))));
    if !deploy.is_format_1 {
        variables.extend(port_variables(task.offered_ports(deploy, run)));
        if let Some(resources) = &run.resources {
            variables.insert("DEPLOY_CPUS".into(), resources.cpus.trunc().to_string());
            variables.insert("DEPLOY_MEM".into(), resources.memory_mb.trunc().to_string());
        }
    }
    variables.extend(run.env_overrides.clone());
    if let Some(data) = deploy.executor_data.as_ref().filter(|data| data.max_task_threads > 0) {
        variables.insert("CONTAINER_PIDS_LIMIT".into(), data.max_task_threads.to_string());
    }
    variables
}
