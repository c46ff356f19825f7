//! Drives both ends of a connection by hand, without sockets or waiting.

#![allow(clippy::disallowed_methods, reason = "QUIC needs a real instant to count from")]

use std::time::{Duration, Instant};

use quinn_proto::{Connection, ConnectionHandle, DatagramEvent, Dir, Endpoint};

use super::*;
use crate::{
    network::transport::{
        quic::ack_delay::LONG_ACK_DELAY,
        tls::{self, SERVER_NAME, Trust},
    },
    runtime::role::Role,
    time::millis,
};

struct End {
    address: SocketAddr,
    configs: QuicConfigs,
    endpoint: Endpoint,
    connection: Option<(ConnectionHandle, Connection)>,
}

impl End {
    fn new(address: &str, role: Role) -> End {
        let address = address.parse().unwrap();
        let (tls, _) = tls::configs(&Trust::Nobody, None, role, address, Duration::ZERO, tls::VALID).unwrap();
        let configs = QuicConfigs::new(tls, role).unwrap();
        let endpoint = Endpoint::new(Arc::default(), Some(configs.server(Kind::Remote)), true, None);
        End { address, configs, endpoint, connection: None }
    }

    /// Delivers the datagrams that are due at `now`. A new connection is accepted as `kind`.
    fn send_to(&mut self, other: &mut End, kind: Kind, now: Instant) {
        let Some((_, connection)) = &mut self.connection else { return };
        connection.handle_timeout(now);
        let mut datagram = Vec::new();
        while connection.poll_transmit(now, 1, &mut datagram).is_some() {
            match other.endpoint.handle(now, self.address, None, None, datagram.as_slice().into(), &mut Vec::new()) {
                Some(DatagramEvent::NewConnection(incoming)) => {
                    let config = Some(other.configs.server(kind));
                    other.connection = Some(other.endpoint.accept(incoming, now, &mut Vec::new(), config).unwrap());
                }
                Some(DatagramEvent::ConnectionEvent(_, event)) => other.connection.as_mut().unwrap().1.handle_event(event),
                _ => panic!("a datagram was refused"),
            }
            datagram.clear();
        }
    }

    /// Writes 5,000 bytes that never arrive. Returns the size of the first batch, and the time until the first probe.
    fn write(&mut self, now: Instant) -> (usize, Duration) {
        let connection = &mut self.connection.as_mut().unwrap().1;
        let stream = connection.streams().open(Dir::Bi).unwrap();
        connection.send_stream(stream).write(&[0; 5000]).unwrap();
        let batch = connection.poll_transmit(now, 10, &mut Vec::new()).unwrap().size;
        while connection.poll_transmit(now, 10, &mut Vec::new()).is_some() {}
        (batch, connection.poll_timeout().unwrap() - now)
    }
}

/// The results of [`End::write`] for an agent and for its master.
fn first_writes(kind: Kind) -> [(usize, Duration); 2] {
    let (mut client, mut master) = (End::new("10.0.0.2:5051", Role::Agent), End::new("10.0.0.1:5050", Role::Master));
    let mut now = Instant::now();
    let config = client.configs.client(master.address);
    client.connection = Some(client.endpoint.connect(now, config, master.address, SERVER_NAME).unwrap());
    for _ in 0..10 {
        for _ in 0..4 {
            client.send_to(&mut master, kind, now);
            master.send_to(&mut client, kind, now);
        }
        now += millis(25);
    }
    [client.write(now), master.write(now)]
}

#[test]
fn crowded_master_and_its_agents_wait_longer_before_they_probe() {
    let is_long = |(_, probe): (usize, Duration)| probe >= millis(LONG_ACK_DELAY.into());
    assert_eq!(first_writes(Kind::Crowded).map(is_long), [true, true]);
    assert_eq!(first_writes(Kind::Remote).map(is_long), [false, false]);
}

#[test]
fn crowded_connection_sends_no_batches() {
    let [_, (alone, _)] = first_writes(Kind::Crowded);
    let [_, (batch, _)] = first_writes(Kind::Remote);
    assert!(alone <= usize::from(MTU.0) && batch > 5000, "{alone} and {batch} bytes");
}

#[test]
fn kind_follows_the_number_of_connections() {
    let kinds = |from: &str| {
        [0, 63, 64, CROWDED_FROM - 1, CROWDED_FROM].map(|open| Kind::accepted(from.parse().unwrap(), Priority::Normal, open))
    };
    assert_eq!(Kind::accepted("10.0.0.1:1".parse().unwrap(), Priority::High, CROWDED_FROM), Kind::Remote);
    assert_eq!(kinds("127.0.0.1:1"), [Kind::Loopback, Kind::Loopback, Kind::Remote, Kind::Remote, Kind::Crowded]);
    assert_eq!(kinds("10.0.0.1:1"), [Kind::Remote, Kind::Remote, Kind::Remote, Kind::Remote, Kind::Crowded]);
}

#[test]
fn first_window_holds_several_datagrams() {
    for address in ["127.0.0.1:5050", "10.0.0.1:5050"] {
        let address = address.parse().unwrap();
        let mut client = End::new("127.0.0.1:5051", Role::Framework);
        let config = client.configs.client(address);
        let (_, connection) = client.endpoint.connect(Instant::now(), config, address, SERVER_NAME).unwrap();
        assert!(connection.congestion_state().window() >= 4 * u64::from(connection.current_mtu()), "{address}");
    }
}
