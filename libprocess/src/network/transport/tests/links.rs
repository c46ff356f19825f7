//! Broken links, and nodes that stop and restart.

use super::*;
use crate::{
    network::transport::{
        carrier::Carrier,
        frame::{Control, Decoder, Goodbye},
        handshake::{read_control, write_control},
    },
    runtime::engine::Job,
    testing::{seeds, simulate},
};

#[tokio::test]
async fn every_message_comes_once_and_in_order_over_broken_connections() {
    const COUNT: u64 = 60_000;
    let (a, b) = pair().await;
    let there = notebook(&b, &a).await;
    let mut broken = 0;
    for n in 0..COUNT {
        if n % 6_000 == 3_500 {
            let linked = until(&a, HANG_TIMEOUT, || metric(&a, "transport/links") == 1.0).await;
            assert!(linked, "the link did not come back");
            a.core.transport().unwrap().break_links();
            broken += 1;
        }
        there.send(Word::Note(n)).await.unwrap();
    }
    assert_eq!(broken, 10);
    let noted = there.ask(|reply| Word::Notes { reply }, HANG_TIMEOUT).await.unwrap();
    assert!(noted.iter().copied().eq(0..COUNT), "{} of {COUNT}", noted.len());
    assert_eq!(metric(&a, "transport/messages_lost") + metric(&b, "transport/messages_lost"), 0.0);
    assert_eq!(metric(&a, "transport/stray_datagrams") + metric(&b, "transport/stray_datagrams"), 0.0);
    end(&[&a, &b]).await;
}

#[tokio::test]
async fn a_watch_outlasts_a_broken_link() {
    let (a, b) = pair().await;
    let there = notebook(&b, &a).await;
    let here = b.connect::<Word>(at("notebook", &b)).await.unwrap();
    let (reply, answer) = Reply::<Exit>::pair();
    let (watching, watched) = (a.clone(), there.clone());
    a.spawn_future(async move { reply.send(watching.wait_for_exit(&watched).await) });
    there.ask(|reply| Word::Notes { reply }, HANG_TIMEOUT).await.unwrap();
    a.core.transport().unwrap().break_links();
    b.kill(&here);
    let why = a.core.within(HANG_TIMEOUT, answer).await.expect("no notice came").unwrap();
    assert!(matches!(why, Exit::Killed | Exit::NoSuchActor), "{why:?}");
    end(&[&a, &b]).await;
}

#[tokio::test]
async fn the_end_of_a_node_ends_watches_and_questions_at_once() {
    let key = ClusterKey::generate();
    let patient = || Node::builder().bind("127.0.0.1:0").key(key.clone()).threads(1).start();
    let (a, b) = (patient().await.unwrap(), patient().await.unwrap());
    let there = notebook(&b, &a).await;
    let begun = a.clock().now();
    let asked = there.ask(|reply| Word::Wait { reply }, HANG_TIMEOUT);
    let (reply, answer) = Reply::<Exit>::pair();
    let (watching, watched) = (a.clone(), there.clone());
    a.spawn_future(async move { reply.send(watching.wait_for_exit(&watched).await) });
    there.ask(|reply| Word::Notes { reply }, HANG_TIMEOUT).await.unwrap();
    // Simulate a killed process: no `Bye`, and its sockets are closed.
    b.core.http().server.get().unwrap().stop().await;
    b.core.vanish();
    assert_eq!(answer.await, Ok(Exit::NodeLost));
    assert_eq!(asked.await, Err(AskError::ConnectionLost));
    let took = a.clock().now() - begun;
    assert!(took < Duration::from_secs(5), "the watch connection tells before the ten seconds of silence: {took:?}");
    assert_eq!(cause(a.connect::<Word>(at("notebook", &b)).await), AskError::ConnectionLost);
    end(&[&a]).await;
}

#[tokio::test]
async fn a_node_that_ends_in_order_says_so_after_its_last_words() {
    let key = ClusterKey::generate();
    let patient = || Node::builder().bind("127.0.0.1:0").key(key.clone()).threads(1).start();
    let (a, b) = (patient().await.unwrap(), patient().await.unwrap());
    let mut probe = Probe::<Word>::with_port(&a, "probe").await;
    let there = notebook(&b, &a).await;
    let to_probe = b.connect::<Word>(at("probe", &a)).await.unwrap();
    for n in 0..1000 {
        to_probe.tell(Word::Note(n)).unwrap();
    }
    let watching = ended(&a, &there, SOON);
    let (why, ()) = tokio::join!(watching, async {
        a.sleep(Duration::from_millis(100)).await;
        b.shut_down(Duration::from_secs(1)).await;
    });
    assert!(matches!(why, Some(Exit::Shutdown | Exit::NodeLost)), "{why:?}");
    for n in 0..1000 {
        assert!(matches!(probe.next(HANG_TIMEOUT).await, Word::Note(told) if told == n));
    }
    end(&[&a]).await;
}

#[tokio::test]
async fn a_node_that_returns_has_a_new_incarnation_and_the_same_address() {
    let key = ClusterKey::generate();
    let (a, b) = (node_with(&key).await, node_with(&key).await);
    let there = notebook(&b, &a).await;
    let pinned = there.pin();
    let address = b.address();
    b.shut_down(Duration::from_secs(1)).await;
    drop(b);
    let mut returned = None;
    for _ in 0..100 {
        let builder = Node::builder().bind(address.to_string()).key(key.clone()).threads(1);
        match builder.start().await {
            Ok(node) => {
                returned = Some(node);
                break;
            }
            Err(_) => a.sleep(Duration::from_millis(50)).await,
        }
    }
    let b = returned.expect("its port is not free again");
    b.spawn::<Notebook>("notebook", ()).await.unwrap();
    let mut answer = Err(AskError::ConnectionLost);
    for _ in 0..50 {
        answer = there.ask(|reply| Word::Notes { reply }, HANG_TIMEOUT).await;
        if answer.is_ok() {
            break;
        }
        a.sleep(Duration::from_millis(20)).await;
    }
    assert_eq!(answer, Ok(vec![]), "its name is followed");
    assert_eq!(pinned.ask(|reply| Word::Notes { reply }, HANG_TIMEOUT).await, Err(AskError::NoSuchActor));
    end(&[&a, &b]).await;
}

#[tokio::test]
async fn two_nodes_that_dial_each_other_at_once_keep_one_link() {
    for _ in 0..5 {
        let (a, b) = pair().await;
        let (at_a, at_b) = (a.spawn::<Notebook>("notebook", ()), b.spawn::<Notebook>("notebook", ()));
        at_a.await.unwrap();
        at_b.await.unwrap();
        let (to_b, to_a) = (at("notebook", &b), at("notebook", &a));
        let (to_b, to_a) = tokio::join!(a.connect::<Word>(to_b), b.connect::<Word>(to_a));
        let (to_b, to_a) = (to_b.unwrap(), to_a.unwrap());
        for n in 0..100 {
            to_b.tell(Word::Note(n)).unwrap();
            to_a.tell(Word::Note(n)).unwrap();
        }
        let all: Vec<u64> = (0..100).collect();
        assert_eq!((notes(&to_a).await, notes(&to_b).await), (all.clone(), all));
        assert_eq!((metric(&a, "transport/links"), metric(&b, "transport/links")), (1.0, 1.0));
        end(&[&a, &b]).await;
    }
}

#[tokio::test]
async fn a_node_is_found_by_another_address_and_known_by_its_own() {
    let key = ClusterKey::generate();
    let a = node_with(&key).await;
    let advertised: SocketAddr = "127.0.0.1:0".parse().unwrap();
    let b = Node::builder().bind("0.0.0.0:0").advertise(advertised).key(key).threads(1).start().await.unwrap();
    b.spawn::<Notebook>("notebook", ()).await.unwrap();
    let found = a.connect::<Word>(format!("notebook@127.0.0.2:{}", b.address().port())).await.unwrap();
    assert_eq!(found.address().node, b.address());
    let own = a.connect::<Word>(at("notebook", &b)).await.unwrap();
    found.tell(Word::Note(1)).unwrap();
    own.tell(Word::Note(2)).unwrap();
    assert_eq!(notes(&found).await, [1, 2]);
    assert_eq!(metric(&a, "transport/links"), 1.0);
    end(&[&a, &b]).await;
}

#[test]
fn an_address_that_moves_to_another_node_takes_no_pids_of_the_first_along() {
    let report = simulate(seeds(30), async |sim| {
        let (a, b) = (sim.node("10.0.0.1:1").start().await, sim.node("10.0.0.2:1").start().await);
        let c = sim.node("10.0.0.3:1").start().await;
        let (net, floating) = (&sim.network().net, SocketAddr::from(([10, 0, 0, 9], 1)));
        net.float(floating, b.address());
        for node in [&b, &c] {
            node.spawn::<Notebook>("notebook", ()).await.unwrap();
        }
        let there = a.connect::<Word>(format!("notebook@{floating}")).await.unwrap();
        assert_eq!(there.address().node, b.address());
        net.float(floating, c.address());
        sim.network().break_between(&a, &b);
        there.send(Word::Note(1)).await.unwrap();
        assert_eq!(notes(&there).await, [1]);
        let here = b.connect::<Word>(at("notebook", &b)).await.unwrap();
        assert_eq!(notes(&here).await, [1], "it went to the node that was found first");
    });
    report.faults.expect_some();
}

#[test]
fn a_goodbye_in_the_name_of_another_node_leads_nobody_astray() {
    simulate(seeds(20), async |sim| {
        let (a, b) = (sim.node("10.0.0.1:1").start().await, sim.node("10.0.0.2:1").start().await);
        b.spawn::<Notebook>("notebook", ()).await.unwrap();
        let (liar, node) = (SocketAddr::from(([10, 0, 0, 9], 1)), b.address());
        let station = sim.network().net.station(liar, Role::Agent, sim.worker());
        Job::start(sim.worker(), async move {
            while let Some(link) = station.accept().await {
                let mut decoder = Decoder::default();
                let _ = read_control(&link, &mut decoder).await;
                let _ = write_control(&link, &Control::Goodbye { why: Goodbye::Renamed, node }).await;
                link.finish().await;
            }
        });
        assert_eq!(cause(a.connect::<Word>(format!("notebook@{liar}")).await), AskError::Refused);
        let there = a.connect::<Word>(at("notebook", &b)).await.unwrap();
        assert_eq!(notes(&there).await, [0; 0]);
    });
}

#[test]
fn ends_that_nobody_waits_for_are_not_kept_however_many_are_told() {
    simulate(seeds(1), async |sim| {
        let (a, b) = (sim.node("10.0.0.1:1").start().await, sim.node("10.0.0.2:1").start().await);
        let there = notebook(&b, &a).await;
        let transport = a.core.transport().unwrap();
        for key in 1_000_000..1_300_000 {
            transport.say(b.address(), Control::Exited { key, life: None, reason: Exit::Normal, after: u64::MAX });
        }
        sim.clock().advance(secs(5)).await;
        assert_eq!(notes(&there).await, [0; 0]);
        assert_eq!(metric(&b, "transport/peers_refused"), 0.0);
    });
}
