//! Metrics of a node: named counters, gauges and timers, as Mesos' flat JSON and in Prometheus' text format.

mod timer;

use std::{
    collections::{BTreeMap, BTreeSet},
    fmt::Write,
    future::{Future, poll_fn},
    pin::{Pin, pin},
    sync::{
        Arc,
        atomic::{AtomicI64, AtomicU64, Ordering},
    },
    task::Poll,
    time::Duration,
};

use parking_lot::RwLock;

pub use self::timer::{Timer, Timing};
use crate::Clock;

/// A monotonic counter. Clones share the value.
#[derive(Clone, Debug, Default)]
pub struct Counter(Arc<AtomicU64>);

impl Counter {
    /// Adds one.
    pub fn increment(&self) {
        self.add(1);
    }

    /// Adds to the count.
    pub fn add(&self, n: u64) {
        self.0.fetch_add(n, Ordering::Relaxed);
    }

    /// The count.
    pub fn value(&self) -> u64 {
        self.0.load(Ordering::Relaxed)
    }
}

/// A number that goes up and down, set by its owner.
#[derive(Clone, Debug, Default)]
pub struct Gauge(Arc<AtomicI64>);

impl Gauge {
    /// Sets the value, which is stored with three decimal places.
    pub fn set(&self, value: f64) {
        self.0.store((value * 1000.0).round() as i64, Ordering::Relaxed);
    }

    /// Adds a positive or negative amount.
    pub fn change(&self, by: f64) {
        self.0.fetch_add((by * 1000.0).round() as i64, Ordering::Relaxed);
    }

    /// The current value.
    pub fn value(&self) -> f64 {
        self.0.load(Ordering::Relaxed) as f64 / 1000.0
    }
}

type Pulled = Arc<dyn Fn() -> f64 + Send + Sync>;

/// A future of metric values, which may fail.
type Coming = Pin<Box<dyn Future<Output = Result<BTreeMap<String, f64>, String>> + Send>>;
type Asked = Arc<dyn Fn() -> Coming + Send + Sync>;

enum Metric {
    Counter(Counter),
    Gauge(Gauge),
    Pulled(Pulled),
    Asked(Asked),
    Timer(Timer),
}

/// A node's metric registry. The same name always returns the same metric.
#[derive(Default)]
pub struct Metrics(RwLock<BTreeMap<String, Metric>>);

impl Metrics {
    /// The counter of that name.
    pub fn counter(&self, name: &str) -> Counter {
        if let Some(Metric::Counter(counter)) = self.0.read().get(name) {
            return counter.clone();
        }
        let counter = Counter::default();
        self.0.write().insert(name.to_owned(), Metric::Counter(counter.clone()));
        counter
    }

    /// The gauge of that name.
    pub fn gauge(&self, name: &str) -> Gauge {
        if let Some(Metric::Gauge(gauge)) = self.0.read().get(name) {
            return gauge.clone();
        }
        let gauge = Gauge::default();
        self.0.write().insert(name.to_owned(), Metric::Gauge(gauge.clone()));
        gauge
    }

    /// Registers a value that is computed for each snapshot.
    pub fn pull(&self, name: &str, value: impl Fn() -> f64 + Send + Sync + 'static) {
        self.0.write().insert(name.to_owned(), Metric::Pulled(Arc::new(value)));
    }

    /// Registers a value that is computed asynchronously for each snapshot. It is omitted if it fails or times out.
    pub fn ask<F>(&self, name: &str, value: impl Fn() -> F + Send + Sync + 'static)
    where
        F: Future<Output = Result<f64, String>> + Send + 'static,
    {
        let named = name.to_owned();
        self.ask_all(name, move || {
            let (name, value) = (named.clone(), value());
            async move { Ok(BTreeMap::from([(name, value.await?)])) }
        });
    }

    /// Like [`Metrics::ask`], for a set of named values that may vary between snapshots. `prefix` identifies the set for
    /// [`Metrics::remove`].
    pub fn ask_all<F>(&self, prefix: &str, values: impl Fn() -> F + Send + Sync + 'static)
    where
        F: Future<Output = Result<BTreeMap<String, f64>, String>> + Send + 'static,
    {
        let asked: Asked = Arc::new(move || Box::pin(values()));
        self.0.write().insert(prefix.to_owned(), Metric::Asked(asked));
    }

    /// Returns the named timer, creating it with this `window` if needed. By convention the name ends in `_ms`.
    pub fn timer(&self, name: &str, window: Duration, clock: Clock) -> Timer {
        if let Some(Metric::Timer(timer)) = self.0.read().get(name) {
            return timer.clone();
        }
        let timer = Timer::new(window, clock);
        self.0.write().insert(name.to_owned(), Metric::Timer(timer.clone()));
        timer
    }

    /// Removes all metrics with this prefix.
    pub fn remove(&self, prefix: &str) {
        self.0.write().retain(|name, _| !name.starts_with(prefix));
    }

    /// All synchronous, finite values, by name.
    pub fn snapshot(&self) -> BTreeMap<String, f64> {
        let pulled: Vec<(String, Pulled)>;
        let mut values = BTreeMap::new();
        {
            let metrics = self.0.read();
            let mut later = Vec::new();
            for (name, metric) in metrics.iter() {
                match metric {
                    Metric::Counter(counter) => drop(values.insert(name.clone(), counter.value() as f64)),
                    Metric::Gauge(gauge) => drop(values.insert(name.clone(), gauge.value())),
                    Metric::Pulled(pull) => later.push((name.clone(), pull.clone())),
                    Metric::Timer(timer) => timer.show(name, &mut values),
                    Metric::Asked(_) => {}
                }
            }
            pulled = later;
        }
        // Outside of the lock: a pulled gauge may ask for other metrics.
        for (name, pull) in pulled {
            values.insert(name, pull());
        }
        values.retain(|_, value| value.is_finite());
        values
    }

    /// All values by name. Waits for asynchronous ones until `until` resolves, and omits those that failed or are late.
    pub async fn snapshot_until(&self, until: impl Future<Output = ()>) -> BTreeMap<String, f64> {
        let asked: Vec<Asked> = {
            let metrics = self.0.read();
            let asked = metrics.values().filter_map(|metric| match metric {
                Metric::Asked(asked) => Some(asked.clone()),
                _ => None,
            });
            asked.collect()
        };
        let mut coming: Vec<Coming> = asked.into_iter().map(|asked| asked()).collect();
        let mut until = pin!(until);
        let mut came: BTreeMap<String, f64> = BTreeMap::new();
        poll_fn(|cx| {
            coming.retain_mut(|values| match values.as_mut().poll(cx) {
                Poll::Pending => true,
                Poll::Ready(values) => {
                    came.extend(values.into_iter().flatten());
                    false
                }
            });
            if coming.is_empty() { Poll::Ready(()) } else { until.as_mut().poll(cx) }
        })
        .await;
        let mut values = self.snapshot();
        values.extend(came.into_iter().filter(|(_, value)| value.is_finite()));
        values
    }

    /// Formats a snapshot for Prometheus. Invalid characters in names become `_`; if names then collide, the first wins.
    pub fn prometheus(&self, values: &BTreeMap<String, f64>) -> String {
        let counters: Vec<String> = {
            let metrics = self.0.read();
            metrics.iter().filter(|(_, metric)| matches!(metric, Metric::Counter(_))).map(|(name, _)| name.clone()).collect()
        };
        let (mut text, mut told) = (String::new(), BTreeSet::new());
        for (name, value) in values {
            let kind = if counters.binary_search(name).is_ok() { "counter" } else { "gauge" };
            let mut safe: String =
                name.chars().map(|c| if c.is_ascii_alphanumeric() || c == '_' || c == ':' { c } else { '_' }).collect();
            if safe.starts_with(|c: char| c.is_ascii_digit()) {
                safe.insert(0, '_');
            }
            if !told.contains(&safe) {
                let _ = writeln!(text, "# TYPE {safe} {kind}\n{safe} {value}");
                told.insert(safe);
            }
        }
        text
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_snapshot_is_sorted_and_leaves_out_what_is_no_number() {
        let metrics = Metrics::default();
        metrics.counter("b/count").add(2);
        metrics.counter("b/count").increment();
        metrics.gauge("a/level").set(1.5);
        metrics.pull("c/broken", || f64::NAN);
        let snapshot: Vec<_> = metrics.snapshot().into_iter().collect();
        assert_eq!(snapshot, [("a/level".to_owned(), 1.5), ("b/count".to_owned(), 3.0)]);
    }

    #[test]
    fn prometheus_names_are_legal() {
        let metrics = Metrics::default();
        metrics.counter("master/tasks_lost").increment();
        metrics.gauge("master/tasks~lost").set(7.0);
        metrics.gauge("9lives").set(9.0);
        let text = metrics.prometheus(&metrics.snapshot());
        assert_eq!(text, "# TYPE _9lives gauge\n_9lives 9\n# TYPE master_tasks_lost counter\nmaster_tasks_lost 1\n");
    }
}
