//! `disk/du`: measures sandboxes and persistent volumes with `du`, and optionally enforces their sizes.

use std::{
    io::{self, Read},
    path::PathBuf,
};

use libprocess::os::process::{Launch, Output};
use mesos_protocol::{
    resources::{Name, Resources},
    status::Reason,
    units::display_bytes,
    values::MiB,
};

use super::{Container, Isolator, volume_persistent::volumes};
use crate::{
    control::{Limitation, Usage},
    flags::ContainerFlags,
    plan::bytes,
    prepare::DEFAULT_PATH,
};

pub(super) struct Disk;

impl Isolator for Disk {
    fn check(&self, _flags: &ContainerFlags) -> io::Result<()> {
        measure(&["/dev/null".into()]).map(drop).map_err(|error| io::Error::other(format!("disk/du needs du: {error}")))
    }

    fn usage(&self, container: &Container, usage: &mut Usage) {
        usage.disk_limit_bytes = quota(container);
    }

    fn watch(&self, container: &Container, usage: &mut Usage) -> Option<Limitation> {
        let used = |paths: &[PathBuf]| measure(paths).inspect_err(|error| tracing::warn!(%error, "cannot run du")).ok();
        let mut paths = vec![container.layout.sandbox.clone()];
        // What the container wrote to its overlay file systems.
        paths.extend(container.layout.images.iter().map(|rootfs| rootfs.with_file_name("upper")));
        usage.disk_used_bytes = used(&paths);
        if !container.flags.enforce_container_disk_quota {
            return None;
        }
        // A batch executor limits each item's part of the sandbox, but cannot see the overlays.
        let exceeded = match container.layout.item_limits {
            Some(limits) if limits.disk && container.layout.images.is_empty() => None,
            Some(limits) if limits.disk => excess(used(&paths[1..]), quota(container), "the image's file system"),
            _ => excess(usage.disk_used_bytes, quota(container), "the sandbox"),
        };
        exceeded.or_else(|| {
            let mut volumes = volumes(container.work_dir, &container.allocation.resources).into_iter();
            volumes.find_map(|volume| {
                let quota = Some(volume.quota?);
                excess(used(&[volume.source]), quota, &format!("the volume {}", volume.target.display()))
            })
        })
    }
}

fn quota(container: &Container) -> Option<u64> {
    container.allocation.resources.filter(|resource| !resource.is_persistent_volume()).scalar(&Name::DISK).map(bytes)
}

fn excess(used: Option<u64>, quota: Option<u64>, place: &str) -> Option<Limitation> {
    let (used, quota) = used.zip(quota).filter(|(used, quota)| used > quota)?;
    let message = format!("Disk usage ({}) exceeds quota ({}) in {place}", display_bytes(used), display_bytes(quota));
    Some(Limitation::new(Reason::ContainerLimitationDisk, message, Resources::none().disk(MiB(used.div_ceil(1 << 20)))))
}

/// The total size in bytes. The exit status is ignored, because files may vanish meanwhile.
fn measure(paths: &[PathBuf]) -> io::Result<u64> {
    let (mut reader, writer) = io::pipe()?;
    let du = Launch::new("du").env("PATH", DEFAULT_PATH).args(["-k", "-s", "-x", "--"]).args(paths);
    du.stdout(Output::Descriptor(writer.into())).spawn()?;
    let mut output = String::new();
    reader.read_to_string(&mut output)?;
    Ok(output.lines().filter_map(|line| line.split_whitespace().next()?.parse::<u64>().ok()).sum::<u64>() << 10)
}
