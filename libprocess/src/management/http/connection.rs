//! What the HTTP server records about each TCP connection.

use std::{
    cell::OnceCell,
    net::SocketAddr,
    os::fd::{AsRawFd, RawFd},
    time::Duration,
};

use actix_rt::net::TcpStream;
use nix::{
    errno::Errno,
    sys::socket::{MsgFlags, Shutdown, recv, shutdown},
};

use super::tls::Stream;
use crate::runtime::os::{
    limits::{self, Budget, Permit},
    socket_owner,
};

/// Interval at which an idle response stream checks for its client.
const IDLE_CHECK: Duration = Duration::from_secs(2);

/// A connection within the limit.
pub(super) struct Connection {
    /// The client's user, if it was looked up and found.
    pub(super) uid: Option<u32>,
    pub(super) socket: Socket,
    pub(super) encrypted: bool,
    /// The peer's address, and this one.
    pub(super) ends: (SocketAddr, SocketAddr),
    _permit: Permit,
    /// Set by the first request of an agent's probe: its permit, or `None` if it was declined.
    probe: OnceCell<Option<Permit>>,
}

impl Connection {
    /// Returns `None` if there are too many connections.
    pub(super) fn accept(stream: &Stream, identify: bool, budget: &'static Budget) -> Option<Connection> {
        let (encrypted, stream) = (stream.is_encrypted(), stream.tcp());
        let permit = budget.acquire()?;
        let ends = stream.peer_addr().ok().zip(stream.local_addr().ok());
        let same_host = ends.is_some_and(|(peer, local)| peer.ip() == local.ip() || peer.ip().is_loopback());
        let uid = if identify || same_host { client_uid(stream) } else { None };
        Some(Connection {
            uid,
            socket: Socket(stream.as_raw_fd()),
            encrypted,
            ends: ends?,
            _permit: permit,
            probe: OnceCell::new(),
        })
    }

    /// Whether this connection may stay open as an agent's probe.
    pub(super) fn keep_as_probe(&self) -> bool {
        self.probe.get_or_init(|| limits::PROBES_FROM_AGENTS.acquire()).is_some()
    }
}

fn client_uid(stream: &TcpStream) -> Option<u32> {
    let uid = socket_owner::uid(stream.peer_addr().ok()?, stream.local_addr().ok()?).ok()?;
    // After a reset, the same pair of addresses may belong to another user's connection.
    stream.peer_addr().is_ok().then_some(uid)
}

/// A connection's descriptor. The server keeps it open for as long as it polls a request's handler or a response body.
#[derive(Clone, Copy)]
pub(super) struct Socket(RawFd);

impl Socket {
    /// Ends the connection, so that nothing more reaches the client.
    pub(super) fn abort(self) {
        // It fails only if the connection has ended already.
        let _ = shutdown(self.0, Shutdown::Both);
    }

    /// Completes once the client has closed its side, after [`IDLE_CHECK`] at the earliest. TCP tells a half-close from a full
    /// close only on the next write, and an idle stream may never write again.
    pub(super) async fn closed(self) {
        loop {
            #[allow(clippy::disallowed_methods, reason = "the HTTP server's thread has no node clock")]
            actix_rt::time::sleep(IDLE_CHECK).await;
            let peeked = recv(self.0, &mut [0], MsgFlags::MSG_PEEK | MsgFlags::MSG_DONTWAIT);
            if !matches!(peeked, Ok(1..) | Err(Errno::EAGAIN | Errno::EINTR)) {
                return;
            }
        }
    }
}
