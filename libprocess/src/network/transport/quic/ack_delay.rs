//! Makes both ends of a connection wait longer for an acknowledgement, for which quinn has no setting.
//!
//! A master reads the datagrams of thousands of agents from one queue. With QUIC's default `max_ack_delay` of 25 ms, a short
//! backlog there makes both ends send probes for each packet, and those keep the backlog from ever clearing. So the server
//! announces a longer delay, and assumes the same of the client. Acknowledgements are still sent as early as ever.

use std::{any::Any, sync::Arc};

use quinn::{
    ConnectionId, Side, VarInt,
    crypto::{
        ExportKeyingMaterialError, HeaderKey, KeyPair, Keys, PacketKey, ServerConfig, Session, UnsupportedVersion,
        rustls::QuicServerConfig,
    },
};
use quinn_proto::{TransportError, coding::Codec, transport_parameters::TransportParameters};

/// In milliseconds. A lost packet that no other follows is resent after this time.
pub(super) const LONG_ACK_DELAY: u32 = 2000;

/// The id of `max_ack_delay` in RFC 9000.
const MAX_ACK_DELAY: u32 = 0x0b;

/// Wraps a server's TLS configuration, and each of its sessions.
pub(super) struct LongAckDelay<T>(pub(super) T);

/// The parameters that the side `from` sends, with [`LONG_ACK_DELAY`] unless they set a delay of their own.
fn lengthen(parameters: TransportParameters, from: Side) -> TransportParameters {
    let (mut bytes, mut delay) = (Vec::new(), Vec::new());
    // quinn leaves out a parameter that has its default, and refuses a duplicate.
    parameters.write(&mut bytes);
    VarInt::from_u32(LONG_ACK_DELAY).encode(&mut delay);
    VarInt::from_u32(MAX_ACK_DELAY).encode(&mut bytes);
    VarInt::from_u32(delay.len() as u32).encode(&mut bytes);
    bytes.append(&mut delay);
    TransportParameters::read(!from, &mut bytes.as_slice()).unwrap_or(parameters)
}

impl ServerConfig for LongAckDelay<Arc<QuicServerConfig>> {
    fn start_session(self: Arc<Self>, version: u32, parameters: &TransportParameters) -> Box<dyn Session> {
        Box::new(LongAckDelay(self.0.clone().start_session(version, &lengthen(*parameters, Side::Server))))
    }

    fn initial_keys(&self, version: u32, destination: &ConnectionId) -> Result<Keys, UnsupportedVersion> {
        self.0.initial_keys(version, destination)
    }

    fn retry_tag(&self, version: u32, original_destination: &ConnectionId, packet: &[u8]) -> [u8; 16] {
        self.0.retry_tag(version, original_destination, packet)
    }
}

impl Session for LongAckDelay<Box<dyn Session>> {
    fn transport_parameters(&self) -> Result<Option<TransportParameters>, TransportError> {
        Ok(self.0.transport_parameters()?.map(|parameters| lengthen(parameters, Side::Client)))
    }

    fn initial_keys(&self, destination: &ConnectionId, side: Side) -> Keys {
        self.0.initial_keys(destination, side)
    }

    fn handshake_data(&self) -> Option<Box<dyn Any>> {
        self.0.handshake_data()
    }

    fn peer_identity(&self) -> Option<Box<dyn Any>> {
        self.0.peer_identity()
    }

    fn early_crypto(&self) -> Option<(Box<dyn HeaderKey>, Box<dyn PacketKey>)> {
        self.0.early_crypto()
    }

    fn early_data_accepted(&self) -> Option<bool> {
        self.0.early_data_accepted()
    }

    fn is_handshaking(&self) -> bool {
        self.0.is_handshaking()
    }

    fn read_handshake(&mut self, bytes: &[u8]) -> Result<bool, TransportError> {
        self.0.read_handshake(bytes)
    }

    fn write_handshake(&mut self, bytes: &mut Vec<u8>) -> Option<Keys> {
        self.0.write_handshake(bytes)
    }

    fn next_1rtt_keys(&mut self) -> Option<KeyPair<Box<dyn PacketKey>>> {
        self.0.next_1rtt_keys()
    }

    fn is_valid_retry(&self, original_destination: &ConnectionId, header: &[u8], payload: &[u8]) -> bool {
        self.0.is_valid_retry(original_destination, header, payload)
    }

    fn export_keying_material(
        &self,
        output: &mut [u8],
        label: &[u8],
        context: &[u8],
    ) -> Result<(), ExportKeyingMaterialError> {
        self.0.export_keying_material(output, label, context)
    }
}
