//! Frame encoding and decoding, without I/O.
//!
//! ```text
//!   frame    length u32 | kind u8 | rest                      little-endian; length counts kind and rest
//!   data     kind 0 | channel u32 | number u64 | ask u64 | message
//!   answer   kind 1 | request u64 | incarnation of the asking node u64 | outcome u8 | answer, if the outcome is 0
//!   control  kind 2 | a `Control` in the codec of messages
//!   part     kind 3 | number u32 | bytes                      of a message or reply that is cut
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

use libprocess_wire::{AskError, Life, NodeLife, codec};
use serde::{Deserialize, Serialize};

use crate::actor::{Exit, message_context::CONTEXT_MAX};

/// The oldest and newest version of frames that this node speaks.
///
/// 2: messages may carry a deadline and the trace they belong to. 3: callers that give up say so, and executors renew
/// their certificates. 4: senders give back credit that they do not use.
pub(crate) const VERSIONS: (u16, u16) = (1, 4);

/// From this version on messages may carry something.
pub(crate) const CARRIES: u16 = 2;

/// From this version on [`Control::GivenUp`] is understood, and certificates are renewed for executors.
pub(crate) const GIVES_UP: u16 = 3;

/// From this version on [`Control::Returned`] is understood.
pub(crate) const RETURNS: u16 = 4;

/// Most bytes of a message or a reply in one piece: 128 KiB. Longer ones are cut.
pub(crate) const WHOLE_MAX: usize = 128 << 10;

/// Most bytes of a part.
pub(crate) const PART_MAX: usize = 64 << 10;

/// Messages over 1 MiB need to be admitted: one at a time per receiver.
pub(crate) const OVERSIZED: usize = 1 << 20;

/// Most bytes of a control frame.
pub(crate) const CONTROL_MAX: usize = 64 << 10;

/// Most bytes of a name or protocol that travels: no actor has a longer name, see [`crate::SpawnError::BadName`].
pub(crate) const NAME_MAX: usize = 255;

/// Longest text of a reason that travels.
pub(crate) const REASON_MAX: usize = 4096;

/// The reason with which a link is closed by whoever has read [`Control::Bye`] and all that was sent before it.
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

/// One frame, as it lies in the buffer of a decoder.
#[derive(Debug, PartialEq)]
pub(crate) enum Frame<'a> {
    /// A message.
    Data { channel: u32, number: u64, ask: u64, body: &'a [u8] },
    /// A message behind what it carries.
    WithContext { channel: u32, number: u64, ask: u64, rest: &'a [u8] },
    /// What became of a request of the receiving node.
    Answer { question: u64, life: NodeLife, result: Result<&'a [u8], AskError> },
    /// A piece of a message or reply that was cut.
    Part { part: u32, body: &'a [u8] },
    /// Anything else.
    Control(Control),
}

/// Why a link has two ends.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(crate) enum Purpose {
    /// To carry messages.
    Carry,
    /// To learn whether the node still lives its known incarnation; the link ends after the reply.
    Check,
}

/// The first frame of each side.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(crate) struct Hello {
    /// Oldest and newest version that this side speaks.
    pub(crate) versions: (u16, u16),
    /// Advertised address of the node: its id.
    pub(crate) node: SocketAddr,
    /// Its incarnation.
    pub(crate) life: NodeLife,
    /// The id of the node that this side takes the other for.
    pub(crate) to: SocketAddr,
    /// Number of this link, drawn by the side that dialled and given back by the other.
    pub(crate) link: u64,
    /// The last link between the two that this side knows of; 0 if none.
    pub(crate) last: u64,
    /// This side's half of the name of the association, which it draws anew whenever it gives the other side up.
    pub(crate) association: u64,
    /// The other side's half, if there is an association; else 0.
    pub(crate) known: u64,
    pub(crate) purpose: Purpose,
}

/// Why a side does not go on after the hellos.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(crate) enum Goodbye {
    /// The two dialled each other; the other link stays.
    OtherLink,
    /// No version in common.
    Version,
    /// The node is not what it calls itself.
    Identity,
    /// This node has too many peers.
    Full,
    /// This node ends.
    Ending,
    /// This node has given up the association that the other one means.
    Renewed,
    /// This node has another id than the one it was dialled by.
    Renamed,
}

/// What is neither a message nor a reply.
#[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
pub(crate) enum Control {
    Hello(Hello),
    /// Instead of a hello: this side does not go on.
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
    /// Names a channel; before its first message on each link. `credit` is how many bytes the sender took for granted when it
    /// opened the first one to that receiver, after all before were closed.
    Open {
        channel: u32,
        from: String,
        from_counter: u64,
        to: String,
        life: Option<Life>,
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
    /// Tell me when that actor, or that incarnation of it, ends.
    Watch {
        key: u64,
        name: String,
        life: Option<Life>,
    },
    /// The watch holds this incarnation.
    Watching {
        key: u64,
        life: Life,
    },
    Unwatch {
        key: u64,
    },
    /// The watched incarnation ended, after it had sent all messages below `after`.
    Exited {
        key: u64,
        life: Option<Life>,
        reason: Exit,
        after: u64,
    },
    /// `from`, of the sender's node, is linked to `to`, in the incarnation that the next watch finds.
    Link {
        to: String,
        to_life: Option<Life>,
        from: String,
        from_life: Life,
    },
    /// `from` ended, which was linked to `to`.
    LinkEnded {
        to: String,
        to_life: Option<Life>,
        from: String,
        from_life: Life,
        reason: Exit,
        after: u64,
    },
    /// `from` and `to` are linked no more.
    Unlink {
        to: String,
        to_life: Option<Life>,
        from: String,
        from_life: Life,
    },
    /// I live. All messages below `bulk` and all control frames below `control` came here.
    Heartbeat {
        number: u64,
        bulk: u64,
        control: u64,
    },
    /// Is that actor there, and does it understand the protocol?
    Connect {
        id: u64,
        name: String,
        life: Option<Life>,
        protocol: String,
        version: u16,
    },
    Connected {
        id: u64,
        result: Result<Life, AskError>,
    },
    /// All messages below `bulk` and all control frames below `control` came here.
    Ack {
        bulk: u64,
        control: u64,
    },
    /// On the bulk lane: a message of so many bytes comes in parts under that number.
    Large {
        part: u32,
        channel: u32,
        number: u64,
        ask: u64,
        bytes: u64,
        /// What it carries, if anything.
        msg_context: Vec<u8>,
    },
    /// On the bulk lane: likewise, a reply.
    LargeAnswer {
        part: u32,
        question: u64,
        life: NodeLife,
        bytes: u64,
    },
    /// An oversized message is next on that channel to `to`, and waits to be admitted.
    Announce {
        channel: u32,
        to: String,
        bytes: u64,
    },
    /// The oversized message that is next on that channel may come.
    Admit {
        channel: u32,
    },
    /// So many more bytes may be sent to the receiver to which that channel was the first, closed or not. It counts no more
    /// if another was the first since.
    Credit {
        channel: u32,
        bytes: u64,
    },
    /// This incarnation of the node ends, after it had sent all messages below `after`.
    Bye {
        after: u64,
    },
    /// The caller of that request waits for its reply no more. From version 3 on.
    GivenUp {
        question: u64,
    },
    /// An executor wants a certificate like the one that opened this link. From version 3 on.
    Renew,
    /// Here it is, with its key.
    Renewed {
        proof: Vec<u8>,
    },
    /// The sender gives back so much of its credit with the receiver to which its channel of that number was the first. From
    /// version 4 on.
    Returned {
        channel: u32,
        bytes: u64,
    },
}

impl Control {
    /// True for frames that have a number in the control lane, are acknowledged, and come again after a reconnect.
    pub(crate) fn is_counted(&self) -> bool {
        !matches!(
            self,
            Control::Hello(_)
                | Control::Goodbye { .. }
                | Control::Begin { .. }
                | Control::Heartbeat { .. }
                | Control::Ack { .. }
                | Control::Open { .. }
                | Control::Forget { .. }
                | Control::Large { .. }
                | Control::LargeAnswer { .. }
        )
    }

    /// False if a name or protocol in it is longer than any is.
    fn has_short_names(&self) -> bool {
        let names: [&str; 3] = match self {
            Control::Open { from, to, protocol, .. } => [from, to, protocol],
            Control::Link { to, from, .. } | Control::LinkEnded { to, from, .. } | Control::Unlink { to, from, .. } => {
                [to, from, ""]
            }
            Control::Connect { name, protocol, .. } => [name, protocol, ""],
            Control::Watch { name, .. } | Control::Announce { to: name, .. } => [name, "", ""],
            _ => return true,
        };
        names.iter().all(|name| name.len() <= NAME_MAX)
    }

    /// The same with no more than so many bytes of the text of its reason, if it has one.
    pub(crate) fn with_reason(mut self, most: usize) -> Control {
        if let Control::Exited { reason, .. } | Control::LinkEnded { reason, .. } = &mut self {
            *reason = shortened(reason, most);
        }
        self
    }
}

/// Bytes of a peer that are no frame. The link is closed: nothing after them can be trusted.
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
    /// A control frame with a name that no actor or protocol has.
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

/// Appends a message behind what it carries; `body` must not be longer than [`WHOLE_MAX`].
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

/// Appends a message, and what it carries if that is anything; `body` must not be longer than [`WHOLE_MAX`].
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
pub(crate) fn put_answer(out: &mut Vec<u8>, question: u64, life: NodeLife, result: Result<&[u8], AskError>) {
    let body = result.unwrap_or_default();
    out.extend_from_slice(&((ANSWER_HEADER + body.len()) as u32).to_le_bytes());
    out.push(ANSWER);
    out.extend_from_slice(&question.to_le_bytes());
    out.extend_from_slice(&life.to_le_bytes());
    out.push(result.err().map_or(0, code));
    out.extend_from_slice(body);
}

/// Appends a control frame; false, and nothing, if it or a name in it is longer than one may be.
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

/// A reason as it travels: a long text is cut.
pub(crate) fn portable(reason: &Exit) -> Exit {
    shortened(reason, REASON_MAX)
}

/// A reason with no more than so many bytes of its text.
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

/// Turns the bytes of one lane into frames, wherever they are cut.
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

    /// The next whole frame.
    ///
    /// # Errors
    /// When the bytes cannot be frames; the decoder is of no use afterwards.
    pub(crate) fn next(&mut self) -> Result<Option<Frame<'_>>, FrameError> {
        let waiting = &self.bytes[self.at..];
        let Some((head, rest)) = waiting.split_first_chunk::<LENGTH>() else { return Ok(None) };
        let length = u32::from_le_bytes(*head) as usize;
        let Some(&kind) = rest.first() else {
            // Without its kind a frame of no length would wait forever.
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
            let (life, rest) = rest.split_first_chunk().ok_or(short)?;
            let (status, body) = rest.split_first().ok_or(short)?;
            let result = match status {
                0 => Ok(body),
                status => Err(outcome(*status).ok_or(FrameError::Malformed)?),
            };
            Ok(Frame::Answer { question: u64::from_le_bytes(*question), life: u64::from_le_bytes(*life), result })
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

/// The bytes of each of the frames that this node has written in a row.
fn split(mut frames: &[u8]) -> impl Iterator<Item = &[u8]> {
    std::iter::from_fn(move || frames.split_off(..LENGTH + u32::from_le_bytes(*frames.first_chunk()?) as usize))
}

/// The frames that this node has written in a row.
pub(crate) fn written(frames: &[u8]) -> impl Iterator<Item = Frame<'_>> {
    split(frames).filter_map(|frame| read(frame[LENGTH], &frame[LENGTH + 1..]).ok())
}

/// Writes anew what the messages among these frames carry: `anew` makes it of what is before the message and the message,
/// and says how many bytes it took before.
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
