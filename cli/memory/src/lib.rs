//! Tunes the memory allocator: page size, and returning free memory to the OS.
//!
//! Its interface is internal to `mesos` and `mesos-bench`.

// The allocator's own functions.
#![allow(unsafe_code)]
#![warn(clippy::needless_for_each)]

use std::{
    alloc::{GlobalAlloc, Layout, System},
    ffi::{c_int, c_long, c_void},
    fs::File,
    io::Read,
    ptr::null_mut,
    sync::atomic::{AtomicBool, Ordering::Relaxed},
};

use libprocess::os::process::{allow_huge_pages, are_huge_pages_allowed};
use mimalloc::MiMalloc;

#[global_allocator]
static ALLOCATOR: Allocator = Allocator { uses_system: AtomicBool::new(false) };

/// mimalloc, with which messages cross threads two to three times as fast, until [`use_system_allocator`] is called.
struct Allocator {
    uses_system: AtomicBool,
}

impl Allocator {
    fn is_from_system(&self, block: *mut u8) -> bool {
        // SAFETY: it accepts any pointer.
        self.uses_system.load(Relaxed) && !unsafe { mi_is_in_heap_region(block.cast()) }
    }
}

// SAFETY: each block is resized and freed by the allocator that made it.
unsafe impl GlobalAlloc for Allocator {
    #[inline]
    unsafe fn alloc(&self, layout: Layout) -> *mut u8 {
        unsafe { if self.uses_system.load(Relaxed) { System.alloc(layout) } else { MiMalloc.alloc(layout) } }
    }

    #[inline]
    unsafe fn alloc_zeroed(&self, layout: Layout) -> *mut u8 {
        unsafe { if self.uses_system.load(Relaxed) { System.alloc_zeroed(layout) } else { MiMalloc.alloc_zeroed(layout) } }
    }

    #[inline]
    unsafe fn realloc(&self, block: *mut u8, layout: Layout, size: usize) -> *mut u8 {
        unsafe {
            if self.is_from_system(block) {
                System.realloc(block, layout, size)
            } else {
                MiMalloc.realloc(block, layout, size)
            }
        }
    }

    #[inline]
    unsafe fn dealloc(&self, block: *mut u8, layout: Layout) {
        unsafe { if self.is_from_system(block) { System.dealloc(block, layout) } else { MiMalloc.dealloc(block, layout) } }
    }
}

/// From now on, allocates like a program without this crate.
#[doc(hidden)]
pub fn bypass() {
    ALLOCATOR.uses_system.store(true, Relaxed);
}

/// For the container starter, before it starts a thread. mimalloc touches a page for each thread and size class, and every
/// supervisor and executor would pay for those in page faults and memory.
pub fn use_system_allocator() {
    bypass();
    // SAFETY: plain numbers for one of its options.
    #[cfg(target_env = "gnu")]
    unsafe {
        libc::mallopt(libc::M_ARENA_MAX, 1);
    }
}

/// `mi_option_purge_delay` of the allocator's `mimalloc.h`.
const PURGE_DELAY: c_int = 15;

/// The resident size, in 4 KB pages, above which huge pages are used: 128 MB.
const LARGE: u64 = 32 << 10;

/// Configures the allocator; call it first. Free memory is purged after 100 ms instead of 1 s; a shorter delay would cost a
/// fifth of the throughput between two nodes. Small processes use small pages. With both settings, two nodes at full load
/// use 31 MB instead of 85 to 130. Large processes use huge pages, because each small page fault costs microseconds.
pub fn settle() {
    allow_huge_pages(false);
    // SAFETY: a plain number for one of its options; may be called at any time.
    unsafe { mi_option_set(PURGE_DELAY, 100) }
    // SAFETY: the function allocates nothing and lives as long as the program.
    unsafe { mi_register_deferred_free(grow, null_mut()) }
}

/// Returns this thread's unused memory to the OS. By itself the allocator does so only during allocations.
///
/// Also purges the free memory of the whole process. The allocator can stop purging permanently, and this restarts it. In
/// `mi_arenas_try_purge` of libmimalloc-sys 0.1.49, a finishing purge can clear the global expiry just after another thread
/// has set an arena's expiry.
pub fn give_back() {
    // SAFETY: may be called by any thread at any time.
    unsafe { mi_collect(true) }
    if are_huge_pages_allowed() && resident().is_some_and(|pages| pages < LARGE) {
        allow_huge_pages(false);
    }
}

/// Called from inside the allocator each time a thread grows by a few megabytes. Must not allocate.
extern "C" fn grow(_force: bool, _beat: u64, _: *mut c_void) {
    if !are_huge_pages_allowed() && resident().is_some_and(|pages| pages >= LARGE) {
        allow_huge_pages(true);
    }
}

/// The resident set size in 4 KB pages, if the kernel reports it. Does not allocate.
pub fn resident() -> Option<u64> {
    let mut buffer = [0; 128];
    let length = File::open("/proc/self/statm").ok()?.read(&mut buffer).ok()?;
    std::str::from_utf8(&buffer[..length]).ok()?.split(' ').nth(1)?.parse().ok()
}

unsafe extern "C" {
    /// See the mimalloc manual.
    fn mi_collect(force: bool);
    fn mi_is_in_heap_region(block: *const c_void) -> bool;
    /// See the mimalloc manual.
    fn mi_option_set(option: c_int, value: c_long);
    /// See the mimalloc manual.
    fn mi_register_deferred_free(call: extern "C" fn(bool, u64, *mut c_void), argument: *mut c_void);
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn blocks_outlive_a_switch_of_allocator() {
        let (allocator, layout) = (Allocator { uses_system: AtomicBool::new(false) }, Layout::new::<u64>());
        // SAFETY: each block is used within its size, and freed once with its last layout.
        unsafe {
            let before = allocator.alloc(layout);
            allocator.uses_system.store(true, Relaxed);
            for (block, from_system) in [(before, false), (allocator.alloc_zeroed(layout), true)] {
                block.write(7);
                let grown = allocator.realloc(block, layout, size_of::<[u64; 512]>());
                assert_eq!((grown.read(), allocator.is_from_system(grown)), (7, from_system));
                allocator.dealloc(grown, Layout::new::<[u64; 512]>());
            }
        }
    }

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
