//! Pings the counters of all other copies once a second, and remembers which of them reply.

use std::{collections::BTreeSet, net::SocketAddr};

use libprocess::prelude::*;

use super::counter::Request;

/// Asks for the other copies that have replied to their last ping.
#[derive(Debug, Serialize, Deserialize, Wire)]
#[wire(name = "ping.peers", version = 1)]
pub(crate) struct GetPeers(pub(crate) Reply<BTreeSet<SocketAddr>>);

/// It does not derive `Wire`, since only `GetPeers` may come from other nodes.
#[derive(Debug)]
pub(crate) enum Message {
    GetPeers(GetPeers),
    /// A second has passed, or a copy has joined or left.
    PingAll,
    Replied {
        peer: SocketAddr,
        result: Result<u64, AskError>,
    },
}

#[derive(Default, Serialize)]
pub(crate) struct Pinger {
    peers: BTreeSet<SocketAddr>,
}

impl Actor for Pinger {
    type Args = ();
    type Message = Message;

    async fn start((): (), ctx: &mut Context<Self>) -> Result<Self, Exit> {
        ctx.port(|_sender, request| Message::GetPeers(request));
        ctx.watch_group("counters", |_change| Message::PingAll).await?;
        ctx.every(secs(1), "ping", || Message::PingAll);
        Ok(Pinger::default())
    }

    async fn handle(&mut self, message: Message, ctx: &mut Context<Self>) -> Result<(), Exit> {
        match message {
            Message::GetPeers(GetPeers(reply)) => reply.send(self.peers.clone()),
            Message::PingAll => self.ping_all(ctx),
            Message::Replied { peer, result: Ok(_) } => {
                self.peers.insert(peer);
            }
            Message::Replied { peer, result: Err(error) } => {
                tracing::warn!(%peer, %error, "a ping failed");
                self.peers.remove(&peer);
            }
        }
        Ok(())
    }

    fn inspect(&self) -> Inspection {
        Inspection::of(self)
    }
}

impl Pinger {
    fn ping_all(&mut self, ctx: &mut Context<Self>) {
        let mut others = BTreeSet::new();
        for counter in ctx.node().group::<Request>("counters") {
            let peer = counter.address().node;
            if peer != ctx.node().address() {
                others.insert(peer);
                // The reply arrives as a message, so a slow peer does not hold up this mailbox.
                ctx.pipe(counter.ask(Request::Ping, secs(5)), move |result| Message::Replied { peer, result });
            }
        }
        self.peers.retain(|peer| others.contains(peer));
    }
}
