//! `gpu/nvidia`: gives a container with an image the devices and driver files of its GPUs. `gpu.rs` assigns them.

use std::io;

use super::{Isolator, NewContainer};
use crate::{
    mounts::{Mount, Source},
    plan::Plan,
};

pub(super) struct Nvidia;

impl Isolator for Nvidia {
    fn prepare(&self, new: &NewContainer, plan: &mut Plan) -> io::Result<()> {
        plan.devices.extend(new.devices.devices.iter().map(|device| (device.source.clone(), device.path.clone())));
        for mount in &new.devices.mounts {
            let source = Source::Host(mount.source.clone());
            plan.mounts.push(Mount { source, target: mount.path.clone(), read_only: mount.read_only });
        }
        Ok(())
    }
}
