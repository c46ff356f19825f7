//! For tests whose master is a mock.

use libprocess::prelude::*;
use mesos_protocol::messages::leadership::{ACTOR, Leadership, Request};

/// Makes searches find `node` as the leader.
///
/// # Errors
/// The node has an election already.
pub async fn lead(node: &Node) -> Result<Pid<Request>, SpawnError> {
    node.spawn::<Leader>(ACTOR, ()).await
}

struct Leader;

impl Actor for Leader {
    type Args = ();
    type Message = Request;

    async fn start((): (), ctx: &mut Context<Self>) -> Result<Self, Exit> {
        ctx.accept_remote();
        Ok(Leader)
    }

    async fn handle(&mut self, request: Request, ctx: &mut Context<Self>) -> Result<(), Exit> {
        if let Request::Status { reply } = request {
            reply.send(Leadership::new(true, Some(ctx.node().address()), Vec::new()));
        }
        Ok(())
    }
}
