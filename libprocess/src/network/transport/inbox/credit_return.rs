//! Returns credit to the peer as messages are handled.

use std::{
    future::poll_fn,
    sync::{Arc, atomic::Ordering},
    time::Duration,
};

use super::{
    super::{credit::Waits, peer::Peer},
    channel::Channel,
};
use crate::{node::NodeCore, runtime::engine::Job};

/// Polling interval for a backlog.
pub(super) const LOOK_AGAIN: Duration = Duration::from_millis(5);

/// Grants the peer credit for handled messages. Returns true if the sender may stall before its next message arrives.
pub(super) fn give_credit(peer: &Arc<Peer>, core: &NodeCore, channel: &Arc<Channel>) -> bool {
    let receiver = &channel.receiver;
    // Read the counts in the order in which messages move, so that none is missed: received, backlog, mailbox.
    let mut account = receiver.account.lock();
    let line = receiver.behind.load(Ordering::Acquire) + receiver.backlog.load(Ordering::Acquire);
    let with_port = channel.with_port(core, |port| port.ok().map(|port| (port.inlet.waiting(), port.inlet.handled())));
    // Even if this channel has no port, the mailbox may hold other senders' messages.
    let (mailbox, handled) = with_port.or_else(|| Some(core.registry.get(&receiver.name)?.progress())).unwrap_or_default();
    let credit = account.settle(Waits { line, mailbox, handled });
    let wants_watch = account.wants_watch();
    drop(account);
    if let Some((channel, bytes)) = credit {
        peer.give_credit(channel, bytes);
    }
    wants_watch
}

/// Grants credit, and starts a job that keeps doing so while the sender may stall.
pub(super) fn look_after(peer: &Arc<Peer>, core: &NodeCore, channel: &Arc<Channel>) {
    if give_credit(peer, core, channel)
        && !channel.receiver.watched.swap(true, Ordering::AcqRel)
        && let Some(worker) = peer.worker()
    {
        peer.inbox.watches(channel, true);
        Job::start(&worker, watch(peer.clone(), channel.clone()));
    }
}

/// Like `look_after` for closed channels, where no further message will trigger a check.
pub(super) fn look_after_closed<'a>(
    peer: &Arc<Peer>,
    core: &NodeCore,
    channels: impl IntoIterator<Item = &'a Arc<Channel>>,
) {
    for channel in channels {
        let (held, _) = channel.receiver.account.lock().level();
        if held > 0 {
            look_after(peer, core, channel);
        }
    }
}

/// Tracks a receiver's progress and grants credit, while its sender may be stalled.
async fn watch(peer: Arc<Peer>, channel: Arc<Channel>) {
    let receiver = &channel.receiver;
    loop {
        let Some(core) = peer.core() else { return };
        let inlet = channel.with_port(&core, |port| port.ok().map(|port| port.inlet.clone()));
        match inlet.filter(|inlet| inlet.waiting() > 0) {
            Some(inlet) => {
                drop(core);
                let half_done = inlet.handled() + inlet.waiting().div_ceil(2) as u64;
                poll_fn(|cx| inlet.poll_handled(half_done, cx)).await;
            }
            // The messages are in the backlog, or were handled meanwhile.
            None => core.sleep(LOOK_AGAIN).await,
        }
        let Some(core) = peer.core() else { return };
        if !give_credit(&peer, &core, &channel) {
            receiver.watched.store(false, Ordering::Release);
            // Recheck, since more messages may have arrived concurrently.
            let again = receiver.account.lock().wants_watch();
            if !again || receiver.watched.swap(true, Ordering::AcqRel) {
                return peer.inbox.watches(&channel, false);
            }
        }
    }
}
