//! The clock of a node: the machine's monotonic clock, or virtual time.

use std::{
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering},
    },
    time::{Duration, SystemTime, UNIX_EPOCH},
};

use nix::time::{ClockId, clock_gettime};

/// Virtual time starts here, in ns since the Unix epoch: 2026-01-01T00:00:00Z, so that dates in simulated runs look like dates.
const SIMULATED_EPOCH: u64 = 1_767_225_600_000_000_000;

/// Maximum lag of the coarse clock: kernels update it at 100 Hz or more.
const TICK: Duration = Duration::from_millis(10);

/// Real or virtual time.
#[derive(Debug)]
pub(crate) enum ClockSource {
    /// The machine's monotonic clock, with its reading at the start in ns.
    Real { start: u64 },
    /// Simulated time, and the machine's wall-clock time at the start of the run in ns since the Unix epoch.
    Virtual { nanos: Arc<AtomicU64>, epoch: AtomicU64 },
}

/// Reads a clock in ns. Every Linux kernel supports the clocks used here.
fn read(clock: ClockId) -> u64 {
    clock_gettime(clock).map_or(0, |time| time.tv_sec() as u64 * 1_000_000_000 + time.tv_nsec() as u64)
}

/// Converts to ns, saturating at 584 years.
#[inline]
pub(super) fn nanos(time: Duration) -> u64 {
    u64::try_from(time.as_nanos()).unwrap_or(u64::MAX)
}

#[allow(clippy::disallowed_methods)] // the one place that reads the machine's clocks for actors
impl ClockSource {
    pub(crate) fn real() -> Self {
        ClockSource::Real { start: read(ClockId::CLOCK_MONOTONIC) }
    }

    pub(crate) fn simulated() -> Self {
        ClockSource::Virtual { nanos: Arc::default(), epoch: AtomicU64::new(SIMULATED_EPOCH) }
    }

    /// A clock for another machine of the same run, with an independent wall-clock time.
    pub(crate) fn of_another_machine(&self) -> Self {
        match self {
            ClockSource::Real { start } => ClockSource::Real { start: *start },
            ClockSource::Virtual { nanos, .. } => {
                ClockSource::Virtual { nanos: nanos.clone(), epoch: AtomicU64::new(SIMULATED_EPOCH) }
            }
        }
    }

    /// Sets the wall-clock time. Does nothing for a real clock.
    pub(crate) fn set_date(&self, since_epoch: Duration) {
        if let ClockSource::Virtual { epoch, .. } = self {
            let began = since_epoch.saturating_sub(self.now());
            epoch.store(nanos(began), Ordering::Relaxed);
        }
    }

    /// Time since the clock started; never goes back.
    #[inline]
    pub(crate) fn now(&self) -> Duration {
        Duration::from_nanos(self.now_nanos())
    }

    /// [`ClockSource::now`] in ns, for per-turn code where the division into seconds is too costly.
    #[inline]
    pub(crate) fn now_nanos(&self) -> u64 {
        self.nanos_by(ClockId::CLOCK_MONOTONIC)
    }

    #[inline]
    fn nanos_by(&self, clock: ClockId) -> u64 {
        match self {
            ClockSource::Real { start } => read(clock).saturating_sub(*start),
            ClockSource::Virtual { nanos, .. } => nanos.load(Ordering::Relaxed),
        }
    }

    /// Returns the approximate current time and a deadline `time` later. The deadline is up to 5% late if the coarse clock
    /// is used.
    pub(crate) fn after(&self, time: Duration) -> (Duration, Duration) {
        match self {
            ClockSource::Real { .. } if time >= 20 * TICK => {
                let lately = self.lately();
                (lately, lately.saturating_add(time).saturating_add(TICK))
            }
            _ => {
                let now = self.now();
                (now, now.saturating_add(time))
            }
        }
    }

    /// Like [`ClockSource::now`], but up to a [`TICK`] behind, at a fifth of the cost.
    #[inline]
    pub(crate) fn lately(&self) -> Duration {
        Duration::from_nanos(self.lately_nanos())
    }

    /// As [`ClockSource::lately`], in ns.
    #[inline]
    pub(crate) fn lately_nanos(&self) -> u64 {
        self.nanos_by(ClockId::CLOCK_MONOTONIC_COARSE)
    }

    /// Time since the Unix epoch.
    pub(crate) fn since_epoch(&self) -> Duration {
        match self {
            ClockSource::Real { .. } => SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default(),
            ClockSource::Virtual { epoch, .. } => Duration::from_nanos(epoch.load(Ordering::Relaxed)) + self.now(),
        }
    }

    /// Moves virtual time forward to `at`.
    pub(crate) fn advance_to(&self, at: Duration) {
        if let ClockSource::Virtual { nanos: now, .. } = self {
            now.fetch_max(nanos(at), Ordering::Relaxed);
        }
    }
}
