//! The arithmetic of exponential backoff. Callers keep the state, and add their own jitter.

use std::time::Duration;

/// The delay that follows `delay`: twice as long, up to `max`.
pub fn doubled(delay: Duration, max: Duration) -> Duration {
    doubled_times(delay, 1, max)
}

/// `first × 2^times`, up to `max`.
pub fn doubled_times(first: Duration, times: u32, max: Duration) -> Duration {
    exponential(first, 2.0, times, max)
}

/// `first × factor^times`, up to `max`. It never overflows.
pub fn exponential(first: Duration, factor: f64, times: u32, max: Duration) -> Duration {
    // The growth must stay finite, because zero times infinity is not a number.
    let growth = factor.powf(times.into()).min(f64::MAX);
    Duration::try_from_secs_f64(first.as_secs_f64() * growth).map_or(max, |delay| delay.min(max))
}

#[cfg(test)]
mod tests {
    use super::*;

    const MAX: Duration = Duration::from_secs(86_400);

    #[test]
    fn doubling_is_exact_up_to_the_limit() {
        for first in [1, 333, 20_000_000, 1_100_000_007].map(Duration::from_nanos) {
            let mut delay = first;
            for times in 0..100 {
                assert_eq!(doubled_times(first, times, MAX), delay);
                let next = MAX.min(2 * delay);
                assert_eq!(doubled(delay, MAX), next);
                delay = next;
            }
        }
    }

    #[test]
    fn extremes_do_not_overflow() {
        assert_eq!(doubled(Duration::MAX, MAX), MAX);
        assert_eq!(doubled_times(Duration::from_nanos(1), u32::MAX, MAX), MAX);
        assert_eq!(doubled_times(Duration::ZERO, u32::MAX, MAX), Duration::ZERO);
    }

    #[test]
    fn factor_may_be_a_fraction() {
        assert_eq!(exponential(Duration::from_secs(4), 1.5, 2, MAX), Duration::from_secs(9));
    }
}
