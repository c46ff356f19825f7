//! A client for your own machine. It uses the login of the `mesos` command.

use std::{env, error::Error, process::ExitCode, time::Duration};

use libprocess::{os::blocking, prelude::*};
use mesos_keyed::Client;

use crate::account::{ACCOUNTS, Message};

const USAGE: &str = "the arguments are STACK, and one of:
  balance ACCOUNT
  deposit ACCOUNT AMOUNT [REFERENCE]
  transfer FROM TO AMOUNT [REFERENCE]";

/// A call is repeated for this long if its host is lost.
const TIMEOUT: Duration = secs(30);
const MAX_KEY_BYTES: usize = 128;

pub(crate) fn main() -> ExitCode {
    let arguments: Vec<String> = env::args().skip(1).collect();
    let arguments: Vec<&str> = arguments.iter().map(String::as_str).collect();
    match blocking::wait(run(&arguments)) {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            eprintln!("error: {error}");
            ExitCode::FAILURE
        }
    }
}

async fn run(arguments: &[&str]) -> Result<(), Box<dyn Error>> {
    let [stack, command, account, rest @ ..] = arguments else { return Err(USAGE.into()) };
    if arguments.iter().any(|argument| argument.len() > MAX_KEY_BYTES) {
        return Err(format!("an account's name may have up to {MAX_KEY_BYTES} bytes").into());
    }
    let (action, reference) = match (*command, rest) {
        ("balance", []) => (Action::Balance, None),
        ("deposit", [amount] | [amount, _]) => (Action::Deposit { amount: parse_amount(amount)? }, rest.get(1)),
        ("transfer", [to, amount] | [to, amount, _]) => {
            (Action::Transfer { to, amount: parse_amount(amount)? }, rest.get(2))
        }
        _ => return Err(USAGE.into()),
    };

    let client = Client::connect().await?;
    let accounts = mesos_keyed::connect_to(&client, stack, ACCOUNTS).await?;
    // The reference is the call's idempotency key: a command that is repeated with it takes effect once.
    let random = format!("{:x}", client.node().random().bits());
    let reference = reference.copied().unwrap_or(&random);
    let result = match action {
        Action::Balance => accounts.call(account, reference, Message::Balance, TIMEOUT).await.map(Some),
        Action::Deposit { amount } => {
            accounts.call(account, reference, |reply| Message::Deposit { amount, reply }, TIMEOUT).await.map(Some)
        }
        Action::Transfer { to, amount } => {
            accounts.call(account, reference, |reply| Message::Transfer { to: to.into(), amount, reply }, TIMEOUT).await
        }
    };
    client.node().shut_down(secs(1)).await;

    match result {
        Ok(Some(balance)) => println!("{account} has {balance}"),
        Ok(None) => return Err(format!("the balance of {account} is too low").into()),
        Err(error) => return Err(format!("{error}; the call's reference is {reference}").into()),
    }
    Ok(())
}

enum Action<'a> {
    Balance,
    Deposit { amount: u32 },
    Transfer { to: &'a str, amount: u32 },
}

fn parse_amount(text: &str) -> Result<u32, Box<dyn Error>> {
    text.parse().map_err(|_| format!("{text:?} is not a whole number, or is negative or too large").into())
}
