//! Links between actors of two nodes: their bookkeeping and addresses.

use libprocess_wire::Incarnation;

use super::*;
use crate::{
    network::transport::{
        frame::Control,
        network::{Network, Settings},
    },
    runtime::actor::lifecycle::Watcher,
    testing::{seeds, simulate},
};

#[derive(Debug, Serialize, Deserialize, Wire)]
#[wire(name = "test.bond", version = 1)]
enum Bond {
    Link(Pid),
    Unlink(Pid),
}

/// Links to other actors, and unlinks them.
struct Bound;

impl Actor for Bound {
    type Args = ();
    type Message = Bond;

    async fn start((): (), ctx: &mut Context<Self>) -> Result<Self, Exit> {
        ctx.accept_remote();
        Ok(Bound)
    }

    async fn handle(&mut self, bond: Bond, ctx: &mut Context<Self>) -> Result<(), Exit> {
        match bond {
            Bond::Link(pid) => ctx.link(&pid),
            Bond::Unlink(pid) => ctx.unlink(&pid),
        }
        Ok(())
    }
}

#[test]
fn an_actor_is_linked_and_unlinked_by_another_address_of_its_node() {
    for (unlinks, a_ends) in [(true, true), (true, false), (false, true), (false, false)] {
        simulate(seeds(10), async |sim| {
            let (a, b) = (sim.node("10.0.0.1:1").start().await, sim.node("10.0.0.2:1").start().await);
            let other = SocketAddr::from(([10, 0, 0, 9], 1));
            sim.network().net.float(other, b.address());
            let (here, there) = (a.spawn::<Bound>("here", ()).await.unwrap(), b.spawn::<Bound>("there", ()).await.unwrap());
            here.tell(Bond::Link(a.untyped(&Address::new("there", other)))).unwrap();
            sim.clock().advance(secs(1)).await;
            if unlinks {
                here.tell(Bond::Unlink(a.untyped(&Address::new("there", other)))).unwrap();
                sim.clock().advance(secs(1)).await;
            }
            if a_ends {
                a.kill(&here);
            } else {
                b.kill(&there);
            }
            sim.clock().advance(secs(1)).await;
            let left = if a_ends { b.find::<Bond>("there") } else { a.find::<Bond>("here") };
            assert_eq!(left.is_some(), unlinks);
        });
    }
}

#[test]
fn an_actor_keeps_nothing_of_the_many_links_that_others_took_back() {
    simulate(seeds(2), async |sim| {
        let (a, b) = (sim.node("10.0.0.1:1").start().await, sim.node("10.0.0.2:1").start().await);
        let pool = a.spawn::<Bound>("pool", ()).await.unwrap();
        for n in 0..300 {
            let client = b.spawn::<Bound>(format!("client-{n}"), ()).await.unwrap();
            pool.tell(Bond::Link(a.untyped(&client.address()))).unwrap();
            sim.clock().advance(millis(20)).await;
            client.tell(Bond::Unlink(b.untyped(&pool.address()))).unwrap();
            sim.clock().advance(millis(20)).await;
            b.kill(&client);
        }
        let (slot, _) = crate::runtime::actor::context::local(&pool.erase()).unwrap();
        let kept = slot.head().family.lock().relations.as_ref().map_or(0, |relations| relations.watchers.len());
        assert!(kept <= 16, "{kept} are kept");
    });
}

#[test]
fn ends_of_actors_that_linked_themselves_from_another_node_fill_no_mailbox_without_bound() {
    simulate(seeds(1), async |sim| {
        let (a, b) = (sim.node("10.0.0.1:1").start().await, sim.node("10.0.0.2:1").start().await);
        let there = notebook(&b, &a).await;
        let here = b.find::<Word>("notebook").unwrap();
        let (slot, _) = crate::runtime::actor::context::local(&here.erase()).unwrap();
        let transport = a.core.transport().unwrap();
        let links_itself_and_ends = |counter| {
            let (to, from, from_incarnation) =
                ("notebook".to_owned(), "linked".to_owned(), Incarnation { node: a.core.incarnation, counter });
            let link = Control::Link { to: to.clone(), to_life: None, from: from.clone(), from_life: from_incarnation };
            let watch = Control::Watch { key: counter, name: to.clone(), life: None };
            let ended =
                Control::LinkEnded { to, to_life: None, from, from_life: from_incarnation, reason: Exit::Normal, after: 0 };
            for control in [link, watch, Control::Unwatch { key: counter }, ended] {
                transport.say(b.address(), control);
            }
        };
        assert!(b.suspend(&here, true));
        (0..10).for_each(|_| links_itself_and_ends(1_000_000));
        sim.clock().advance(secs(1)).await;
        assert_eq!(slot.depth().0, 1, "a life ends once");
        (2_000_000..2_020_000).for_each(links_itself_and_ends);
        sim.clock().advance(secs(5)).await;
        let waiting = slot.depth().0;
        assert!((1000..=1 << 14).contains(&waiting), "{waiting} wait");
        assert!(b.suspend(&here, false));
        assert_eq!(notes(&there).await, [0; 0]);
    });
}

#[test]
fn whoever_links_itself_by_name_to_an_actor_that_is_started_again_just_then_is_linked_with_its_next_incarnation() {
    simulate(seeds(5), async |sim| {
        let (a, b) = (sim.node("10.0.0.1:1").start().await, sim.node("10.0.0.2:1").start().await);
        notebook(&b, &a).await;
        let transport = a.core.transport().unwrap();
        let (to, from, from_incarnation) =
            ("notebook".to_owned(), "linked".to_owned(), Incarnation { node: a.core.incarnation, counter: 1000 });
        transport.say(
            b.address(),
            Control::Link { to: to.clone(), to_life: None, from: from.clone(), from_life: from_incarnation },
        );
        sim.clock().advance(secs(1)).await;
        b.stop(&b.find::<Word>("notebook").unwrap(), secs(1)).await;
        let next = b.spawn::<Notebook>("notebook", ()).await.unwrap();
        transport.say(b.address(), Control::Watch { key: 1000, name: to.clone(), life: None });
        let to_incarnation = next.pin().incarnation();
        transport.say(
            b.address(),
            Control::LinkEnded {
                to,
                to_life: to_incarnation,
                from,
                from_life: from_incarnation,
                reason: Exit::Killed,
                after: 0,
            },
        );
        sim.clock().advance(secs(1)).await;
        assert!(b.find::<Word>("notebook").is_none(), "it outlived whoever linked itself to it");
    });
}

/// Links to another actor, sends it a large message, and exits.
struct Hasty;

impl Actor for Hasty {
    type Args = Pid<Word>;
    type Message = ();

    async fn start(other: Pid<Word>, ctx: &mut Context<Self>) -> Result<Self, Exit> {
        ctx.link(&other);
        other.tell(Word::Bytes(vec![0; 2 << 20]))?;
        ctx.exit(Exit::Normal);
        Ok(Hasty)
    }

    async fn handle(&mut self, (): (), _ctx: &mut Context<Self>) -> Result<(), Exit> {
        Ok(())
    }
}

#[test]
fn whoever_links_itself_and_ends_at_once_in_order_harms_nobody_and_is_heard_first() {
    simulate(seeds(20).quick(5), async |sim| {
        let (a, b) = (sim.node("10.0.0.1:1").start().await, sim.node("10.0.0.2:1").start().await);
        let there = notebook(&b, &a).await;
        a.spawn::<Hasty>("hasty", there.clone()).await.unwrap();
        sim.clock().advance(secs(5)).await;
        assert_eq!(notes(&there).await, [2 << 20]);
    });
}

#[test]
fn a_monitor_that_comes_too_late_learns_so_after_the_last_words() {
    simulate(seeds(20).quick(5), async |sim| {
        let (a, b) = (sim.node("10.0.0.1:1").start().await, sim.node("10.0.0.2:1").start().await);
        let listener = b.spawn::<Listener>("listener", ()).await.unwrap();
        let part = Part { words: |bytes| vec![Word::Bytes(vec![0; bytes as usize])], fails: true };
        let talker = a.spawn::<Talker>("talker", part).await.unwrap().pin();
        let whom = a.connect::<Word>(at("listener", &b)).await.unwrap();
        talker.tell(Word::Tell { whom, note: 2 << 20 }).unwrap();
        a.wait_for_exit(&talker).await;
        let watched = b.pid::<Word>(&talker.address());
        let heard = listener.ask(|reply| Heard::Watch(watched, reply), secs(5)).await;
        assert_eq!(heard, Ok((vec![2 << 20], Exit::NoSuchActor)));
    });
}

#[test]
fn whoever_was_about_to_watch_a_peer_that_is_renamed_just_then_watches_the_node_that_it_is() {
    simulate(seeds(1), async |sim| {
        let node = sim.node("10.0.0.1:1").start().await;
        let station = sim.network().net.station(SocketAddr::from(([10, 0, 0, 9], 1)), Role::Agent, sim.worker());
        let network = Network::start(&node.core, station, Settings::default());
        let peer = |host: u8| network.peer(&node.core, SocketAddr::from(([10, 0, 0, host], 1))).unwrap();
        let (found, own) = (peer(2), peer(3));
        found.rename(&node.core, own.clone());
        let (watcher, _ended) = Watcher::outside();
        found.watch(1, Address::new("notebook", found.address), watcher);
        assert!(found.is_idle() && !own.is_idle());
    });
}
