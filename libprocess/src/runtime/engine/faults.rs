//! The faults that a run injected, counted by kind: a test that asks for faults must not pass without any.

use std::{collections::BTreeMap, fmt, str::FromStr, sync::Arc};

use parking_lot::Mutex;

/// Counts of injected faults. Clones share the counts.
#[derive(Clone, Default)]
pub struct Faults(Arc<Mutex<Kinds>>);

#[derive(Default)]
struct Kinds {
    /// Includes requested kinds that never occurred, with a count of 0.
    injected: BTreeMap<&'static str, u64>,
    /// Faults that shrinking may omit: all random ones, and one-off disk faults.
    drawn: BTreeMap<&'static str, u64>,
    allowed: Allowed,
}

/// Limits on the number of random faults by kind, as in `messages lost=3,messages late=0`.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub(crate) struct Allowed(BTreeMap<String, u64>);

impl Allowed {
    pub(crate) fn with(mut self, kind: &str, most: u64) -> Allowed {
        self.0.insert(kind.to_owned(), most);
        self
    }

    pub(crate) fn most(&self, kind: &str) -> u64 {
        self.0.get(kind).copied().unwrap_or(u64::MAX)
    }

    pub(crate) fn is_any(&self) -> bool {
        self.0.is_empty()
    }
}

impl fmt::Display for Allowed {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for (at, (kind, most)) in self.0.iter().enumerate() {
            write!(f, "{}{kind}={most}", if at == 0 { "" } else { "," })?;
        }
        Ok(())
    }
}

#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{0:?} is not KIND=NUMBER")]
pub(crate) struct InvalidLimit(String);

impl FromStr for Allowed {
    type Err = InvalidLimit;

    fn from_str(text: &str) -> Result<Allowed, InvalidLimit> {
        let one = |part: &str| {
            let (kind, most) = part.split_once('=')?;
            Some((kind.trim().to_owned(), most.trim().parse().ok()?))
        };
        let parts = text.split(',').filter(|part| !part.trim().is_empty());
        let read = parts.map(|part| one(part).ok_or_else(|| InvalidLimit(part.to_owned())));
        read.collect::<Result<_, _>>().map(Allowed)
    }
}

impl Faults {
    pub(crate) fn allowing(allowed: Allowed) -> Faults {
        Faults(Arc::new(Mutex::new(Kinds { allowed, ..Kinds::default() })))
    }

    /// Records that the test expects faults of this kind, if `wanted`.
    pub(crate) fn ask(&self, kind: &'static str, wanted: bool) {
        if wanted {
            self.0.lock().injected.entry(kind).or_default();
        }
    }

    /// Counts a fault that the test injected explicitly.
    pub(crate) fn note(&self, kind: &'static str) {
        *self.0.lock().injected.entry(kind).or_default() += 1;
    }

    /// Whether to inject another optional fault. False once the shrinker's limit is reached.
    pub(crate) fn strikes(&self, kind: &'static str) -> bool {
        let mut kinds = self.0.lock();
        let most = kinds.allowed.most(kind);
        let drawn = kinds.drawn.entry(kind).or_default();
        let strikes = *drawn < most;
        *drawn += u64::from(strikes);
        strikes
    }

    /// Like `strikes`, and also counts the fault as injected.
    pub(crate) fn draws(&self, kind: &'static str) -> bool {
        let strikes = self.strikes(kind);
        if strikes {
            self.note(kind);
        }
        strikes
    }

    /// Counts of the optional faults, by kind.
    pub(crate) fn drawn(&self) -> BTreeMap<&'static str, u64> {
        self.0.lock().drawn.clone()
    }

    pub(crate) fn add_all(&self, others: &Faults) {
        let others = others.0.lock().injected.clone();
        let mut kinds = self.0.lock();
        for (kind, count) in others {
            *kinds.injected.entry(kind).or_default() += count;
        }
    }

    /// Total number of faults.
    pub fn count(&self) -> u64 {
        self.0.lock().injected.values().sum()
    }

    /// Number of faults of one kind, by its printed name.
    pub fn of(&self, kind: &str) -> u64 {
        self.0.lock().injected.get(kind).copied().unwrap_or(0)
    }

    /// Kinds that were asked for and never happened.
    pub(crate) fn missing(&self) -> Vec<&'static str> {
        self.0.lock().injected.iter().filter(|(_, count)| **count == 0).map(|(kind, _)| *kind).collect()
    }

    /// Whether no fault was injected or requested.
    pub(crate) fn is_empty(&self) -> bool {
        self.0.lock().injected.is_empty()
    }

    /// Asserts that faults were injected.
    ///
    /// # Panics
    /// If there were none.
    #[track_caller]
    pub fn expect_some(&self) {
        assert!(self.count() > 0, "the test asked for faults, but none was injected");
    }
}

impl fmt::Display for Faults {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let kinds = self.0.lock();
        if kinds.injected.is_empty() {
            return f.write_str("none");
        }
        for (at, (kind, count)) in kinds.injected.iter().enumerate() {
            write!(f, "{}{count} {kind}", if at == 0 { "" } else { ", " })?;
        }
        Ok(())
    }
}

impl fmt::Debug for Faults {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}
