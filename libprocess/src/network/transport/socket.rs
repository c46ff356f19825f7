//! A UDP socket wrapper that counts non-QUIC datagrams.

use std::{
    io::{self, IoSliceMut},
    net::SocketAddr,
    pin::Pin,
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering},
    },
    task::{Context, Poll},
};

use quinn::{
    AsyncUdpSocket, UdpPoller,
    udp::{RecvMeta, Transmit},
};

/// The minimum size of a packet, including its authentication tag.
const SHORTEST: usize = 21;

/// Bit that every QUIC packet sets.
const FIXED: u8 = 0x40;

/// The long header bit. Such packets include a version.
const LONG: u8 = 0x80;

/// Maximum number of receive buffers per call, each holding up to 64 KB of datagrams. QUIC offers 32, but the rest would be
/// touched only in rare bursts and then stay resident.
const BUFFERS: usize = 8;

/// The kernel coalesces at most 64 KB of datagrams. QUIC sizes each receive buffer for this many of the largest.
const SEGMENTS_MAX: usize = (64usize << 10).div_ceil(super::quic::config::MTU.1 as usize);

/// A socket that counts non-QUIC datagrams.
#[derive(Debug)]
pub(crate) struct CountingSocket {
    inner: Arc<dyn AsyncUdpSocket>,
    strays: Arc<AtomicU64>,
}

impl CountingSocket {
    pub(crate) fn new(inner: Arc<dyn AsyncUdpSocket>, strays: Arc<AtomicU64>) -> CountingSocket {
        CountingSocket { inner, strays }
    }
}

/// Whether the datagram cannot be a packet of QUIC version 1.
pub(crate) fn is_stray(datagram: &[u8]) -> bool {
    let Some(first) = datagram.first() else { return true };
    let version = datagram.get(1..5);
    let foreign = first & LONG != 0 && version.is_none_or(|version| version != [0, 0, 0, 1] && version != [0, 0, 0, 0]);
    datagram.len() < SHORTEST || first & FIXED == 0 || foreign
}

impl AsyncUdpSocket for CountingSocket {
    fn create_io_poller(self: Arc<Self>) -> Pin<Box<dyn UdpPoller>> {
        self.inner.clone().create_io_poller()
    }

    fn try_send(&self, transmit: &Transmit<'_>) -> io::Result<()> {
        self.inner.try_send(transmit)
    }

    fn poll_recv(
        &self,
        cx: &mut Context<'_>,
        bufs: &mut [IoSliceMut<'_>],
        meta: &mut [RecvMeta],
    ) -> Poll<io::Result<usize>> {
        let buffers = bufs.len().min(BUFFERS);
        let received = self.inner.poll_recv(cx, &mut bufs[..buffers], &mut meta[..buffers]);
        if let Poll::Ready(Ok(n)) = &received {
            let datagrams = bufs.iter().zip(meta.iter()).take(*n);
            let strays: usize = datagrams
                .map(|(buf, meta)| buf[..meta.len].chunks(meta.stride.max(1)).filter(|datagram| is_stray(datagram)).count())
                .sum();
            if strays > 0 {
                self.strays.fetch_add(strays as u64, Ordering::Relaxed);
            }
        }
        received
    }

    fn local_addr(&self) -> io::Result<SocketAddr> {
        self.inner.local_addr()
    }

    fn max_transmit_segments(&self) -> usize {
        self.inner.max_transmit_segments()
    }

    fn max_receive_segments(&self) -> usize {
        self.inner.max_receive_segments().min(SEGMENTS_MAX)
    }

    fn may_fragment(&self) -> bool {
        self.inner.may_fragment()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn packets_of_quic_are_no_strays_and_other_datagrams_are() {
        let long = |version: [u8; 4]| [[0xc0].as_slice(), &version, &[7; 40]].concat();
        assert!(!is_stray(&long([0, 0, 0, 1])) && !is_stray(&long([0; 4])));
        assert!(!is_stray(&[0x41; 40]), "a short header");
        assert!(is_stray(&long([1, 2, 3, 4])));
        assert!(is_stray(b"GET / HTTP/1.1\r\n"));
        assert!(is_stray(&[0; 100]));
        assert!(is_stray(&[0x41; 20]));
        assert!(is_stray(&[]));
    }
}
