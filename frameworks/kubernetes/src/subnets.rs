//! Gives each host a subnet for its pods. The bridge stores them, so they outlast a deleted Node and a restore of etcd.

use std::net::Ipv4Addr;

use ipnet::Ipv4Net;
use libprocess::collections::Collect;
use mesos_framework::prelude::*;

/// The annotation of a Node that has its subnet.
pub(crate) const ANNOTATION: &str = "mesos.apache.org/pod-subnet";
const PREFIX_LENGTH: u8 = 24;

pub(crate) fn parse_range(text: &str) -> Result<Ipv4Net, &'static str> {
    match text.parse::<Ipv4Net>() {
        Ok(range) if range == range.trunc() && (8..PREFIX_LENGTH).contains(&range.prefix_len()) => Ok(range),
        _ => Err("expected an IPv4 network from /8 to /23, such as 10.244.0.0/14"),
    }
}

pub(crate) struct Subnets {
    range: Option<Ipv4Net>,
    /// The first address of each, by the name of its Node.
    assigned: Table<Ipv4Addr>,
}

impl Subnets {
    pub(crate) fn load(range: Option<Ipv4Net>, stored: &Snapshot) -> Result<Subnets, LoadError> {
        Ok(Subnets { range, assigned: Table::load(stored, "subnet/")? })
    }

    pub(crate) fn get(&self, node: &str) -> Option<Ipv4Net> {
        let subnet = Ipv4Net::new(*self.assigned.get(node)?, PREFIX_LENGTH).ok()?;
        self.range?.contains(&subnet).then_some(subnet)
    }

    pub(crate) fn is_missing(&self, node: &str) -> bool {
        self.range.is_some() && self.get(node).is_none()
    }

    /// The Nodes of one host share their subnet.
    pub(crate) fn assign<'a>(&mut self, node: &str, mut on_same_host: impl Iterator<Item = &'a String>, step: &mut Step) {
        let Some(subnet) = on_same_host.find_map(|other| self.get(other)).or_else(|| self.first_free()) else {
            return tracing::warn!("the Node {node} takes no pods, because --pod_cidr has no free /24; use a larger range");
        };
        if let Err(error) = self.assigned.insert(node, subnet.network(), step) {
            tracing::warn!("cannot store the subnet of the Node {node}: {error}");
        }
    }

    pub(crate) fn release(&mut self, node: &str, step: &mut Step) {
        self.assigned.remove(node, step);
    }

    fn first_free(&self) -> Option<Ipv4Net> {
        let used = self.assigned.rows().values().collect_set();
        self.range?.subnets(PREFIX_LENGTH).ok()?.find(|subnet| !used.contains(&subnet.network()))
    }
}
