//! `volume/secret`: a file that exists only in memory and only inside the container.

use std::io;

use mesos_protocol::container::VolumeSource;

use super::{Isolator, NewContainer, mount_of, reveal};
use crate::{mounts::Source, plan::Plan};

pub(super) struct SecretVolumes;

impl Isolator for SecretVolumes {
    fn prepare(&self, new: &NewContainer, plan: &mut Plan) -> io::Result<()> {
        for volume in &new.info.volumes {
            if let Some(VolumeSource::Secret(secret)) = &volume.source {
                plan.mounts.push(mount_of(volume, Source::Secret(reveal(secret)?.to_vec())));
            }
        }
        Ok(())
    }
}
