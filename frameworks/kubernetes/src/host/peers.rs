//! The addresses and pod subnets of all Nodes.

use std::{collections::BTreeMap, net::Ipv4Addr};

use ipnet::Ipv4Net;
use libprocess::collections::Collect;
use serde_json::Value;

use super::ARCH_LABEL;
use crate::{client::text, subnets, watch::Change};

#[derive(PartialEq)]
struct Peer {
    ip: Option<Ipv4Addr>,
    subnet: Option<Ipv4Net>,
    arch: String,
    is_ready: bool,
    created: String,
}

impl Peer {
    fn parse(node: &Value) -> Peer {
        let metadata = &node["metadata"];
        let find = |list: &str, kind: &str| node["status"][list].as_array()?.iter().find(|entry| entry["type"] == kind);
        Peer {
            ip: find("addresses", "InternalIP").and_then(|entry| text(&entry["address"]).parse().ok()),
            subnet: text(&metadata["annotations"][subnets::ANNOTATION]).parse().ok(),
            arch: text(&metadata["labels"][ARCH_LABEL]).to_owned(),
            is_ready: find("conditions", "Ready").is_some_and(|condition| condition["status"] == "True"),
            created: text(&metadata["creationTimestamp"]).to_owned(),
        }
    }
}

/// The cluster as one host sees it.
pub(super) struct View {
    pub(super) name: String,
    pub(super) subnet: Option<Ipv4Net>,
    /// The host of each other subnet.
    pub(super) routes: BTreeMap<Ipv4Net, Ipv4Addr>,
    /// The host's Nodes that lack the label of its architecture.
    pub(super) unlabelled: Vec<String>,
}

#[derive(Default)]
pub(super) struct Peers {
    by_name: BTreeMap<String, Peer>,
    has_listed: bool,
    pub(super) has_changed: bool,
}

impl Peers {
    pub(super) fn apply(&mut self, change: Change) {
        match change {
            Change::Put(name, node) => {
                let peer = Peer::parse(&node);
                // Most changes are heartbeats.
                if self.by_name.get(&name) == Some(&peer) {
                    return;
                }
                self.by_name.insert(name, peer);
            }
            Change::Gone(name) => _ = self.by_name.remove(&name),
            Change::Listed(names) => {
                self.by_name.retain(|name, _| names.contains(name));
                self.has_listed = true;
            }
            Change::Watching | Change::Failed(_) => return,
        }
        self.has_changed = true;
    }

    pub(super) fn seen_from(&self, ip: Ipv4Addr, arch: &str) -> Option<View> {
        if !self.has_listed {
            return None;
        }
        let own = self.by_name.iter().filter(|(_, peer)| peer.ip == Some(ip));
        // The Node of a lost host keeps its address for a while, and this host may have taken that over.
        let (name, current) = own.clone().max_by_key(|(_, peer)| (peer.is_ready, &peer.created))?;
        let others = self.by_name.values().filter(|peer| peer.ip != Some(ip) && peer.subnet != current.subnet);
        Some(View {
            name: name.clone(),
            subnet: current.subnet,
            routes: others.filter_map(|peer| peer.subnet.zip(peer.ip)).collect_map(),
            unlabelled: own.filter(|(_, peer)| peer.arch != arch).map(|(name, _)| name.clone()).collect(),
        })
    }
}
