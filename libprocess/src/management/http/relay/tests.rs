use std::{
    future::poll_fn,
    net::{IpAddr, SocketAddr},
};

use actix_http::ws::Message;
use actix_web::web::Bytes;
use tokio::{net::UdpSocket, time::timeout};

use super::sessions::*;
use crate::{
    ClientPath, MasterAddress, Node, RELAYING_MASTER, Role, is_virtual,
    management::{
        http::{BoxedFuture, Credential, Request, gateway::Gateway},
        identity::{ClusterAuthority, JoinToken, LoginError},
    },
    network::{
        keys::ClusterKey,
        relay::{tunnel::Tunnel, *},
    },
    testing::HANG_TIMEOUT,
    time::hours,
};

const PACKET: [u8; 40] = [0x41; 40];

struct OneNode(SocketAddr);

impl Gateway for OneNode {
    fn leader(&self) -> Option<SocketAddr> {
        None
    }

    fn is_node(&self, _: Node, address: SocketAddr) -> BoxedFuture<Option<bool>> {
        Box::pin(std::future::ready(Some(address == self.0)))
    }

    fn needs_leader(&self, _: &str) -> bool {
        false
    }

    fn is_served_by_followers(&self, _: &str) -> bool {
        false
    }

    fn is_trusted_proxy(&self, _: IpAddr) -> bool {
        false
    }

    fn is_public_host(&self, _: &str) -> bool {
        false
    }
}

async fn master(key: &ClusterKey, other_node: SocketAddr) -> (Node, Vec<RelayUrl>) {
    let master = Node::builder().bind("127.0.0.1:0").role(Role::Master).key(key.clone()).start().await.unwrap();
    master.set_gateway(OneNode(other_node));
    let urls = vec![RelayUrl::of_master(master.address())];
    (master, urls)
}

#[tokio::test]
async fn only_an_admitted_session_reaches_only_nodes() {
    let node = UdpSocket::bind("127.0.0.1:0").await.unwrap();
    let outsider = std::net::UdpSocket::bind("127.0.0.1:0").unwrap();
    outsider.set_nonblocking(true).unwrap();
    let [inside, outside] = [node.local_addr().unwrap(), outsider.local_addr().unwrap()];
    let (master, urls) = master(&ClusterKey::generate(), inside).await;
    let [stranger, user] = [urls.clone(), urls].map(Tunnel::new);
    let test = async {
        stranger.open().await.unwrap();
        stranger.send(inside, &[0x42; 40]);
        master.core.http().relay.admit(user.open().await.unwrap().session, "ada").unwrap();
        user.send(outside, &PACKET);
        user.unknown(outside).await;
        user.send(inside, &PACKET);

        let mut received = [0; 40];
        let (_, session) = node.recv_from(&mut received).await.unwrap();
        assert_eq!(received, PACKET);
        assert!(outsider.recv(&mut received).is_err());
        outsider.send_to(b"injected", session).unwrap();
        node.send_to(b"reply", session).await.unwrap();
        assert_eq!(poll_fn(|cx| user.poll_receive(cx)).await, Some((inside, "reply".into())));
    };
    timeout(HANG_TIMEOUT, test).await.unwrap();
}

#[tokio::test]
async fn client_enrols_without_an_address_of_its_own() {
    let key = ClusterKey::generate();
    let (master, urls) = master(&key, RELAYING_MASTER).await;
    let token = JoinToken::issue(&key, Role::Operator, "ada", hours(1), None).unwrap();
    let builder = || Node::builder().bind("127.0.0.1:0").role(Role::Operator).join_token(token.clone());
    let address = master.address();
    let through_url = builder().client(ClientPath::Public(urls)).enrol_at(|| Ok(vec![RELAYING_MASTER]));
    let behind_nat = builder().client(ClientPath::Direct(Vec::new())).advertise(([127, 0, 0, 9], 9).into());
    for builder in [through_url, behind_nat.enrol_at(move || Ok(vec![address]))] {
        let client = builder.start().await.unwrap();
        assert!(is_virtual(client.address()));
        assert_eq!(client.fetch(address, Request::get("/flags"), HANG_TIMEOUT).await.unwrap().status, 200);
    }
}

#[tokio::test]
async fn master_behind_a_router_sees_the_clients_address() {
    let key = ClusterKey::generate();
    let builder = Node::builder().bind("127.0.0.2:0").advertise(([127, 0, 0, 9], 9).into());
    let master = builder.role(Role::Master).key(key.clone()).start().await.unwrap();
    master.set_gateway(OneNode(RELAYING_MASTER));
    master.accept_logins(|_, _, source| Box::pin(std::future::ready(Err(LoginError::Refused(source.to_string())))));
    let relay = MasterAddress::Relayed(RelayUrl::of_master(*master.core.http().listen_address.get().unwrap()));
    let authority = ClusterAuthority::of_key(&key).unwrap();
    let refusal = relay.log_in(&authority, &Credential::new("ada", "guess").unwrap(), Role::Operator).await.err();
    // The session's own datagrams come from 127.0.0.2.
    assert_eq!(refusal, Some(LoginError::Refused("127.0.0.1".to_owned())));
}

#[test]
fn nobody_uses_the_relay_up() {
    let sessions = Sessions::default();
    let open = |host: u8| sessions.open(RELAYING_MASTER, [10, 0, 0, host].into());
    let (id, admission) = open(1);
    let strangers = Vec::from_iter((0..2 * ANONYMOUS_MAX).map(|_| open(2).1));
    assert_eq!(strangers.iter().filter(|session| session.has_changed().is_ok()).count(), ANONYMOUS_MAX - 1);
    let admitted = (0..2 * PER_USER_MAX).filter(|_| sessions.admit(open(3).0, "greedy").is_ok());
    assert_eq!(admitted.count(), PER_USER_MAX);
    sessions.admit(id, "ada").unwrap();
    assert!(*admission.borrow());
}

#[test]
fn version_1_is_read() {
    let welcome = r#"{"Welcome": {"session": 7, "master": "10.0.0.1:5050", "leader": null}}"#;
    let master = ([10, 0, 0, 1], 5050).into();
    assert_eq!(serde_json::from_str(welcome).ok(), Some(Notice::Welcome(Welcome { session: 7, master, leader: None })));
    let messages = crate::mutations::from_hex("00000000000000000000ffff0a00000113ba41");
    assert_eq!(unpack(&messages[0].clone().into()), Some((master, "A".into())));
    crate::mutations::mutate(&messages, |bytes| {
        let message = Bytes::copy_from_slice(bytes);
        let Some((node, datagram)) = unpack(&message) else { return false };
        assert_eq!(pack(node, &datagram), Message::Binary(message));
        true
    });
}

#[test]
fn mutated_urls_round_trip_or_are_refused() {
    crate::mutations::mutate_text(&["https://cluster.test/", "http://[::1]:8443", "HTTPS://a:443"], |text| {
        let Ok(url) = text.parse::<RelayUrl>() else { return false };
        assert_eq!(url.to_string().parse().ok(), Some(url));
        true
    });
}
