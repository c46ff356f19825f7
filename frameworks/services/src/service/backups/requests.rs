//! What each stage asks of an instance's executor, and which backups fit a service.

use std::collections::BTreeMap;

use libprocess::collections::Collect;
use mesos_executors::{
    backups::{Action, FORMAT, Manifest, Transfer},
    command::requests::Request,
};
use mesos_framework::{
    prelude::{Step, secs},
    replicas::VOLUME_PATH,
};

use super::{Operation, Stage, parts::Parts, scripts};
use crate::{
    model::BackupKind,
    revision::Spec,
    service::{
        Service, calls,
        launch::{INITIALIZED_FILE, await_idle_file, prologue},
    },
    stack::{Time, keyed},
};

/// An executor that lacks a request's action runs this.
pub(in crate::service) const OLD_AGENT_REFUSAL: &str =
    "echo 'the task was started by an older agent; upgrade the agent, and restart the service'; exit 1";
const MAX_NAME_BYTES: usize = 200;

impl Service {
    /// `hook` is the rendered hook of the operation, and `environment` has the values that it refers to.
    pub(in crate::service) fn backup_request(
        &self,
        index: u32,
        spec: &Spec,
        hook: &str,
        environment: Vec<(String, String)>,
    ) -> Result<Request, String> {
        let operation = self.state.backups.operation.as_ref().ok_or("no backup is in progress")?;
        let settings = self.spec.service.backup.clone().unwrap_or_default();
        let copies_volumes = spec.service.copies_volumes();
        let keyed_part = operation.part_of(index, self.index_limit());
        let part = keyed_part.unwrap_or(if copies_volumes { index } else { 0 });
        let mut start = prologue(spec) + "set -e\n";
        if operation.stop_deadline.is_some() {
            start += &await_idle_file();
        }
        let has_part = keyed_part.is_some() || part == index;
        let mut request = Request {
            name: operation.purpose().name().to_owned(),
            run: operation.run_id(),
            script: Some(OLD_AGENT_REFUSAL.to_owned()),
            environment,
            timeout: match operation.stage {
                Stage::Begin | Stage::Find | Stage::Describe => secs(120),
                _ => Time::or(settings.timeout, 6 * 3600),
            },
            transfer: None,
            copy: None,
        };
        let action = match operation.stage {
            Stage::Stop => return Err("stopping needs no request".to_owned()),
            Stage::Begin => Action::Begin { stack_id: spec.stack.id.clone() },
            Stage::Find => Action::Find,
            Stage::Save if copies_volumes => Action::Save { part, script: start + &scripts::archive() },
            Stage::Save => match &operation.parts {
                Some(Parts::SavedBy(writers)) => {
                    Action::Save { part, script: start + &keyed::part_script(&operation.view.id, part, writers.len()) }
                }
                _ => Action::Save { part, script: start + hook },
            },
            Stage::Commit => Action::Commit { manifest: self.manifest(operation), keep: settings.keep.get() },
            Stage::Describe => Action::Describe { service: spec.group() },
            Stage::Verify => Action::Verify { part },
            Stage::Check => Action::Load { part, script: start + &keyed::check_script() },
            Stage::Load if operation.round() > 0 => {
                Action::Load { part, script: start + &scripts::stage(&keyed::unpack_script(), false) }
            }
            Stage::Load if !has_part => return Ok(Request { script: Some("true".to_owned()), ..request }),
            Stage::Load => {
                let hook = format!("(\n:\n{hook}\n)\n");
                let mut load =
                    if copies_volumes { scripts::unpack_archive() + &hook } else { hook + &scripts::check_loaded() };
                // The hook `init` would overwrite the data. A keyed backup has only the keys, so the rest needs that hook.
                if spec.service.hooks.init.is_some() && !spec.service.keyed {
                    load += &format!("true > {VOLUME_PATH}/{INITIALIZED_FILE}\n");
                }
                Action::Load { part, script: start + &scripts::stage(&load, true) }
            }
            Stage::Switch => return Ok(Request { script: Some(start + &scripts::switch(has_part)), ..request }),
        };
        let view = &operation.view;
        request.transfer = Some(Transfer { location: view.location.clone(), backup: view.name.clone(), action });
        Ok(request)
    }

    /// It is sent once. If it is lost, a transfer goes on until its end or the next operation.
    pub(super) fn cancel_transfers(&self, operation: &Operation, step: &mut Step) {
        let request = Request {
            name: operation.purpose().name().to_owned(),
            run: step.new_id(),
            script: Some(String::new()),
            environment: Vec::new(),
            timeout: secs(1),
            transfer: Some(Transfer { location: String::new(), backup: String::new(), action: Action::Cancel }),
            copy: None,
        };
        for run in operation.pending.iter().filter_map(|index| self.running(*index)) {
            calls::send(run, &request, step);
        }
    }

    fn program_versions(&self) -> BTreeMap<String, String> {
        let names = self.spec.rules.iter().filter(|(_, option)| !option.upgrades.is_empty()).map(|(name, _)| name);
        names.filter_map(|name| Some((name.clone(), self.spec.options.get(name)?.as_str()?.to_owned()))).collect_map()
    }

    fn manifest(&self, operation: &Operation) -> Manifest {
        let stack_id = &self.spec.stack.id;
        let has_volumes = self.spec.service.copies_volumes();
        let parts = match &operation.parts {
            Some(Parts::SavedBy(writers)) => writers.len(),
            _ if has_volumes => self.index_limit() as usize,
            _ => 1,
        };
        Manifest {
            format: FORMAT,
            name: operation.view.name.clone(),
            stack_id: stack_id.clone(),
            data_id: self.state.backups.data_id.as_ref().unwrap_or(stack_id).clone(),
            package: self.spec.package.clone(),
            versions: self.program_versions(),
            has_volumes,
            is_scheduled: operation.view.kind == BackupKind::Scheduled,
            sizes: vec![0; parts],
        }
    }

    /// An error continues a sentence that starts with the backup's name.
    pub(super) fn check_manifest(&self, manifest: &Manifest) -> Result<(), String> {
        let is_id = manifest.data_id.len() == 32 && manifest.data_id.bytes().all(|byte| byte.is_ascii_hexdigit());
        if !is_id || manifest.name.len() > MAX_NAME_BYTES {
            return Err("has a damaged manifest; use another backup".to_owned());
        }
        if let Some((theirs, ours)) = manifest.package.as_ref().zip(self.spec.package.as_ref())
            && theirs != ours
        {
            return Err(format!("is from the package {theirs}; restore it into a stack of that package"));
        }
        if manifest.has_volumes != self.spec.service.copies_volumes() {
            let hook = if manifest.has_volumes { "without" } else { "with" };
            return Err(format!("was made {hook} the hook backup; restore it into a service like the one that made it"));
        }
        for (name, ours) in self.program_versions() {
            let option = &self.spec.rules[&name];
            if let Some(theirs) = manifest.versions.get(&name)
                && !option.can_restore(theirs, &ours)
            {
                return Err(format!("is from another version; restore it into a new stack with --set {name}={theirs}"));
            }
        }
        let count = manifest.sizes.len();
        if manifest.has_volumes && count != self.index_limit() as usize {
            return Err(format!("has the volumes of {count} instances; restore it into a service with as many"));
        }
        if !manifest.has_volumes && count > 1 {
            return self.check_parts(&manifest.sizes);
        }
        let largest = manifest.sizes.iter().max().map_or(0, |bytes| bytes.div_ceil(1 << 20));
        self.spec.service.check_keyed_restore(largest)?;
        if self.spec.policy.volume.is_some_and(|size| size < largest as f64) {
            return Err(format!("needs at least {largest} MiB; grow the volumes first"));
        }
        Ok(())
    }

    fn check_parts(&self, sizes: &[u64]) -> Result<(), String> {
        if !self.spec.service.keyed || sizes.len() > keyed::MAX_INSTANCES as usize {
            return Err(
                "has several parts, as a keyed backup does; restore it into a service like the one that made it".to_owned()
            );
        }
        // A program that does not start cannot be asked, and may be the reason for the restore.
        if self.has_converged && self.backup_checker().is_none() {
            return Err(
                "has several parts, which need a program of release 0.6.0 or later; deploy one, and if it has only just \
                        started, try again in a minute"
                    .to_owned(),
            );
        }
        self.spec.service.check_keyed_parts(sizes, self.index_limit())
    }
}
