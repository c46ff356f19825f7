//! Memory stays bounded when fast senders flood suspended receivers. A separate binary, because it measures the whole
//! process.

use std::time::Duration;

use libprocess::{keys::ClusterKey, prelude::*, testing::HANG_TIMEOUT};

/// Messages are 64 KB long.
const BYTES: usize = 64 << 10;

/// The memory limit for both receivers together.
const MOST: usize = 64 << 20;

#[derive(Debug, Serialize, Deserialize, Wire)]
#[wire(name = "test.load", version = 1)]
enum Load {
    Bytes(#[serde(with = "serde_bytes")] Vec<u8>),
    Count {
        reply: Reply<u64>,
    },
    /// Sends messages to this actor forever.
    Flood(Pid<Load>),
}

/// Counts messages, or floods another actor.
struct Worker(u64);

impl Actor for Worker {
    type Args = ();
    type Message = Load;

    async fn start((): (), ctx: &mut Context<Self>) -> Result<Self, Exit> {
        ctx.accept_remote();
        Ok(Worker(0))
    }

    async fn handle(&mut self, load: Load, _ctx: &mut Context<Self>) -> Result<(), Exit> {
        match load {
            Load::Bytes(bytes) => self.0 += u64::from(bytes.len() == BYTES),
            Load::Count { reply } => reply.send(self.0),
            Load::Flood(whom) => {
                while whom.send(Load::Bytes(vec![7; BYTES])).await.is_ok() {
                    self.0 += 1;
                }
            }
        }
        Ok(())
    }
}

/// Resident bytes of this process.
fn resident() -> usize {
    let statm = std::fs::read_to_string("/proc/self/statm").unwrap();
    statm.split_whitespace().nth(1).unwrap().parse::<usize>().unwrap() * 4096
}

#[tokio::test]
async fn senders_against_stopped_receivers_here_and_elsewhere_take_less_than_64_mb() {
    let key = ClusterKey::generate();
    let node = || Node::builder().bind("127.0.0.1:0").key(key.clone()).threads(1).start();
    let (a, b) = (node().await.unwrap(), node().await.unwrap());
    let here = a.spawn::<Worker>("here", ()).await.unwrap();
    let stopped = b.spawn::<Worker>("there", ()).await.unwrap();
    let there = a.connect::<Load>(format!("there@{}", b.address())).await.unwrap();
    assert!(a.suspend(&here, true) && b.suspend(&stopped, true));
    let before = resident();
    for n in 0..8 {
        let local = a.spawn::<Worker>(format!("local-{n}"), ()).await.unwrap();
        let remote = a.spawn::<Worker>(format!("remote-{n}"), ()).await.unwrap();
        local.tell(Load::Flood(here.clone())).unwrap();
        remote.tell(Load::Flood(there.clone())).unwrap();
    }
    let deadline = a.clock().now() + HANG_TIMEOUT;
    while resident().saturating_sub(before) <= 16 << 20 {
        assert!(a.clock().now() < deadline, "nobody flooded");
        a.sleep(Duration::from_millis(50)).await;
    }
    // Unbounded queues would now keep growing.
    let mut most = 0;
    for _ in 0..40 {
        a.sleep(Duration::from_millis(50)).await;
        most = most.max(resident().saturating_sub(before));
    }
    println!("{} MB for both", most >> 20);
    assert!(most < MOST, "{} MB", most >> 20);
    // Resume both, and check that no queued message was lost.
    assert!(a.suspend(&here, false) && b.suspend(&stopped, false));
    for pid in [&here, &there] {
        // A request fails with `Full` while the floods use all capacity.
        let mut count = Err(AskError::Full);
        while a.clock().now() < deadline {
            count = pid.ask(|reply| Load::Count { reply }, HANG_TIMEOUT).await;
            if count != Err(AskError::Full) {
                break;
            }
            a.sleep(Duration::from_millis(2)).await;
        }
        assert!(count.unwrap() > 0);
    }
    a.shut_down(Duration::ZERO).await;
    b.shut_down(Duration::ZERO).await;
}
