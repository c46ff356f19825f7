//! Buffered request bodies, limited in size, idle time and total memory per node.

use std::{
    fmt::Display,
    pin::pin,
    sync::{
        Arc,
        atomic::{AtomicUsize, Ordering},
    },
    time::Duration,
};

use futures_util::{
    Stream, StreamExt,
    future::{Either, select},
};

use super::Response;
use crate::node::NodeCore;

/// Size limit for one buffered body.
const BODY_MAX: usize = 4 << 20;

/// Limit on the total size of the bodies of pending requests.
const TOGETHER_MAX: usize = 64 << 20;

/// Idle timeout while reading a body.
const STILL_MAX: Duration = Duration::from_secs(10);

/// Time limit for a whole body.
const TIME_MAX: Duration = Duration::from_secs(60);

/// Total bytes of a node's buffered bodies.
#[derive(Default)]
pub(super) struct Bodies(AtomicUsize);

/// One body's memory reservation, released on drop.
pub(super) struct Reservation<'a> {
    of: &'a Bodies,
    bytes: usize,
}

impl Reservation<'_> {
    /// Grows the reservation. Returns false if that would exceed the node's limit.
    fn grow(&mut self, by: usize) -> bool {
        let held = |held: usize| Some(held + by).filter(|held| *held <= TOGETHER_MAX);
        let grown = self.of.0.try_update(Ordering::Relaxed, Ordering::Relaxed, held).is_ok();
        self.bytes += if grown { by } else { 0 };
        grown
    }
}

impl Drop for Reservation<'_> {
    fn drop(&mut self) {
        self.of.0.fetch_sub(self.bytes, Ordering::Relaxed);
    }
}

impl Bodies {
    /// Reads a whole body, and returns it with its memory reservation.
    pub(super) async fn take_in<P: AsRef<[u8]>, E: Display>(
        &self,
        core: &Arc<NodeCore>,
        mut body: impl Stream<Item = Result<P, E>> + Unpin,
    ) -> Result<(Vec<u8>, Reservation<'_>), Response> {
        let (mut whole, mut reservation) = (Vec::new(), Reservation { of: self, bytes: 0 });
        let mut deadline = pin!(core.sleep(TIME_MAX));
        loop {
            let next = match select(body.next(), select(deadline.as_mut(), pin!(core.sleep(STILL_MAX)))).await {
                Either::Left((next, _)) => next,
                Either::Right((Either::Left(_), _)) => {
                    return Err(Response::error(408, &format!("the request body took more than {} s", TIME_MAX.as_secs())));
                }
                Either::Right(_) => {
                    let why = format!("no request body data received for {} s", STILL_MAX.as_secs());
                    return Err(Response::error(408, &why));
                }
            };
            let Some(piece) = next else { return Ok((whole, reservation)) };
            let piece = piece.map_err(|error| Response::error(400, &format!("the body cannot be read: {error}")))?;
            let piece = piece.as_ref();
            if whole.len() + piece.len() > BODY_MAX {
                return Err(Response::error(413, &format!("the body is longer than {BODY_MAX} bytes")));
            }
            if !reservation.grow(piece.len()) {
                return Err(Response::error(503, "too many large requests are in progress; retry later"));
            }
            whole.extend_from_slice(piece);
        }
    }
}

#[cfg(test)]
mod tests {
    use futures_util::stream;

    use super::*;
    use crate::{
        testing::{seeds, simulate},
        time::secs,
    };

    type Piece = Result<Vec<u8>, String>;

    #[test]
    fn a_body_may_take_its_time_but_not_stand_still() {
        simulate(seeds(1), async |sim| {
            let (node, bodies) = (sim.node("10.0.0.1:5050").start().await, Bodies::default());
            let slow = |pause: Duration| {
                let node = node.clone();
                let next = move |left: u32| {
                    let node = node.clone();
                    async move {
                        node.sleep(pause).await;
                        (left > 0).then(|| (Piece::Ok(b"piece".to_vec()), left - 1))
                    }
                };
                Box::pin(stream::unfold(4, next))
            };
            let (whole, reservation) = bodies.take_in(&node.core, slow(secs(9))).await.ok().unwrap();
            assert_eq!((whole.len(), bodies.0.load(Ordering::Relaxed)), (20, 20));
            drop(reservation);
            let begun = sim.clock().now();
            let refused = bodies.take_in(&node.core, slow(secs(11))).await.err().unwrap();
            assert_eq!((refused.status, sim.clock().now() - begun), (408, secs(10)));
            let begun = sim.clock().now();
            let refused = bodies
                .take_in(&node.core, slow(secs(4)).chain(slow(secs(4))).chain(slow(secs(4))).chain(slow(secs(4))))
                .await;
            assert_eq!((refused.err().unwrap().status, sim.clock().now() - begun), (408, secs(60)));
            assert_eq!(bodies.0.load(Ordering::Relaxed), 0);
        });
    }

    #[test]
    fn bodies_are_bounded_alone_and_together() {
        simulate(seeds(1), async |sim| {
            let (node, bodies) = (sim.node("10.0.0.1:5050").start().await, Bodies::default());
            let long = |pieces: usize| stream::iter((0..pieces).map(|_| Piece::Ok(vec![0; 1 << 20])));
            assert_eq!(bodies.take_in(&node.core, long(5)).await.err().unwrap().status, 413);
            let mut held = Vec::new();
            for _ in 0..TOGETHER_MAX / BODY_MAX {
                let (whole, reservation) = bodies.take_in(&node.core, long(4)).await.ok().unwrap();
                assert_eq!(whole.len(), BODY_MAX);
                held.push(reservation);
            }
            assert_eq!(bodies.take_in(&node.core, long(1)).await.err().unwrap().status, 503);
            assert!(bodies.take_in(&node.core, long(0)).await.is_ok(), "one without a body needs no room");
            held.pop();
            assert!(bodies.take_in(&node.core, long(1)).await.is_ok());
        });
    }
}
