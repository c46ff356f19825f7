//! Calls over HTTP with JSON and an idempotency key, which are the same for keyed actors and for Restate.

use std::{
    cell::{Cell, RefCell},
    time::{Duration, Instant},
};

use futures_util::{StreamExt, TryStreamExt, stream};
use serde_json::{Value, json};

use super::{
    CALL_TIMEOUT, FEW_KEYS, Outcome,
    load::{self, CALLERS, Counters, Load},
};

/// Their keys follow those of the increments and those of the senders.
const RECEIVERS: usize = 1000;
/// The time ends once the receivers of this many last transfers have all their credits.
const AWAITED: usize = 4 * CALLERS;

#[derive(Clone, Copy)]
pub(super) enum Handler {
    /// Takes an amount, and replies with the total.
    Add,
    /// Adds 1 here, and with a stored message to the key that it takes. Replies with the total here.
    Transfer,
}

pub(super) trait Server {
    fn request(&self, key: usize, handler: Handler) -> reqwest::RequestBuilder;
}

struct Client<'a, S> {
    server: &'a S,
    calls: Cell<u64>,
}

impl<S: Server> Client<'_, S> {
    async fn call(&self, key: usize, handler: Handler, body: Value) -> Outcome<u64> {
        self.calls.update(|calls| calls + 1);
        let request = self.server.request(key, handler).header("idempotency-key", self.calls.get()).json(&body);
        let response = request.send().await?;
        let status = response.status();
        let text = response.text().await?;
        if status.is_success() { Ok(text.parse()?) } else { Err(format!("a call returned {status}: {text}").into()) }
    }
}

impl<S: Server> Counters for Client<'_, S> {
    async fn increment(&self, key: usize) -> Outcome<u64> {
        self.call(key, Handler::Add, json!(1)).await
    }
}

struct Transfers<'a, S> {
    client: &'a Client<'a, S>,
    /// The receiver of each transfer.
    receivers: RefCell<Vec<usize>>,
}

impl<S: Server> Counters for Transfers<'_, S> {
    async fn increment(&self, key: usize) -> Outcome<u64> {
        let receiver = 2 * FEW_KEYS + key % RECEIVERS;
        self.receivers.borrow_mut().push(receiver);
        self.client.call(FEW_KEYS + key, Handler::Transfer, json!(receiver.to_string())).await
    }
}

impl<S: Server> Transfers<'_, S> {
    async fn await_credits(&self, receivers: Vec<usize>) -> Outcome<()> {
        let started = Instant::now();
        let await_one = async |key| {
            let expected = self.receivers.borrow().iter().filter(|receiver| **receiver == key).count() as u64;
            loop {
                match self.client.call(key, Handler::Add, json!(0)).await? {
                    total if total == expected => return Outcome::Ok(()),
                    total if total < expected && started.elapsed() < CALL_TIMEOUT => {}
                    total => return Err(format!("key {key} has the total {total} after {expected} transfers").into()),
                }
            }
        };
        stream::iter(receivers).map(await_one).buffer_unordered(CALLERS).try_collect().await
    }
}

/// The increments and the completed transfers per second.
pub(super) async fn rates(server: &impl Server, duration: Duration) -> Outcome<Vec<f64>> {
    let client = Client { server, calls: Cell::new(0) };
    let increments = load::rate(&Load::new(&client), FEW_KEYS, duration).await?;

    let transfers = Transfers { client: &client, receivers: RefCell::default() };
    let started = Instant::now();
    let count = Load::new(&transfers).call_while(0..FEW_KEYS, CALLERS, |_| started.elapsed() < duration).await?;
    let last = Vec::from_iter(transfers.receivers.borrow().iter().rev().take(AWAITED).copied());
    transfers.await_credits(last).await?;
    let rate = count as f64 / started.elapsed().as_secs_f64();
    transfers.await_credits(Vec::from_iter(2 * FEW_KEYS..2 * FEW_KEYS + RECEIVERS)).await?;
    Ok(vec![increments, rate])
}
