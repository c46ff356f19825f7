//! The environment variables that Marathon gives to tasks.

use mesos_protocol::task::{Variable, VariableValue};

use super::{Launch, secret};
use crate::{
    app::instance::{Port, Task},
    model::{App, Labels, app::EnvValue},
};

const MAX_LABEL_BYTES: usize = 512;

pub(super) fn of_app(launch: &Launch<'_>, app: &App, task: &Task) -> Labels {
    let mut variables = common(launch, app, task, "APP");
    let mut set =
        |name: String, value: &String| variables.insert(format!("{}{name}", launch.config.env_vars_prefix), value.clone());
    let numbers: Vec<String> = task.ports.iter().map(|port| port.host.unwrap_or(port.container).to_string()).collect();
    for (index, (mapping, number)) in app.ports().iter().zip(&numbers).enumerate() {
        let requested = if app.port_definitions.is_some() { mapping.service_port } else { mapping.container_port };
        set(format!("PORT{index}"), number);
        set(if requested == 0 { format!("PORT_{number}") } else { format!("PORT_{requested}") }, number);
        if let Some(name) = &mapping.name {
            set(format!("PORT_{}", escape(name)), number);
        }
    }
    if let Some(first) = numbers.first() {
        set("PORT".into(), first);
        set("PORTS".into(), &numbers.join(","));
    }
    variables
}

pub(super) fn of_pod_member(launch: &Launch<'_>, app: &App, task: &Task, name: &str, ports: &[Port]) -> Labels {
    let mut variables = common(launch, app, task, "CONTAINER");
    variables.insert("MARATHON_CONTAINER_ID".into(), name.to_owned());
    for port in ports {
        let name = escape(port.name.as_deref().unwrap_or_default());
        variables.insert(format!("ENDPOINT_{name}"), port.host.unwrap_or(port.container).to_string());
        variables.insert(format!("EP_CONTAINER_{name}"), port.container.to_string());
        variables.extend(port.host.map(|host| (format!("EP_HOST_{name}"), host.to_string())));
    }
    variables
}

fn common(launch: &Launch<'_>, app: &App, task: &Task, scope: &str) -> Labels {
    let fits = |text: &str| text.len() < MAX_LABEL_BYTES && !text.contains('\0');
    let labels =
        || app.labels.iter().filter(|(key, value)| fits(key) && fits(value)).map(|(key, value)| (escape(key), value));
    let mut variables = Labels::from([
        (format!("{}HOST", launch.config.env_vars_prefix), launch.agent.offer().hostname.clone()),
        ("MESOS_TASK_ID".into(), task.id.to_string()),
        ("MARATHON_APP_ID".into(), launch.definition.id.to_string()),
        ("MARATHON_APP_VERSION".into(), launch.definition.version.to_string()),
        ("MARATHON_APP_LABELS".into(), labels().map(|(key, _)| key).collect::<Vec<_>>().join(" ")),
        (format!("MARATHON_{scope}_RESOURCE_CPUS"), format!("{:?}", app.cpus)),
        (format!("MARATHON_{scope}_RESOURCE_MEM"), format!("{:?}", app.mem)),
        (format!("MARATHON_{scope}_RESOURCE_DISK"), format!("{:?}", app.disk)),
        (format!("MARATHON_{scope}_RESOURCE_GPUS"), app.gpus.to_string()),
    ]);
    variables.extend(labels().map(|(key, value)| (format!("MARATHON_APP_LABEL_{key}"), value.clone())));
    let docker = app.container.as_ref().and_then(|container| container.docker.as_ref());
    variables.extend(docker.map(|docker| ("MARATHON_APP_DOCKER_IMAGE".into(), docker.image.clone())));
    variables
}

/// Adds the app's own variables, which override generated ones.
pub(super) fn with_own(app: &App, generated: Labels) -> Vec<Variable> {
    let generated = generated.into_iter().filter(|(name, _)| !app.env.contains_key(name));
    let variable = |(name, value)| match value {
        EnvValue::Text(text) => Variable { name, value: VariableValue::Plain(text) },
        EnvValue::Secret(reference) => Variable { name, value: VariableValue::Secret(secret(app, &reference.secret)) },
    };
    generated.map(|(name, text)| (name, EnvValue::Text(text))).chain(app.env.clone()).map(variable).collect()
}

/// Upper-cases a name, and replaces each run of characters that variable names cannot have with `_`.
fn escape(name: &str) -> String {
    let is_invalid = |c: char| !c.is_ascii_alphanumeric() && c != '_';
    let mut characters: Vec<char> = name.chars().collect();
    characters.dedup_by(|a, b| is_invalid(*a) && is_invalid(*b));
    characters.into_iter().map(|c| if is_invalid(c) { '_' } else { c.to_ascii_uppercase() }).collect()
}
