//! Without arguments, this program is one copy of the service. With `NAME [TIMES]`, it is a client.

mod client;
mod counter;
mod pinger;
#[cfg(test)]
mod tests;

use std::{env, process::ExitCode};

use libprocess::prelude::*;

async fn start(node: &Node) -> Result<(), Exit> {
    let supervisor = node.supervisor("top").start().await?;
    supervisor.child::<counter::Counter>("counter", ()).start().await?;
    supervisor.child::<pinger::Pinger>("pinger", ()).start().await?;
    node.accept_json::<counter::Request>("counter") // for `mesos call` and HTTP
}

fn main() -> ExitCode {
    match env::args().nth(1) {
        None => mesos_task::main(start),
        Some(name) => client::main(&name, env::args().nth(2).as_deref().unwrap_or("1")),
    }
}
