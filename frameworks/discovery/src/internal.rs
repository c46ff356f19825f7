//! What only the other crates of this workspace may use. It can change in any release.

use std::{net::SocketAddr, sync::Arc};

use libprocess::{Exit, Node, wire::expose_methods};

use crate::lb::Config;
pub use crate::{
    dns::{server::Source, zone::Data},
    lb::preview::Previewer,
};

pub async fn serve(
    node: Node,
    address: SocketAddr,
    domain: &str,
    resolvers: &[SocketAddr],
    source: Arc<dyn Source>,
) -> Result<(), Exit> {
    crate::dns::serve(node, address, domain, resolvers, source).await
}

expose_methods! {
    pub trait ConfigInternal for Config {
        fn drop_default_marathon(&mut self) -> bool;
        fn needs_masters(&self) -> bool;
        fn set_masters(&mut self, masters: &str);
    }
}
