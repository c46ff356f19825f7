//! `volume/image`: mounts the files of an image.

use std::io;

use super::{Isolator, NewContainer, mount_of};
use crate::{mounts::Source, plan::Plan};

pub(super) struct ImageVolumes;

impl Isolator for ImageVolumes {
    fn prepare(&self, new: &NewContainer, plan: &mut Plan) -> io::Result<()> {
        for volume in &new.info.volumes {
            let rootfs = new.image_volumes.get(&volume.container_path);
            plan.mounts.extend(rootfs.map(|rootfs| mount_of(volume, Source::Host(rootfs.clone()))));
        }
        Ok(())
    }
}
