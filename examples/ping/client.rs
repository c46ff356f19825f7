//! A client for your own machine. It uses the login of the `mesos` command.

use std::{error::Error, process::ExitCode};

use libprocess::{os::blocking, prelude::*};
use mesos_task::Client;

use crate::counter::Request;

/// Pings the actor with this stable name ten times a second, and prints each reply.
pub(crate) fn main(name: &str, times: &str) -> ExitCode {
    match blocking::wait(ping(name, times)) {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            eprintln!("error: {error}");
            ExitCode::FAILURE
        }
    }
}

async fn ping(name: &str, times: &str) -> Result<(), Box<dyn Error>> {
    let times: u64 = times.parse().map_err(|_| format!("{times:?} is not a number of pings"))?;
    let client = Client::connect().await?;
    let counter = client.actor::<Request>(name).await?;
    for _ in 0..times {
        println!("{name} has counted {} pings", counter.ask(Request::Ping, secs(5)).await?);
        client.node().sleep(millis(100)).await;
    }
    client.node().shut_down(secs(1)).await;
    Ok(())
}
