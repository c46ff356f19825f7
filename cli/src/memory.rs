//! The programs' allocator: in which pages it takes memory, and how it gives it back to the machine.

// The allocator's own functions.
#![allow(unsafe_code)]

use std::{
    ffi::{c_int, c_long, c_void},
    fs::File,
    io::Read,
    ptr::null_mut,
};

use libprocess::os::process::{allow_huge_pages, are_huge_pages_allowed};

/// Messages that cross threads gain two- to threefold by this allocator.
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

/// `mi_option_purge_delay` of the allocator's `mimalloc.h`.
const PURGE_DELAY: c_int = 15;

/// Who holds more than this, in pages of 4 KB, takes huge pages: 128 MB.
const LARGE: u64 = 32 << 10;

/// To be called first. What is free goes back to the machine after a tenth of a second instead of a whole one; sooner still
/// would cost a fifth of what two nodes can tell each other. A small program takes small pages: with both, two nodes at full
/// load hold 31 MB instead of 85 to 130. A large one takes huge pages: it would wait for microseconds for each small one that
/// it grows by.
pub(crate) fn settle() {
    allow_huge_pages(false);
    // SAFETY: a plain number for one of its options; may be called at any time.
    unsafe { mi_option_set(PURGE_DELAY, 100) }
    // SAFETY: the function allocates nothing and lives as long as the program.
    unsafe { mi_register_deferred_free(grow, null_mut()) }
}

/// Gives back what this thread holds and does not use: by itself the allocator does so only while memory is asked for.
///
/// What is free in the whole process goes back as well. The allocator can cease to do that for good, and this makes it go on:
/// see the note on `soak` in `docs/benchmarks.md`.
pub(crate) fn give_back() {
    // SAFETY: may be called by any thread at any time.
    unsafe { mi_collect(true) }
    if are_huge_pages_allowed() && resident().is_some_and(|pages| pages < LARGE) {
        allow_huge_pages(false);
    }
}

/// The allocator calls it once in some megabytes that a thread grows by, in the middle of its work: nothing may be allocated.
extern "C" fn grow(_force: bool, _beat: u64, _: *mut c_void) {
    if !are_huge_pages_allowed() && resident().is_some_and(|pages| pages >= LARGE) {
        allow_huge_pages(true);
    }
}

/// Memory that this process holds, in pages of 4 KB, as the kernel counts them; none if it does not say. Allocates nothing.
pub(crate) fn resident() -> Option<u64> {
    let mut room = [0; 128];
    let length = File::open("/proc/self/statm").ok()?.read(&mut room).ok()?;
    std::str::from_utf8(&room[..length]).ok()?.split(' ').nth(1)?.parse().ok()
}

unsafe extern "C" {
    /// As the allocator's manual has it.
    fn mi_collect(force: bool);
    /// As the allocator's manual has it.
    fn mi_option_set(option: c_int, value: c_long);
    /// As the allocator's manual has it.
    fn mi_register_deferred_free(call: extern "C" fn(bool, u64, *mut c_void), argument: *mut c_void);
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_program_takes_huge_pages_while_it_is_large() {
        settle();
        assert!(!are_huge_pages_allowed());
        let large: Vec<Box<[u64; 64]>> = (0..500_000).map(|n| Box::new([n; 64])).collect();
        assert!(are_huge_pages_allowed(), "with {:?} pages", resident());
        assert_eq!(large[499_999][63], 499_999);
        drop(large);
        give_back();
        assert!(!are_huge_pages_allowed(), "with {:?} pages", resident());
    }
}
