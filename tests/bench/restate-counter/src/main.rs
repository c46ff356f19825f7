//! The counter of `mesos-bench keyed` as a virtual object of Restate: `restate-counter IP:PORT`.

use restate_sdk::prelude::*;

struct Counter;

#[object]
impl Counter {
    #[handler]
    async fn add(&self, ctx: ObjectContext<'_>, amount: u64) -> Result<u64, TerminalError> {
        let total = ctx.get::<u64>("total").await?.unwrap_or(0) + amount;
        ctx.set("total", total);
        Ok(total)
    }

    #[handler]
    async fn get(&self, ctx: SharedObjectContext<'_>) -> Result<u64, TerminalError> {
        Ok(ctx.get::<u64>("total").await?.unwrap_or(0))
    }

    /// Adds 1 here, and to the key `to` with a one-way call.
    #[handler]
    async fn transfer(&self, ctx: ObjectContext<'_>, to: String) -> Result<u64, TerminalError> {
        let total = ctx.get::<u64>("total").await?.unwrap_or(0) + 1;
        ctx.set("total", total);
        ctx.object_client::<CounterClient>(to).add(1).send();
        Ok(total)
    }
}

#[tokio::main]
async fn main() -> Result<(), Box<dyn std::error::Error>> {
    let address = std::env::args().nth(1).ok_or("usage: restate-counter IP:PORT")?;
    let socket = tokio::net::TcpSocket::new_v4()?;
    // Accepted connections inherit this. The SDK leaves Nagle's algorithm on, which can delay small replies.
    socket.set_nodelay(true)?;
    socket.bind(address.parse()?)?;
    HttpServer::new(Endpoint::builder().bind(Counter).build()).serve(socket.listen(1024)?).await;
    Ok(())
}
