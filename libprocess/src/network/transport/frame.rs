//! Frame encoding and decoding, without I/O.
//!
//! ```text
//!   frame    length u32 | kind u8 | rest                      little-endian; length counts kind and rest
//!   data     kind 0 | channel u32 | number u64 | ask u64 | message
//!   answer   kind 1 | request u64 | incarnation of the asking node u64 | outcome u8 | answer, if the outcome is 0
//!   control  kind 2 | a `Control` in the codec of messages
//!   part     kind 3 | number u32 | bytes                      a fragment of a message or reply
//!   context  kind 4 | as data, with the message context before the message; from version 2 on
//! ```
//!
//! Both sides use ALPN `libprocess/1` and negotiate a version with [`Hello`]. A channel stands for one sender, receiver and
//! protocol. It is opened once and then referred to by number, so a message header takes 25 bytes, including its sequence
//! number.
//!
//! Both sides count frames per lane: messages, parts and their headers on the bulk lane, and all but link-local frames and
//! acknowledgements on the control lane. A new link resends unacknowledged frames and states the first one's number, so the
//! receiver can drop duplicates.
//!
//! Invariants: every length is checked before allocation, and no input makes the decoder panic.

use std::{fmt, net::SocketAddr};

use libprocess_wire::{AskError, Incarnation, NodeIncarnation, codec};
use serde::{Deserialize, Serialize};

use crate::runtime::actor::{Exit, message_context::CONTEXT_MAX};

/// The oldest and newest frame versions that this node supports.
///
/// 2: messages may carry a deadline and the trace they belong to. 3: callers can cancel requests, and executors renew their
/// certificates. 4: senders return unused credit. 5: masters choose their agents' heartbeat interval. 6: senders declare the
/// layouts of their messages. 7: receivers acknowledge large messages and fragments at once.
pub(crate) const VERSIONS: (u16, u16) = (1, 7);

/// The first version in which a sender can keep few bytes of large messages in flight.
pub(crate) const PACES: u16 = 7;

/// The first version with message contexts.
pub(crate) const CARRIES: u16 = 2;

/// The first version with [`Control::GivenUp`] and executor certificate renewal.
pub(crate) const GIVES_UP: u16 = 3;

/// The first version with [`Control::Returned`].
pub(crate) const RETURNS: u16 = 4;

/// The first version with [`Control::Interval`] and [`Control::IdentityChanged`].
pub(crate) const INTERVALS: u16 = 5;

/// The first version with [`Control::Layout`].
pub(crate) const LAYOUTS: u16 = 6;

/// Messages and replies above this size are fragmented.
pub(crate) const WHOLE_MAX: usize = 128 << 10;

/// Maximum size of a fragment.
pub(crate) const PART_MAX: usize = 64 << 10;

/// Messages over 1 MiB need to be admitted: one at a time per receiver.
pub(crate) const OVERSIZED: usize = 1 << 20;

/// Maximum size of a control frame.
pub(crate) const CONTROL_MAX: usize = 64 << 10;

/// Maximum length of an actor or protocol name on the wire. No actor has a longer name; see [`crate::SpawnError::BadName`].
pub(crate) const NAME_MAX: usize = 255;

/// Maximum length of an exit reason's text on the wire.
pub(crate) const REASON_MAX: usize = 4096;

/// The close reason that confirms receipt of [`Control::Bye`] and everything before it.
pub(crate) const BYE_HEARD: &str = "the good-bye was heard";

const LENGTH: usize = 4;
const DATA: u8 = 0;
const ANSWER: u8 = 1;
const CONTROL: u8 = 2;
const PART: u8 = 3;
const HAS_CONTEXT: u8 = 4;
const DATA_HEADER: usize = 1 + 4 + 8 + 8;
const ANSWER_HEADER: usize = 1 + 8 + 8 + 1;
const PART_HEADER: usize = 1 + 4;

/// One frame, borrowed from a decoder's buffer.
#[derive(Debug, PartialEq)]
pub(crate) enum Frame<'a> {
    /// A message.
    Data { channel: u32, number: u64, ask: u64, body: &'a [u8] },
    /// A message preceded by its context.
    WithContext { channel: u32, number: u64, ask: u64, rest: &'a [u8] },
    /// The result of a request made by the receiving node.
    Answer { question: u64, incarnation: NodeIncarnation, result: Result<&'a [u8], AskError> },
    /// A fragment of a message or reply.
    Part { part: u32, body: &'a [u8] },
    /// Anything else.
    Control(Control),
}

/// Why a link was dialled.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(crate) enum Purpose {
    /// To carry messages.
    Carry,
    /// To check that the node's known incarnation is still running. The link closes after the reply.
    Check,
}

/// The first frame of each side.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(crate) struct Hello {
    /// Oldest and newest version that this side supports.
    pub(crate) versions: (u16, u16),
    /// Advertised address of the node: its id.
    pub(crate) node: SocketAddr,
    /// The node's incarnation.
    pub(crate) life: NodeIncarnation,
    /// The id that this side expects the peer to have.
    pub(crate) to: SocketAddr,
    /// The link id, chosen by the dialling side and echoed by the other.
    pub(crate) link: u64,
    /// The last link between the two that this side knows of; 0 if none.
    pub(crate) last: u64,
    /// This side's half of the association id. It picks a new one whenever it declares the peer lost.
    pub(crate) association: u64,
    /// The other side's half, if there is an association; else 0.
    pub(crate) known: u64,
    pub(crate) purpose: Purpose,
}

/// Why a handshake is rejected.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(crate) enum Goodbye {
    /// Both sides dialled, and the other link wins.
    OtherLink,
    /// No version in common.
    Version,
    /// The claimed address does not match the authenticated identity.
    Identity,
    /// This node has too many peers.
    Full,
    /// This node is shutting down.
    Ending,
    /// This node has ended the association that the peer tried to resume.
    Renewed,
    /// This node's id differs from the dialled address.
    Renamed,
}

/// A frame that is neither a message nor a reply.
#[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
pub(crate) enum Control {
    Hello(Hello),
    /// Rejects the handshake. Sent instead of a hello.
    Goodbye {
        why: Goodbye,
        /// The id of this side.
        node: SocketAddr,
    },
    /// First on each lane of each link: the next counted frame of the lane is the `number`th of the association, and
    /// (on the bulk lane) channels below `channels_from` are closed.
    Begin {
        number: u64,
        channels_from: u32,
    },
    /// Declares a channel, before its first message on each link. `credit` is the credit that the sender assumed when it
    /// opened its first channel to that receiver after closing all earlier ones.
    Open {
        channel: u32,
        from: String,
        from_counter: u64,
        to: String,
        life: Option<Incarnation>,
        protocol: String,
        version: u16,
        credit: i64,
    },
    /// Channels below this number are closed.
    Forget {
        below: u32,
    },
    /// A message with this request did not reach its receiver.
    Undeliverable {
        ask: u64,
        cause: AskError,
    },
    /// Requests an exit notice for an actor, or for one incarnation of it.
    Watch {
        key: u64,
        name: String,
        life: Option<Incarnation>,
    },
    /// Reports the incarnation that a watch is bound to.
    Watching {
        key: u64,
        life: Incarnation,
    },
    Unwatch {
        key: u64,
    },
    /// The watched incarnation ended, after it had sent all messages below `after`.
    Exited {
        key: u64,
        life: Option<Incarnation>,
        reason: Exit,
        after: u64,
    },
    /// `from`, of the sender's node, is linked to `to`, in the incarnation that the next watch finds.
    Link {
        to: String,
        to_life: Option<Incarnation>,
        from: String,
        from_life: Incarnation,
    },
    /// `from`, which was linked to `to`, has exited.
    LinkEnded {
        to: String,
        to_life: Option<Incarnation>,
        from: String,
        from_life: Incarnation,
        reason: Exit,
        after: u64,
    },
    /// Removes the link between `from` and `to`.
    Unlink {
        to: String,
        to_life: Option<Incarnation>,
        from: String,
        from_life: Incarnation,
    },
    /// A heartbeat, which also acknowledges messages below `bulk` and control frames below `control`.
    Heartbeat {
        number: u64,
        bulk: u64,
        control: u64,
    },
    /// Checks that an actor exists and accepts the protocol.
    Connect {
        id: u64,
        name: String,
        life: Option<Incarnation>,
        protocol: String,
        version: u16,
    },
    Connected {
        id: u64,
        result: Result<Incarnation, AskError>,
    },
    /// Acknowledges messages below `bulk` and control frames below `control`.
    Ack {
        bulk: u64,
        control: u64,
    },
    /// On the bulk lane: starts a fragmented message of `bytes` bytes, whose fragments have the id `part`.
    Large {
        part: u32,
        channel: u32,
        number: u64,
        ask: u64,
        bytes: u64,
        /// The encoded message context, or empty.
        msg_context: Vec<u8>,
    },
    /// On the bulk lane: starts a fragmented reply.
    LargeAnswer {
        part: u32,
        question: u64,
        life: NodeIncarnation,
        bytes: u64,
    },
    /// An oversized message is next on that channel to `to`, and waits to be admitted.
    Announce {
        channel: u32,
        to: String,
        bytes: u64,
    },
    /// Admits the channel's next oversized message.
    Admit {
        channel: u32,
    },
    /// Grants credit for the receiver whose credit channel (its first) is `channel`, open or closed. Ignored if the receiver
    /// has had a new credit channel since.
    Credit {
        channel: u32,
        bytes: u64,
    },
    /// This incarnation of the node ends, after it had sent all messages below `after`.
    Bye {
        after: u64,
    },
    /// Cancels a request. Since version 3.
    GivenUp {
        question: u64,
    },
    /// An executor requests renewal of the certificate that authenticated this link. Since version 3.
    Renew,
    /// The renewed certificate and its key.
    Renewed {
        proof: Vec<u8>,
    },
    /// Returns unused credit for the receiver whose credit channel is `channel`. Since version 4.
    Returned {
        channel: u32,
        bytes: u64,
    },
    /// From now on, the sender's heartbeats are at most this far apart. Since version 5.
    Interval {
        millis: u64,
    },
    /// A master's keys or revocations have changed. Sent to the peers that have announced an interval.
    IdentityChanged,
    /// On the bulk lane: the layout of the messages on later channels of this protocol and version, or `None` if their type
    /// cannot be traced. Since version 6.
    Layout {
        protocol: String,
        version: u16,
        text: Option<String>,
    },
}

impl Control {
    /// Whether the frame is sequenced on the control lane, acknowledged, and resent after a reconnect.
    pub(crate) fn is_counted(&self) -> bool {
        !matches!(
            self,
            Control::Hello(_)
                | Control::Goodbye { .. }
                | Control::Begin { .. }
                | Control::Heartbeat { .. }
                | Control::Ack { .. }
                | Control::Open { .. }
                | Control::Layout { .. }
                | Control::Forget { .. }
                | Control::Large { .. }
                | Control::LargeAnswer { .. }
        )
    }

    /// False if an actor or protocol name in the frame exceeds `NAME_MAX`.
    fn has_short_names(&self) -> bool {
        let names: [&str; 3] = match self {
            Control::Open { from, to, protocol, .. } => [from, to, protocol],
            Control::Link { to, from, .. } | Control::LinkEnded { to, from, .. } | Control::Unlink { to, from, .. } => {
                [to, from, ""]
            }
            Control::Connect { name, protocol, .. } => [name, protocol, ""],
            Control::Watch { name, .. } | Control::Layout { protocol: name, .. } | Control::Announce { to: name, .. } => {
                [name, "", ""]
            }
            _ => return true,
        };
        names.iter().all(|name| name.len() <= NAME_MAX)
    }

    /// Truncates the text of the frame's exit reason, if any, to `most` bytes.
    pub(crate) fn with_reason(mut self, most: usize) -> Control {
        if let Control::Exited { reason, .. } | Control::LinkEnded { reason, .. } = &mut self {
            *reason = shortened(reason, most);
        }
        self
    }
}

/// An invalid frame. The link is closed, because no later byte can be trusted.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum FrameError {
    /// Longer than its kind may be.
    TooLong { kind: u8, length: usize },
    /// Shorter than its header.
    TooShort { kind: u8, length: usize },
    /// A kind that this version does not know.
    Kind(u8),
    /// A control frame that cannot be read.
    Malformed,
    /// A control frame with an overlong actor or protocol name.
    LongName,
}

impl fmt::Display for FrameError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            FrameError::TooLong { kind, length } => write!(f, "a frame of kind {kind} is too long with {length} bytes"),
            FrameError::TooShort { kind, length } => write!(f, "a frame of kind {kind} is too short with {length} bytes"),
            FrameError::Kind(kind) => write!(f, "unknown frame kind {kind}"),
            FrameError::Malformed => f.write_str("malformed control frame"),
            FrameError::LongName => write!(f, "a name in a control frame is longer than {NAME_MAX} bytes"),
        }
    }
}

fn code(error: AskError) -> u8 {
    match error {
        AskError::TimedOut => 1,
        AskError::NoSuchActor => 2,
        AskError::ConnectionLost => 3,
        AskError::HandlerFailed => 4,
        AskError::Unanswered => 5,
        AskError::Full => 6,
        AskError::Refused => 7,
        AskError::NotUnderstood => 8,
        AskError::TooLarge => 9,
    }
}

fn outcome(code: u8) -> Option<AskError> {
    Some(match code {
        1 => AskError::TimedOut,
        2 => AskError::NoSuchActor,
        3 => AskError::ConnectionLost,
        4 => AskError::HandlerFailed,
        5 => AskError::Unanswered,
        6 => AskError::Full,
        7 => AskError::Refused,
        8 => AskError::NotUnderstood,
        9 => AskError::TooLarge,
        _ => return None,
    })
}

/// Appends a message; `body` must not be longer than [`WHOLE_MAX`].
#[inline]
fn put_data(out: &mut Vec<u8>, channel: u32, number: u64, ask: u64, body: &[u8]) {
    let mut header = [0u8; LENGTH + DATA_HEADER];
    header[..4].copy_from_slice(&((DATA_HEADER + body.len()) as u32).to_le_bytes());
    header[4] = DATA;
    header[5..9].copy_from_slice(&channel.to_le_bytes());
    header[9..17].copy_from_slice(&number.to_le_bytes());
    header[17..25].copy_from_slice(&ask.to_le_bytes());
    out.reserve(header.len() + body.len());
    out.extend_from_slice(&header);
    out.extend_from_slice(body);
}

/// Appends a message preceded by its context; `body` must not be longer than [`WHOLE_MAX`].
#[cold]
fn put_with_context(out: &mut Vec<u8>, channel: u32, number: u64, ask: u64, msg_context: &[u8], body: &[u8]) {
    out.extend_from_slice(&((DATA_HEADER + msg_context.len() + body.len()) as u32).to_le_bytes());
    out.push(HAS_CONTEXT);
    out.extend_from_slice(&channel.to_le_bytes());
    out.extend_from_slice(&number.to_le_bytes());
    out.extend_from_slice(&ask.to_le_bytes());
    out.extend_from_slice(msg_context);
    out.extend_from_slice(body);
}

/// Appends a message and its context, if any; `body` must not be longer than [`WHOLE_MAX`].
#[inline]
pub(crate) fn put_message(out: &mut Vec<u8>, channel: u32, number: u64, ask: u64, msg_context: &[u8], body: &[u8]) {
    match msg_context {
        [] => put_data(out, channel, number, ask, body),
        msg_context => put_with_context(out, channel, number, ask, msg_context, body),
    }
}

/// Appends a part; `body` must not be longer than [`PART_MAX`].
pub(crate) fn put_part(out: &mut Vec<u8>, part: u32, body: &[u8]) {
    out.reserve(LENGTH + PART_HEADER + body.len());
    out.extend_from_slice(&((PART_HEADER + body.len()) as u32).to_le_bytes());
    out.push(PART);
    out.extend_from_slice(&part.to_le_bytes());
    out.extend_from_slice(body);
}

/// Appends a reply; its body must not be longer than [`WHOLE_MAX`].
pub(crate) fn put_answer(out: &mut Vec<u8>, question: u64, incarnation: NodeIncarnation, result: Result<&[u8], AskError>) {
    let body = result.unwrap_or_default();
    out.extend_from_slice(&((ANSWER_HEADER + body.len()) as u32).to_le_bytes());
    out.push(ANSWER);
    out.extend_from_slice(&question.to_le_bytes());
    out.extend_from_slice(&incarnation.to_le_bytes());
    out.push(result.err().map_or(0, code));
    out.extend_from_slice(body);
}

/// Appends a control frame. Returns false and appends nothing if the frame or a name in it is too long.
#[must_use]
pub(crate) fn put_control(out: &mut Vec<u8>, control: &Control) -> bool {
    if !control.has_short_names() {
        return false;
    }
    let start = out.len();
    out.extend_from_slice(&[0; LENGTH]);
    out.push(CONTROL);
    let encoded = codec::encode_into(control, out);
    let length = out.len() - start - LENGTH;
    if encoded.is_err() || length > CONTROL_MAX {
        out.truncate(start);
        return false;
    }
    out[start..start + LENGTH].copy_from_slice(&(length as u32).to_le_bytes());
    true
}

/// An exit reason truncated for the wire.
pub(crate) fn portable(reason: &Exit) -> Exit {
    shortened(reason, REASON_MAX)
}

/// An exit reason with its text truncated to `most` bytes.
fn shortened(reason: &Exit, most: usize) -> Exit {
    let cut = |text: &str| {
        let mut end = text.len().min(most);
        while !text.is_char_boundary(end) {
            end -= 1;
        }
        text[..end].into()
    };
    match reason {
        Exit::Panic(text) => Exit::Panic(cut(text)),
        Exit::Failed(text) => Exit::Failed(cut(text)),
        other => other.clone(),
    }
}

/// Decodes one lane's byte stream into frames, regardless of chunk boundaries.
#[derive(Default)]
pub(crate) struct Decoder {
    bytes: Vec<u8>,
    at: usize,
}

impl Decoder {
    /// Where the next bytes of the lane are appended.
    pub(crate) fn space(&mut self) -> &mut Vec<u8> {
        if self.at > 0 {
            self.bytes.drain(..self.at);
            self.at = 0;
        }
        &mut self.bytes
    }

    /// Frees the buffer if it holds no part of a frame.
    pub(crate) fn release(&mut self) {
        if self.at == self.bytes.len() {
            *self = Decoder::default();
        }
    }

    /// The next whole frame.
    ///
    /// # Errors
    /// The input is malformed. The decoder is unusable afterwards.
    pub(crate) fn next(&mut self) -> Result<Option<Frame<'_>>, FrameError> {
        let waiting = &self.bytes[self.at..];
        let Some((head, rest)) = waiting.split_first_chunk::<LENGTH>() else { return Ok(None) };
        let length = u32::from_le_bytes(*head) as usize;
        let Some(&kind) = rest.first() else {
            // A zero-length frame has no kind byte, so do not wait for one.
            return if length == 0 { Err(FrameError::TooShort { kind: u8::MAX, length }) } else { Ok(None) };
        };
        let (least, most) = match kind {
            DATA => (DATA_HEADER, DATA_HEADER + WHOLE_MAX),
            ANSWER => (ANSWER_HEADER, ANSWER_HEADER + WHOLE_MAX),
            PART => (PART_HEADER, PART_HEADER + PART_MAX),
            HAS_CONTEXT => (DATA_HEADER + 1, DATA_HEADER + CONTEXT_MAX + WHOLE_MAX),
            CONTROL => (2, CONTROL_MAX),
            unknown => return Err(FrameError::Kind(unknown)),
        };
        if length < least {
            return Err(FrameError::TooShort { kind, length });
        }
        if length > most {
            return Err(FrameError::TooLong { kind, length });
        }
        if rest.len() < length {
            return Ok(None);
        }
        let start = self.at + LENGTH;
        self.at = start + length;
        read(kind, &self.bytes[start + 1..start + length]).map(Some)
    }
}

fn read(kind: u8, rest: &[u8]) -> Result<Frame<'_>, FrameError> {
    let short = FrameError::TooShort { kind, length: rest.len() + 1 };
    match kind {
        DATA | HAS_CONTEXT => {
            let (channel, rest) = rest.split_first_chunk().ok_or(short)?;
            let (number, rest) = rest.split_first_chunk().ok_or(short)?;
            let (ask, body) = rest.split_first_chunk().ok_or(short)?;
            let channel = u32::from_le_bytes(*channel);
            let (number, ask) = (u64::from_le_bytes(*number), u64::from_le_bytes(*ask));
            if kind == HAS_CONTEXT {
                return Ok(Frame::WithContext { channel, number, ask, rest: body });
            }
            Ok(Frame::Data { channel, number, ask, body })
        }
        ANSWER => {
            let (question, rest) = rest.split_first_chunk().ok_or(short)?;
            let (incarnation, rest) = rest.split_first_chunk().ok_or(short)?;
            let (status, body) = rest.split_first().ok_or(short)?;
            let result = match status {
                0 => Ok(body),
                status => Err(outcome(*status).ok_or(FrameError::Malformed)?),
            };
            Ok(Frame::Answer {
                question: u64::from_le_bytes(*question),
                incarnation: u64::from_le_bytes(*incarnation),
                result,
            })
        }
        PART => {
            let (part, body) = rest.split_first_chunk().ok_or(short)?;
            Ok(Frame::Part { part: u32::from_le_bytes(*part), body })
        }
        _ => {
            let control: Control = codec::decode(rest).map_err(|_| FrameError::Malformed)?;
            if control.has_short_names() { Ok(Frame::Control(control)) } else { Err(FrameError::LongName) }
        }
    }
}

/// Splits a buffer that this node encoded into its frames.
fn split(mut frames: &[u8]) -> impl Iterator<Item = &[u8]> {
    std::iter::from_fn(move || frames.split_off(..LENGTH + u32::from_le_bytes(*frames.first_chunk()?) as usize))
}

/// Decodes the frames in a buffer that this node encoded.
pub(crate) fn written(frames: &[u8]) -> impl Iterator<Item = Frame<'_>> {
    split(frames).filter_map(|frame| read(frame[LENGTH], &frame[LENGTH + 1..]).ok())
}

/// Rewrites the message contexts in `frames`. `anew` gets the old context followed by the message, and returns the new
/// context and the old one's length.
pub(crate) fn carry_anew(frames: &mut Vec<u8>, anew: impl Fn(&[u8]) -> (Vec<u8>, usize)) {
    for frame in split(&std::mem::take(frames)) {
        if let Some(Frame::WithContext { channel, number, ask, rest }) = written(frame).next() {
            let (msg_context, taken) = anew(rest);
            put_message(frames, channel, number, ask, &msg_context, &rest[taken..]);
        } else {
            frames.extend_from_slice(frame);
        }
    }
}

#[cfg(test)]
mod tests;
