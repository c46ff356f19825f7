//! A container's variables and command, with `$(NAME)` expanded. No shell is involved.

use std::collections::BTreeMap;

use mesos_protocol::{
    container::Secret,
    task::{CommandInfo, Variable, VariableValue},
};
use serde_json::json;

use super::{Budget, Launch, Reference, downward};
use crate::model::Container;

#[derive(Debug, PartialEq)]
pub(crate) enum Text {
    Plain(String),
    /// It has all or part of a Secret's value.
    Secret(String),
    /// Only the executor knows it.
    PodAddress,
}

#[derive(Default)]
pub(crate) struct Environment(pub(crate) BTreeMap<String, Text>);

impl Environment {
    pub(super) fn of(launch: &Launch<'_>, container: &Container, budget: &mut Budget) -> Result<Environment, String> {
        let mut environment = Environment::default();
        if container.tty {
            environment.set("TERM", "xterm".into(), budget)?;
        }
        environment.set("HOSTNAME", launch.hostname(), budget)?;
        if let Some(server) = launch.config.api_servers.first() {
            environment.set("KUBERNETES_SERVICE_HOST", server.host.trim_matches(['[', ']']).into(), budget)?;
            environment.set("KUBERNETES_SERVICE_PORT", server.port.to_string(), budget)?;
        }
        for (name, value) in launch.cluster.services.variables(launch.pod) {
            environment.set(&name, value, budget)?;
        }
        for set in &container.env_from {
            let Some((reference, selector)) = Reference::either(&set.config_map_ref, &set.secret_ref) else { continue };
            for key in launch.objects.keys(&reference, selector.optional)? {
                let value = launch.objects.value(&reference, key, false)?;
                environment.set_from(&format!("{}{key}", set.prefix), &reference, value, budget)?;
            }
        }
        for variable in &container.env {
            let source = &variable.value_from;
            if let Some((reference, selector)) = Reference::either(&source.config_map_key_ref, &source.secret_key_ref) {
                let value = launch.objects.value(&reference, &selector.key, selector.optional)?;
                environment.set_from(&variable.name, &reference, value, budget)?;
                continue;
            }
            if let Some(field) = &source.resource_field_ref {
                environment.set(&variable.name, downward::resource(launch.pod, launch.agent, container, field)?, budget)?;
                continue;
            }
            let text = match source.field_ref.as_ref().map(|field| field.field_path.as_str()) {
                Some("status.podIP" | "status.podIPs") => Text::PodAddress,
                Some(path) => {
                    environment.set(&variable.name, downward::field(launch.pod, launch.agent, path)?, budget)?;
                    continue;
                }
                None => environment.expand(&variable.value, budget)?,
            };
            environment.0.insert(variable.name.clone(), text);
        }
        Ok(environment)
    }

    fn set(&mut self, name: &str, value: String, budget: &mut Budget) -> Result<(), String> {
        budget.spend(name.len() + value.len())?;
        self.0.insert(name.to_owned(), Text::Plain(value));
        Ok(())
    }

    fn set_from(
        &mut self,
        name: &str,
        source: &Reference,
        value: Option<Vec<u8>>,
        budget: &mut Budget,
    ) -> Result<(), String> {
        let Some(value) = value else { return Ok(()) };
        budget.spend(name.len() + value.len())?;
        let value = String::from_utf8(value).ok().filter(|text| !text.contains('\0'));
        let value = value.ok_or_else(|| format!("the variable {name} from the {source} is not text; mount it as a file"))?;
        let text = if matches!(source, Reference::Secret(_)) { Text::Secret(value) } else { Text::Plain(value) };
        self.0.insert(name.to_owned(), text);
        Ok(())
    }

    /// Kubernetes' rules: `$$` is `$`, a reference to an unknown variable stays, and values are not expanded again.
    pub(crate) fn expand(&self, template: &str, budget: &mut Budget) -> Result<Text, String> {
        budget.spend(template.len())?;
        let mut result = String::new();
        let mut is_secret = false;
        let mut rest = template;
        // Without this, each `$(` behind the last `)` would search the rest of the text.
        let unclosed_bytes = template.rsplit(')').next().map_or(0, str::len);
        while let Some((before, after)) = rest.split_once('$') {
            result.push_str(before);
            let opened = after.strip_prefix('(').filter(|inner| inner.len() > unclosed_bytes);
            let Some((name, behind)) = opened.and_then(|inner| inner.split_once(')')) else {
                result.push('$');
                rest = after.strip_prefix('$').unwrap_or(after);
                continue;
            };
            match self.0.get(name) {
                Some(text @ (Text::Plain(value) | Text::Secret(value))) => {
                    budget.spend(value.len())?;
                    is_secret |= matches!(text, Text::Secret(_));
                    result.push_str(value);
                }
                Some(Text::PodAddress) => {
                    return Err(format!(
                        "Mesos does not support $({name}) for the pod's address; let a shell expand ${name}"
                    ));
                }
                None => result.extend(["$(", name, ")"]),
            }
            rest = behind;
        }
        result.push_str(rest);
        Ok(if is_secret { Text::Secret(result) } else { Text::Plain(result) })
    }

    pub(super) fn words(&self, templates: &[String], budget: &mut Budget) -> Result<Vec<String>, String> {
        let word = |template: &String| match self.expand(template, budget)? {
            Text::Plain(word) => Ok(word),
            _ => Err(format!("the argument {template:.100} would show a Secret; let a shell expand the variable")),
        };
        templates.iter().map(word).collect()
    }

    pub(super) fn command(&self, container: &Container, budget: &mut Budget) -> Result<CommandInfo, String> {
        let entry_point = self.words(&container.command, budget)?;
        let args = self.words(&container.args, budget)?;
        let mut command = match (entry_point.is_empty(), args.is_empty()) {
            // Mesos' own arguments would keep the program of the image's CMD.
            (true, false) => program(Vec::new()).env("MESOS_IMAGE_CMD", json!(args).to_string()),
            _ => program([entry_point, args].concat()),
        };
        if let Some(directory) = &container.working_dir {
            command = command.env("MESOS_IMAGE_WORKDIR", directory);
        }
        for (name, text) in &self.0 {
            let value = match text {
                Text::Plain(value) => VariableValue::Plain(value.clone()),
                Text::Secret(value) => VariableValue::Secret(Secret::Value(value.as_bytes().into())),
                Text::PodAddress => continue,
            };
            command.environment.push(Variable { name: name.clone(), value });
        }
        Ok(command)
    }

    pub(super) fn address_variables(&self) -> Vec<String> {
        self.0.iter().filter(|(_, text)| **text == Text::PodAddress).map(|(name, _)| name.clone()).collect()
    }
}

/// Without words, it is the image's command.
pub(super) fn program(words: Vec<String>) -> CommandInfo {
    CommandInfo { value: words.first().cloned(), arguments: words, shell: false, ..CommandInfo::shell("") }
}
