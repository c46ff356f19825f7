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
use crate::{engine::Job, node::NodeCore};

/// How long until a line that waits is looked at again.
pub(super) const LOOK_AGAIN: Duration = Duration::from_millis(5);

/// Gives the peer credit for what was handled; true if it may come to a stand before the next message comes.
pub(super) fn give_credit(peer: &Arc<Peer>, core: &NodeCore, channel: &Arc<Channel>) -> bool {
    let receiver = &channel.receiver;
    // In the order in which messages go on, so that none is missed: what came, what waits in the line, and in the mailbox.
    let mut account = receiver.account.lock();
    let line = receiver.behind.load(Ordering::Acquire) + receiver.backlog.load(Ordering::Acquire);
    let at_door = channel.at_door(core, |port| port.ok().map(|port| (port.inlet.waiting(), port.inlet.handled())));
    // What others sent waits there, too, if this channel has no port.
    let (mailbox, handled) = at_door.or_else(|| Some(core.registry.get(&receiver.name)?.progress())).unwrap_or_default();
    let credit = account.settle(Waits { line, mailbox, handled });
    let wants_watch = account.wants_watch();
    drop(account);
    if let Some((channel, bytes)) = credit {
        peer.give_credit(channel, bytes);
    }
    wants_watch
}

/// Gives the peer credit for what was handled, and goes on with that for as long as it may come to a stand.
pub(super) fn look_after(peer: &Arc<Peer>, core: &NodeCore, channel: &Arc<Channel>) {
    if give_credit(peer, core, channel)
        && !channel.receiver.watched.swap(true, Ordering::AcqRel)
        && let Some(worker) = peer.worker()
    {
        peer.inbox.watches(channel, true);
        Job::start(&worker, watch(peer.clone(), channel.clone()));
    }
}

/// Likewise for channels that are closed, which bring no more messages by which to look again.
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

/// Looks on while a receiver handles what came, for as long as its sender may stand still.
async fn watch(peer: Arc<Peer>, channel: Arc<Channel>) {
    let receiver = &channel.receiver;
    loop {
        let Some(core) = peer.core() else { return };
        let inlet = channel.at_door(&core, |port| port.ok().map(|port| port.inlet.clone()));
        match inlet.filter(|inlet| inlet.waiting() > 0) {
            Some(inlet) => {
                drop(core);
                let half_done = inlet.handled() + inlet.waiting().div_ceil(2) as u64;
                poll_fn(|cx| inlet.poll_handled(half_done, cx)).await;
            }
            // What came waits in the line, or was handled since.
            None => core.sleep(LOOK_AGAIN).await,
        }
        let Some(core) = peer.core() else { return };
        if !give_credit(&peer, &core, &channel) {
            receiver.watched.store(false, Ordering::Release);
            // More may have come just now.
            let again = receiver.account.lock().wants_watch();
            if !again || receiver.watched.swap(true, Ordering::AcqRel) {
                return peer.inbox.watches(&channel, false);
            }
        }
    }
}
