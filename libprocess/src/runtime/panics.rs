//! The panic hook. It records where panics happen, which their payloads do not say, and then calls the previous hook.

use std::{
    cell::{Cell, RefCell},
    collections::VecDeque,
    panic::{PanicHookInfo, set_hook, take_hook},
    sync::{Arc, Once},
};

use crate::runtime::actor::lifecycle::panic_text;

/// Destructors and other actors may panic between a panic and the exit that it causes.
const RECENT_MAX: usize = 8;

struct Panic {
    text: Arc<str>,
    location: String,
}

thread_local! {
    /// Newest first.
    static RECENT: RefCell<VecDeque<Panic>> = const { RefCell::new(VecDeque::new()) };
    static QUIET: Cell<bool> = const { Cell::new(false) };
}

pub(crate) fn install_hook() {
    static HOOK: Once = Once::new();
    // The hook cannot be changed during a panic.
    if std::thread::panicking() {
        return;
    }
    HOOK.call_once(|| {
        let previous = take_hook();
        set_hook(Box::new(move |panic| {
            record(panic);
            if !QUIET.get() {
                previous(panic);
            }
        }));
    });
}

fn record(panic: &PanicHookInfo<'_>) {
    let Some(location) = panic.location() else { return };
    // This fails while the thread exits, when no actor runs.
    let _ = RECENT.try_with(|recent| {
        let mut recent = recent.borrow_mut();
        recent.push_front(Panic { text: panic_text(panic.payload()), location: location.to_string() });
        recent.truncate(RECENT_MAX);
    });
}

/// The `file:line:column` of this thread's last panic with this text.
pub(crate) fn location_of(text: &str) -> Option<String> {
    RECENT.with_borrow(|recent| recent.iter().find(|panic| *panic.text == *text).map(|panic| panic.location.clone()))
}

/// Runs `f`, and also returns the location of its last panic.
pub(crate) fn noted<R>(f: impl FnOnce() -> R) -> (R, Option<String>) {
    install_hook();
    RECENT.take();
    let result = f();
    (result, RECENT.take().pop_front().map(|panic| panic.location))
}

/// Runs `f` without printing panics, for a caller that reports them itself.
pub fn quietly<R>(f: impl FnOnce() -> R) -> R {
    struct Restore(bool);
    impl Drop for Restore {
        fn drop(&mut self) {
            QUIET.set(self.0);
        }
    }
    install_hook();
    let _restore = Restore(QUIET.replace(true));
    f()
}
