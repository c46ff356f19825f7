//! Container networks through CNI plug-ins.
//!
//! `WORK_DIR/network/ID` exists for as long as a container may hold anything in a network:
//!
//! | File | Content |
//! |---|---|
//! | `attachments.json` | The plug-ins' configurations. It is on disk before the first plug-in runs. |
//! | `ns` | A bind mount of the network namespace |
//! | `ethN.json` | The result of the plug-ins of that interface |
//! | `hosts`, `hostname`, `resolv.conf` | Mounted in the container |
//! | `failures` | A byte for each failed attempt to detach |

mod bridge;
mod config;
mod dns;
mod flags;
mod plugin;

use std::{
    fs::{self, File, Permissions},
    io::{self, Write},
    net::IpAddr,
    os::unix::fs::PermissionsExt,
    path::{Path, PathBuf},
    sync::atomic::{AtomicBool, Ordering},
};

use futures_util::future::join_all;
use libprocess::{collections::Collect, os::blocking};
use mesos_os::context;
use mesos_protocol::{
    checks::IpProtocol,
    container::{ContainerInfo, IpAddress, NetworkInfo},
    ids::ContainerId,
    resources::Name,
};
use nix::{
    mount::{MntFlags, MsFlags, mount, umount2},
    sched::{CloneFlags, unshare},
    sys::statfs::{NSFS_MAGIC, statfs},
};
use serde::{Deserialize, Serialize};
use serde_json::Value;
use tokio::sync::{Mutex, OnceCell, Semaphore};

pub(crate) use self::flags::NetworkFlags;
use self::plugin::{Attachment, Runner};
use crate::{
    flags::{ContainerFlags, LauncherKind},
    isolator::refuse,
    plan::{Allocation, Layout},
    record::cannot,
    sys,
    work_dir::private_dir,
};

const VERSION: u32 = 1;
const DIRECTORY: &str = "network";
const ATTACHMENTS: &str = "attachments.json";
pub(crate) const NAMESPACE: &str = "ns";

const NETWORKS_MAX: usize = 16;
const HOSTNAME_MAX: usize = 64;

/// Containers whose plug-ins run at once.
const CALLS_MAX: usize = 16;

/// After this many failed attempts to detach, the namespace is removed anyway.
const DETACH_ATTEMPTS: u64 = 3;

#[derive(Serialize, Deserialize)]
struct Stored {
    version: u32,
    plugin_path: String,
    attachments: Vec<Attachment>,
}

pub(crate) fn is_requested(info: &ContainerInfo) -> bool {
    info.networks.iter().any(|network| network.name.is_some())
}

/// The directory of a container's top-level ancestor.
pub(crate) fn directory(work_dir: &Path, id: &ContainerId) -> PathBuf {
    work_dir.join(DIRECTORY).join(id.as_str().split('.').next().unwrap_or_default())
}

pub(crate) fn hostname<'a>(id: &'a ContainerId, info: &'a ContainerInfo) -> &'a str {
    info.hostname.as_deref().unwrap_or_else(|| &id.as_str()[..id.as_str().floor_char_boundary(HOSTNAME_MAX)])
}

/// Refuses a container whose `network_infos` cannot be applied.
pub(crate) fn admit(
    flags: &ContainerFlags,
    info: &ContainerInfo,
    allocation: &Allocation,
    parent: Option<&Layout>,
) -> io::Result<()> {
    for network in info.networks.iter().filter(|network| network.name.is_none()) {
        if network.port_mappings.iter().any(|mapping| mapping.host_port != mapping.container_port) {
            return refuse("cannot apply port_mappings on the host network; name a network, such as mesos-bridge");
        }
        if network.ip_addresses.iter().any(|address| address.ip.is_some()) {
            return refuse("cannot assign ip_addresses on the host network; name a network, or remove them");
        }
    }
    let named: Vec<_> = info.networks.iter().filter(|network| network.name.is_some()).collect();
    if let Some(parent) = parent {
        let is_shared = |wanted: &&NetworkInfo| {
            let mut joined = parent.networks.iter().filter(|joined| joined.name == wanted.name);
            joined.any(|joined| wanted.port_mappings.iter().all(|mapping| joined.port_mappings.contains(mapping)))
        };
        if !named.iter().all(is_shared) {
            return refuse("a nested container shares its parent's networks; move its network_infos to the executor");
        }
        return Ok(());
    }
    if named.is_empty() {
        return Ok(());
    }
    if !nix::unistd::geteuid().is_root() || flags.launcher == Some(LauncherKind::Posix) {
        return refuse("container networks need an agent that runs as root, and without --launcher=posix");
    }
    if named.len() > NETWORKS_MAX || named.iter().map(|network| &network.name).collect_set().len() < named.len() {
        return refuse(format!("a container may join {NETWORKS_MAX} networks, and each of them once"));
    }
    let is_plain =
        |name: &str| name.len() <= HOSTNAME_MAX && name.chars().all(|c| c.is_ascii_alphanumeric() || "-._".contains(c));
    if !info.hostname.as_deref().is_none_or(is_plain) {
        return refuse(format!("a hostname may have {HOSTNAME_MAX} letters, digits, dots and dashes"));
    }
    let ports = allocation.resources.ranges(&Name::PORTS);
    for mapping in named.iter().flat_map(|network| &network.port_mappings) {
        if !ports.has(mapping.host_port.into()) {
            return refuse(format!("cannot map the host port {}: add it to the task's `ports` resource", mapping.host_port));
        }
    }
    Ok(())
}

/// The networks of one work directory. The asynchronous functions must run on the reactor.
pub(crate) struct Networks {
    flags: NetworkFlags,
    work_dir: PathBuf,
    calls: Semaphore,
    /// Set once the built-in bridge has its firewall rules.
    bridge_rules: OnceCell<()>,
    sweeping: Mutex<()>,
    has_swept: AtomicBool,
}

impl Networks {
    pub(crate) fn new(flags: &NetworkFlags, work_dir: &Path) -> Networks {
        Networks {
            flags: flags.clone(),
            work_dir: work_dir.to_owned(),
            calls: Semaphore::new(CALLS_MAX),
            bridge_rules: OnceCell::new(),
            sweeping: Mutex::default(),
            has_swept: AtomicBool::new(false),
        }
    }

    /// Creates a container's namespace and joins its networks. Returns them with its addresses. Call
    /// [`detach`](Self::detach) afterwards in every case.
    pub(crate) async fn attach(&self, id: &ContainerId, info: &ContainerInfo) -> io::Result<Vec<NetworkInfo>> {
        // The id of a standalone container can be used again.
        self.detach(id).await?;
        let mut networks: Vec<_> = info.networks.iter().filter(|network| network.name.is_some()).cloned().collect();
        let (flags, wanted) = (self.flags.clone(), networks.clone());
        let attachments = blocking::run(move || config::resolve(&flags, &wanted)).await?;
        if attachments.iter().any(bridge::is_built_in) {
            self.bridge_rules.get_or_try_init(|| bridge::allow_traffic(self.flags.network_cni_timeout)).await?;
        }
        for attachment in &attachments {
            if let Some(device) = bridge::with_mapped_ports(attachment) {
                bridge::protect_loopback(device, self.flags.network_cni_timeout).await?;
            }
        }
        let stored = Stored { version: VERSION, plugin_path: self.flags.network_cni_plugins_dir.clone(), attachments };
        let directory = directory(&self.work_dir, id);
        let (path, json) = (directory.clone(), serde_json::to_vec(&stored)?);
        // If this outlasts a cancellation and the `detach` after it, the next sweep removes the directory.
        blocking::run(move || create(&path).and_then(|()| store(&path, &json))).await?;

        let _permit = self.calls.acquire().await;
        let runner = self.runner(id, &stored, Some(directory.join(NAMESPACE)));
        let mut results = Vec::new();
        for (attachment, network) in stored.attachments.iter().zip(&mut networks) {
            let joined = runner.add(attachment).await.and_then(|result| Ok((addresses(network, &result)?, result)));
            let (addresses, result) = joined.map_err(context(format!("cannot join the network {}", attachment.network)))?;
            fs::write(result_file(&directory, attachment), serde_json::to_vec(&result)?)?;
            network.ip_addresses = addresses;
            results.push((attachment.network.as_str(), result));
        }
        let hostname = hostname(id, info);
        let own = networks.iter().flat_map(|network| &network.ip_addresses).filter_map(|address| address.ip.as_ref());
        let names = dns::host_names(hostname, &networks)?;
        let hosts: String = own.map(|ip| format!("{ip} {names}\n")).collect();
        for (name, text) in [
            ("hosts", format!("127.0.0.1 localhost\n::1 localhost\n{hosts}")),
            ("hostname", format!("{hostname}\n")),
            ("resolv.conf", dns::apply_label(self.flags.dns().resolver_file(&results), &networks)?),
        ] {
            let path = directory.join(name);
            let written = fs::write(&path, text).and_then(|()| fs::set_permissions(&path, Permissions::from_mode(0o644)));
            written.map_err(cannot("write", &path))?;
        }
        Ok(networks)
    }

    /// Frees all that a container holds in any network. After an error, [`sweep`](Self::sweep) tries again.
    pub(crate) async fn detach(&self, id: &ContainerId) -> io::Result<()> {
        let directory = directory(&self.work_dir, id);
        if !directory.exists() {
            return Ok(());
        }
        let _permit = self.calls.acquire().await;
        let path = directory.clone();
        let stored = blocking::run(move || read(&path)).await?;
        // After a reboot it is a plain file.
        let namespace = Some(directory.join(NAMESPACE));
        let namespace = namespace.filter(|path| statfs(path).is_ok_and(|found| found.filesystem_type() == NSFS_MAGIC));
        let (mut outcome, mut had_joined) = (Ok(()), false);
        if let Some(stored) = &stored {
            let runner = self.runner(id, stored, namespace);
            for attachment in stored.attachments.iter().rev() {
                let result = fs::read(result_file(&directory, attachment)).ok();
                let result = result.and_then(|json| serde_json::from_slice::<Value>(&json).ok());
                if let Err(error) = runner.delete(attachment, result.as_ref()).await {
                    had_joined |= result.is_some();
                    outcome = Err(context(format!("cannot leave the network {}", attachment.network))(error));
                }
            }
        }
        blocking::run(move || {
            // Plug-ins find some of their rules by the addresses in the namespace, so that stays for a few attempts.
            if outcome.is_ok() || count_failure(&directory)? >= DETACH_ATTEMPTS {
                let _ = umount2(&directory.join(NAMESPACE), MntFlags::MNT_DETACH);
                // A configuration that could not be added may never be deletable either.
                if !had_joined {
                    mesos_os::paths::remove(&directory)?;
                }
            }
            outcome
        })
        .await
    }

    /// Detaches the containers that `is_live` rejects. Does nothing while another sweep runs.
    pub(crate) async fn sweep(&self, is_live: impl Fn(&ContainerId) -> bool) {
        let Ok(_sweeping) = self.sweeping.try_lock() else { return };
        let entries = fs::read_dir(self.work_dir.join(DIRECTORY)).into_iter().flatten().flatten();
        let ids = entries.filter_map(|entry| ContainerId::new(entry.file_name().to_str()?).ok());
        let detach = |id: ContainerId| async move {
            if let Err(error) = self.detach(&id).await {
                tracing::warn!(container = %id, %error, "cannot detach a container from its networks");
            }
        };
        join_all(ids.filter(|id| !is_live(id)).map(detach)).await;
        self.has_swept.store(true, Ordering::Relaxed);
    }

    pub(crate) fn has_swept(&self) -> bool {
        self.has_swept.load(Ordering::Relaxed)
    }

    fn runner<'a>(&self, container: &'a ContainerId, stored: &'a Stored, namespace: Option<PathBuf>) -> Runner<'a> {
        Runner { container, plugin_path: &stored.plugin_path, namespace, timeout: self.flags.network_cni_timeout }
    }
}

fn result_file(directory: &Path, attachment: &Attachment) -> PathBuf {
    directory.join(format!("{}.json", attachment.interface))
}

/// Creates the directory and the namespace.
fn create(directory: &Path) -> io::Result<()> {
    let path = private_dir(directory)?.join(NAMESPACE);
    File::create(&path).map_err(cannot("create", &path))?;
    let create = move || {
        unshare(CloneFlags::CLONE_NEWNET)?;
        sys::enable_loopback()?;
        // As under Docker, every user may bind low ports here. An agent in a container may have a read-only /proc/sys.
        let _ = fs::write("/proc/sys/net/ipv4/ip_unprivileged_port_start", "0");
        Ok(mount(Some("/proc/thread-self/ns/net"), &path, None::<&str>, MsFlags::MS_BIND, None::<&str>)?)
    };
    // The thread ends in the namespace.
    let created: io::Result<()> = std::thread::Builder::new().spawn(create)?.join().unwrap_or_else(|_| refuse("a panic"));
    created.map_err(context("cannot create a network namespace"))
}

/// An address may outlast a power loss, so the record of it must too.
fn store(directory: &Path, json: &[u8]) -> io::Result<()> {
    let path = directory.join(ATTACHMENTS);
    let write = || {
        let mut file = File::create(&path)?;
        file.write_all(json)?;
        file.sync_all()?;
        directory.ancestors().take(2).try_for_each(|directory| File::open(directory)?.sync_all())
    };
    write().map_err(cannot("write", &path))
}

/// Returns `None` for a missing or incomplete file, after which no plug-in has run.
fn read(directory: &Path) -> io::Result<Option<Stored>> {
    let path = directory.join(ATTACHMENTS);
    let json = match fs::read(&path) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
        json => json.map_err(cannot("read", &path))?,
    };
    let Ok(value) = serde_json::from_slice::<Value>(&json) else { return Ok(None) };
    if value["version"].as_u64() > Some(VERSION.into()) {
        return refuse(format!("{} has version {}, which needs a newer agent", path.display(), value["version"]));
    }
    serde_json::from_value(value).map(Some).map_err(context(format!("cannot read {}", path.display())))
}

fn count_failure(directory: &Path) -> io::Result<u64> {
    let file = File::options().create(true).append(true).open(directory.join("failures"))?;
    let count = DETACH_ATTEMPTS.min(file.metadata()?.len() + 1);
    file.set_len(count).map(|()| count)
}

/// The addresses in a plug-in's result, which must include those that were asked for.
fn addresses(wanted: &NetworkInfo, result: &Value) -> io::Result<Vec<IpAddress>> {
    let current = result["ips"].as_array().into_iter().flatten().map(|ip| &ip["address"]);
    // Before version 0.3.0.
    let old = [&result["ip4"]["ip"], &result["ip6"]["ip"]];
    let parse = |cidr: &Value| cidr.as_str()?.split('/').next()?.parse::<IpAddr>().ok();
    let assigned: Vec<_> = current.chain(old).filter_map(parse).collect();
    for ip in wanted.ip_addresses.iter().filter_map(|address| address.ip.as_ref()) {
        if !ip.parse().is_ok_and(|ip| assigned.contains(&ip)) {
            return refuse(format!("its plug-ins did not assign the address {ip}"));
        }
    }
    let address = |ip: &IpAddr| IpAddress {
        protocol: if ip.is_ipv6() { IpProtocol::V6 } else { IpProtocol::V4 },
        ip: Some(ip.to_string()),
    };
    Ok(assigned.iter().map(address).collect())
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn reads_stored_attachments() {
        let (directory, fixture) = (tempfile::tempdir().unwrap(), include_str!("../fixtures/network-v1.json"));
        let stored = |text: &str| {
            fs::write(directory.path().join(ATTACHMENTS), text).unwrap();
            read(directory.path())
        };
        assert_eq!(stored(fixture).unwrap().unwrap().attachments[0].interface, "eth0");
        assert!(stored(&fixture[..40]).unwrap().is_none());
        assert!(stored(&fixture.replace("\"version\":1", "\"version\":2")).is_err());
    }

    #[test]
    fn reads_results_of_all_versions() {
        let ips = |wanted: &NetworkInfo, result: Value| -> io::Result<Vec<String>> {
            Ok(addresses(wanted, &result)?.into_iter().filter_map(|address| address.ip).collect())
        };
        let any = NetworkInfo::default();
        let both = json!({ "ips": [{ "address": "10.0.0.2/24" }, { "address": "fd00::2/64" }, { "address": 7 }] });
        assert_eq!(ips(&any, both.clone()).unwrap(), ["10.0.0.2", "fd00::2"]);
        assert_eq!(ips(&any, json!({ "ip4": { "ip": "10.0.0.3/24" } })).unwrap(), ["10.0.0.3"]);
        let fixed = IpAddress { protocol: IpProtocol::V4, ip: Some("10.0.0.9".into()) };
        assert!(ips(&NetworkInfo { ip_addresses: vec![fixed], ..any }, both).is_err());
    }
}
