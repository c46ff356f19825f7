//! A framework's section of the cluster's web UI.

use libprocess::{
    Node, Role,
    ui::{Asset, Ui},
};

/// Serves a page at `/` that runs the module `main`. It can import libprocess' modules and the cluster's `navigation.js`.
pub fn serve(node: &Node, main: &'static str, assets: &[Asset]) {
    let shared = [mesos_protocol::ui::NAVIGATION, mesos_protocol::ui::FAILOVER, mesos_protocol::ui::TASK_NODES];
    Ui::new(main, assets.iter().copied().chain(shared)).peers(masters).serve(node);
}

/// The masters that this node is connected to. Without peer authentication, every peer has the role `Anyone`.
fn masters(node: &Node) -> Vec<String> {
    let peers = node.connections().into_iter().filter(|peer| peer.linked);
    let masters = peers.filter(|peer| peer.role == Role::Master || (peer.role == Role::Anyone && peer.dialled));
    masters.map(|master| master.peer.to_string()).collect()
}
