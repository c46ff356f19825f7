//! `volume/host_path`: mounts a file or directory of the host.

use std::{
    io,
    path::{Component, Path},
};

use mesos_protocol::container::{MountPropagation, VolumeSource};

use super::{Isolator, NewContainer, mount_of, refuse};
use crate::{mounts::Source, plan::Plan, record::cannot, sandbox::create_dirs};

pub(super) struct HostVolumes;

impl Isolator for HostVolumes {
    fn prepare(&self, new: &NewContainer, plan: &mut Plan) -> io::Result<()> {
        for volume in &new.info.volumes {
            let (path, propagation) = match (&volume.source, &volume.host_path) {
                (Some(VolumeSource::HostPath { path, propagation }), _) => (Path::new(path), *propagation),
                (None, Some(path)) if path.starts_with('/') => (Path::new(path), None),
                _ => continue,
            };
            if !path.is_absolute() {
                return refuse(format!("the host path {} must be absolute", path.display()));
            }
            if !path.exists() {
                let mut allowed = new.flags.host_path_volume_force_creation.iter().flat_map(|list| list.split(':'));
                let climbs = path.components().any(|part| part == Component::ParentDir);
                if climbs || !allowed.any(|base| !base.is_empty() && path.starts_with(base)) {
                    return refuse(format!(
                        "the host path {} does not exist; create it, or set --host_path_volume_force_creation",
                        path.display()
                    ));
                }
                create_dirs(path).map_err(cannot("create", path))?;
            }
            let source = match propagation {
                Some(MountPropagation::Bidirectional) => Source::Bidirectional(path.into()),
                _ => Source::Host(path.into()),
            };
            plan.mounts.push(mount_of(volume, source));
        }
        Ok(())
    }
}
