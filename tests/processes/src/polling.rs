//! Paces loops that wait for a condition.

use std::thread;
use std::time::{Duration, Instant};

const PAUSE_MAX: Duration = Duration::from_millis(200);

/// Sleeps after a check that began at `check_began`, for three times as long as the check took, but at least `pause_min`.
///
/// Many checks start a program. Repeating those at once would take the CPU from the daemons for which the test waits.
pub(crate) fn pause(check_began: Instant, pause_min: Duration) {
    thread::sleep((3 * check_began.elapsed()).clamp(pause_min, PAUSE_MAX));
}
