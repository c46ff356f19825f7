//! Calls the accounts of a bank, and prints each call as a line of JSON.
//!
//! `bank-load NAME ACCOUNTS open` deposits into every account, and `read` reads every balance. `transfer FIRST_NUMBER` makes
//! transfers until the file `stop` exists. A failed request is repeated, so one call spans all its attempts.
//!
//! The bank is `bank-bookings`, or the example `keyed-bank` if the first argument is `--example`. In the example a transfer is one
//! call with an idempotency key, and its line names the receiver as `to`.

#[expect(dead_code, reason = "only the messages are needed")]
#[path = "bookings/account.rs"]
mod bookings;
#[expect(dead_code, reason = "only the messages are needed")]
#[path = "../../../examples/bank/account.rs"]
mod example;

use std::{error::Error, fmt::Debug, path::Path, time::Duration};

use futures_util::{StreamExt, stream};
use libprocess::{os::blocking, prelude::*};
use mesos_keyed::{Client, Keys};
use serde_json::json;

const OPENING_BALANCE: u32 = 1000;
/// Half of the calls go to these accounts, so that calls on one key overlap.
const HOT_ACCOUNTS: u64 = 32;
/// Transfers start at this pace even while earlier ones are stalled.
const TRANSFER_INTERVAL: Duration = millis(80);
const MAX_IN_FLIGHT: usize = 128;
/// It is longer than an election, so that the client's retries cannot hide a stall.
const TIMEOUT: Duration = secs(15);

enum Accounts {
    /// The client books both halves of a transfer.
    Bookings(Keys<bookings::Message>),
    /// The sender commits the second half as a stored message.
    Example(Keys<example::Message>),
}

struct Load {
    node: Node,
    accounts: Accounts,
    count: u64,
}

impl Load {
    /// Repeats `attempt` until it succeeds, and prints the call.
    async fn record<T: Serialize, E: Debug>(
        &self,
        key: u64,
        amount: i64,
        to: Option<u64>,
        attempt: impl AsyncFn(&str) -> Result<T, E>,
    ) -> T {
        let now = || self.node.clock().since_epoch().as_micros() as u64;
        let start = now();
        let mut failures = Vec::new();
        loop {
            match attempt(&key.to_string()).await {
                Ok(balance) => {
                    let mut call = json!({
                        "key": key, "amount": amount, "balance": balance, "start": start, "end": now(), "failures": failures,
                    });
                    if let Some(to) = to {
                        call["to"] = to.into();
                    }
                    println!("{call}");
                    return balance;
                }
                Err(error) => failures.push(format!("{error:?}")),
            }
            self.node.sleep(millis(100)).await;
        }
    }

    async fn book(&self, accounts: &Keys<bookings::Message>, key: u64, number: u64, amount: i64) -> Option<u64> {
        let book = |reply| bookings::Message::Book { number, amount, reply };
        self.record(key, amount, None, async |key| accounts.pid(key).ask(book, TIMEOUT).await).await
    }

    async fn open(&self, key: u64) {
        match &self.accounts {
            Accounts::Bookings(accounts) => {
                self.book(accounts, key, 0, OPENING_BALANCE.into()).await;
            }
            Accounts::Example(accounts) => {
                let deposit = |reply| example::Message::Deposit { amount: OPENING_BALANCE, reply };
                let attempt = async |key: &str| accounts.call(key, "open", deposit, TIMEOUT).await;
                self.record(key, OPENING_BALANCE.into(), None, attempt).await;
            }
        }
    }

    async fn read(&self, key: u64) {
        let attempt = async |key: &str| match &self.accounts {
            Accounts::Bookings(accounts) => accounts.pid(key).ask(bookings::Message::Balance, TIMEOUT).await,
            Accounts::Example(accounts) => accounts.pid(key).ask(example::Message::Balance, TIMEOUT).await,
        };
        self.record(key, 0, None, attempt).await;
    }

    fn random_key(&self) -> u64 {
        let random = self.node.random();
        random.below(if random.below(2) == 0 { HOT_ACCOUNTS } else { self.count })
    }

    async fn transfer(&self, number: u64) {
        let from = self.random_key();
        let to = self.random_key();
        let amount = 1 + self.node.random().below(500) as u32;
        let debit = -i64::from(amount);
        self.read(to).await;
        if from == to {
            return;
        }
        match &self.accounts {
            Accounts::Bookings(accounts) => {
                if self.book(accounts, from, number, debit).await.is_some() {
                    self.book(accounts, to, number, amount.into()).await;
                }
            }
            Accounts::Example(accounts) => {
                let transfer = |reply| example::Message::Transfer { to: to.to_string(), amount, reply };
                let attempt = async |key: &str| accounts.call(key, &number.to_string(), transfer, TIMEOUT).await;
                self.record(from, debit, Some(to), attempt).await;
            }
        }
    }

    async fn transfer_until_stopped(&self, first_number: u64) {
        let numbers = stream::iter(first_number..).take_while(|_| async {
            self.node.sleep(TRANSFER_INTERVAL).await;
            !Path::new("stop").exists()
        });
        numbers.for_each_concurrent(MAX_IN_FLIGHT, |number| self.transfer(number)).await;
    }
}

fn main() -> Result<(), Box<dyn Error>> {
    const USAGE: &str = "usage: bank-load [--example] NAME ACCOUNTS open|read|transfer FIRST_NUMBER";
    let arguments = Vec::from_iter(std::env::args().skip(1));
    let is_example = arguments.first().is_some_and(|first| first == "--example");
    let positional = if is_example { &arguments[1..] } else { &arguments[..] };
    let [name, count, command, rest @ ..] = positional else { return Err(USAGE.into()) };
    blocking::wait(async {
        let client = Client::connect().await?;
        let accounts = if is_example {
            Accounts::Example(mesos_keyed::connect(&client, name).await?)
        } else {
            Accounts::Bookings(mesos_keyed::connect(&client, name).await?)
        };
        let load = Load { node: client.node().clone(), accounts, count: count.parse()? };
        let keys = stream::iter(0..load.count);
        match (command.as_str(), rest) {
            ("open", []) => keys.for_each_concurrent(MAX_IN_FLIGHT, |key| load.open(key)).await,
            ("read", []) => keys.for_each_concurrent(MAX_IN_FLIGHT, |key| load.read(key)).await,
            ("transfer", [first_number]) => load.transfer_until_stopped(first_number.parse()?).await,
            _ => return Err(USAGE.into()),
        }
        load.node.shut_down(secs(1)).await;
        Ok(())
    })
}
