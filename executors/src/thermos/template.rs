//! References such as `{{thermos.ports[http]}}`. Aurora's client leaves only those open that depend on the assignment.

use super::Assignment;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Reference<'a> {
    Port(&'a str),
    TaskId,
    User,
    Instance,
    Hostname,
}

impl<'a> Reference<'a> {
    fn parse(name: &'a str) -> Result<Reference<'a>, String> {
        let port = name.strip_prefix("thermos.ports[").and_then(|rest| rest.strip_suffix(']'));
        match (name, port) {
            (_, Some(port)) if !port.is_empty() && has_only(port, "_-./") => Ok(Reference::Port(port)),
            ("thermos.task_id", _) => Ok(Reference::TaskId),
            ("thermos.user", _) => Ok(Reference::User),
            ("mesos.instance", _) => Ok(Reference::Instance),
            ("mesos.hostname", _) => Ok(Reference::Hostname),
            _ => Err(format!(
                "the reference {{{{{name:.80}}}}} is unknown; use thermos.ports[NAME], thermos.task_id, thermos.user, \
                 mesos.instance or mesos.hostname, or start it with & to keep the braces"
            )),
        }
    }

    /// The value becomes part of a script, so it must mean nothing to a shell.
    pub(super) fn value(self, assignment: &Assignment, user: &str) -> Result<String, String> {
        let value = match self {
            Reference::Port(name) => assignment
                .ports
                .get(name)
                .ok_or_else(|| format!("the task has no port named {name}; request it"))?
                .to_string(),
            Reference::TaskId => assignment.task_id.clone(),
            Reference::User => user.to_owned(),
            Reference::Instance => assignment.instance.to_string(),
            Reference::Hostname => assignment.hostname.clone(),
        };
        if !has_only(&value, "_-.:@+") {
            return Err(format!("cannot put {value:?} into a command: it may have only letters, digits and _-.:@+"));
        }
        Ok(value)
    }
}

fn has_only(text: &str, punctuation: &str) -> bool {
    text.chars().all(|character| character.is_ascii_alphanumeric() || punctuation.contains(character))
}

/// Replaces each reference with its value, and `{{&text}}` with `{{text}}`. Other braces stay.
pub(super) fn expand(text: &str, mut value: impl FnMut(Reference<'_>) -> Result<String, String>) -> Result<String, String> {
    let mut expanded = String::new();
    let mut rest = text;
    while let Some(start) = rest.find("{{") {
        let inside = &rest[start + 2..];
        let (name, after) = inside.split_at(inside.find(['{', '}']).unwrap_or(inside.len()));
        let Some(after) = after.strip_prefix("}}").filter(|_| !name.is_empty()) else {
            expanded.push_str(&rest[..=start]);
            rest = &rest[start + 1..];
            continue;
        };
        expanded.push_str(&rest[..start]);
        match name.strip_prefix('&') {
            Some(literal) => expanded.extend(["{{", literal, "}}"]),
            None => expanded.push_str(&value(Reference::parse(name)?)?),
        }
        rest = after;
    }
    Ok(expanded + rest)
}
