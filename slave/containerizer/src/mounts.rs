//! Builds a container's file system view. Every mount is made in the container's own namespace, and vanishes with it.

use std::{
    fs::{self, File, Permissions},
    io,
    os::{
        fd::{AsFd, OwnedFd},
        unix::fs::{MetadataExt, PermissionsExt, chown, symlink},
    },
    path::{Path, PathBuf},
};

use libprocess::os::process::ProcessHandle;
use nix::{
    mount::{MntFlags, MsFlags, mount, umount2},
    sched::{CloneFlags, setns, unshare},
    sys::stat::{Mode, SFlag, mknod, umask},
    unistd::{chdir, pivot_root},
};
use serde::{Deserialize, Serialize};

use crate::{
    dir::{Dir, Node, locate},
    plan::{Namespace, Plan},
    record::cannot,
    sys,
};

const DIRECTORY: Node = Node::Directory(0o755);
pub(crate) const DATA_ONLY: MsFlags = MsFlags::MS_NOSUID.union(MsFlags::MS_NODEV);

const DEVICES: [&str; 6] = ["/dev/full", "/dev/null", "/dev/random", "/dev/tty", "/dev/urandom", "/dev/zero"];
const DEVICE_LINKS: [(&str, &str); 5] = [
    ("dev/fd", "/proc/self/fd"),
    ("dev/stdin", "/proc/self/fd/0"),
    ("dev/stdout", "/proc/self/fd/1"),
    ("dev/stderr", "/proc/self/fd/2"),
    ("dev/ptmx", "pts/ptmx"),
];
pub(crate) const NETWORK_FILES: [&str; 3] = ["/etc/hosts", "/etc/hostname", "/etc/resolv.conf"];
const READ_ONLY: &str = "proc/bus proc/fs proc/irq proc/sys proc/sysrq-trigger";
const MASKED: &str = "proc/acpi proc/asound proc/kcore proc/keys proc/key-users proc/latency_stats proc/sched_debug \
                      proc/scsi proc/timer_list proc/timer_stats sys/firmware";

#[derive(Serialize, Deserialize)]
pub(crate) struct Mount {
    pub(crate) source: Source,
    /// Absolute, or relative to the sandbox.
    pub(crate) target: PathBuf,
    pub(crate) read_only: bool,
}

#[derive(Serialize, Deserialize)]
pub(crate) enum Source {
    Host(PathBuf),
    /// A host path whose new mounts propagate back to the host.
    Bidirectional(PathBuf),
    /// A host path that becomes read-only once it has the mount points of the volumes below it.
    Sealed(PathBuf),
    /// A host path that may have no symbolic links.
    Confined(PathBuf),
    /// A path below the sandbox.
    Sandbox(PathBuf),
    /// A directory of the parent container, and a path below it.
    Parent(PathBuf, PathBuf),
    /// A file in memory.
    Secret(Vec<u8>),
    /// A tmpfs, with an optional size in bytes.
    Memory(Option<u64>),
}

/// Moves this process to a new mount namespace and sets it up.
pub(crate) fn apply(plan: &Plan, parent: Option<&OwnedFd>) -> io::Result<()> {
    let host = File::open("/proc/self/ns/mnt")?;
    unshare(CloneFlags::CLONE_NEWNS)?;
    mount(None::<&str>, "/", None::<&str>, MsFlags::MS_REC | MsFlags::MS_SLAVE, None::<&str>)?;
    let builder = Builder { plan, parent, host, own: File::open("/proc/self/ns/mnt")? };
    let mask = umask(Mode::empty());
    let built = builder.build();
    umask(mask);
    built
}

struct Builder<'a> {
    plan: &'a Plan,
    parent: Option<&'a OwnedFd>,
    host: File,
    own: File,
}

impl Builder<'_> {
    fn build(&self) -> io::Result<()> {
        let layout = &self.plan.layout;
        let mut volumes: Vec<_> = self.plan.mounts.iter().collect();
        volumes.sort_by_key(|volume| volume.target.components().count());
        let mount_volumes = |absolute: bool| {
            let mut sealed = Vec::new();
            for volume in volumes.iter().filter(|volume| volume.target.is_absolute() == absolute) {
                let tree = self.mount_volume(volume).map_err(cannot("mount a volume at", &volume.target))?;
                if matches!(volume.source, Source::Sealed(_)) {
                    sealed.push(tree);
                }
            }
            sealed.iter().try_for_each(sys::seal_mount)
        };
        mount_volumes(false)?;
        let Some(rootfs) = &self.plan.rootfs else {
            if layout.namespaces.pid != Namespace::Host {
                mount_new("proc", Path::new("/proc"), DATA_ONLY, "")?;
            }
            return mount_volumes(true);
        };
        self.populate(rootfs)?;
        mount_volumes(true)?;
        let created = Dir::root(rootfs)?.create(&layout.working_dir, DIRECTORY, layout.user.as_ref());
        created.map_err(cannot("create the working directory", &layout.working_dir))?;
        if layout.pod.as_ref().is_some_and(|pod| pod.read_only_root) {
            sys::seal_mount(&locate(rootfs)?)?;
        }
        // This stacks the old root on the new one, from where it is unmounted.
        let pivoted = chdir(rootfs).and_then(|()| pivot_root(".", ".")).and_then(|()| umount2(".", MntFlags::MNT_DETACH));
        pivoted.map_err(io::Error::from).map_err(cannot("change the root to", rootfs))
    }

    fn mount_volume(&self, volume: &Mount) -> io::Result<File> {
        let (layout, target) = (&self.plan.layout, &volume.target);
        let tree = self.open(&volume.source)?;
        if let Some(sharing) = self.plan.shared_volumes.get(target).filter(|_| matches!(volume.source, Source::Parent(..))) {
            sharing.apply(&tree)?;
        }
        let node = if tree.metadata()?.is_dir() { DIRECTORY } else { Node::File };
        let target = match &self.plan.rootfs {
            _ if target.is_relative() => Dir::open(&layout.sandbox)?.create(target, node, layout.user.as_ref())?,
            Some(rootfs) => Dir::root(rootfs)?.create(target, node, None)?,
            None => Dir::root(Path::new("/"))?.find(target).map_err(|error| {
                io::Error::other(format!("{error}; without an image, an absolute container_path must exist on the host"))
            })?,
        };
        let propagation = if matches!(volume.source, Source::Bidirectional(_)) { libc::MS_SHARED } else { libc::MS_SLAVE };
        attach(&tree, &target, volume.read_only, propagation)?;
        Ok(tree)
    }

    /// Returns a detached mount.
    fn open(&self, source: &Source) -> io::Result<File> {
        let (sandbox, user) = (&self.plan.layout.sandbox, self.plan.layout.user.as_ref());
        let below = |base: &Path, path: &Path| {
            sys::clone_tree(&Dir::open(base)?.create(path, DIRECTORY, user).map_err(cannot("open", path))?)
        };
        match source {
            Source::Host(path) | Source::Sealed(path) => sys::clone_tree(&locate(path)?),
            Source::Bidirectional(path) => self.within(&self.host, || sys::clone_tree(&locate(path)?)),
            Source::Confined(path) => below(Path::new("/"), path),
            Source::Sandbox(path) => below(sandbox, path),
            Source::Parent(base, path) => self.within(self.parent.ok_or(io::ErrorKind::NotFound)?, || below(base, path)),
            Source::Secret(value) => in_memory("mode=700", |directory| {
                let file = directory.join("secret");
                fs::write(&file, value)?;
                fs::set_permissions(&file, Permissions::from_mode(0o600))?;
                chown(&file, user.map(|user| user.uid), user.map(|user| user.gid)).map(|()| file)
            }),
            Source::Memory(size) => {
                in_memory(&size.map(|size| format!("size={size}")).unwrap_or_default(), |directory| Ok(directory.into()))
            }
        }
    }

    fn within(&self, namespace: impl AsFd, open: impl FnOnce() -> io::Result<File>) -> io::Result<File> {
        setns(namespace, CloneFlags::CLONE_NEWNS)?;
        let tree = open();
        setns(&self.own, CloneFlags::CLONE_NEWNS)?;
        tree
    }

    /// Adds the kernel's file systems, the devices, the host's network files and the sandbox to an image.
    fn populate(&self, rootfs: &Path) -> io::Result<()> {
        bind(rootfs, &locate(rootfs)?, false)?;
        // This refuses links, so the plain paths below cannot leave the image.
        let image = Dir::open(&rootfs.canonicalize()?)?;
        let special = |kind: &str, path: &str, flags: MsFlags, options: &str| {
            image.create(Path::new(path), DIRECTORY, None).map_err(cannot("create the image's", Path::new(path)))?;
            mount_new(kind, &rootfs.join(path), flags, options)
        };
        special("proc", "proc", DATA_ONLY, "")?;
        special("sysfs", "sys", DATA_ONLY | MsFlags::MS_RDONLY, "")?;
        special("tmpfs", "dev", MsFlags::MS_NOSUID, "mode=755,size=64m")?;
        special("devpts", "dev/pts", MsFlags::MS_NOSUID, "newinstance,ptmxmode=0666,mode=0620,gid=5")?;
        special("tmpfs", "dev/shm", DATA_ONLY, "mode=1777")?;
        if self.plan.layout.pod.is_some()
            && self.plan.layout.namespaces.ipc != Namespace::Host
            && Path::new("/proc/sys/fs/mqueue").exists()
        {
            special("mqueue", "dev/mqueue", DATA_ONLY, "")?;
        }
        let standard = DEVICES.iter().map(|device| (Path::new(device), Path::new(device)));
        for (source, device) in standard.chain(self.plan.devices.iter().map(|(source, path)| (&**source, &**path))) {
            copy_device(source, device, &image, rootfs).map_err(cannot("create the device", device))?;
        }
        DEVICE_LINKS.iter().try_for_each(|(link, target)| symlink(target, rootfs.join(link)))?;
        let existing = |paths: &'static str| paths.split(' ').map(|path| rootfs.join(path)).filter(|path| path.exists());
        existing(READ_ONLY).try_for_each(|path| bind(&path, &locate(&path)?, true))?;
        existing(MASKED).try_for_each(|path| match path.is_dir() {
            true => mount_new("tmpfs", &path, MsFlags::MS_RDONLY, ""),
            false => bind(&rootfs.join("dev/null"), &locate(&path)?, false),
        })?;
        let (root, layout) = (Dir::root(rootfs)?, &self.plan.layout);
        if let Some(cgroup) = &layout.cgroup {
            special("tmpfs", "sys/fs/cgroup", DATA_ONLY, "mode=755")?;
            // This must be the root of the container's cgroup namespace, if it has one.
            let visible = cgroup.limited_leaf().unwrap_or_else(|| cgroup.clone());
            for (name, directory) in visible.directories() {
                bind(&directory, &root.create(&Path::new("sys/fs/cgroup").join(name), DIRECTORY, None)?, true)?;
            }
        }
        let has_host_network = layout.namespaces.net == Namespace::Host;
        for file in NETWORK_FILES.iter().map(Path::new).filter(|file| has_host_network && file.is_file()) {
            bind(file, &root.create(file, Node::File, None).map_err(cannot("create", file))?, true)?;
        }
        let target = root.create(&layout.inner_sandbox, DIRECTORY, None).map_err(cannot("create", &layout.inner_sandbox))?;
        sys::attach_tree(&sys::clone_tree(&Dir::open(&layout.sandbox)?.file)?, &target)
    }
}

fn copy_device(source: &Path, device: &Path, image: &Dir, rootfs: &Path) -> io::Result<()> {
    let (host, path) = (fs::metadata(source)?, rootfs.join(device.strip_prefix("/").unwrap_or(device)));
    image.create(device.parent().unwrap_or(device), DIRECTORY, None)?;
    match mknod(&path, SFlag::from_bits_truncate(host.mode()), Mode::from_bits_truncate(host.mode()), host.rdev()) {
        Ok(()) => chown(&path, Some(host.uid()), Some(host.gid())),
        Err(nix::errno::Errno::EEXIST) => Ok(()),
        Err(error) => Err(error.into()),
    }
}

pub(crate) fn mount_new(kind: &str, target: &Path, flags: MsFlags, options: &str) -> io::Result<()> {
    mount(Some(kind), target, Some(kind), flags, Some(options)).map_err(io::Error::from).map_err(cannot("mount", target))
}

fn bind(source: &Path, target: &File, read_only: bool) -> io::Result<()> {
    let tree = sys::clone_tree(&locate(source)?);
    tree.and_then(|tree| attach(&tree, target, read_only, 0)).map_err(cannot("mount", source))
}

pub(crate) fn attach(tree: &File, target: &File, read_only: bool, propagation: u64) -> io::Result<()> {
    sys::set_mount_attributes(tree, if read_only { libc::MOUNT_ATTR_RDONLY } else { 0 }, propagation)?;
    sys::attach_tree(tree, target)
}

/// Returns a detached mount of the path that `fill` chooses in a new tmpfs.
fn in_memory(options: &str, fill: impl FnOnce(&Path) -> io::Result<PathBuf>) -> io::Result<File> {
    // Any directory will do, since no other process is in this namespace.
    let scratch = Path::new("/dev");
    mount_new("tmpfs", scratch, DATA_ONLY, options)?;
    let tree = sys::clone_tree(&locate(&fill(scratch)?)?)?;
    umount2(scratch, MntFlags::MNT_DETACH)?;
    Ok(tree)
}

/// Runs `action` on a new thread, in the mount namespace of a running container.
pub(crate) fn inside(container: &ProcessHandle, action: impl FnOnce() -> io::Result<()> + Send) -> io::Result<()> {
    std::thread::scope(|scope| {
        let thread = std::thread::Builder::new().spawn_scoped(scope, || {
            unshare(CloneFlags::CLONE_FS)?;
            setns(container, CloneFlags::CLONE_NEWNS)?;
            action()
        })?;
        thread.join().unwrap_or_else(|panic| std::panic::resume_unwind(panic))
    })
}
