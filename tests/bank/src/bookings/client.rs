//! A client for your own machine. It uses the login of the `mesos` command.

use std::{error::Error, process::ExitCode, str::FromStr};

use libprocess::{os::blocking, prelude::*};
use mesos_keyed::{Client, Keys};

use crate::account::Message;

const USAGE: &str = "the arguments are STACK/account, and one of:
  balance ACCOUNT
  deposit ACCOUNT AMOUNT
  deposit-later ACCOUNT AMOUNT SECONDS
  transfer FROM TO AMOUNT [NUMBER]";

const RETRIES: u32 = 5;

type Outcome<T> = Result<T, Box<dyn Error>>;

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

async fn run(arguments: &[&str]) -> Outcome<()> {
    let [name, command, key, rest @ ..] = arguments else { return Err(USAGE.into()) };
    if arguments.iter().any(|argument| argument.len() > 128) {
        return Err("an account's name may have up to 128 bytes".into());
    }
    let client = Client::connect().await?;
    let accounts = mesos_keyed::connect::<Message>(&client, name).await?;
    let number = client.node().random().bits();
    match (*command, rest) {
        ("balance", []) => {}
        ("deposit", [amount]) => book(&accounts, key, number, parse::<u32>(amount)?.into()).await?,
        ("deposit-later", [amount, seconds]) => {
            let amount = parse::<u32>(amount)?.into();
            let delay = secs(parse(seconds)?);
            ask(&accounts, key, |reply| Message::BookLater { number, amount, delay, reply }).await?;
        }
        ("transfer", [to, amount]) => {
            println!("transfer number {number}");
            transfer(&accounts, number, key, to, parse(amount)?).await?;
        }
        ("transfer", [to, amount, number]) => transfer(&accounts, parse(number)?, key, to, parse(amount)?).await?,
        _ => return Err(USAGE.into()),
    }
    println!("{key} has {}", ask(&accounts, key, Message::Balance).await?);
    client.node().shut_down(secs(1)).await;
    Ok(())
}

fn parse<T: FromStr>(text: &str) -> Outcome<T> {
    text.parse().map_err(|_| format!("{text:?} is not a whole number, or is negative or too large").into())
}

/// Withdraws, and then deposits. To complete an interrupted transfer, repeat it with the same number.
async fn transfer(accounts: &Keys<Message>, number: u64, from: &str, to: &str, amount: u32) -> Outcome<()> {
    if from == to {
        return Err("a transfer needs two different accounts".into());
    }
    book(accounts, from, number, -i64::from(amount)).await?;
    book(accounts, to, number, amount.into()).await
}

async fn book(accounts: &Keys<Message>, key: &str, number: u64, amount: i64) -> Outcome<()> {
    match ask(accounts, key, |reply| Message::Book { number, amount, reply }).await? {
        Some(_) => Ok(()),
        None => Err(format!("the balance of {key} does not allow a booking of {amount}").into()),
    }
}

/// A failed request may have been handled. Repeating it is safe only because an account books each number once.
async fn ask<T: Send + 'static>(
    accounts: &Keys<Message>,
    key: &str,
    request: impl Fn(Reply<T>) -> Message,
) -> Result<T, AskError> {
    let mut retries = 0;
    loop {
        match accounts.pid(key).ask(&request, secs(5)).await {
            Err(AskError::ConnectionLost | AskError::TimedOut) if retries < RETRIES => retries += 1,
            outcome => return outcome,
        }
    }
}
