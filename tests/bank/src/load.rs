//! Calls the accounts of release 0.4.0's example `bank`, and prints each call as a line of JSON.
//!
//! `bank-load NAME ACCOUNTS open` deposits into every account, and `read` reads every balance. `transfer FIRST_NUMBER` makes
//! transfers until the file `stop` exists. A failed request is repeated, so one call spans all its attempts.

#[expect(dead_code, reason = "only the messages are needed")]
#[path = "../../examples/0.4.0/keyed/bank/account.rs"]
mod account;

use std::{error::Error, path::Path, time::Duration};

use futures_util::{StreamExt, stream};
use libprocess::{os::blocking, prelude::*};
use mesos_keyed::{Client, Keys};
use serde_json::json;

use self::account::Message;

const OPENING_BALANCE: i64 = 1000;
/// Half of the calls go to these accounts, so that calls on one key overlap.
const HOT_ACCOUNTS: u64 = 32;
/// Transfers start at this pace even while earlier ones are stalled.
const TRANSFER_INTERVAL: Duration = millis(80);
const MAX_IN_FLIGHT: usize = 128;
/// It is longer than an election, so that the client's retries cannot hide a stall.
const TIMEOUT: Duration = secs(15);

struct Load {
    node: Node,
    accounts: Keys<Message>,
    count: u64,
}

impl Load {
    async fn call<T: Serialize + Send + 'static>(&self, key: u64, amount: i64, request: impl Fn(Reply<T>) -> Message) -> T {
        let now = || self.node.clock().since_epoch().as_micros() as u64;
        let start = now();
        let mut failures = Vec::new();
        loop {
            match self.accounts.pid(key.to_string()).ask(&request, TIMEOUT).await {
                Ok(balance) => {
                    let call = json!({
                        "key": key, "amount": amount, "balance": balance, "start": start, "end": now(), "failures": failures,
                    });
                    println!("{call}");
                    return balance;
                }
                Err(error) => failures.push(format!("{error:?}")),
            }
            self.node.sleep(millis(100)).await;
        }
    }

    async fn book(&self, key: u64, number: u64, amount: i64) -> Option<u64> {
        self.call(key, amount, |reply| Message::Book { number, amount, reply }).await
    }

    async fn open(&self, key: u64) {
        self.book(key, 0, OPENING_BALANCE).await;
    }

    async fn read(&self, key: u64) {
        self.call(key, 0, Message::Balance).await;
    }

    fn random_key(&self) -> u64 {
        let random = self.node.random();
        random.below(if random.below(2) == 0 { HOT_ACCOUNTS } else { self.count })
    }

    async fn transfer(&self, number: u64) {
        let from = self.random_key();
        let to = self.random_key();
        let amount = 1 + self.node.random().below(500) as i64;
        self.read(to).await;
        if from != to && self.book(from, number, -amount).await.is_some() {
            self.book(to, number, amount).await;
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
    const USAGE: &str = "usage: bank-load NAME ACCOUNTS open|read|transfer FIRST_NUMBER";
    let arguments = Vec::from_iter(std::env::args().skip(1));
    let [name, count, command, rest @ ..] = &arguments[..] else { return Err(USAGE.into()) };
    blocking::wait(async {
        let client = Client::connect().await?;
        let accounts = mesos_keyed::connect(&client, name).await?;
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
