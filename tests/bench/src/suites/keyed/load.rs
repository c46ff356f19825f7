//! The callers, which are the same for keyed actors and for Restate.

use std::{
    cell::{Cell, RefCell},
    ops::Range,
    time::{Duration, Instant},
};

use futures_util::{TryStreamExt, stream::FuturesUnordered};

use super::{FEW_KEYS, Outcome};
use crate::figure::median;

pub(super) const CALLERS: usize = 64;
/// For writing many keys, which is not timed.
pub(super) const BULK_CALLERS: usize = 1024;

/// A prime above any number of keys, so that its multiples visit each key once, in a scattered order.
const STRIDE: usize = 2_654_435_761;

pub(super) trait Counters {
    /// Adds one durably, and returns the new total.
    async fn increment(&self, key: usize) -> Outcome<u64>;
}

pub(super) trait Readable: Counters {
    async fn read(&self, key: usize) -> Outcome<u64>;
}

#[derive(Clone, Default)]
struct Tally {
    calls: u64,
    highest_reply: u64,
}

pub(super) struct Load<'a, C> {
    counters: &'a C,
    by_key: RefCell<Vec<Tally>>,
}

impl<'a, C: Counters> Load<'a, C> {
    pub(super) fn new(counters: &'a C) -> Self {
        Load { counters, by_key: RefCell::default() }
    }

    pub(super) async fn call_each(&self, keys: Range<usize>, callers: usize) -> Outcome<usize> {
        self.call_while(keys.clone(), callers, |calls| calls < keys.len()).await
    }

    /// Runs all callers while `continues` accepts the number of calls so far, and returns that number.
    pub(super) async fn call_while(
        &self,
        keys: Range<usize>,
        callers: usize,
        continues: impl Fn(usize) -> bool,
    ) -> Outcome<usize> {
        let calls = Cell::new(0);
        let caller = async |_| {
            while continues(calls.get()) {
                let number = calls.replace(calls.get() + 1);
                self.call(&keys, number).await?;
            }
            Outcome::Ok(())
        };
        (0..callers).map(caller).collect::<FuturesUnordered<_>>().try_collect::<()>().await?;
        self.check_totals()?;
        Ok(calls.get())
    }

    async fn call(&self, keys: &Range<usize>, number: usize) -> Outcome<()> {
        let key = keys.start + number * STRIDE % keys.len();
        let total = self.counters.increment(key).await.map_err(|error| format!("a call to key {key} failed: {error}"))?;
        let mut by_key = self.by_key.borrow_mut();
        if by_key.len() < keys.end {
            by_key.resize(keys.end, Tally::default());
        }
        let tally = &mut by_key[key];
        tally.calls += 1;
        tally.highest_reply = tally.highest_reply.max(total);
        Ok(())
    }

    fn check_totals(&self) -> Outcome<()> {
        for (key, Tally { calls, highest_reply }) in self.by_key.borrow().iter().enumerate() {
            if calls != highest_reply {
                return Err(format!("key {key} has the total {highest_reply} after {calls} increments").into());
            }
        }
        Ok(())
    }
}

/// Writes each key once, and then measures the calls per second of all callers.
pub(super) async fn rate(load: &Load<'_, impl Counters>, keys: usize, duration: Duration) -> Outcome<f64> {
    load.call_each(0..keys, if keys > FEW_KEYS { BULK_CALLERS } else { CALLERS }).await?;
    let started = Instant::now();
    let calls = load.call_while(0..keys, CALLERS, |_| started.elapsed() < duration).await?;
    Ok(calls as f64 / started.elapsed().as_secs_f64())
}

/// The increments per second of one key.
pub(super) async fn hot_rate(load: &Load<'_, impl Counters>, duration: Duration) -> Outcome<f64> {
    let started = Instant::now();
    let increments = load.call_while(0..1, CALLERS, |_| started.elapsed() < duration).await?;
    Ok(increments as f64 / started.elapsed().as_secs_f64())
}

/// The median milliseconds of a single caller.
pub(super) async fn latency(load: &Load<'_, impl Counters>, keys: Range<usize>, duration: Duration) -> Outcome<f64> {
    let deadline = Instant::now() + duration;
    let mut latencies = Vec::new();
    while Instant::now() < deadline {
        let sent = Instant::now();
        load.call(&keys, latencies.len()).await?;
        latencies.push(sent.elapsed().as_secs_f64() * 1e3);
    }
    load.check_totals()?;
    Ok(median(latencies))
}

/// The increments per second of one key of `hot`, and the median milliseconds of a single caller of `others`.
pub(super) async fn hot_rate_and_latency(
    hot: &impl Counters,
    others: &impl Counters,
    duration: Duration,
) -> Outcome<Vec<f64>> {
    let load = Load::new(others);
    load.call_each(1..FEW_KEYS, CALLERS).await?;
    let hot_rate = hot_rate(&Load::new(hot), duration).await?;
    Ok(vec![hot_rate, latency(&load, 1..FEW_KEYS, duration / 2).await?])
}

/// The increments per second of one key, and the reads per second of many others.
pub(super) async fn hot_key_and_reads(counters: &impl Readable, duration: Duration) -> Outcome<Vec<f64>> {
    let load = Load::new(counters);
    load.call_each(0..FEW_KEYS, CALLERS).await?;
    let hot_rate = hot_rate(&load, duration).await?;

    let started = Instant::now();
    let reads = Cell::new(0);
    let reader = async |_| {
        while started.elapsed() < duration {
            let key = 1 + reads.replace(reads.get() + 1) * STRIDE % (FEW_KEYS - 1);
            let total = counters.read(key).await?;
            if total != 1 {
                return Err(format!("key {key} has the total {total} after one increment").into());
            }
        }
        Outcome::Ok(())
    };
    (0..CALLERS).map(reader).collect::<FuturesUnordered<_>>().try_collect::<()>().await?;
    Ok(vec![hot_rate, reads.get() as f64 / started.elapsed().as_secs_f64()])
}

/// The calls per second of all callers, and the median milliseconds of a single caller.
pub(super) async fn speed(counters: &impl Counters, duration: Duration) -> Outcome<Vec<f64>> {
    let load = Load::new(counters);
    let rate = rate(&load, FEW_KEYS, duration).await?;
    Ok(vec![rate, latency(&load, 0..FEW_KEYS, duration / 2).await?])
}
