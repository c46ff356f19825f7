//! `network/cni`: puts a container in the namespace that `network.rs` has made for it or for its top-level ancestor.

use std::{io, path::Path};

use super::{Isolator, NewContainer};
use crate::{
    mounts::{Mount, NETWORK_FILES, Source},
    network,
    plan::{Kind, Namespace, Plan},
};

pub(super) struct Network;

impl Isolator for Network {
    fn prepare(&self, new: &NewContainer, plan: &mut Plan) -> io::Result<()> {
        let layout = &mut plan.layout;
        if let Some(parent) = new.parent {
            layout.networks.clone_from(&parent.networks);
        }
        // A session joins all namespaces of its parent.
        if layout.networks.is_empty() || layout.kind == Kind::Session {
            return Ok(());
        }
        let directory = network::directory(new.work_dir, new.id);
        layout.namespaces.mount = Namespace::Own;
        layout.namespaces.net = if new.parent.is_some() { Namespace::Parent } else { Namespace::Own };
        if new.parent.is_none() || new.info.hostname.is_some() {
            layout.namespaces.uts = Namespace::Own;
            plan.hostname = Some(network::hostname(new.id, new.info).to_owned());
        } else {
            layout.namespaces.uts = Namespace::Parent;
        }
        plan.network = new.parent.is_none().then(|| directory.join(network::NAMESPACE));
        for target in NETWORK_FILES.iter().map(Path::new).filter(|file| plan.rootfs.is_some() || file.exists()) {
            let source = Source::Host(directory.join(target.file_name().unwrap_or_default()));
            plan.mounts.push(Mount { source, target: target.into(), read_only: true });
        }
        let mut addresses = layout.networks.iter().flat_map(|network| &network.ip_addresses);
        if let Some(ip) = addresses.find_map(|address| address.ip.clone()) {
            layout.environment.insert("MESOS_CONTAINER_IP".into(), ip);
        }
        Ok(())
    }
}
