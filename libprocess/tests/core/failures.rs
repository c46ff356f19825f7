//! What an exit records, and what survives a restart.

use libprocess::{
    ChildPolicy,
    prelude::*,
    testing::{seeds, simulate},
};

use crate::kit::{Do, Journal, NODE, Puppet, Script, get, puppet, view};

#[test]
fn exit_has_the_location_and_the_last_messages() {
    simulate(seeds(3), async |sim| {
        sim.expect_panics("planted");
        let (node, log) = (sim.node(NODE).start().await, Journal::default());
        let (sender, victim) = (puppet(&node, "sender", &log).await, puppet(&node, "victim", &log).await);
        sender.tell(Do::SendNotes(victim.clone(), 40)).unwrap();
        sim.settle().await;
        victim.tell(Do::Panic).unwrap();
        sim.settle().await;
        let exit = &view(&node, "/inspect/exits").await[0];
        assert!(exit["location"].as_str().unwrap().contains("core/kit.rs:"), "{exit}");
        let messages = exit["last_messages"].as_array().unwrap();
        assert_eq!((messages.len(), &messages[15]["kind"]), (16, &"Panic".into()));
        assert_eq!(messages[0], serde_json::json!({ "kind": "Note", "from": "sender" }));
    });
}

struct Bomb;

impl Actor for Bomb {
    type Args = bool;
    type Message = ();

    async fn start(starts: bool, _ctx: &mut Context<Self>) -> Result<Self, Exit> {
        assert!(starts, "bomb in start");
        Ok(Bomb)
    }

    async fn handle(&mut self, (): (), _ctx: &mut Context<Self>) -> Result<(), Exit> {
        panic!("bomb in handler")
    }
}

impl Drop for Bomb {
    fn drop(&mut self) {
        panic!("bomb in drop")
    }
}

#[test]
fn panics_in_start_and_drop_become_reasons() {
    simulate(seeds(3), async |sim| {
        sim.expect_panics("bomb");
        let node = sim.node(NODE).start().await;
        assert_eq!(node.spawn::<Bomb>("a", false).await, Err(SpawnError::Failed(Exit::Panic("bomb in start".into()))));
        let bomb = node.spawn::<Bomb>("a", true).await.unwrap();
        bomb.tell(()).unwrap();
        assert_eq!(node.wait_for_exit(&bomb).await, Exit::Panic("bomb in handler".into()));
    });
}

#[test]
fn kept_messages_survive_failed_starts_and_group_restarts() {
    simulate(seeds(10), async |sim| {
        let (node, log) = (sim.node(NODE).start().await, Journal::default());
        let script = Script::new(&log);
        let top = node.supervisor("top").strategy(Strategy::OneForAll).backoff(secs(2)..=secs(2));
        let top = top.with::<Puppet>("a", script.clone(), ChildPolicy::keep_mailbox);
        top.with::<Puppet>("b", Script::new(&log), ChildPolicy::keep_mailbox).start().await.unwrap();
        *script.failing_starts.lock().unwrap() = 1;
        // No PID keeps the mailboxes alive.
        let find = |name| node.find::<Do>(name).unwrap();
        node.suspend(&find("b"), true);
        find("b").tell(Do::Note(7)).unwrap();
        for message in [Do::Fail, Do::Note(1), Do::Note(2)] {
            find("a").tell(message).unwrap();
        }
        sim.settle().await;
        let listed = &view(&node, "/inspect/mailbox/a").await["actor"];
        assert!(listed["current"].as_str().unwrap().ends_with("after 1 failure)"), "{listed}");
        assert!(listed["queue"] == 2 && listed["parent"] == "top", "{listed}");
        assert!(get(&node, "/inspect/tree").await.contains("with a sibling"));
        assert!(get(&node, "/inspect/state/a").await.contains("a is not running (restarting in"));

        sim.clock().advance(secs(5)).await;
        assert_eq!(log.of("a")[2..], ["fails to start", "start", "1", "2"]);
        assert_eq!(log.of("b")[2..], ["start", "7"]);
        assert_eq!(node.dead_letters().total(), 0);
        assert!(!get(&node, "/inspect/tree").await.contains("restarting"));
    });
}

#[test]
fn kept_requests_fail_without_a_restart() {
    for (restart, intensity) in [(Restart::Temporary, 3), (Restart::Permanent, 0)] {
        simulate(seeds(5), async |sim| {
            let node = sim.node(NODE).start().await;
            let top = node.supervisor("top").intensity(intensity, mins(1)).start().await.unwrap();
            let child = top.child::<Puppet>("a", Script::default()).restart(restart).keep_mailbox().start().await.unwrap();
            child.tell(Do::Fail).unwrap();
            assert_eq!(child.ask(Do::Answer, mins(1)).await, Err(AskError::NoSuchActor));
            assert_eq!(node.dead_letters().total(), 1);
        });
    }
}

#[test]
fn slow_start_is_killed() {
    simulate(seeds(3), async |sim| {
        let node = sim.node(NODE).start().await;
        let top = node.supervisor("top").start().await.unwrap();
        let script = Script { slow_failure: mins(10), ..Script::default() };
        *script.failing_starts.lock().unwrap() = 1;
        let start = || top.child::<Puppet>("a", script.clone()).start_timeout(secs(3)).start();
        assert!(start().await.unwrap_err().to_string().contains("start_timeout of 3s"));
        let second = start().await.unwrap().pin();
        second.ask(|reply| Do::Hold(secs(10), reply), mins(1)).await.unwrap();
    });
}

struct Witness(Journal);

impl Actor for Witness {
    type Args = Journal;
    type Message = ();

    async fn start(log: Journal, _ctx: &mut Context<Self>) -> Result<Self, Exit> {
        Ok(Witness(log))
    }

    async fn handle(&mut self, (): (), _ctx: &mut Context<Self>) -> Result<(), Exit> {
        Ok(())
    }

    async fn stop(&mut self, _why: &Exit, ctx: &mut Context<Self>) {
        self.0.note(format!("{:?}", ctx.stop_cause().unwrap()));
    }
}

#[test]
fn child_learns_why_it_stops() {
    simulate(seeds(5), async |sim| {
        let (node, log) = (sim.node(NODE).start().await, Journal::default());
        let top = node.supervisor("top").strategy(Strategy::OneForAll);
        let top =
            top.group("inner", |inner| inner.with::<Witness>("nested", log.clone(), |child| child)).start().await.unwrap();
        top.child::<Puppet>("a", Script::default()).start().await.unwrap().tell(Do::End).unwrap();
        sim.clock().advance(secs(1)).await;
        top.stop_child("inner").await.unwrap();
        top.child::<Witness>("direct", log.clone()).start().await.unwrap();
        node.kill(&top.pid());
        sim.settle().await;
        node.spawn::<Witness>("alone", log.clone()).await.unwrap();
        node.shut_down(secs(1)).await;
        assert_eq!(log.lines(), ["SiblingExited(\"a\", Normal)", "Requested", "ParentExited(Killed)", "NodeShutdown"]);
    });
}

struct Idler;

impl Actor for Idler {
    type Args = ();
    type Message = Result<(), Exit>;

    async fn start((): (), _ctx: &mut Context<Self>) -> Result<Self, Exit> {
        Ok(Idler)
    }

    async fn handle(&mut self, outcome: Self::Message, _ctx: &mut Context<Self>) -> Result<(), Exit> {
        outcome
    }
}

#[test]
fn metrics_sum_by_type() {
    simulate(seeds(1), async |sim| {
        let node = sim.node(NODE).start().await;
        let top = node.supervisor("top").start().await.unwrap();
        let add = |numbers: std::ops::Range<u32>| top.children::<Idler>(numbers.map(|n| (n.to_string().into(), ())));
        add(0..10).await.unwrap();
        let series = get(&node, "/metrics").await.lines().count();
        add(10..100_000).await.unwrap();

        let find = |name| node.find::<Result<(), Exit>>(name).unwrap();
        node.suspend(&find("0"), true);
        for (name, outcome) in [("0", Ok(())), ("1", Ok(())), ("2", Err(Exit::failed("once")))] {
            find(name).tell(outcome).unwrap();
        }
        sim.clock().advance(secs(7)).await;
        top.stop_child("1").await.unwrap();
        let metrics = get(&node, "/metrics").await;
        assert_eq!(metrics.lines().count(), series);
        let expected = [
            ("count", 99_999),
            ("mailbox_length", 1),
            ("oldest_message_age_seconds", 7),
            ("messages_total", 2),
            ("restarts_total", 1),
        ];
        for (name, value) in expected {
            let prefix = format!("libprocess_actor_{name}{{type=\"core::failures::Idler\"}} ");
            let found: f64 = metrics.lines().find_map(|line| line.strip_prefix(&prefix)).unwrap().parse().unwrap();
            assert_eq!(found.round(), f64::from(value), "{name}");
        }
    });
}
