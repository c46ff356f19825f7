//! Accepts incoming connections, limits their handshakes, and assigns each to a thread.
//!
//! The first thread receives all datagrams, and serves masters, frameworks and operators. Beyond a few dozen connections,
//! those of agents go to the other threads. However much work they have there, the socket is read and Raft's messages flow.

use std::{
    hash::{BuildHasher, BuildHasherDefault, DefaultHasher},
    net::SocketAddr,
    sync::{
        Arc, Weak,
        atomic::{AtomicUsize, Ordering},
    },
};

use parking_lot::Mutex;
use quinn::{ConnectionError, Endpoint, Incoming, RecvStream, SendStream, VarInt};
use tokio::{sync::mpsc, time::timeout};

use super::{
    Broken, EXPIRED, HANDSHAKE, QuicLink, alert, broken, canonical,
    config::{FEW_CONNECTIONS, Kind, Priority, QuicConfigs},
    enrolment, read_identity,
};
use crate::{
    network::transport::{carrier::Link, tls::IdentityReader},
    node::NodeCore,
    runtime::engine::{Worker, threads::Threads},
};

/// With this many pending handshakes, a client must first validate its address.
const VALIDATED_FROM: usize = 32;

/// With this many pending handshakes of one [`Priority`], further ones are refused.
const PENDING_MAX: usize = 512;

/// The same for [`Kind::Crowded`]. On a busy thread, more would all time out and be repeated.
const PENDING_CROWDED_MAX: usize = 128;

pub(super) struct Listener {
    pub(super) shown: Arc<Mutex<Arc<QuicConfigs>>>,
    pub(super) reader: IdentityReader,
    pub(super) links: mpsc::Sender<Arc<dyn Link>>,
    /// The pending handshakes, indexed by [`Priority`].
    pub(super) pending: [AtomicUsize; 2],
    pub(super) core: Weak<NodeCore>,
    pub(super) threads: Arc<Threads>,
    pub(super) workers: Arc<[Arc<Worker>]>,
}

impl Listener {
    pub(super) async fn serve(self: Arc<Self>, endpoint: Endpoint) {
        while let Some(incoming) = endpoint.accept().await {
            let (from, open) = (incoming.remote_address(), endpoint.open_connections());
            let priority = Priority::requested(&incoming.orig_dst_cid());
            let kind = Kind::accepted(from, priority, open);
            let pending = &self.pending[priority as usize];
            let count = pending.load(Ordering::Relaxed);
            if count >= if kind == Kind::Crowded { PENDING_CROWDED_MAX } else { PENDING_MAX } {
                incoming.refuse();
            } else if count >= VALIDATED_FROM && !incoming.remote_address_validated() && incoming.may_retry() {
                // Cannot fail: the condition above checked that a retry is allowed.
                let _ = incoming.retry();
            } else {
                pending.fetch_add(1, Ordering::Relaxed);
                let (listener, worker) = (self.clone(), self.worker_for(from, priority, open));
                let driver = Arc::downgrade(worker);
                // A connection is driven by the thread that accepts it.
                self.threads.spawn_local(worker, move || {
                    Box::pin(async move {
                        listener.admit(incoming, kind, driver).await;
                        listener.pending[priority as usize].fetch_sub(1, Ordering::Relaxed);
                    })
                });
            }
        }
    }

    /// A few connections stay on the first thread, because any other costs each datagram a handover.
    fn worker_for(&self, from: SocketAddr, priority: Priority, open: usize) -> &Arc<Worker> {
        let (first, others) = (&self.workers[0], &self.workers[1..]);
        if priority == Priority::High || open < FEW_CONNECTIONS || others.is_empty() {
            return first;
        }
        // A peer keeps its thread when it reconnects.
        let hash = BuildHasherDefault::<DefaultHasher>::default().hash_one(canonical(from));
        &others[hash as usize % others.len()]
    }

    async fn admit(&self, incoming: Incoming, kind: Kind, worker: Weak<Worker>) {
        let from = incoming.remote_address();
        match timeout(HANDSHAKE, self.greet(incoming, kind, worker)).await {
            Ok(Ok(None)) => {}
            Ok(Ok(Some(link))) => {
                if let Err(refused) = self.links.try_send(link) {
                    refused.into_inner().close("the accept queue is full");
                }
            }
            // Both nodes have dialled at once, and the peer keeps the other connection.
            Ok(Err(Broken { why, .. }))
                if why == crate::network::transport::handshake::DUPLICATE || why == super::ABANDONED => {}
            Ok(Err(Broken { why, .. })) => self.refused(from, &why),
            Err(_) => self.refused(from, "handshake timed out"),
        }
    }

    fn refused(&self, from: SocketAddr, why: &str) {
        let Some(core) = self.core.upgrade() else { return };
        match core.http().relay.find(canonical(from)) {
            Some((_, client)) => core.refusals.note(client, why),
            None => core.refusals.note(from, why),
        }
    }

    /// Returns `None` after serving an enrolment.
    async fn greet(&self, incoming: Incoming, kind: Kind, worker: Weak<Worker>) -> Result<Option<Arc<dyn Link>>, Broken> {
        let from = incoming.remote_address();
        let server = self.shown.lock().server(kind);
        let mut connecting = incoming.accept_with(server).map_err(|error| broken(&error))?;
        let is_enrolment = connecting.handshake_data().await.is_ok_and(enrolment::is_enrolment);
        let connection = connecting.await;
        // An alert from the peer would be about this node's certificate.
        if let Err(error @ ConnectionError::TransportError(_)) = &connection
            && is_enrolment
            && alert(error) == Some(EXPIRED)
            && let Some(core) = self.core.upgrade()
            && core.conditions().confirmed_time().is_some()
        {
            core.refusals.note_expired(canonical(from));
        }
        let connection = connection.map_err(|error| broken(&error))?;
        if is_enrolment {
            enrolment::serve(self.core.upgrade(), &connection, from).await;
            return Ok(None);
        }
        let proof = match read_identity(&self.reader, &connection) {
            Ok(proof) => proof,
            Err(error) => {
                let why = error.to_string();
                connection.close(VarInt::from_u32(1), why.as_bytes());
                return Err(Broken::new(why));
            }
        };
        let mut lanes: [Option<(SendStream, RecvStream)>; 2] = [None, None];
        while lanes.iter().any(Option::is_none) {
            let (send, mut receive) = connection.accept_bi().await.map_err(|error| broken(&error))?;
            let mut lane = [0];
            receive.read_exact(&mut lane).await.map_err(|_| Broken::new("stream closed before its lane header"))?;
            match lanes.get_mut(usize::from(lane[0])) {
                Some(free) if free.is_none() => *free = Some((send, receive)),
                _ => {
                    connection.close(VarInt::from_u32(1), b"unknown lane in stream header");
                    return Err(Broken::new("unknown lane in stream header"));
                }
            }
        }
        let [Some(control), Some(bulk)] = lanes else { return Err(Broken::new("peer opened too few streams")) };
        Ok(Some(Arc::new(QuicLink::over(connection, proof, control, bulk, worker))))
    }
}
