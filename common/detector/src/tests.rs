use libprocess::{
    prelude::*,
    testing::{Sim, seeds, simulate},
};
use mesos_protocol::messages::leadership::{ACTOR, Leadership, Request};

use super::*;

const GROUP: [&str; 3] = ["10.0.0.1:5050", "10.0.0.2:5050", "10.0.0.3:5050"];

type Elected = Arc<Mutex<Option<SocketAddr>>>;

struct Member(Elected);

impl Actor for Member {
    type Args = Elected;
    type Message = Request;

    async fn start(elected: Elected, ctx: &mut Context<Self>) -> Result<Self, Exit> {
        ctx.accept_remote();
        Ok(Member(elected))
    }

    async fn handle(&mut self, request: Request, ctx: &mut Context<Self>) -> Result<(), Exit> {
        let Request::Status { reply } = request else { panic!("{request:?}") };
        let leader = *self.0.lock();
        reply.send(Leadership::new(leader == Some(ctx.node().address()), leader, GROUP.map(String::from).into()));
        Ok(())
    }
}

async fn group(sim: &Sim) -> (Vec<Node>, Elected, Node) {
    let (mut masters, elected) = (Vec::new(), Elected::default());
    for address in GROUP {
        let node = sim.node(address).start().await;
        node.spawn::<Member>(ACTOR, elected.clone()).await.unwrap();
        masters.push(node);
    }
    (masters, elected, sim.node("10.0.1.1:1").start().await)
}

#[test]
fn parses_lists() {
    let parsed = Detector::new("a, b:1,,10.0.0.1,::1,[::2],[::3]:7,master@10.0.0.2:9").unwrap();
    assert_eq!(parsed.to_string(), "a:5050,b:1,10.0.0.1:5050,[::1]:5050,[::2]:5050,[::3]:7,10.0.0.2:9");
    assert_eq!(Detector::new("https://A:443/, http://b:5050").unwrap().to_string(), "https://a,http://b:5050");
    for wrong in ["", " , ", "a:", ":5050", "a:0", "a:70000", "a,b:http", "zk://a:2181", "ftp://a:5050", "https://a/path"] {
        assert!(Detector::new(wrong).unwrap_err().to_string().contains("HOST:PORT"), "{wrong}");
    }
}

#[test]
fn one_follower_suffices_even_after_it_dies() {
    simulate(seeds(5), async |sim| {
        let (masters, elected, client) = group(&sim).await;
        let detector = Detector::new(GROUP[0]).unwrap();
        assert_eq!(detector.find(&client).await, Err(Error::NoLeader(masters[0].address())));
        sim.kill(&masters[0]);
        *elected.lock() = Some(masters[2].address());
        assert_eq!(detector.clone().find(&client).boxed().await, Ok(masters[2].address()));
        assert_eq!(detector.members(), GROUP);
        masters[1..].iter().for_each(|master| sim.kill(master));
        assert!(matches!(detector.find(&client).await, Err(Error::Unreachable { .. })));
    });
}

#[test]
fn stopped_leader_does_not_hide_an_election() {
    simulate(seeds(5), async |sim| {
        let (masters, elected, client) = group(&sim).await;
        sim.pause(&masters[0]);
        let (detector, start) = (Detector::new(&GROUP.join(",")).unwrap(), client.clock().now());
        let election = client.sleep(millis(500)).map(|()| *elected.lock() = Some(masters[1].address()));
        assert_eq!(future::join(detector.find(&client), election).await.0, Ok(masters[1].address()));
        assert!(client.clock().now() - start < secs(1));
        sim.resume(&masters[0]);
    });
}

#[test]
fn node_without_an_election_never_leads() {
    simulate(seeds(5), async |sim| {
        let (masters, elected, client) = group(&sim).await;
        let other = sim.node("10.0.0.9:5050").start().await;
        let detector = Detector::new("10.0.0.8,10.0.0.9,10.0.0.1").unwrap();
        assert!(matches!(detector.find(&client).await, Err(Error::NoLeader(_))));
        assert_eq!(Detector::new("10.0.0.9").unwrap().find(&client).await, Err(Error::NotAMaster(other.address())));
        *elected.lock() = Some(masters[1].address());
        assert_eq!(detector.find(&client).await, Ok(masters[1].address()));
    });
}
