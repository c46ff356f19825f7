//! Relays the fetcher's requests for uploaded files to the leading master.

use std::time::Duration;

use libprocess::prelude::*;
use mesos_protocol::internal::uploads::{ACTOR, Content, Download, DownloadError, URI_PREFIX};

use super::Agent;
use crate::state::Phase;

/// Shorter than the fetcher's timeout, so that the fetcher learns the cause.
const TIMEOUT: Duration = secs(10);

impl Agent {
    /// The fetcher limits the number of requests in progress.
    pub(super) fn relay_download(&self, Download { file, offset, reply }: Download, ctx: &mut Context<Self>) {
        if offset > 0 {
            self.on_download_progress(&file.content, ctx);
        }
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

    /// A large file can take longer than the registration timeout, and each new attempt would start from its beginning.
    fn on_download_progress(&self, content: &Content, ctx: &mut Context<Self>) {
        let uri = format!("{URI_PREFIX}{content}");
        for executor in self.state.frameworks.values().flat_map(|framework| framework.executors.values()) {
            let mut uris = executor.info.command.iter().flat_map(|command| &command.uris);
            if executor.phase() == Phase::Registering
                && uris.any(|own| own.value == uri)
                && !self.launches.waiting.contains(&executor.container_id)
            {
                self.postpone_registration(&executor.container_id, ctx);
            }
        }
    }
}
