//! Truncated, panic-safe formatting of queued messages and variant names.

use std::{
    any::{Any, TypeId},
    collections::BTreeMap,
    fmt::{self, Debug, Write},
    mem::Discriminant,
    panic::{AssertUnwindSafe, catch_unwind},
};

use parking_lot::RwLock;
use serde::Serialize;

use crate::runtime::mailbox::{Body, Envelope, Mark};

/// Size limit for one message's text, in bytes.
const TEXT_MAX: usize = 1024;

/// A queued message.
#[derive(Clone, Debug, Serialize)]
pub struct QueuedMessage {
    /// Milliseconds since it was sent, where sampled.
    pub age_ms: Option<u64>,
    /// Counter of the sending actor; 0 from outside of actors.
    pub from: u64,
    /// Variant of the message, or what kind of notice it is.
    pub kind: String,
    /// Shallow size in bytes.
    pub size: usize,
    /// Its `Debug` text, cut to 1 KB.
    pub text: String,
}

/// A writer that aborts formatting at a size limit.
struct Truncating {
    text: String,
    most: usize,
    /// Stop at the first character that is no part of an identifier.
    word: bool,
}

impl Write for Truncating {
    fn write_str(&mut self, text: &str) -> fmt::Result {
        for c in text.chars() {
            if self.word && !(c.is_alphanumeric() || c == '_') {
                return Err(fmt::Error);
            }
            if self.text.len() + c.len_utf8() > self.most {
                self.text.push('…');
                return Err(fmt::Error);
            }
            self.text.push(c);
        }
        Ok(())
    }
}

fn format_cut(value: &dyn Debug, most: usize, word: bool) -> String {
    let mut cut = Truncating { text: String::new(), most, word };
    // An error only says that the bound was reached.
    let formatted = catch_unwind(AssertUnwindSafe(|| {
        let _ = write!(cut, "{value:?}");
    }));
    if formatted.is_err() {
        return "(its Debug panicked)".to_owned();
    }
    cut.text
}

/// The `Debug` text of a message, cut to 1 KB.
pub(crate) fn text(value: &dyn Debug) -> String {
    format_cut(value, TEXT_MAX, false)
}

/// The `Debug` text of a message, cut to that many bytes.
pub(crate) fn text_of(value: &dyn Debug, most: usize) -> String {
    format_cut(value, most, false)
}

/// The first word of the `Debug` text: the name of the variant.
pub(crate) fn variant(value: &dyn Debug) -> String {
    format_cut(value, 64, true)
}

pub(crate) fn waiting<M: Debug>(envelope: &Envelope<M>, now_ms: u32) -> QueuedMessage {
    let (kind, text) = match &envelope.body {
        Body::Message(message) => describe(message),
        Body::Timer(timer) => describe(&timer.1),
        Body::Tick(_) => ("Tick".to_owned(), "tick of a periodic timer".to_owned()),
        Body::WithContext(contextual) | Body::Own(contextual) => describe(&contextual.message),
        Body::Piped(output) => describe(&output.contextual.message),
        Body::Mark(mark) => describe_mark(mark),
        Body::Exit(notice) => ("ExitNotice".to_owned(), text(notice)),
    };
    let age_ms = (envelope.sent_ms != 0).then(|| u64::from(now_ms.saturating_sub(envelope.sent_ms)));
    QueuedMessage { age_ms, from: envelope.from, kind, size: size_of::<M>(), text }
}

/// [`QueuedMessage::kind`] and [`QueuedMessage::text`] of a message.
fn describe(message: &dyn Debug) -> (String, String) {
    (variant(message), text(message))
}

fn describe_mark(mark: &Mark) -> (String, String) {
    match mark {
        Mark::Stop(exit) => ("Stop".to_owned(), exit.to_string()),
        Mark::Deferred(_) => ("Mark".to_owned(), "barrier behind outstanding replies".to_owned()),
        Mark::Reached(_) => ("Mark".to_owned(), "barrier that notifies a waiter".to_owned()),
    }
}

/// The first of the [`VariantNames`] numbers for activities other than messages: the actor waits for its next turn.
pub(crate) const READY: u32 = 1;
/// The actor is in `start`.
pub(crate) const STARTING: u32 = 2;
/// The actor is in `exited`.
pub(crate) const EXIT_NOTICE: u32 = 3;
/// The actor is in `stop`.
pub(crate) const STOPPING: u32 = 4;
/// The actor is in `inspect`.
pub(crate) const INSPECTED: u32 = 5;

/// The names of these activities, which cannot clash with variant names.
const NO_MESSAGES: [&str; 5] = ["(ready)", "(starting)", "(exit notice)", "(stopping)", "(inspected)"];

/// Interned activity names, numbered from 1: first the built-in activities, then message variants.
pub struct VariantNames {
    names: RwLock<Vec<String>>,
    /// Variant numbers per message type, as `Numbers<M>`, so that each actor need not format the variant again.
    numbers: RwLock<BTreeMap<TypeId, Box<dyn Any + Send + Sync>>>,
}

/// A number in [`VariantNames`].
pub struct Variant(pub(crate) u32);

type Numbers<M> = Vec<(Discriminant<M>, u32)>;

fn number_in<M>(numbers: &[(Discriminant<M>, u32)], wanted: Discriminant<M>) -> Option<u32> {
    numbers.iter().find(|(known, _)| *known == wanted).map(|(_, number)| *number)
}

impl Default for VariantNames {
    fn default() -> Self {
        VariantNames { names: RwLock::new(NO_MESSAGES.map(str::to_owned).into()), numbers: RwLock::default() }
    }
}

impl VariantNames {
    /// The variant of a message.
    pub fn of<M: Debug + 'static>(&self, message: &M) -> Variant {
        Variant(self.number(std::mem::discriminant(message), message))
    }

    #[cold]
    fn number<M: Debug + 'static>(&self, wanted: Discriminant<M>, message: &M) -> u32 {
        let known = |numbers: &Box<dyn Any + Send + Sync>| number_in(numbers.downcast_ref::<Numbers<M>>()?, wanted);
        if let Some(number) = self.numbers.read().get(&TypeId::of::<M>()).and_then(known) {
            return number;
        }
        // Format outside the lock, because `Debug` is user code.
        let number = self.intern(variant(message));
        let mut numbers = self.numbers.write();
        let of_type = numbers.entry(TypeId::of::<M>()).or_insert_with(|| Box::new(Numbers::<M>::new()));
        if let Some(numbers) = of_type.downcast_mut::<Numbers<M>>()
            && number_in(numbers, wanted).is_none()
        {
            numbers.push((wanted, number));
        }
        number
    }

    fn intern(&self, name: String) -> u32 {
        let mut names = self.names.write();
        if let Some(at) = names.iter().position(|known| *known == name) {
            return at as u32 + 1;
        }
        names.push(name);
        names.len() as u32
    }

    pub(crate) fn name(&self, number: u32) -> Option<String> {
        self.names.read().get((number as usize).checked_sub(1)?).cloned()
    }
}

/// An actor's cache from discriminant to variant number, so that recording the current message costs one store.
pub(crate) struct Variants<M> {
    last: (Discriminant<M>, u32),
    /// All cached variants, once there are at least two.
    known: Numbers<M>,
}

impl<M: Debug + 'static> Variants<M> {
    /// The number of a message's variant. The cache `known` is allocated only if `worth_while` returns true.
    #[inline]
    pub(crate) fn number(
        known: &mut Option<Box<Variants<M>>>,
        message: &M,
        names: &VariantNames,
        worth_while: impl FnOnce() -> bool,
    ) -> u32 {
        let wanted = std::mem::discriminant(message);
        match known {
            Some(variants) if variants.last.0 == wanted => variants.last.1,
            None if !worth_while() => names.number(wanted, message),
            _ => Variants::find(known, wanted, message, names),
        }
    }

    #[cold]
    fn find(known: &mut Option<Box<Variants<M>>>, wanted: Discriminant<M>, message: &M, names: &VariantNames) -> u32 {
        let Some(variants) = known else {
            let number = names.number(wanted, message);
            *known = Some(Box::new(Variants { last: (wanted, number), known: Numbers::new() }));
            return number;
        };
        let number = number_in(&variants.known, wanted).unwrap_or_else(|| {
            let number = names.number(wanted, message);
            if variants.known.is_empty() {
                variants.known.push(variants.last);
            }
            variants.known.push((wanted, number));
            number
        });
        variants.last = (wanted, number);
        number
    }
}
