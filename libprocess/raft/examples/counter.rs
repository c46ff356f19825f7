//! A replicated counter. Start it in three terminals, each with its own directory and address:
//!
//! ```sh
//! cargo run -p libprocess-raft --example counter -- data1 127.0.0.1:7001 127.0.0.1:7001,127.0.0.1:7002,127.0.0.1:7003
//! ```
//!
//! The leader counts and prints. Kill it, and another process continues.

use std::process::ExitCode;

use libprocess::{os::blocking, prelude::*};
use libprocess_raft::{Config, Replica, StateMachine};

#[derive(Default)]
struct Counter(u64);

#[derive(Serialize, Deserialize, Wire)]
#[wire(name = "example.counter", version = 1)]
struct Add(u64);

impl StateMachine for Counter {
    type Command = Add;
    type Output = u64;

    fn apply(&mut self, Add(amount): Add) -> u64 {
        self.0 += amount;
        self.0
    }

    fn snapshot(&self) -> Result<Vec<u8>, String> {
        Ok(self.0.to_le_bytes().to_vec())
    }

    fn restore(bytes: &[u8]) -> Result<Self, String> {
        Ok(Counter(u64::from_le_bytes(bytes.try_into().map_err(|_| "expected 8 bytes")?)))
    }
}

async fn count(node: &Node, config: Config) -> Result<(), Exit> {
    let supervisor = node.supervisor("top").start().await?;
    let counter = Replica::<Counter>::start(node, &supervisor, "counter", config).await?;
    loop {
        let status = counter.status();
        if !status.leading {
            if let Some(note) = status.waiting_for.clone().or(status.leader.map(|leader| format!("following {leader}"))) {
                eprintln!("{note}");
            }
            counter.leadership_changed(&status).await;
            continue;
        }
        match counter.propose(Add(1)).await {
            Ok(total) => println!("{total}"),
            Err(error) => eprintln!("{error}"),
        }
        node.sleep(millis(100)).await;
    }
}

async fn run() -> Result<(), Exit> {
    let arguments: Vec<String> = std::env::args().skip(1).collect();
    let [directory, address, peers] = &arguments[..] else {
        return Err(Exit::failed("usage: counter DIRECTORY ADDRESS PEER,PEER,..."));
    };
    let config = Config::new().directory(directory.into()).peers(peers.split(',').map(str::to_owned).collect());
    let node = Node::builder().bind(address).start().await?;
    node.run_until_signal(secs(5), count(&node, config)).await
}

fn main() -> ExitCode {
    blocking::wait(run()).inspect_err(|error| eprintln!("{error}")).map_or(ExitCode::FAILURE, |()| ExitCode::SUCCESS)
}
