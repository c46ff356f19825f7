use libprocess::prelude::*;

#[derive(Debug, Serialize, Deserialize, Wire)]
#[wire(name = "ping.request", version = 1)]
pub(crate) enum Request {
    /// Counts one ping, and replies with the total.
    Ping(Reply<u64>),
}

#[derive(Default, Serialize)]
pub(crate) struct Counter {
    pings: u64,
}

impl Actor for Counter {
    type Args = ();
    type Message = Request;

    async fn start((): (), ctx: &mut Context<Self>) -> Result<Self, Exit> {
        ctx.accept_remote();
        ctx.join_group("counters").await?; // so that the other copies find it
        Ok(Counter::default())
    }

    async fn handle(&mut self, request: Request, _: &mut Context<Self>) -> Result<(), Exit> {
        match request {
            Request::Ping(reply) => {
                self.pings += 1;
                reply.send(self.pings);
            }
        }
        Ok(())
    }

    fn inspect(&self) -> Inspection {
        Inspection::of(self)
    }
}
