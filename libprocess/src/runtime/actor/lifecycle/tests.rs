use libprocess_wire::Incarnation;

use super::*;
use crate::{
    prelude::*,
    runtime::mailbox::Slot,
    testing::{Probe, Sim, seeds, simulate},
};

/// Sends an acknowledgement once the handler that dropped it has succeeded.
struct Receipt {
    number: u32,
    holder: Incarnation,
    to: Pid<u32>,
}

impl Drop for Receipt {
    fn drop(&mut self) {
        let (number, to) = (self.number, self.to.clone());
        after_success(self.holder, move || drop(to.tell(number)));
    }
}

impl std::fmt::Debug for Receipt {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "Receipt({})", self.number)
    }
}

#[derive(Debug)]
enum Message {
    Take(Receipt),
    Keep(Receipt),
    Fail(Receipt),
    Panic(Receipt),
    Incarnation { reply: Reply<Incarnation> },
}

#[derive(Default)]
struct Holder {
    kept: Option<Receipt>,
}

impl Actor for Holder {
    type Args = ();
    type Message = Message;

    async fn start((): (), _ctx: &mut Context<Self>) -> Result<Self, Exit> {
        Ok(Holder::default())
    }

    async fn handle(&mut self, message: Message, ctx: &mut Context<Self>) -> Result<(), Exit> {
        match message {
            Message::Take(receipt) => {
                drop(receipt);
                ctx.node().sleep(secs(1)).await;
            }
            Message::Keep(receipt) => self.kept = Some(receipt),
            Message::Fail(receipt) => {
                drop(receipt);
                return Err(Exit::failed("planted"));
            }
            Message::Panic(receipt) => {
                drop(receipt);
                panic!("planted");
            }
            Message::Incarnation { reply } => reply.send(ctx.incarnation()),
        }
        Ok(())
    }
}

async fn holder(sim: &Sim) -> (Pid<Message>, Probe<u32>, impl Fn(u32) -> Receipt) {
    let node = sim.node("10.0.0.1:1").start().await;
    let probe = Probe::<u32>::new(&node, "probe").await;
    let holder = node.spawn::<Holder>("holder", ()).await.unwrap();
    let incarnation = holder.ask(|reply| Message::Incarnation { reply }, secs(1)).await.unwrap();
    let to = probe.pid();
    (holder, probe, move |number| Receipt { number, holder: incarnation, to: to.clone() })
}

#[test]
fn what_waits_for_success_happens_when_the_handler_has_returned_ok() {
    simulate(seeds(10), async |sim| {
        let (holder, mut probe, receipt) = holder(&sim).await;
        holder.tell(Message::Take(receipt(1))).unwrap();
        probe.expect_silence(millis(900)).await;
        assert_eq!(probe.next(millis(200)).await, 1);
        holder.tell(Message::Keep(receipt(2))).unwrap();
        probe.expect_silence(secs(5)).await;
        holder.tell(Message::Keep(receipt(3))).unwrap();
        assert_eq!(probe.next(secs(1)).await, 2);
    });
}

#[test]
fn what_waits_for_success_never_happens_when_the_handler_fails_or_never_ran() {
    for planted in [Message::Fail, Message::Panic] {
        simulate(seeds(10), async |sim| {
            sim.expect_panics("planted");
            let (holder, mut probe, receipt) = holder(&sim).await;
            holder.tell(planted(receipt(1))).unwrap();
            holder.tell(Message::Take(receipt(2))).unwrap();
            drop(receipt(3));
            probe.expect_silence(secs(5)).await;
            assert!(holder.tell(Message::Take(receipt(4))).is_err());
            probe.expect_silence(secs(5)).await;
        });
    }
}

/// The 32-byte message that the benchmarks use.
#[derive(Debug)]
#[allow(dead_code)] // only its size counts
enum Payload {
    Add { n: u64, more: [u64; 2] },
    Total(Reply<u64>),
}

struct Sum(u64);

impl Actor for Sum {
    type Args = ();
    type Message = Payload;

    async fn start((): (), _ctx: &mut Context<Self>) -> Result<Self, Exit> {
        Ok(Sum(0))
    }

    async fn handle(&mut self, message: Payload, _ctx: &mut Context<Self>) -> Result<(), Exit> {
        match message {
            Payload::Add { n, .. } => self.0 += n,
            Payload::Total(reply) => reply.send(self.0),
        }
        Ok(())
    }
}

fn size_of_incarnation<A: Actor, F>(_incarnation: impl FnOnce(Context<A>, A::Args, Reply<Result<(), Exit>>) -> F) -> usize {
    size_of::<F>()
}

#[test]
fn an_idle_actor_takes_few_bytes() {
    assert_eq!(size_of::<Payload>(), 32);
    // Includes the `Arc`'s two counts. 256 bytes is an allocator size class.
    let slot = size_of::<Slot<Payload>>() + 2 * size_of::<usize>();
    let incarnation = size_of_incarnation::<Sum, _>(incarnation::<Sum>);
    assert!(slot <= 256, "the slot takes {slot} bytes");
    assert!(incarnation <= 192, "the life takes {incarnation} bytes");
}

#[test]
fn mailboxes_of_children_that_their_supervisor_ended_are_kept_only_for_those_who_know_them() {
    simulate(seeds(5), async |sim| {
        let node = sim.node("10.0.0.1:5050").start().await;
        let team = node.supervisor("team").start().await.unwrap();
        for name in ["anna", "bert", "carl"] {
            team.child::<Holder>(name, ()).start().await.unwrap();
        }
        let known = team.child::<Holder>("dora", ()).start().await.unwrap();
        node.stop(&team.pid(), secs(5)).await;
        assert_eq!(node.core.registry.kept(), 2, "that of dora, and the one of the supervisor");
        drop(known);
    });
}

/// Monitors or links to another actor, then exits.
struct Brief;

impl Actor for Brief {
    type Args = (Pid, bool);
    type Message = ();

    async fn start((whom, links): (Pid, bool), ctx: &mut Context<Self>) -> Result<Self, Exit> {
        if links {
            ctx.link(&whom);
        } else {
            ctx.monitor(&whom);
        }
        ctx.exit(Exit::Normal);
        Ok(Brief)
    }

    async fn handle(&mut self, (): (), _ctx: &mut Context<Self>) -> Result<(), Exit> {
        Ok(())
    }
}

/// The number of an actor's watchers and links.
fn family<M: 'static>(pid: &Pid<M>) -> usize {
    let (slot, _) = crate::runtime::actor::context::local(&pid.erase()).unwrap();
    let held = slot.head().family.lock();
    held.relations.as_ref().map_or(0, |relations| relations.watchers.len() + relations.links.len())
}

#[test]
fn an_actor_keeps_none_of_the_many_that_watched_it_and_ended() {
    simulate(seeds(3), async |sim| {
        let (holder, probe, _) = holder(&sim).await;
        let node = probe.node();
        for n in 0..1000 {
            node.spawn::<Brief>(format!("brief-{n}"), (holder.erase(), n % 2 == 0)).await.unwrap();
            let gave_up = futures_util::FutureExt::now_or_never(node.wait_for_exit(&holder));
            assert_eq!(gave_up, None);
            sim.settle().await;
        }
        let kept = family(&holder);
        assert!(kept <= 8, "{kept} are kept");
    });
}

/// Watches another actor while it handles a message.
struct Careful(Pid);

impl Actor for Careful {
    type Args = Pid;
    type Message = ();

    async fn start(other: Pid, _ctx: &mut Context<Self>) -> Result<Self, Exit> {
        Ok(Careful(other))
    }

    async fn handle(&mut self, (): (), ctx: &mut Context<Self>) -> Result<(), Exit> {
        let monitor = ctx.monitor(&self.0);
        ctx.demonitor(&self.0, monitor);
        Ok(())
    }
}

#[test]
fn an_actor_keeps_none_of_the_monitors_that_were_taken_back_by_a_pid_which_is_older_than_it() {
    simulate(seeds(3), async |sim| {
        let node = sim.node("10.0.0.1:1").start().await;
        let early = node.untyped(&Address::new("holder", node.address()));
        let holder = node.spawn::<Holder>("holder", ()).await.unwrap();
        let careful = node.spawn::<Careful>("careful", early).await.unwrap();
        (0..100).for_each(|_| careful.tell(()).unwrap());
        sim.settle().await;
        assert_eq!(family(&holder), 0);
    });
}

#[derive(Debug, serde::Serialize, serde::Deserialize, Wire)]
#[wire(name = "test.life", version = 1)]
struct Word;

#[test]
fn an_actor_of_another_node_keeps_few_of_the_many_that_watched_it_and_ended() {
    simulate(seeds(2), async |sim| {
        let (here, there) = (sim.node("10.0.0.1:1").start().await, sim.node("10.0.0.2:1").start().await);
        let probe = Probe::<Word>::with_port(&there, "far").await;
        let far = here.connect::<Word>("far@10.0.0.2:1").await.unwrap();
        for n in 0..3000 {
            here.spawn::<Brief>(format!("brief-{n}"), (far.erase(), n % 2 == 0)).await.unwrap();
            let gave_up = futures_util::FutureExt::now_or_never(here.wait_for_exit(&far));
            assert_eq!(gave_up, None);
            if n % 100 == 0 {
                sim.clock().advance(millis(100)).await;
            }
        }
        sim.clock().advance(secs(1)).await;
        let kept = family(&probe.pid());
        assert!(kept <= 1500, "{kept} of 6000 are kept");
        // A new watcher gets only this actor's own exit.
        let (ended, ()) = tokio::join!(here.wait_for_exit(&far), async {
            sim.clock().advance(secs(1)).await;
            there.kill(&probe.pid());
        });
        assert_eq!(ended, Exit::Killed);
    });
}
