//! Compares the members' states at one log index. A difference only raises an alarm.
//!
//! The index is that of a membership entry that changes nothing, which members of every release can store.

use std::{convert::Infallible, future::pending, time::Duration};

use futures_util::future::{join, join_all};
use libprocess::time::{mins, secs};

use super::Group;
use crate::{
    Member,
    protocol::{Digest, GetDigest},
    runtime::{sleep, timeout},
};

const INTERVAL: Duration = mins(10);
const DIGEST_TIMEOUT: Duration = secs(30);

impl Group {
    pub(super) async fn compare_states(&self) -> Infallible {
        if !self.shared.config.compares_states {
            return pending().await;
        }
        loop {
            let status = self.shared.status.until(|status| status.leading && status.members.len() > 1).await;
            // The jitter keeps the groups of one node from pausing together.
            let pause = INTERVAL - self.store.node.random().duration(INTERVAL / 10);
            if timeout(pause, self.deposed(status.term)).await.is_none() {
                self.compare(&self.shared.status.get().members).await;
            }
            // The next leader finds a lasting difference again.
            if self.shared.status.leading_term().is_none() {
                self.network.set_alarm(None);
            }
        }
    }

    async fn compare(&self, members: &[Member]) {
        let ports = join_all(members.iter().map(|member| self.network.digest_port(&member.address))).await;
        let mut requests = Vec::new();
        for (member, port) in members.iter().zip(ports) {
            requests.push(async move { Some((member, port?.ask(GetDigest, DIGEST_TIMEOUT).await.ok()?)) });
        }
        let mark_index = async {
            // The requests must arrive first. A member that misses the entry is left out of this round.
            sleep(self.shared.config.heartbeat()).await;
            timeout(DIGEST_TIMEOUT, self.repeat_membership()).await
        };
        let (replies, _) = join(join_all(requests), mark_index).await;
        let digests: Vec<(&Member, Digest)> = replies.into_iter().flatten().collect();
        let Some((_, own)) = digests.iter().find(|(member, _)| member.id == self.id) else { return };
        let comparable = || digests.iter().filter(|(_, digest)| digest.version == own.version && digest.index == own.index);
        if comparable().all(|(_, digest)| digest.checksum == own.checksum) {
            return self.network.set_alarm(None);
        }
        let listed =
            Vec::from_iter(comparable().map(|(member, digest)| format!("{} has {:08x}", member.address, digest.checksum)));
        self.network.set_alarm(Some(format!(
            "the states have different checksums at index {} ({}); stop the member that differs, move its directory away, \
             and start it again",
            own.index,
            listed.join(", ")
        )));
    }
}
