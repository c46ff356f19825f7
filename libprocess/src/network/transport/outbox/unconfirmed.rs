//! Messages that were unacknowledged when the association ended, and may or may not have arrived.
//!
//! They are recovered from the retransmit buffer, so sending needs no extra bookkeeping.

use std::{fmt, net::SocketAddr};

use libprocess_wire::Name;

use super::{
    super::{
        frame::{self, Control, Frame},
        retransmit::RetransmitBuffer,
    },
    enqueue::{Channel, Out},
};
use crate::{node::dead_letters::DeadLetters, runtime::actor::Exit};

/// The unacknowledged messages of one channel.
struct Lost {
    /// Counter of the sending actor.
    from: u64,
    to: Name,
    protocol: &'static str,
    /// Bytes of each message.
    sizes: Vec<usize>,
}

/// The unacknowledged messages of an ended association.
pub(crate) struct Unconfirmed(Vec<Lost>);

impl Unconfirmed {
    pub(super) fn find(kept: &RetransmitBuffer, out: &Out) -> Unconfirmed {
        let cut = out.cut_up.iter().map(|(_, message)| *message);
        let mut messages: Vec<(u32, usize)> = whole(kept, &out.bulk).chain(cut).chain(out.streams.waiting()).collect();
        messages.sort_by_key(|(channel, _)| *channel);
        let lost = messages.chunk_by(|a, b| a.0 == b.0).filter_map(|of_channel| {
            let Channel { key, .. } = out.numbered(of_channel[0].0)?;
            let sizes = of_channel.iter().map(|(_, bytes)| *bytes).collect();
            Some(Lost { from: key.from, to: key.to.clone(), protocol: key.protocol, sizes })
        });
        Unconfirmed(lost.collect())
    }

    /// Records each message as a dead letter, and returns their number.
    pub(crate) fn note(self, dead_letters: &DeadLetters, node: SocketAddr, why: &Exit) -> u64 {
        for Lost { from, to, protocol, sizes } in &self.0 {
            let to = Name::from(format!("{to}@{node}"));
            for bytes in sizes {
                dead_letters.note(&to, *from, why.clone(), &describe_unsent(protocol, *bytes));
            }
        }
        self.0.iter().map(|lost| lost.sizes.len() as u64).sum()
    }
}

/// The text of a dead letter for an encoded message.
pub(crate) fn describe_unsent(protocol: &'static str, bytes: usize) -> impl fmt::Debug {
    fmt::from_fn(move |f| write!(f, "{protocol} ({bytes} bytes to another node)"))
}

/// Channel and bytes of each message that is one frame and not acknowledged.
fn whole<'a>(kept: &'a RetransmitBuffer, filling: &'a [u8]) -> impl Iterator<Item = (u32, usize)> {
    let frames = kept.segments().chain([filling]).flat_map(frame::written);
    let counted = frames.filter(|frame| {
        !matches!(frame, Frame::Control(Control::Open { .. } | Control::Layout { .. } | Control::Forget { .. }))
    });
    counted.skip(kept.acknowledged_to().saturating_sub(kept.first()) as usize).filter_map(|frame| match frame {
        Frame::Data { channel, body, .. } | Frame::WithContext { channel, rest: body, .. } => Some((channel, body.len())),
        _ => None,
    })
}
