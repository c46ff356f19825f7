//! Checks a job against the agents, so that one which could never run is refused at once.

use std::{fs, io, net::SocketAddr, os::unix::fs::MetadataExt, path::Path};

use mesos_detector::local_ip_towards;

use super::job::SlurmJob;
use crate::{
    commands::batch::directives,
    model::{JobSpec, MIN_MEM, site::Host},
};

/// The magic numbers of ext4, XFS, Btrfs, ZFS, F2FS, tmpfs and overlayfs.
const LOCAL_FILE_SYSTEMS: [&str; 7] = ["ef53", "58465342", "9123683e", "2fc12fc1", "f2f52010", "1021994", "794c7630"];
/// In MiB, for a cluster that has no agents yet.
const DEFAULT_MEM_PER_CPU: f64 = 1024.0;

impl Host {
    fn is_this_host(&self) -> bool {
        let is_own = |address: SocketAddr| address.ip().is_loopback() || local_ip_towards(address) == address.ip();
        self.address.is_some_and(is_own) || self.name == kernel_value("hostname")
    }

    fn is_among(&self, list: &str) -> bool {
        list.split(',').any(|name| self.name == name || self.name.starts_with(&format!("{name}.")))
    }
}

pub(super) fn kernel_value(name: &str) -> String {
    fs::read_to_string(format!("/proc/sys/kernel/{name}")).unwrap_or_default().trim().to_owned()
}

fn file_system(directory: &Path) -> io::Result<String> {
    Ok(format!("{:x}", rustix::fs::statfs(directory)?.f_type))
}

/// What `job.sh` needs to tell the directory from another of the same name.
pub(super) fn identity(directory: &Path) -> io::Result<String> {
    let found = directory.join(".").metadata()?;
    let boot = kernel_value("random/boot_id");
    Ok(format!("{} {} {} {boot} {}", file_system(directory)?, found.dev(), found.ino(), LOCAL_FILE_SYSTEMS.join(" ")))
}

fn is_only_here(directory: &Path) -> bool {
    let is_nfs_server = Path::new("/proc/fs/nfsd/exports").exists();
    !is_nfs_server && file_system(directory).is_ok_and(|kind| LOCAL_FILE_SYSTEMS.contains(&kind.as_str()))
}

/// Also sets the memory of a job that names none. Without agents, the job waits for some.
pub(super) fn fit(job: &mut SlurmJob, mut hosts: Vec<Host>, is_shared: bool) -> Result<(), String> {
    let spec = &mut job.submission.spec;
    if hosts.is_empty() {
        if spec.mem == 0.0 {
            spec.mem = DEFAULT_MEM_PER_CPU * spec.cpus;
        }
        return Ok(());
    }
    if let Some(list) = job.options.get("exclude")
        && let Some(name) = list.split(',').find(|name| !hosts.iter().any(|host| host.is_among(name)))
    {
        job.submission.warnings.push(format!("--exclude: no agent has the host name {name}; `mesos agents` shows them"));
    }
    hosts.retain(|host| job.options.get("nodelist").is_none_or(|list| host.is_among(list)));
    hosts.retain(|host| job.options.get("exclude").is_none_or(|list| !host.is_among(list)));
    if hosts.is_empty() {
        return Err("--nodelist or --exclude leaves no agent; list names from `mesos agents`, without ranges".to_owned());
    }
    if !is_shared && is_only_here(&job.directory) && hosts.iter().any(|host| !host.is_this_host()) {
        let cause = format!("{} is on a disk of this host", job.directory.display());
        hosts.retain(|host| host.is_this_host());
        if hosts.is_empty() {
            return Err(format!("{cause}, which the agents do not share (if they do, add --shared-dir); {}", job.advice));
        }
        directives::apply_hosts(spec, "LIKE", &Vec::from_iter(hosts.iter().map(|host| host.name.as_str())).join(","))?;
        job.submission.warnings.push(format!("{cause}, so the job runs only here"));
    }
    hosts.retain(|host| host.cpus >= spec.cpus && host.mem >= spec.mem && host.gpus >= f64::from(spec.gpus));
    if job.options.get("exclusive") == Some("") && take_whole_host(spec, &mut hosts)? {
        job.unapplied.retain(|option| *option != "exclusive");
    }
    // In Slurm, --mem=0 asks for all memory of the host.
    let share = |host: &Host| if job.options.has("mem") { host.mem } else { (host.mem / host.cpus * spec.cpus).floor() };
    let Some(default) = hosts.iter().map(share).min_by(f64::total_cmp) else {
        return Err(format!(
            "no agent is large enough for cpus:{} mem:{} gpus:{}, and all tasks run on one host; `mesos agents` shows their sizes",
            spec.cpus, spec.mem, spec.gpus
        ));
    };
    if spec.mem == 0.0 {
        spec.mem = default;
    }
    spec.mem = spec.mem.max(MIN_MEM);
    Ok(())
}

/// A job has one size, so it gets that of most hosts, and is kept off the larger ones. Returns false if that is not possible.
fn take_whole_host(spec: &mut JobSpec, hosts: &mut Vec<Host>) -> Result<bool, String> {
    let mut sizes = Vec::from_iter(hosts.iter().map(|host| host.cpus));
    sizes.sort_by(|size, other| other.total_cmp(size));
    let Some(&[cpus, ..]) = sizes.chunk_by(|size, next| size == next).max_by_key(|same| same.len()) else {
        return Ok(false);
    };
    let larger = Vec::from_iter(hosts.iter().filter(|host| host.cpus > cpus).map(|host| host.name.as_str()));
    if !larger.is_empty() && !directives::apply_hosts(spec, "UNLIKE", &larger.join(","))? {
        return Ok(false);
    }
    hosts.retain(|host| host.cpus == cpus);
    spec.cpus = cpus;
    spec.env.insert("SLURM_JOB_CPUS_PER_NODE".to_owned(), cpus.ceil().to_string());
    Ok(true)
}
