//! Operator requests that take long and must not be repeated.

use std::{net::SocketAddr, time::Duration};

use libprocess::{
    http::{Request, Response},
    time::secs,
};

use super::{FAILOVER_TIMEOUT, Remote};
use crate::failure::Failure;

/// Longer than the 30 s after which the leader gives up on a request.
const OPERATION_TIMEOUT: Duration = secs(35);

impl Remote {
    /// Waits for an election to finish.
    pub async fn require_leader(&self) -> Result<SocketAddr, Failure> {
        match self.find_leader(FAILOVER_TIMEOUT).await {
            Ok(leader) => self.check_is_master(leader).map(|()| leader),
            Err(error) => Err(self.explain_no_leader(&error).await),
        }
    }

    /// Sends a request to the leader once. The response may be a stream.
    pub async fn operate(&self, request: Request) -> Result<Response, Failure> {
        let (leader, path) = (self.require_leader().await?, request.path.clone());
        self.checked(leader, &path, self.node.fetch_stream(leader, request, OPERATION_TIMEOUT).await)
    }
}
