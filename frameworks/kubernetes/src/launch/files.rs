//! The files that ConfigMaps, Secrets, tokens and the downward API put in a volume.

use std::collections::BTreeMap;

use mesos_executors::lifecycle::{File, Volumes};
use mesos_framework::capacity::Agent;

use super::{Budget, Objects, Reference, downward};
use crate::model::{Container, Pod, Volume};

const DEFAULT_MODE: u32 = 0o644;
/// What `fsGroup` adds to a mode.
const GROUP_READABLE: u32 = 0o440;

pub(crate) struct Sources<'a> {
    pub(crate) pod: &'a Pod,
    pub(crate) agent: &'a Agent,
    pub(crate) objects: &'a Objects,
}

impl Sources<'_> {
    /// By their paths in the volume.
    pub(super) fn files(
        &self,
        container: &Container,
        volume: &Volume,
        budget: &mut Budget,
    ) -> Result<BTreeMap<String, File>, String> {
        let Sources { pod, agent, objects } = self;
        let added_mode = if pod.spec.security_context.fs_group.is_some() { GROUP_READABLE } else { 0 };
        let mut files = BTreeMap::new();
        let mut add = |path: &str, mode: Option<u32>, content: Vec<u8>| {
            let bytes = path.len() + content.len();
            let mode = mode.or(volume.projected.default_mode).unwrap_or(DEFAULT_MODE) | added_mode;
            let names = Vec::from_iter(path.split('/').filter(|name| !matches!(*name, "" | ".")));
            files.insert(names.join("/"), File { mode, content });
            budget.spend(bytes)
        };
        for source in volume.sources() {
            if let Some((reference, selector)) = Reference::either(&source.config_map, &source.secret) {
                let mut items = Vec::from_iter(selector.items.iter().map(|item| (&item.key, &item.path, item.mode)));
                if items.is_empty() {
                    items.extend(objects.keys(&reference, selector.optional)?.into_iter().map(|key| (key, key, None)));
                }
                for (key, path, mode) in items {
                    if let Some(content) = objects.value(&reference, key, selector.optional)? {
                        add(path, mode.or(selector.default_mode), content)?;
                    }
                }
            }
            for item in &source.downward_api.items {
                let text = match &item.resource_field_ref {
                    Some(field) => downward::resource(pod, agent, container, field)?,
                    None => downward::field(pod, agent, &item.field_ref.field_path)?,
                };
                add(&item.path, item.mode.or(source.downward_api.default_mode), text.into_bytes())?;
            }
            if let Some(item) = &source.service_account_token {
                add(&item.path, None, objects.token()?)?;
            }
        }
        Ok(files)
    }

    /// The mounts of a container that follow edits. Those that cannot be built add to `errors`.
    pub(crate) fn refreshed(&self, container: &Container, errors: &mut Vec<String>) -> Volumes<File> {
        let mut budget = Budget::default();
        let mut volumes = Volumes::new();
        for volume in self.pod.spec.volumes.iter().filter(|volume| volume.is_refreshed()) {
            for mount in
                container.volume_mounts.iter().filter(|mount| mount.name == volume.name && mount.sub_path.is_empty())
            {
                match self.files(container, volume, &mut budget) {
                    Ok(files) => volumes.extend([(mount.target(), files)]),
                    Err(cause) => errors.push(format!("the volume {} keeps its files: {cause}", volume.name)),
                }
            }
        }
        volumes
    }
}
