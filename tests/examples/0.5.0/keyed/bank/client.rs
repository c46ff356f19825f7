//! A client for your own machine. It uses the login of the `mesos` command.

use std::{error::Error, process::ExitCode, time::Duration};

use libprocess::{os::blocking, prelude::*};
use mesos_keyed::Client;

use crate::account::Message;

const USAGE: &str = "the arguments are STACK/account, and one of:
  balance ACCOUNT
  deposit ACCOUNT AMOUNT [REFERENCE]
  transfer FROM TO AMOUNT [REFERENCE]";

/// A call is repeated for this long if its host is lost.
const TIMEOUT: Duration = secs(30);

pub(crate) fn main() -> ExitCode {
    let arguments = Vec::from_iter(std::env::args().skip(1));
    match blocking::wait(run(&Vec::from_iter(arguments.iter().map(String::as_str)))) {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            eprintln!("error: {error}");
            ExitCode::FAILURE
        }
    }
}

async fn run(arguments: &[&str]) -> Result<(), Box<dyn Error>> {
    let [name, command, key, rest @ ..] = arguments else { return Err(USAGE.into()) };
    if arguments.iter().any(|argument| argument.len() > 128) {
        return Err("an account's name may have up to 128 bytes".into());
    }
    let client = Client::connect().await?;
    let accounts = mesos_keyed::connect::<Message>(&client, name).await?;
    let random = format!("{:x}", client.node().random().bits());
    // The reference is the call's idempotency key: a command that is repeated with it takes effect once.
    let (reference, outcome) = match (*command, rest) {
        ("balance", []) => (random.as_str(), accounts.call(key, &random, Message::Balance, TIMEOUT).await.map(Some)),
        ("deposit", [amount, given @ ..]) if given.len() <= 1 => {
            let reference = given.first().copied().unwrap_or(&random);
            let amount = parse(amount)?;
            (reference, accounts.call(key, reference, |reply| Message::Deposit { amount, reply }, TIMEOUT).await.map(Some))
        }
        ("transfer", [to, amount, given @ ..]) if given.len() <= 1 => {
            let reference = given.first().copied().unwrap_or(&random);
            let amount = parse(amount)?;
            let transfer = |reply| Message::Transfer { to: to.to_string(), amount, reply };
            (reference, accounts.call(key, reference, transfer, TIMEOUT).await)
        }
        _ => return Err(USAGE.into()),
    };
    let balance = outcome.map_err(|error| format!("{error}; the call's reference is {reference}"))?;
    println!("{key} has {}", balance.ok_or(format!("the balance of {key} is too low"))?);
    client.node().shut_down(secs(1)).await;
    Ok(())
}

fn parse(text: &str) -> Result<u32, String> {
    text.parse().map_err(|_| format!("{text:?} is not a whole number, or is negative or too large"))
}
