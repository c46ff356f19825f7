//! The jobs of an established link: its writer and lane readers.

use std::{
    future::poll_fn,
    sync::{Arc, atomic::Ordering},
    task::Poll,
    time::Duration,
};

use libprocess_wire::{Address, with_scope};

use super::{
    carrier::{Broken, Lane, Link},
    credit::MESSAGE_COST,
    frame::{BYE_HEARD, Control, Decoder, Frame},
    inbox::Unexpected,
    network::Network,
    peer::{Loss, Peer},
    process_watch::watch_over,
    read_backoff::ReadBackoff,
};
use crate::{
    node::NodeCore,
    runtime::{
        engine::{Job, Worker},
        role::Role,
    },
};

/// Maximum size of one read from a lane.
pub(super) const READ: usize = 64 << 10;

/// Number of reads after which a reader yields to the thread's sockets.
const READS: u32 = 8;

/// A link with the jobs that serve it.
pub(crate) struct Session {
    pub(crate) link: Arc<dyn Link>,
    pub(crate) number: u64,
    /// On the node's clock.
    pub(crate) since: Duration,
    /// This side dialled.
    pub(crate) dialled: bool,
    /// See [`super::interval::AnnouncedLinks::count`].
    pub(crate) counted: Option<Arc<()>>,
    jobs: Vec<Arc<Job>>,
}

impl Session {
    pub(crate) fn start(
        network: &Arc<Network>,
        peer: &Arc<Peer>,
        worker: &Arc<Worker>,
        link: Arc<dyn Link>,
        decoder: Decoder,
        (number, since): (u64, Duration),
        dialled: bool,
    ) -> Session {
        let at = At { peer: peer.clone(), link: link.clone(), number };
        let jobs = vec![
            Job::start(worker, write(at.clone())),
            Job::start(worker, read_control(at.clone(), decoder)),
            Job::start(worker, read_bulk(at)),
            Job::start(worker, watch_over(network.clone(), peer.clone(), link.clone(), number)),
        ];
        Session { link, number, since, dialled, counted: None, jobs }
    }

    /// Closes the link, and cancels its jobs.
    pub(crate) fn end(self, why: &str) {
        self.link.close(why);
        self.jobs.iter().for_each(|job| job.cancel());
    }
}

impl Drop for Session {
    fn drop(&mut self) {
        self.jobs.iter().for_each(|job| job.cancel());
    }
}

/// The link that a job serves.
#[derive(Clone)]
struct At {
    peer: Arc<Peer>,
    link: Arc<dyn Link>,
    number: u64,
}

impl At {
    fn broke(&self, broken: &Broken) {
        match self.peer.core() {
            Some(core) if broken.why == BYE_HEARD && self.peer.is_current(self.number) => {
                self.peer.lost(&core, Loss::Parted)
            }
            _ => self.peer.broke(self.number, broken),
        }
    }

    /// Closes the link after a protocol violation.
    fn refuse(&self, why: &str) {
        if let Some(core) = self.peer.core() {
            core.refusals.note(self.peer.address, why);
        }
        self.link.close(why);
        self.broke(&Broken::new(why));
        // Later frames cannot be interpreted either, so start a new association.
        if let Some(core) = self.peer.core() {
            self.peer.lost(&core, Loss::Renewed);
        }
    }
}

async fn write(at: At) {
    let broken = poll_fn(|cx| {
        at.peer.beat_with_traffic();
        let written = at.peer.outbox.poll_write(at.number, &*at.link, cx);
        if at.peer.is_stretched() {
            at.peer.outbox.release();
        }
        written
    })
    .await;
    at.broke(&broken);
}

/// Why a link is closed.
#[derive(Debug, thiserror::Error)]
enum ProtocolError {
    #[error("{0}")]
    Invalid(super::frame::FrameError),
    #[error(transparent)]
    Unexpected(#[from] Unexpected),
}

/// How many of a decoder's frames were processed.
enum Taken {
    All,
    /// The reader must yield before it processes the rest.
    Some,
}

/// Reads a lane until the link ends. `take` processes the frames, or returns a reason to close the link. A full receiver
/// delays reading by only a few turns.
async fn read(
    at: &At,
    lane: Lane,
    decoder: &mut Decoder,
    mut take: impl FnMut(&Arc<NodeCore>, &mut Decoder) -> Result<Taken, ProtocolError>,
) {
    // The decoder may already hold frames that followed the hello.
    let mut left = Taken::Some;
    poll_fn(|cx| {
        for _ in 0..READS {
            if matches!(left, Taken::All) {
                match at.link.poll_read(lane, cx, decoder.space(), READ) {
                    Poll::Pending => {
                        if at.peer.is_stretched() {
                            decoder.release();
                        }
                        return Poll::Pending;
                    }
                    Poll::Ready(Ok(())) => {}
                    Poll::Ready(Err(broken)) => {
                        at.broke(&broken);
                        return Poll::Ready(());
                    }
                }
            }
            let Some(core) = at.peer.core() else { return Poll::Ready(()) };
            at.peer.heard_now(&core);
            let scope = core.scope();
            match with_scope(&scope, || take(&core, decoder)) {
                Ok(taken) => left = taken,
                Err(why) => {
                    at.refuse(&why.to_string());
                    return Poll::Ready(());
                }
            }
            if matches!(left, Taken::Some) {
                break;
            }
        }
        cx.waker().wake_by_ref();
        Poll::Pending
    })
    .await;
}

async fn read_bulk(at: At) {
    let mut backoff = ReadBackoff::default();
    let take = |core: &Arc<NodeCore>, decoder: &mut Decoder| {
        let peer = &at.peer;
        let Some(mut reading) = peer.inbox.read(at.number) else { return Ok(Taken::All) };
        if backoff.waits(peer.inbox.lines()) {
            return Ok(Taken::Some);
        }
        let mut taken = Taken::All;
        while let Some(frame) = decoder.next().map_err(ProtocolError::Invalid)? {
            reading.on_frame(peer, core, frame)?;
            if backoff.is_wanted(peer.inbox.lines()) {
                taken = Taken::Some;
                break;
            }
        }
        reading.settle(peer, core)?;
        let acknowledge = peer.inbox.count(&mut reading);
        let due = reading.due();
        drop(reading);
        if acknowledge {
            peer.acknowledge();
        }
        due.into_iter().for_each(|end| peer.ended(end));
        Ok(taken)
    };
    read(&at, Lane::Bulk, &mut Decoder::default(), take).await;
}

async fn read_control(at: At, mut decoder: Decoder) {
    let take = |core: &Arc<NodeCore>, decoder: &mut Decoder| {
        let inbox = &at.peer.inbox;
        while let Some(frame) = decoder.next().map_err(ProtocolError::Invalid)? {
            let bytes = match &frame {
                Frame::Control(Control::Begin { number, .. }) => {
                    inbox.control_begins(at.number, *number)?;
                    continue;
                }
                Frame::Control(control) if !control.is_counted() => {
                    on_control(&at, core, frame)?;
                    continue;
                }
                Frame::Answer { result, .. } => result.map_or(0, <[u8]>::len),
                _ => 0,
            };
            if inbox.control_is_new(at.number, bytes + MESSAGE_COST)? {
                on_control(&at, core, frame)?;
            }
        }
        if inbox.controls_are_due() {
            at.peer.acknowledge();
        }
        Ok(Taken::All)
    };
    read(&at, Lane::Control, &mut decoder, take).await;
}

fn on_control(at: &At, core: &Arc<NodeCore>, frame: Frame<'_>) -> Result<(), Unexpected> {
    let peer = &at.peer;
    let control = match frame {
        Frame::Answer { question, incarnation, result } => {
            if incarnation == core.incarnation {
                answered(peer, core, question, result);
            }
            return Ok(());
        }
        Frame::Control(control) => control,
        Frame::Data { .. } | Frame::WithContext { .. } | Frame::Part { .. } => {
            return Err(Unexpected("message on the control lane"));
        }
    };
    match control {
        Control::Undeliverable { ask, cause } => answered(peer, core, ask, Err(cause)),
        Control::Renew if at.link.identity().is_task() => return Err(Unexpected("only a master renews a task certificate")),
        Control::Renew => {
            let run = at.link.identity().executor.clone();
            peer.on_renew(core, run.ok_or(Unexpected("only executors can request a certificate"))?);
        }
        Control::Renewed { proof } => {
            if let Some(network) = peer.network() {
                network.on_renewed(peer.address, proof);
            }
        }
        Control::GivenUp { question } => peer.on_given_up(core, question),
        Control::Watch { key, name, life: incarnation } => peer.on_watch(core, key, &name, incarnation),
        Control::Watching { key, life: incarnation } => peer.on_watching(key, incarnation),
        Control::Unwatch { key } => peer.on_unwatch(key),
        // The control lane can overtake the bulk lane, so hold exits until the earlier messages arrive.
        Control::Exited { after, .. } | Control::LinkEnded { after, .. } | Control::Bye { after } => {
            if peer.awaits(&control) {
                peer.inbox.end_after(peer, after, control)?;
            }
        }
        Control::Link { from, from_life: from_incarnation, .. } => {
            peer.on_link(Address::new(from, peer.address).with_incarnation(Some(from_incarnation)));
        }
        Control::Unlink { to, to_life: to_incarnation, from, from_life: from_incarnation } => {
            peer.on_unlink(&to, to_incarnation, &from, from_incarnation)
        }
        Control::Heartbeat { bulk, control, .. } | Control::Ack { bulk, control } => {
            peer.outbox.acknowledged((bulk, control), core.clock.now(), || at.link.stats().rtt);
            if peer.is_stretched() {
                peer.outbox.release();
                peer.beat_with_traffic();
            }
        }
        Control::Interval { millis } => peer.on_interval(core, Duration::from_millis(millis)),
        Control::IdentityChanged => {
            if let Some(network) = peer.network().filter(|_| peer.role() == Role::Master) {
                network.identity_changed.store(true, Ordering::Relaxed);
            }
        }
        Control::Credit { channel, bytes } => peer.outbox.credit(channel, bytes),
        Control::Returned { channel, bytes } => peer.inbox.returned(peer, core, channel, bytes),
        Control::Announce { channel, to: _, bytes } => {
            peer.inbox.announcement(peer, core, channel, bytes)?;
        }
        Control::Admit { channel } => peer.outbox.admitted(channel),
        Control::Connect { id, name, life: incarnation, protocol, version } => {
            peer.on_connect(core, id, &name, incarnation, (&protocol, version));
        }
        Control::Connected { id, result } => peer.on_connected(id, result),
        Control::Hello(_)
        | Control::Goodbye { .. }
        | Control::Begin { .. }
        | Control::Open { .. }
        | Control::Layout { .. }
        | Control::Forget { .. }
        | Control::Large { .. }
        | Control::LargeAnswer { .. } => {
            return Err(Unexpected("unexpected frame on the control lane"));
        }
    }
    Ok(())
}

pub(crate) fn answered(peer: &Peer, core: &NodeCore, question: u64, result: Result<&[u8], libprocess_wire::AskError>) {
    // An executor or an enrolled node may reply only to requests that were sent to it.
    if core.confines(peer.role()) || peer.is_restricted() {
        core.pending.complete_from(peer.address, question, result);
    } else {
        core.pending.complete(question, result);
    }
}
