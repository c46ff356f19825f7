//! The streams of keyed actors, beside those of Redis. Both get the same writers, and the same checks of their followers.

mod connection;
mod events;
mod redis;

use std::{
    cell::{Cell, RefCell},
    rc::Rc,
    time::{Duration, Instant},
};

use futures_util::{
    StreamExt, TryStreamExt,
    future::{try_join, try_join_all},
    stream,
};
use libprocess::time::secs;
use tokio::{
    task::{JoinSet, LocalSet},
    time::{sleep, timeout},
};

use self::{events::EventSource, redis::Redis};
use super::{
    CALL_TIMEOUT, FEW_KEYS, Outcome,
    cluster::Cluster,
    exactly,
    load::CALLERS,
    node::{self, Variant},
    rounds_and_seconds, run_round,
};
use crate::{
    figure::{Figure, Goal, median},
    suites::{ha::daemons::cpu_seconds, isolation},
};

const APPEND: &str = "stream_append";
const FANOUT: &str = "stream_fanout";
const FOLLOWER_BYTES: &str = "follower_bytes";
const REDIS_APPEND: &str = "redis_append";
const REDIS_FANOUT: &str = "redis_fanout";

const ITEM_BYTES: usize = 100;
/// An item starts with its serial number, which its writer has chosen.
const SERIAL_DIGITS: usize = 10;
const FOLLOWERS: usize = 1000;
/// `stream_fanout` writes this many items for each second that another round would take.
const FANOUT_ITEMS_PER_SECOND: u64 = 1000;
/// It only has to end a round in which an item never arrives.
const DELIVERY_TIMEOUT: Duration = secs(300);

/// A server with one stream.
trait Store {
    type Follower: Follower + 'static;

    async fn writer(&self) -> Outcome<impl Writer>;

    /// Follows the stream from its first item. `index` spreads the followers over the nodes.
    async fn follower(&self, index: usize) -> Outcome<Self::Follower>;
}

trait Writer {
    /// Returns when the item is durable.
    async fn append(&mut self, item: String) -> Outcome<()>;
}

trait Follower {
    /// Waits for more data, and passes on the items in it. There may be none.
    async fn receive(&mut self, on_item: impl FnMut(ItemId, &[u8]) -> Outcome<()>) -> Outcome<()>;
}

/// Orders a stream's items. Only the ids of Redis have a second part.
#[derive(Clone, Copy, Debug, Default, PartialEq, PartialOrd)]
struct ItemId(u64, u64);

pub(super) fn figures(quick: bool, only: &str) -> Outcome<Vec<Figure>> {
    let (_, seconds) = rounds_and_seconds(quick);
    let mut figures = Vec::new();
    if APPEND.starts_with(only) {
        figures.push(beside_redis(quick, [APPEND, REDIS_APPEND], seconds, Goal::TimesPeer(0.5))?);
    }
    if FANOUT.starts_with(only) {
        let items = seconds * FANOUT_ITEMS_PER_SECOND;
        figures.push(beside_redis(quick, [FANOUT, REDIS_FANOUT], items, Goal::TimesPeer(1.0))?);
    }
    if FOLLOWER_BYTES.starts_with(only) {
        let [bytes] = run_round(FOLLOWER_BYTES, FEW_KEYS as u64)?;
        figures.push(Figure::new(FOLLOWER_BYTES, bytes / 1e3, "KB").goal(Goal::AtMost(32.0)));
    }
    Ok(figures)
}

/// Alternates our round with that of Redis. Each gives the items per second, and the client's share of a core.
fn beside_redis(quick: bool, [name, their_round]: [&str; 2], size: u64, goal: Goal) -> Outcome<Figure> {
    let (rounds, _) = rounds_and_seconds(quick);
    let has_redis = redis::program().is_some();
    let mut ours = Vec::new();
    let mut theirs = Vec::new();
    for _ in 0..rounds {
        ours.push(run_round(name, size)?);
        if has_redis {
            theirs.push(exactly(isolation::run(their_round, size)?)?);
        }
    }
    let rate = |rounds: &[[f64; 2]]| median(rounds.iter().map(|[rate, _]| *rate).collect());
    let figure = Figure::new(name, rate(&ours), "/s");
    if !has_redis {
        eprintln!("{name}: no comparison, because Redis is not on PATH; install Debian's redis-server or redis-tools");
        return Ok(figure);
    }
    // The client shares the cores with the servers, so its cost is a part of both figures.
    let cost = |rounds: &[[f64; 2]]| median(rounds.iter().map(|[rate, cores]| 1e6 * cores / rate).collect());
    eprintln!("{name}: the client took {:.2} µs of CPU per item, and {:.2} µs with Redis", cost(&ours), cost(&theirs));
    Ok(figure.beside("Redis", rate(&theirs)).goal(goal))
}

pub(super) async fn round(name: &str, size: u64) -> Option<Outcome<Vec<f64>>> {
    if ![APPEND, REDIS_APPEND, FANOUT, REDIS_FANOUT, FOLLOWER_BYTES].contains(&name) {
        return None;
    }
    let measure = async {
        libprocess::os::limits::raise_open_files()?;
        match name {
            APPEND => append_rate(&start_cluster().await?, secs(size)).await,
            REDIS_APPEND => append_rate(&Redis::start()?, secs(size)).await,
            FANOUT => fanout_rate(&start_cluster().await?, size).await,
            REDIS_FANOUT => fanout_rate(&Redis::start()?, size).await,
            _ => follower_bytes(size as usize).await,
        }
    };
    Some(LocalSet::new().run_until(measure).await)
}

async fn start_cluster() -> Outcome<Cluster> {
    Cluster::start(Variant { has_streams: true, ..Variant::default() }).await
}

impl Store for Cluster {
    type Follower = EventSource;

    async fn writer(&self) -> Outcome<impl Writer> {
        Ok(self)
    }

    async fn follower(&self, index: usize) -> Outcome<EventSource> {
        EventSource::open(self.address(index), 0).await
    }
}

impl Writer for &Cluster {
    async fn append(&mut self, item: String) -> Outcome<()> {
        self.append_to(0, item).await
    }
}

fn item(serial: u64) -> String {
    format!("{serial:0SERIAL_DIGITS$}{}", "x".repeat(ITEM_BYTES - SERIAL_DIGITS))
}

fn parse_number(digits: &[u8]) -> Outcome<u64> {
    Ok(str::from_utf8(digits)?.parse()?)
}

/// The serial numbers of a stream's items, in the order in which the fastest follower has got them.
#[derive(Default)]
struct Order(RefCell<Vec<u64>>);

impl Order {
    fn check_position(&self, position: usize, serial: u64) -> Outcome<()> {
        let mut serials = self.0.borrow_mut();
        match serials.get(position) {
            None => serials.push(serial),
            Some(other) if *other == serial => {}
            Some(other) => return Err(format!("two followers got the items {serial} and {other} at {position}").into()),
        }
        Ok(())
    }

    fn check_each_once(&self, count: u64) -> Outcome<()> {
        let mut serials = self.0.borrow().clone();
        serials.sort_unstable();
        if !serials.into_iter().eq(0..count) {
            return Err(format!("the followers did not get each of the {count} items once").into());
        }
        Ok(())
    }
}

/// A follower whose items must have rising ids, and the same order as those of the stream's other followers.
struct Checked<F> {
    follower: F,
    order: Rc<Order>,
    received: usize,
    last_id: ItemId,
}

impl<F: Follower> Checked<F> {
    /// Returns when the follower has the stream's first item.
    async fn start(follower: F, order: Rc<Order>) -> Outcome<Self> {
        let mut checked = Checked { follower, order, received: 0, last_id: ItemId::default() };
        checked.receive_up_to(1).await?;
        Ok(checked)
    }

    async fn receive_up_to(&mut self, count: u64) -> Outcome<()> {
        let Checked { follower, order, received, last_id } = self;
        let receive = async {
            while (*received as u64) < count {
                let on_item = |id: ItemId, item: &[u8]| {
                    if id <= *last_id || item.len() != ITEM_BYTES {
                        return Err(format!("a follower got {} bytes as {id:?}, after {last_id:?}", item.len()).into());
                    }
                    order.check_position(*received, parse_number(&item[..SERIAL_DIGITS])?)?;
                    *last_id = id;
                    *received += 1;
                    Ok(())
                };
                follower.receive(on_item).await?;
            }
            Outcome::Ok(())
        };
        match timeout(DELIVERY_TIMEOUT, receive).await {
            Ok(result) => result,
            Err(_) => Err(format!("a follower has only {received} of {count} items").into()),
        }
    }
}

/// Writes the item 0, which is not timed, and connects the writers of the others.
async fn start_writers(store: &impl Store) -> Outcome<Vec<impl Writer>> {
    let mut writers = try_join_all((0..CALLERS).map(|_| store.writer())).await?;
    writers[0].append(item(0)).await?;
    Ok(writers)
}

/// Appends the items from 1 on, while `continues` accepts their number so far. Returns that number.
async fn write_while(writers: &mut [impl Writer], continues: impl Fn(u64) -> bool) -> Outcome<u64> {
    let written = Cell::new(0);
    let write = async |writer: &mut _| {
        while continues(written.get()) {
            written.update(|count| count + 1);
            Writer::append(writer, item(written.get())).await?;
        }
        Outcome::Ok(())
    };
    try_join_all(writers.iter_mut().map(write)).await?;
    Ok(written.get())
}

struct Stopwatch {
    started: Instant,
    cpu_seconds: f64,
}

impl Stopwatch {
    fn start() -> Outcome<Stopwatch> {
        Ok(Stopwatch { started: Instant::now(), cpu_seconds: cpu_seconds(std::process::id())? })
    }

    /// The items per second, and the share of a core that this process has used.
    fn stop(self, items: u64) -> Outcome<Vec<f64>> {
        let seconds = self.started.elapsed().as_secs_f64();
        Ok(vec![items as f64 / seconds, (cpu_seconds(std::process::id())? - self.cpu_seconds) / seconds])
    }
}

/// Afterwards, a follower must get every acknowledged item.
async fn append_rate(store: &impl Store, duration: Duration) -> Outcome<Vec<f64>> {
    let mut writers = start_writers(store).await?;
    let stopwatch = Stopwatch::start()?;
    let written = write_while(&mut writers, |_| stopwatch.started.elapsed() < duration).await?;
    let figures = stopwatch.stop(written)?;

    let mut follower = Checked::start(store.follower(0).await?, Rc::default()).await?;
    follower.receive_up_to(written + 1).await?;
    follower.order.check_each_once(written + 1)?;
    Ok(figures)
}

/// The time runs from the first append until the last follower has the last item.
async fn fanout_rate(store: &impl Store, items: u64) -> Outcome<Vec<f64>> {
    let mut writers = start_writers(store).await?;
    let order = Rc::new(Order::default());
    let mut followers = JoinSet::new();
    for index in 0..FOLLOWERS {
        let mut follower = Checked::start(store.follower(index).await?, order.clone()).await?;
        followers.spawn_local(async move { follower.receive_up_to(items + 1).await.map(|()| follower) });
    }
    // The last followers begin to wait for the next item.
    sleep(secs(1)).await;

    let stopwatch = Stopwatch::start()?;
    let deliveries = async {
        // Their connections stay open, because closing them is not what is measured.
        let mut finished = Vec::new();
        while let Some(follower) = followers.join_next().await {
            finished.push(follower??);
        }
        Outcome::Ok(finished)
    };
    let (_, finished) = try_join(write_while(&mut writers, |written| written < items), deliveries).await?;
    let figures = stopwatch.stop(items * finished.len() as u64)?;
    order.check_each_once(items + 1)?;
    Ok(figures)
}

/// The growth of all nodes' anonymous memory, for each follower of a key that sleeps.
async fn follower_bytes(keys: usize) -> Outcome<Vec<f64>> {
    let cluster = start_cluster().await?;
    let append_to_each = async |serial| {
        let appends = stream::iter(0..keys).map(|key| cluster.append_to(key, item(serial)));
        appends.buffer_unordered(CALLERS).try_collect::<()>().await
    };
    let memory_at_rest = async || {
        sleep(node::IDLE_AFTER + secs(5)).await;
        cluster.wait_until_all_keys_sleep()?;
        Outcome::Ok(cluster.anonymous_bytes()?.iter().sum::<f64>())
    };
    append_to_each(0).await?;
    let before = memory_at_rest().await?;

    let follow = async |key| Checked::start(EventSource::open(cluster.address(key), key).await?, Rc::default()).await;
    let mut followers: Vec<_> = stream::iter(0..keys).map(follow).buffer_unordered(CALLERS).try_collect().await?;
    let after = memory_at_rest().await?;

    // A follower that had been dropped would have cost nothing.
    append_to_each(1).await?;
    for follower in &mut followers {
        timeout(CALL_TIMEOUT, follower.receive_up_to(2)).await.map_err(|_| "an idle follower has missed an item")??;
        follower.order.check_each_once(2)?;
    }
    Ok(vec![(after - before) / keys as f64])
}
