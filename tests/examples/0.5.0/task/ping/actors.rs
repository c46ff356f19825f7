//! Each copy of the program has a counter, which pings the counters of all other copies once a second.

use std::{collections::BTreeSet, net::SocketAddr};

use libprocess::prelude::*;

/// Starts the actors of one copy.
pub(crate) async fn start(node: &Node) -> Result<(), Exit> {
    let supervisor = node.supervisor("top").start().await?;
    supervisor.child::<Counter>("counter", ()).start().await?;
    node.accept_json::<Request>("counter") // for `mesos call` and HTTP
}

/// What other copies and clients send to a counter.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) enum Request {
    /// Counts one ping, and replies with the total.
    Ping(Reply<u64>),
    /// Replies with the other copies that answered their last ping.
    Peers(Reply<BTreeSet<SocketAddr>>),
}

impl Wire for Request {
    const NAME: &'static str = "ping.request";
    const VERSION: u16 = 1;
}

#[derive(Debug)]
enum Message {
    Request(Request),
    /// A second has passed, or a copy has joined or left.
    PingAll,
    Answered(SocketAddr, Result<u64, AskError>),
}

#[derive(Default)]
struct Counter {
    pings: u64,
    peers: BTreeSet<SocketAddr>,
}

impl Actor for Counter {
    type Args = ();
    type Message = Message;

    async fn start((): (), ctx: &mut Context<Self>) -> Result<Self, Exit> {
        ctx.port(|_sender, request| Message::Request(request));
        ctx.join_group("counters").await?;
        ctx.watch_group("counters", |_change| Message::PingAll).await?;
        ctx.every(secs(1), Key("ping"), || Message::PingAll);
        Ok(Counter::default())
    }

    async fn handle(&mut self, message: Message, ctx: &mut Context<Self>) -> Result<(), Exit> {
        match message {
            Message::Request(Request::Ping(reply)) => {
                self.pings += 1;
                reply.send(self.pings);
            }
            Message::Request(Request::Peers(reply)) => reply.send(self.peers.clone()),
            Message::PingAll => self.ping_all(ctx),
            Message::Answered(peer, Ok(_)) => {
                self.peers.insert(peer);
            }
            Message::Answered(peer, Err(error)) => {
                tracing::warn!(%peer, %error, "a ping failed");
                self.peers.remove(&peer);
            }
        }
        Ok(())
    }

    fn inspect(&self) -> Inspection {
        Inspection(serde_json::json!({ "pings": self.pings, "peers": self.peers }))
    }
}

impl Counter {
    fn ping_all(&mut self, ctx: &mut Context<Self>) {
        let mut others = BTreeSet::new();
        for counter in ctx.node().group::<Request>("counters") {
            let peer = counter.address().node;
            if peer != ctx.node().address() {
                others.insert(peer);
                // The reply arrives as a message. Two counters that awaited each other here would both time out.
                ctx.pipe(counter.ask(Request::Ping, secs(5)), move |reply| Message::Answered(peer, reply));
            }
        }
        self.peers.retain(|peer| others.contains(peer));
    }
}
