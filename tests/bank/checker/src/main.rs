//! Reads the calls that `bank-load` has printed, and checks with Porcupine that each account's history is linearizable.

use std::{collections::BTreeMap, error::Error, io};

use porcupine_rs::{Model, Operation, check_operations};
use serde::Deserialize;

#[derive(Clone, Debug, Deserialize)]
struct Call {
    key: u64,
    /// 0 for a read.
    amount: i64,
    /// The reply, which is `None` for a refused withdrawal.
    balance: Option<u64>,
    start: i64,
    end: i64,
}

/// Each call takes effect exactly once, however many attempts it had.
#[derive(Clone)]
struct Account;

impl Model for Account {
    type State = u64;
    type Op = Call;
    type Metadata = ();

    fn init() -> u64 {
        0
    }

    fn step(balance: &u64, call: &Call) -> (bool, u64) {
        let after = balance.checked_add_signed(call.amount);
        (after == call.balance, after.unwrap_or(*balance))
    }
}

fn main() -> Result<(), Box<dyn Error>> {
    let mut histories: BTreeMap<u64, Vec<Operation<Account>>> = BTreeMap::new();
    for line in io::stdin().lines() {
        let call: Call = serde_json::from_str(&line?)?;
        let history = histories.entry(call.key).or_default();
        history.push(Operation { client_id: None, call_time: call.start, return_time: call.end, op: call, metadata: None });
    }
    for (key, history) in &histories {
        if !check_operations(history) {
            for operation in history {
                eprintln!("{:?}", operation.op);
            }
            return Err(format!("the history of account {key} is not linearizable").into());
        }
    }
    let calls: usize = histories.values().map(Vec::len).sum();
    println!("{calls} calls on {} accounts are linearizable", histories.len());
    Ok(())
}
