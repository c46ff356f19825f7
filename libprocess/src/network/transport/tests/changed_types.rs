//! Nodes whose programs define a message or its reply differently.

use std::fmt::Debug;

use super::{super::frame, *};
use crate::{
    Conversions,
    changed_types::{Converted, Counted, Release, Swapped},
    testing::{seeds, simulate},
};

fn pid<M: Wire + Debug>(from: &Node, name: &str, to: &Node) -> Pid<M> {
    from.pid(&Address::new(name, to.address()))
}

/// Sends a count of 100. Returns the count that arrives, or the cause of the dead letter.
async fn deliver<Sent: Release, Read: Release>(sim: &Sim) -> Result<u64, String> {
    let (a, b) = two(sim).await;
    let mut probe = Probe::<Read>::with_port(&b, "probe").await;
    pid(&a, "probe", &b).tell(Sent::new(100)).unwrap();
    sim.clock().advance(secs(1)).await;
    probe.drain().first().map(Read::count).ok_or_else(|| b.dead_letters().samples()[0].why.clone())
}

fn assert_refused<Sent: Release, Read: Release>(words: &'static [&str]) {
    simulate(seeds(3), async |sim| {
        let why = deliver::<Sent, Read>(&sim).await.unwrap_err();
        assert!(words.iter().all(|word| why.contains(word)), "{why}");
    });
}

#[test]
fn dead_letters_name_both_versions_and_the_fix() {
    assert_refused::<Counted, Swapped<1>>(&["test.counted version 1", "`count`, but is `micros`", "raise VERSION"]);
    assert_refused::<Counted, Swapped<2>>(&["test.counted version 1", "of version 2", "`up`"]);
    assert_refused::<Swapped<2>, Counted>(&["test.counted version 2", "of version 1", "`down`"]);
    assert_refused::<Converted, Swapped<1>>(&["`count`, but is `micros`"]);
    assert_refused::<Swapped<1>, Converted>(&["`micros`, but is `count`"]);
}

#[test]
fn messages_are_converted_both_ways() {
    simulate(seeds(5), async |sim| assert_eq!(deliver::<Counted, Converted>(&sim).await, Ok(100)));
    simulate(seeds(5), async |sim| assert_eq!(deliver::<Converted, Counted>(&sim).await, Ok(100)));
}

#[derive(Debug, Serialize, Deserialize)]
#[serde(bound = "")]
struct Double<T: Release>(u64, Reply<T>);

impl Wire for Double<Counted> {
    const NAME: &'static str = "test.double";
    const VERSION: u16 = 1;
}

impl Wire for Double<Swapped<1>> {
    const NAME: &'static str = "test.double";
    const VERSION: u16 = 1;
}

impl Wire for Double<Converted> {
    const NAME: &'static str = "test.double";
    const VERSION: u16 = 2;

    fn conversions() -> Conversions<Self> {
        fn convert<A: Release, B: Release>(Double(number, reply): Double<A>) -> Double<B> {
            Double(number, reply.adapt(|value: B| A::new(value.count())))
        }
        let down = |new: Self| if new.0 == 0 { Err(new) } else { Ok(convert::<_, Counted>(new)) };
        Conversions::new().up(convert::<Counted, _>).down(down)
    }
}

/// Replies, or forwards the request.
struct Doubler<T: Release>(Option<Pid<Double<T>>>);

impl<T: Release> Actor for Doubler<T>
where
    Double<T>: Wire,
{
    type Args = Option<Pid<Double<T>>>;
    type Message = Double<T>;

    async fn start(next: Self::Args, ctx: &mut Context<Self>) -> Result<Self, Exit> {
        ctx.accept_remote();
        Ok(Doubler(next))
    }

    async fn handle(&mut self, request: Double<T>, _: &mut Context<Self>) -> Result<(), Exit> {
        match &self.0 {
            Some(next) => next.send(request).await?,
            None => request.1.send(T::new(2 * request.0)),
        }
        Ok(())
    }
}

async fn double<T: Release>(doubler: &Pid<Double<T>>, number: u64) -> Result<u64, AskError> {
    doubler.ask(|reply| Double(number, reply), SOON).await.map(|value| value.count())
}

#[test]
fn changed_reply_is_refused_on_every_link() {
    simulate(seeds(5), async |sim| {
        let (a, b) = two(&sim).await;
        for name in ["first", "second", "third"] {
            b.spawn::<Doubler<Counted>>(name, None).await.unwrap();
            assert_eq!(double::<Swapped<1>>(&pid(&a, name, &b), 1).await, Err(AskError::NotUnderstood));
            assert_eq!(double::<Swapped<1>>(&pid(&b, name, &b), 1).await, Err(AskError::NotUnderstood));
            sim.network().break_links(&a);
        }
    });
}

#[test]
fn sender_follows_an_upgrade_of_its_peer() {
    simulate(seeds(20), async |sim| {
        let (a, b) = two(&sim).await;
        let doubler = pid::<Double<Converted>>(&a, "doubler", &b);
        assert_eq!(double(&doubler, 1).await, Err(AskError::NoSuchActor));
        b.spawn::<Doubler<Counted>>("doubler", None).await.unwrap();
        // The first request is held, and the second is converted at once.
        for _ in 0..2 {
            assert_eq!(double(&doubler, 0).await, Err(AskError::NotUnderstood));
        }
        assert!(a.dead_letters().samples()[0].why.contains("cannot convert test.double version 2 to version 1"));
        assert_eq!(double(&doubler, 21).await, Ok(42));
        assert_eq!(double::<Converted>(&pid(&a, "nobody", &b), 1).await, Err(AskError::NoSuchActor));
        assert_eq!(a.core.pending.len(), 0);

        sim.kill(&b);
        assert!(double(&doubler, 1).await.is_err());
        sim.clock().advance(secs(60)).await;
        let b = sim.restart(&b).await;
        b.spawn::<Doubler<Converted>>("doubler", None).await.unwrap();
        assert_eq!(double(&doubler, 0).await, Ok(0), "nothing is converted between two new nodes");
    });
}

#[test]
fn forwarded_replies_are_converted() {
    simulate(seeds(10), async |sim| {
        let (old, new) = two(&sim).await;
        let last = sim.node("10.0.0.3:1").start().await;
        last.spawn::<Doubler<Counted>>("doubler", None).await.unwrap();
        new.spawn::<Doubler<Converted>>("doubler", Some(pid(&new, "doubler", &last))).await.unwrap();
        assert_eq!(double::<Counted>(&pid(&old, "doubler", &new), 21).await, Ok(42));
    });
}

#[test]
fn adapted_reply_notices_a_timeout() {
    simulate(seeds(3), async |sim| {
        let (old, new) = two(&sim).await;
        let mut probe = Probe::<Double<Converted>>::with_port(&new, "probe").await;
        let _request = pid::<Double<Counted>>(&old, "probe", &new).ask(|reply| Double(1, reply), SOON);
        let Double(_, reply) = probe.next(SOON).await;
        assert!(reply.is_wanted());
        reply.unwanted().await;
        assert!(!reply.is_wanted());
    });
}

#[test]
fn held_messages_are_bounded_and_stay_in_order() {
    simulate(seeds(3), async |sim| {
        let (new, old) = two(&sim).await;
        let mut probe = Probe::<Counted>::with_port(&old, "probe").await;
        let far = pid(&new, "probe", &old);
        let refused = (1..100_000).find(|count| far.tell(Converted::new(*count)).is_err()).unwrap();
        let receive = async {
            for count in 1..=refused {
                assert_eq!(probe.next(SOON).await.count(), count);
            }
        };
        futures_util::future::join(far.send(Converted::new(refused)), receive).await.0.unwrap();
    });
}

#[test]
fn shutdown_delivers_held_messages() {
    simulate(seeds(20), async |sim| {
        let (new, old) = two(&sim).await;
        let mut probe = Probe::<Counted>::with_port(&old, "probe").await;
        pid(&new, "probe", &old).tell(Converted::new(1)).unwrap();
        // This type needs no negotiation, and must not overtake.
        pid(&new, "probe", &old).tell(Counted::new(2)).unwrap();
        new.shut_down(SOON).await;
        assert_eq!([probe.next(SOON).await.count(), probe.next(SOON).await.count()], [1, 2]);
    });
}

#[test]
fn held_messages_to_a_lost_node_are_dead_letters() {
    simulate(seeds(5), async |sim| {
        let (new, old) = two(&sim).await;
        sim.crash(&old);
        pid(&new, "probe", &old).tell(Converted::new(1)).unwrap();
        sim.clock().advance(secs(120)).await;
        assert_eq!(new.dead_letters().total(), 1);
    });
}

#[tokio::test]
async fn earlier_release_gets_converted_messages() {
    let key = ClusterKey::generate();
    let node = |versions| Node::builder().bind("127.0.0.1:0").key(key.clone()).threads(1).speaks(versions).start();
    let old = node((1, frame::LAYOUTS - 1)).await.unwrap();
    let new = node(frame::VERSIONS).await.unwrap();
    old.spawn::<Doubler<Counted>>("doubler", None).await.unwrap();
    new.spawn::<Doubler<Converted>>("doubler", None).await.unwrap();
    assert_eq!(double::<Converted>(&new.connect(at("doubler", &old)).await.unwrap(), 1).await, Ok(2));
    assert_eq!(double::<Counted>(&old.connect(at("doubler", &new)).await.unwrap(), 1).await, Ok(2));
    old.spawn::<Doubler<Counted>>("other", None).await.unwrap();
    assert!(double::<Swapped<1>>(&pid(&new, "other", &old), 1).await.is_ok(), "it is sent no layout");
    end(&[&old, &new]).await;
}

#[test]
fn http_protocols_have_a_layout() {
    use crate::{
        WireType,
        management::http::fetch::{Fetch, FetchStream, Piece},
    };
    for protocol in [WireType::of::<Fetch>(), WireType::of::<FetchStream>(), WireType::of::<Piece>()] {
        assert!(!protocol.layout().unwrap().text().contains("(unknown)"));
    }
}
