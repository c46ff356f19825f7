//! Reads the calls that `bank-load` has printed, and checks that each account's history is linearizable.

use std::{collections::BTreeMap, error::Error, io};

use serde::Deserialize;
use todc_utils::{Action, History, Specification, WGLChecker};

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
struct Account;

impl Specification for Account {
    type State = u64;
    type Operation = Call;

    fn init() -> u64 {
        0
    }

    fn apply(call: &Call, balance: &u64) -> (bool, u64) {
        let after = balance.checked_add_signed(call.amount);
        (after == call.balance, after.unwrap_or(*balance))
    }
}

fn is_linearizable(calls: &[Call]) -> bool {
    // Each call counts as a process of its own, because a client's calls overlap.
    let mut actions = Vec::new();
    for (process, call) in calls.iter().enumerate() {
        actions.push((process, Action::Call(call.clone())));
        actions.push((process, Action::Response(call.clone())));
    }
    // At equal times the starts come first, so that such calls are concurrent.
    actions.sort_by_key(|(_, action)| match action {
        Action::Call(call) => (call.start, 0),
        Action::Response(call) => (call.end, 1),
    });
    WGLChecker::<Account>::is_linearizable(History::from_actions(actions))
}

fn main() -> Result<(), Box<dyn Error>> {
    let mut histories: BTreeMap<u64, Vec<Call>> = BTreeMap::new();
    for line in io::stdin().lines() {
        let call: Call = serde_json::from_str(&line?)?;
        histories.entry(call.key).or_default().push(call);
    }
    for (key, history) in &histories {
        if !is_linearizable(history) {
            for call in history {
                eprintln!("{call:?}");
            }
            return Err(format!("the history of account {key} is not linearizable").into());
        }
    }
    let calls: usize = histories.values().map(Vec::len).sum();
    println!("{calls} calls on {} accounts are linearizable", histories.len());
    Ok(())
}
