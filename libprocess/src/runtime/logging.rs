//! A log on stderr ([`init`]), and runtime overrides of the log level, for the process or for one actor.
//!
//! To honour the overrides, another `tracing` subscriber calls [`wants`] in its filter. Each change rebuilds the callsite
//! cache, so there is no cost while no override is set.

mod queue;
mod recent;
mod stderr;
#[doc(hidden)]
pub mod subscriber;
mod tee;

use std::{
    collections::BTreeMap,
    sync::{
        Mutex, MutexGuard, PoisonError,
        atomic::{AtomicU8, Ordering},
    },
};

use tracing::{Level, level_filters::LevelFilter};

pub(crate) use self::recent::recent_lines;
#[doc(inline)]
pub use self::subscriber::init;

/// The most verbose override as a number, or 0 for none.
static HIGHEST: AtomicU8 = AtomicU8::new(0);

/// Identifies one override, for [`revert`].
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Change(u64);

#[derive(Default)]
struct Raised {
    /// The process-wide override.
    all: Option<(Level, Change)>,
    /// Overrides by actor name.
    actors: BTreeMap<String, (Level, Change)>,
    /// How many changes there were.
    changes: u64,
}

static RAISED: Mutex<Raised> = Mutex::new(Raised { all: None, actors: BTreeMap::new(), changes: 0 });

fn raised() -> MutexGuard<'static, Raised> {
    // Poisoning is harmless: the data is consistent after every statement.
    RAISED.lock().unwrap_or_else(PoisonError::into_inner)
}

fn number(level: Level) -> u8 {
    match level {
        Level::ERROR => 1,
        Level::WARN => 2,
        Level::INFO => 3,
        Level::DEBUG => 4,
        _ => 5,
    }
}

fn change(change: impl FnOnce(&mut Raised, Change)) -> Change {
    let mut raised = raised();
    raised.changes += 1;
    let this = Change(raised.changes);
    change(&mut raised, this);
    let highest = raised.actors.values().chain(&raised.all).map(|(level, _)| number(*level)).max().unwrap_or(0);
    drop(raised);
    HIGHEST.store(highest, Ordering::Release);
    tracing::callsite::rebuild_interest_cache();
    this
}

/// Sets or clears the process-wide override.
pub fn raise(level: Option<Level>) -> Change {
    change(|raised, this| raised.all = level.map(|level| (level, this)))
}

/// Reverts an override, unless a later one has replaced it.
pub fn revert(old: Change) {
    change(|raised, _| {
        raised.all.take_if(|(_, change)| *change == old);
        raised.actors.retain(|_, (_, change)| *change != old);
    });
}

/// The process-wide override.
pub fn level() -> Option<Level> {
    raised().all.map(|(level, _)| level)
}

/// Sets or clears the override for actors with this name.
pub fn raise_actor(name: &str, level: Option<Level>) -> Change {
    change(|raised, this| match level {
        Some(level) => drop(raised.actors.insert(name.to_owned(), (level, this))),
        None => drop(raised.actors.remove(name)),
    })
}

/// The override for actors with this name.
pub fn actor_level(name: &str) -> Option<Level> {
    raised().actors.get(name).map(|(level, _)| *level)
}

/// The most verbose override, as a hint for subscribers.
pub fn highest() -> LevelFilter {
    match HIGHEST.load(Ordering::Acquire) {
        0 => LevelFilter::OFF,
        1 => LevelFilter::ERROR,
        2 => LevelFilter::WARN,
        3 => LevelFilter::INFO,
        4 => LevelFilter::DEBUG,
        _ => LevelFilter::TRACE,
    }
}

/// Whether an override enables this level for the code running on this thread.
pub fn wants(level: &Level) -> bool {
    if number(*level) > HIGHEST.load(Ordering::Relaxed) {
        return false;
    }
    let raised = raised();
    let enough = |(raised, _): &(Level, Change)| level <= raised;
    if raised.all.as_ref().is_some_and(enough) {
        return true;
    }
    // An event can be logged anywhere, even while the current actor is being set.
    let actor = crate::runtime::current::current_name();
    actor.is_some_and(|actor| raised.actors.get(&*actor).is_some_and(enough))
}

/// Parses a level name.
///
/// # Errors
/// The name is not one of the five levels.
pub fn parse(text: &str) -> Result<Level, String> {
    text.parse().map_err(|_| format!("invalid log level {text:?}: use one of error, warn, info, debug, trace"))
}
