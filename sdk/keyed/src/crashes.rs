//! Records the actor whose code crashes the process, so that the next start can park a key that keeps doing so.

#![allow(unsafe_code, reason = "signal handlers have no safe interface")]

use std::{
    fs::{self, File},
    io::{self, Write},
    mem,
    path::Path,
    ptr,
    sync::{
        OnceLock,
        atomic::{AtomicBool, Ordering::Relaxed},
    },
};

use libc::c_int;
use libprocess::hosted;

/// It has the actor's name as UTF-8, or nothing.
const FILE: &str = "last-crash-1";
const SIGNALS: [c_int; 5] = [libc::SIGABRT, libc::SIGSEGV, libc::SIGBUS, libc::SIGILL, libc::SIGFPE];

struct Recorder {
    file: File,
    /// For each of [`SIGNALS`].
    earlier_actions: [libc::sigaction; SIGNALS.len()],
    has_recorded: AtomicBool,
}

static RECORDER: OnceLock<Recorder> = OnceLock::new();

fn read(directory: &Path) -> Option<String> {
    fs::read_to_string(directory.join(FILE)).ok().filter(|name| !name.is_empty())
}

/// Returns the actor that has crashed the previous process.
pub(crate) fn record_in(directory: &Path) -> io::Result<Option<String>> {
    fs::create_dir_all(directory)?;
    let previous = read(directory);
    let file = File::create(directory.join(FILE))?;

    // SAFETY: zeros are a valid `sigaction`, and the pointers are valid or null. The handler only makes calls that are safe there.
    unsafe {
        let mut earlier_actions: [libc::sigaction; SIGNALS.len()] = mem::zeroed();
        for (signal, earlier) in SIGNALS.into_iter().zip(&mut earlier_actions) {
            libc::sigaction(signal, ptr::null(), earlier);
        }
        if RECORDER.set(Recorder { file, earlier_actions, has_recorded: AtomicBool::new(false) }).is_ok() {
            let mut action: libc::sigaction = mem::zeroed();
            action.sa_sigaction = on_signal as *const () as usize;
            // A stack overflow leaves no other stack.
            action.sa_flags = libc::SA_ONSTACK | libc::SA_SIGINFO;
            for signal in SIGNALS {
                libc::sigaction(signal, &action, ptr::null_mut());
            }
        }
    }
    Ok(previous)
}

/// It neither allocates nor locks.
extern "C" fn on_signal(signal: c_int, info: *mut libc::siginfo_t, _: *mut libc::c_void) {
    let Some(recorder) = RECORDER.get() else { return };
    if let Some(name) = hosted::current_actor()
        && !recorder.has_recorded.swap(true, Relaxed)
    {
        let _ = (&recorder.file).write_all(name.as_bytes());
    }
    // SAFETY: the actions are those that the kernel has returned, and it passes a valid `info`.
    unsafe {
        for (signal, earlier) in SIGNALS.into_iter().zip(&recorder.earlier_actions) {
            libc::sigaction(signal, earlier, ptr::null_mut());
        }
        // A fault happens again when this handler returns, and reaches the earlier one. A signal that was sent does not.
        if (*info).si_code <= 0 {
            libc::raise(signal);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn stored_record_opens() {
        let fixtures = Path::new(env!("CARGO_MANIFEST_DIR")).join("fixtures");
        assert_eq!(read(&fixtures).as_deref(), Some("account/zoë"));
    }
}
