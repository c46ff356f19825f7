//! Finds a framework's leading scheduler through the masters.

use std::{net::SocketAddr, sync::Arc};

use libprocess::{Exit, Node, http::Request};
use mesos_detector::Detector;
use parking_lot::Mutex;
use serde_json::Value;

use crate::{
    items, text,
    upstream::{Body, Kind, over_quic},
};

/// It lists only the frameworks that may act for all roles, so a member cannot pose as one.
const ROUTE: &str = "/master/trusted-frameworks";

#[derive(Clone, Debug)]
pub(crate) struct Located {
    masters: Detector,
    kind: Kind,
    /// It is kept while the masters are down.
    address: Arc<Mutex<Option<SocketAddr>>>,
}

impl Located {
    pub(crate) fn new(masters: Detector, kind: Kind) -> Located {
        Located { masters, kind, address: Arc::default() }
    }

    /// Sends a request to the scheduler. The masters are asked only if it does not answer where it was last.
    pub(crate) async fn open(&self, node: &Node, request: Request) -> Result<Body, Exit> {
        let known = *self.address.lock();
        let Some(known) = known else { return over_quic(node, self.search(node).await?, request).await };
        let failure = match over_quic(node, known, request.clone()).await {
            Ok(body) => return Ok(body),
            Err(failure) => failure,
        };
        match self.search(node).await {
            Ok(found) if found != known => over_quic(node, found, request).await,
            _ => Err(failure),
        }
    }

    async fn search(&self, node: &Node) -> Result<SocketAddr, Exit> {
        let mut body = over_quic(node, self.masters.find(node).await?, Request::get(ROUTE)).await?;
        let listed: Value = serde_json::from_slice(&body.next().await?.unwrap_or_default())?;
        let name = self.kind.name();
        let found = items(&listed["frameworks"]).iter().find(|framework| framework["name"] == name);
        let Some(address) = found.and_then(|framework| text(&framework["address"]).parse().ok()) else {
            return Err(Exit::failed(format!("no framework named {name} is subscribed; start it, or change --frameworks")));
        };
        *self.address.lock() = Some(address);
        Ok(address)
    }
}
