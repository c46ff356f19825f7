//! Refuses the changes that a stack's data does not allow, and warns of risky settings.

use mesos_driver::access::Action;
use mesos_framework::prelude::*;
use serde_json::Value;

use super::{conflict, deployers};
use crate::{
    deployment::Deployment,
    revision::Revision,
    stack::{Change, Instances, OptionKind, OptionSpec, Options, Security, StackFile, hide_passwords},
};

/// The options that count as set when a stack goes to a package's `file`. A new default of `auth` would lock its clients out.
pub(super) fn options_for_upgrade(current: &Revision, file: &StackFile) -> Options {
    let mut set = current.record.options.clone();
    for (name, value) in current.lasting_options() {
        if file.options.get(&name).is_some_and(|spec| spec.change.is_some() && spec.default.as_ref() != Some(&value)) {
            set.insert(name, value);
        }
    }
    // An option that has become required keeps its former default.
    for (name, spec) in &file.options {
        if spec.default.is_none()
            && spec.kind != OptionKind::Map
            && let Some(value) = current.options.get(name)
        {
            set.insert(name.clone(), value.clone());
        }
    }
    set
}

/// The revision that was last rolled out completely. Without one, the stack has no data worth protecting.
fn established(stack: &Deployment) -> Option<&Revision> {
    let candidates = stack.revisions.range(..=stack.state.fallback.unwrap_or(stack.state.revision));
    candidates.map(|(_, revision)| revision).rfind(|revision| revision.record.has_succeeded)
}

pub(super) fn check_options(stack: &Deployment, next: &Revision) -> Result<(), ApiError> {
    let Some((before, spec)) = established(stack).zip(next.any_spec()) else { return Ok(()) };
    let name = stack.name();
    let current = stack.current();
    // A revision may lack an option, which then has its default.
    let rules = current.any_spec().into_iter().chain([spec]).flat_map(|spec| spec.rules.iter());
    for (option, rule) in rules {
        let value_in = |revision: &Revision| revision.value_of(option).or_else(|| rule.default.clone());
        let is_running = stack.services.values().any(|service| service.replicas.has_tasks());
        match rule.change {
            Some(Change::Never) if value_in(before) != value_in(next) => {
                return Err(conflict(format!("option {option}: it cannot change; install another stack with --name")));
            }
            Some(Change::WhileDown) if is_running && value_in(current) != value_in(next) => {
                return Err(conflict(format!(
                    "option {option}: all instances must change it together; run `mesos service down {name} --wait`, which \
                     keeps the data, and then set it with `mesos service up --name {name}` or `mesos package upgrade {name}`"
                )));
            }
            _ => {}
        }
    }
    Ok(())
}

pub(super) fn check_versions(stack: &Deployment, next: &Revision) -> Result<(), ApiError> {
    let Some((before, spec)) = established(stack).zip(next.any_spec()) else { return Ok(()) };
    for (option, rule) in spec.rules.iter() {
        let versions = [before, next].map(|revision| revision.options.get(option).and_then(Value::as_str));
        let [Some(from), Some(to)] = versions else { continue };
        rule.check_upgrade(from, to).map_err(|why| conflict(format!("option {option}: {why}")))?;
        let is_finishing = stack.state.fallback == Some(stack.state.revision)
            && stack.services.values().any(|service| service.awaits_updated_hook());
        if is_finishing && rule.series_of(from) != rule.series_of(to) {
            return Err(conflict(format!(
                "option {option}: the last update is not complete; wait until the stack is ready"
            )));
        }
        if let Some((flag, _)) = spec.rules.iter().find(|(_, other)| other.finalizes.as_ref() == Some(option))
            && rule.series_of(from) != rule.series_of(to)
            && !is_finalized(stack, option, rule, flag)
        {
            return Err(conflict(format!(
                "option {option}: the upgrade to {from} is not final; first run `mesos service up --name {} --set {flag}=true`, \
                 which cannot be undone",
                stack.name()
            )));
        }
    }
    Ok(())
}

/// Whether `flag` has been set since the last change of the series in `option`, as far as the kept revisions show.
fn is_finalized(stack: &Deployment, option: &str, rule: &OptionSpec, flag: &str) -> bool {
    let series_in = |revision: &Revision| rule.series_of(revision.options.get(option)?.as_str()?);
    let series = established(stack).and_then(series_in);
    for revision in stack.revisions.values().rev().filter(|one| one.record.has_succeeded && !one.record.is_rejected) {
        if series_in(revision) != series {
            return false;
        }
        if revision.options.get(flag) == Some(&Value::Bool(true)) {
            return true;
        }
    }
    true
}

/// An instance that a rollback stops could not start again, if its program cannot read the volume.
pub(super) fn check_keyed_data(stack: &Deployment, next: &Revision) -> Result<(), ApiError> {
    for (name, spec) in &next.services {
        if let Some((service, version)) = stack.services.get(name).zip(next.version_of(name))
            && let Some(what) = service.calls.unreadable_by(version)
        {
            return Err(conflict(format!(
                "services.{name}: the volumes hold {what}, which the program of revision {} cannot read; deploy a program \
                 that reads them, or restore an earlier backup into a new stack",
                spec.revision
            )));
        }
    }
    Ok(())
}

/// A size may go back only as far as a volume that has not grown yet.
pub(super) fn check_volumes(stack: &Deployment, next: &Revision, call: &Call<'_>) -> Result<(), ApiError> {
    for (name, spec) in &next.services {
        let Some(service) = stack.services.get(name) else { continue };
        let Some((before, after)) = service.spec.policy.volume.zip(spec.policy.volume) else { continue };
        let sizes = service.replicas.all().values().filter_map(|replica| replica.home.as_ref()?.volume);
        let Some(smallest) = sizes.reduce(f64::min) else { continue };
        if after < before.min(smallest) {
            return Err(conflict(format!(
                "services.{name}.volume: cannot shrink from {smallest} MiB; move the data to a new stack with smaller volumes"
            )));
        }
        if after > before {
            deployers::rights(call).check(Action::ResizeVolumes, spec.stack.role.as_str())?;
        }
    }
    Ok(())
}

/// Docker Compose would expand `${NAME}` in a variable. Here it would stay text, and become a password that all can guess.
pub(super) fn check_variables(next: &Revision) -> Result<(), ApiError> {
    for (name, spec) in &next.services {
        if let Some((variable, _)) = spec.service.env.iter().find(|(_, value)| has_shell_variable(&value.0)) {
            return Err(ApiError::bad_request(format!(
                "services.{name}.env.{variable}: ${{...}} is not expanded; use `secrets` for a password, or else `options` and \
                 --set. For that very text, write {{{{ '$' }}}}{{...}}"
            )));
        }
    }
    Ok(())
}

/// What the request asks for, and its author may not have had in mind.
pub(super) fn warnings(stack: &Deployment, next: &Revision, set: &Options) -> Vec<String> {
    let mut warnings = Vec::new();
    if next.options.contains_key(Security::AUTH_OPTION) && hide_passwords(&next.options) != *next.options {
        warnings.push("a password in an option is stored unencrypted; that of auth=true is in the secret store".to_owned());
    }
    for (name, spec) in &next.services {
        let count = stack.count_after(name, next, set);
        let has_kept_volumes = stack.is_down() && stack.services.contains_key(name) && spec.service.volume.is_some();
        if has_kept_volumes && spec.service.instances.get() != Instances::Count(count) {
            warnings.push(format!(
                "{name} keeps its scale of {count} together with its volumes; change it with `mesos scale {} N`",
                spec.group()
            ));
        }
        if spec.service.copies_volumes() && spec.service.backup.as_ref().is_some_and(|backup| !backup.schedule.is_empty()) {
            warnings.push(format!("each scheduled backup stops all instances of {name} while it copies their volumes"));
        }
    }
    warnings
}

/// Whether a template has `${NAME`, as opposed to `${{ … }}`.
fn has_shell_variable(text: &str) -> bool {
    text.split("${").skip(1).any(|rest| rest.starts_with(|c: char| c.is_ascii_alphabetic() || c == '_'))
}
