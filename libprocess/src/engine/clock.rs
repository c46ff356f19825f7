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

/// How far the machine's cheap clock may be behind: kernels move it 100 times a second or more often.
const TICK: Duration = Duration::from_millis(10);

/// Where `now` comes from.
#[derive(Debug)]
pub(crate) enum ClockSource {
    /// By the machine's monotonic clock, which showed so many ns at the start.
    Real { start: u64 },
    /// The time of a simulated run, and the date that a machine had when the run began, in ns since the Unix epoch.
    Virtual { nanos: Arc<AtomicU64>, epoch: AtomicU64 },
}

/// In ns. Every Linux has these clocks.
fn read(clock: ClockId) -> u64 {
    clock_gettime(clock).map_or(0, |time| time.tv_sec() as u64 * 1_000_000_000 + time.tv_nsec() as u64)
}

/// A time in ns; what is more than 584 years counts as that.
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

    /// The clock of another machine of the same run, with a date of its own.
    pub(crate) fn of_another_machine(&self) -> Self {
        match self {
            ClockSource::Real { start } => ClockSource::Real { start: *start },
            ClockSource::Virtual { nanos, .. } => {
                ClockSource::Virtual { nanos: nanos.clone(), epoch: AtomicU64::new(SIMULATED_EPOCH) }
            }
        }
    }

    /// Sets the date; of virtual clocks only.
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

    /// As [`ClockSource::now`], in ns: for what is done in each turn, where the division into seconds counts.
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

    /// When `time` from now is over, up to a twentieth late where that makes reading the clock cheaper; and about now.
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

    /// As [`ClockSource::now`], but up to a [`TICK`] ago: reading it costs a fifth.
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
