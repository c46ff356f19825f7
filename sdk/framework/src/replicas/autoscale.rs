//! Lets the number of replicas follow a load.

use std::time::Duration;

/// A load within this share of what the replicas should carry changes nothing.
const TOLERANCE: f64 = 0.1;

/// Scales up at once, and down only after a cooldown. It is not stored.
#[derive(Debug, Default)]
pub struct Autoscaler {
    /// Since when fewer replicas would have sufficed, and the most that were needed in that time.
    low: Option<(Duration, u32)>,
}

impl Autoscaler {
    /// Returns the count for a `load` that is measured in replicas: 2.5 is enough work for two and a half.
    pub fn count(&mut self, current: u32, load: f64, (min, max): (u32, u32), cooldown: Duration, now: Duration) -> u32 {
        let is_tolerable = (load - f64::from(current)).abs() <= f64::from(current) * TOLERANCE;
        let needed = if is_tolerable { current } else { load.ceil() as u32 }.min(max).max(min);
        if needed >= current {
            self.low = None;
            return needed;
        }
        let (since, most) = self.low.get_or_insert((now, needed));
        *most = needed.max(*most);
        if now < *since + cooldown {
            return current;
        }
        self.low.take().map_or(needed, |(_, most)| most)
    }
}

#[cfg(test)]
mod tests {
    use libprocess::time::secs;

    use super::*;

    #[test]
    fn rises_at_once_and_falls_to_the_peak_of_the_cooldown() {
        let mut scaler = Autoscaler::default();
        let mut count = 2;
        let mut measure = |load, time| {
            count = scaler.count(count, load, (2, 10), secs(60), secs(time));
            count
        };
        assert_eq!([measure(2.1, 0), measure(7.5, 10), measure(99.0, 20)], [2, 8, 10]);
        assert_eq!([measure(1.0, 30), measure(4.2, 60), measure(1.0, 89), measure(1.0, 90)], [10, 10, 10, 5]);
        assert_eq!([measure(0.0, 100), measure(5.0, 150), measure(0.0, 170), measure(0.0, 230)], [5, 5, 5, 2]);
    }
}
