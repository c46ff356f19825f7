//! Requests that wait for capacity in their connection.
//!
//! The groups of a node share each connection, and its buffer is often full for a moment. If a request failed for that, Raft would
//! pause the member's entries and heartbeats. Under a steady load, the member would then fall behind the log, and need a copy.

use std::{future::poll_fn, pin::pin, time::Duration};

use futures_util::future::{Either, select};
use libprocess::{
    AskError, Node, Pid, Reply,
    time::millis,
    wire::{Dropped, dropping_because},
};

/// A request can be refused for more than the buffer, and must not spin then.
const PAUSE: Duration = millis(1);

/// Like [`Pid::ask`], but it waits while this node cannot send.
pub(super) async fn ask<M: Send + 'static, T: Send + 'static>(
    node: &Node,
    pid: &Pid<M>,
    request: impl FnOnce(Reply<T>) -> M,
    timeout: Duration,
) -> Result<T, AskError> {
    let route = pid.route();
    let mut unsent = None;
    let mut unsent_term = None;
    let answer = pid.ask_by(request, timeout, |message, term| {
        match route.ask(pid.incarnation(), message, term) {
            Err(AskError::Full) if message.is_some() => {
                unsent = message.take();
                unsent_term = Some(term);
            }
            result => result?,
        }
        Ok(route.clone())
    });
    let Some(term) = unsent_term else { return answer.await };

    // It is declared after the message, so that a caller who gives up has stopped waiting when the message is dropped.
    let mut answer = pin!(answer);
    let send = async {
        loop {
            poll_fn(|cx| route.poll_room(pid.incarnation(), None, cx)).await;
            match route.ask(pid.incarnation(), &mut unsent, term) {
                Err(AskError::Full) if unsent.is_some() => node.sleep(PAUSE).await,
                result => return result,
            }
        }
    };
    let sent = match select(&mut answer, pin!(send)).await {
        Either::Left((result, _)) => return result,
        Either::Right((sent, _)) => sent,
    };
    dropping_because(Dropped::TakenBack, || drop(unsent.take()));
    sent?;
    answer.await
}

#[cfg(test)]
mod tests {
    use futures_util::future::join_all;
    use libprocess::{
        prelude::*,
        testing::{seeds, simulate},
    };
    use serde_bytes::ByteBuf;

    #[derive(Debug, Serialize, Deserialize, Wire)]
    #[wire(name = "test.measure", version = 1)]
    struct Measure(ByteBuf, Reply<usize>);

    struct Receiver;

    impl Actor for Receiver {
        type Args = ();
        type Message = Measure;

        async fn start((): (), ctx: &mut Context<Self>) -> Result<Self, Exit> {
            ctx.accept_remote();
            Ok(Receiver)
        }

        async fn handle(&mut self, Measure(bytes, reply): Measure, _: &mut Context<Self>) -> Result<(), Exit> {
            reply.send(bytes.len());
            Ok(())
        }
    }

    #[test]
    fn burst_waits_where_plain_requests_fail() {
        simulate(seeds(3).quick(1).once(), async |sim| {
            let sender = sim.node("10.0.0.1:5050").start().await;
            let other = sim.node("10.0.0.2:5050").start().await;
            let receiver = other.spawn::<Receiver>("receiver", ()).await.unwrap();
            let pid = sender.pid::<Measure>(&receiver.address());
            let request = |reply| Measure(vec![0; 20_000].into(), reply);
            assert_eq!(pid.ask(request, secs(5)).await, Ok(20_000));

            let plain = join_all((0..40).map(|_| pid.ask(request, secs(5)))).await;
            assert!(plain.contains(&Err(AskError::Full)));
            let queued = join_all((0..40).map(|_| super::ask(&sender, &pid, request, secs(5)))).await;
            assert_eq!(queued, [Ok(20_000); 40]);
        });
    }
}
