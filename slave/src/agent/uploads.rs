//! Relays the fetcher's requests for uploaded files to the leading master.

use std::time::Duration;

use libprocess::prelude::*;
use mesos_protocol::uploads::{ACTOR, Download, DownloadError};

use super::Agent;

/// Shorter than the fetcher's timeout, so that the fetcher learns the cause.
const TIMEOUT: Duration = secs(10);

impl Agent {
    /// The fetcher limits the number of requests in progress.
    pub(super) fn relay_download(&self, Download { file, offset, reply }: Download, ctx: &mut Context<Self>) {
        let node = ctx.node();
        let Some(leader) = self.leader else {
            return reply.send(Err(DownloadError::Unavailable("the agent knows no leading master".to_owned())));
        };
        let store: Pid<Download> = node.pid(&Address::new(ACTOR, leader));
        node.spawn_future(async move {
            reply.send(match store.ask(|reply| Download { file, offset, reply }, TIMEOUT).await {
                Ok(outcome) => outcome,
                Err(error) => Err(DownloadError::Unavailable(format!("the master {leader} did not send it: {error}"))),
            });
        });
    }
}
