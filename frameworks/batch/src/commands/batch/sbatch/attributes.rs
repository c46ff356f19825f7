//! Partitions, features and GPU models, as constraints on the agents' attributes.

use mesos_driver::placement::Constraint;

use super::job::SlurmJob;
use crate::{
    commands::batch::slurm_commands::PARTITION,
    model::site::{FEATURES_ATTRIBUTE, GPU_MODEL_ATTRIBUTE, Host, PARTITION_ATTRIBUTE, Site},
};

#[derive(Debug, PartialEq, thiserror::Error)]
pub(crate) enum Error {
    #[error("--{0}: expected names of letters, digits and -_.")]
    InvalidName(&'static str),
    #[error("--constraint: expected features joined by & or |, as in avx2&(ib|opa)")]
    InvalidExpression,
    #[error(
        "--{option}: no agent has the attribute {attribute} with {wanted:.100}; `mesos agents --json` shows their attributes"
    )]
    Unknown { option: &'static str, attribute: &'static str, wanted: String },
    #[error(
        "no agent has this partition, these features and this GPU model together; `mesos agents --json` shows their attributes"
    )]
    NoAgent,
}

/// An agent must list one of the names in an attribute.
struct Requirement {
    option: &'static str,
    attribute: &'static str,
    listed_by: fn(&Host) -> &Vec<String>,
    names: Vec<String>,
}

impl Requirement {
    fn allows(&self, host: &Host) -> bool {
        (self.listed_by)(host).iter().any(|name| self.names.contains(name))
    }

    fn constraint(&self) -> Result<Constraint, Error> {
        let invalid = || Error::InvalidName(self.option);
        let is_plain =
            |name: &String| !name.is_empty() && name.chars().all(|c| c.is_ascii_alphanumeric() || "-_.".contains(c));
        if !self.names.iter().all(is_plain) {
            return Err(invalid());
        }
        let pattern = format!("(.*, *)?({})( *,.*)?", self.names.join("|").replace('.', r"\."));
        Constraint::new([self.attribute, "LIKE", &pattern]).map_err(|_| invalid())
    }

    fn constraint_among(&self, hosts: &[Host]) -> Result<Constraint, Error> {
        let constraint = self.constraint()?;
        if !hosts.is_empty() && !hosts.iter().any(|host| self.allows(host)) {
            return Err(Error::Unknown { option: self.option, attribute: self.attribute, wanted: self.names.join(" or ") });
        }
        Ok(constraint)
    }
}

/// Without `--slurm_attributes`, any partition is accepted while no agent has one.
fn partition_requirement(partitions: &str, hosts: &[Host], site: Site) -> Option<Requirement> {
    let names = Vec::from_iter(partitions.split(',').map(str::to_owned));
    let has_partitions = site.uses_attributes || hosts.iter().any(|host| !host.partitions.is_empty());
    if !has_partitions || names.iter().any(|name| name == PARTITION) {
        return None;
    }
    Some(Requirement { option: "partition", attribute: PARTITION_ATTRIBUTE, listed_by: |host| &host.partitions, names })
}

/// For a script of `mesos batch submit`.
pub(crate) fn partition_constraint(partitions: &str, hosts: &[Host]) -> Result<Option<Constraint>, Error> {
    let requirement = partition_requirement(partitions, hosts, Site::default());
    requirement.map(|requirement| requirement.constraint_among(hosts)).transpose()
}

/// Adds the constraints, and keeps the hosts that meet them. Without any hosts, the job waits for some.
pub(super) fn apply(job: &mut SlurmJob, hosts: &mut Vec<Host>, site: Site) -> Result<(), Error> {
    let partitions = job.options.get("partition").unwrap_or(PARTITION);
    let mut requirements = Vec::from_iter(partition_requirement(partitions, hosts, site));
    for names in job.options.get("constraint").map(parse_features).transpose()?.unwrap_or_default() {
        requirements.push(Requirement {
            option: "constraint",
            attribute: FEATURES_ATTRIBUTE,
            listed_by: |host| &host.features,
            names,
        });
    }
    job.unapplied.retain(|option| !["partition", "constraint"].contains(option));
    for option in ["gres", "gpus", "gpus-per-node", "gpus-per-task"] {
        let Some(value) = job.options.get(option) else { continue };
        let mut is_complete = true;
        for resource in value.split(',') {
            let gpus = if option == "gres" { resource.strip_prefix("gpu:") } else { Some(resource) };
            is_complete &= gpus.is_some() || resource == "gpu";
            if let Some(model) = gpus.and_then(gpu_model) {
                let names = vec![model.to_owned()];
                requirements.push(Requirement {
                    option,
                    attribute: GPU_MODEL_ATTRIBUTE,
                    listed_by: |host| &host.gpu_models,
                    names,
                });
            }
        }
        job.unapplied.retain(|other| *other != option || !is_complete);
    }

    for requirement in &requirements {
        job.submission.spec.constraints.push(requirement.constraint_among(hosts)?);
    }
    let had_hosts = !hosts.is_empty();
    hosts.retain(|host| requirements.iter().all(|requirement| requirement.allows(host)));
    if had_hosts && hosts.is_empty() { Err(Error::NoAgent) } else { Ok(()) }
}

/// Reads `COUNT`, `MODEL` or `MODEL:COUNT`.
fn gpu_model(text: &str) -> Option<&str> {
    match text.split_once(':') {
        Some((model, _count)) => Some(model),
        None => text.parse::<u32>().is_err().then_some(text),
    }
}

/// Returns groups of alternatives, all of which must hold. As in Slurm, operators apply from left to right.
fn parse_features(text: &str) -> Result<Vec<Vec<String>>, Error> {
    const MAX_DEPTH: usize = 8;
    const MAX_GROUPS: usize = 64;
    type Groups = Vec<Vec<String>>;

    // What precedes each open parenthesis, with the operator that follows it.
    let mut outer: Vec<(Groups, char)> = Vec::new();
    let mut groups = Groups::new();
    let mut operator = '&';
    // On one host, brackets mean the same as parentheses.
    let text = text.replace('[', "(").replace(']', ")").replace(',', "&");
    let mut rest = text.as_str();
    loop {
        while outer.len() < MAX_DEPTH
            && let Some(inner) = rest.strip_prefix('(')
        {
            outer.push((std::mem::take(&mut groups), std::mem::replace(&mut operator, '&')));
            rest = inner;
        }
        let (name, after) = rest.split_at(rest.find(['&', '|', '(', ')']).unwrap_or(rest.len()));
        let mut operand = vec![vec![name.trim_end_matches("*1").to_owned()]];
        rest = after;
        loop {
            groups = match operator {
                '&' => [groups, operand].concat(),
                _ => groups.iter().flat_map(|left| operand.iter().map(move |right| [&left[..], right].concat())).collect(),
            };
            if name.is_empty() || groups.len() > MAX_GROUPS {
                return Err(Error::InvalidExpression);
            }
            let Some(after) = rest.strip_prefix(')') else { break };
            let before = outer.pop().ok_or(Error::InvalidExpression)?;
            operand = std::mem::replace(&mut groups, before.0);
            operator = before.1;
            rest = after;
        }
        match rest.chars().next() {
            None if outer.is_empty() => return Ok(groups),
            Some(next @ ('&' | '|')) => operator = next,
            _ => return Err(Error::InvalidExpression),
        }
        rest = &rest[1..];
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    /// An expression in which `a` and `b` are true and `c` and `d` false, with its value.
    fn expression() -> impl Strategy<Value = (String, bool)> {
        "[a-d]".prop_map(|name| (name.clone(), name.as_str() < "c")).prop_recursive(3, 6, 2, |inner| {
            (inner.clone(), any::<bool>(), inner).prop_map(|((left, first), is_and, (right, second))| match is_and {
                true => (format!("{left}&({right})"), first && second),
                false => (format!("{left}|[{right}]"), first || second),
            })
        })
    }

    proptest! {
        #[test]
        fn groups_keep_the_value((text, value) in expression()) {
            let groups = parse_features(&text).unwrap();
            prop_assert_eq!(groups.iter().all(|names| names.iter().any(|name| name.as_str() < "c")), value);
        }

        #[test]
        fn accepted_text_is_balanced(text in "[aé&|()]{0,12}") {
            if parse_features(&text).is_ok() {
                prop_assert_eq!(text.matches('(').count(), text.matches(')').count());
            }
        }
    }
}
