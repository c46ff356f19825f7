//! Remote monitors and links, which behave like the local ones in `relations`.

use libprocess::{
    prelude::*,
    testing::{Sim, seeds, simulate},
};

use crate::kit::*;

/// Two actors, each on a node of its own.
struct Pair {
    here: Node,
    there: Node,
    journal: Journal,
    a: Pid<Do>,
    b: Pid<Do>,
    /// `a`, as the node of `b` knows it.
    far_a: Pid,
    /// `b`, as the node of `a` knows it.
    far_b: Pid,
}

async fn pair(sim: &Sim) -> Pair {
    let journal = Journal::default();
    let (here, there) = (sim.node(NODE).start().await, sim.node("10.0.0.2:5050").start().await);
    let (a, b) = (puppet(&here, "a", &journal).await, puppet(&there, "b", &journal).await);
    let (far_a, far_b) = (there.untyped(&a.address()), here.untyped(&b.address()));
    Pair { here, there, journal, a, b, far_a, far_b }
}

#[test]
fn monitors_of_an_actor_elsewhere_are_stacked_and_undone_one_by_one_or_come_too_late() {
    simulate(seeds(30), async |sim| {
        let Pair { there, journal, a, b, far_b, .. } = pair(&sim).await;
        for _ in 0..3 {
            a.tell(Do::Monitor(far_b.clone())).unwrap();
        }
        a.tell(Do::Demonitor(far_b.clone())).unwrap();
        sim.clock().advance(secs(1)).await;
        there.kill(&b);
        sim.clock().advance(secs(1)).await;
        let killed = "learns that monitor b ended: killed";
        assert_eq!(journal.of("a"), ["start", killed, killed]);
        a.tell(Do::Monitor(far_b)).unwrap();
        sim.clock().advance(secs(1)).await;
        assert_eq!(journal.of("a")[3..], ["learns that monitor b ended: no such actor"]);
    });
}

#[test]
fn a_notice_from_elsewhere_that_waits_still_comes_after_a_demonitor_unless_it_is_flushed() {
    for flush in [false, true] {
        simulate(seeds(30), async |sim| {
            let Pair { there, journal, a, b, far_b, .. } = pair(&sim).await;
            a.tell(Do::Monitor(far_b.clone())).unwrap();
            a.tell(Do::Monitor(far_b.clone())).unwrap();
            sim.clock().advance(secs(1)).await;
            let busy = a.ask(|reply| Do::Hold(secs(1), reply), mins(1));
            sim.settle().await;
            a.tell(if flush { Do::Flush(far_b) } else { Do::Demonitor(far_b) }).unwrap();
            // Both notices are queued when the handler returns.
            there.kill(&b);
            busy.await.unwrap();
            sim.settle().await;
            let notices = journal.of("a").len() - 1;
            assert_eq!(notices, if flush { 1 } else { 2 }, "the other monitor is another one");
        });
    }
}

#[test]
fn actors_of_two_nodes_that_either_of_them_unlinked_end_alone() {
    for (a_unlinks, a_ends) in [(true, true), (true, false), (false, true), (false, false)] {
        simulate(seeds(20), async |sim| {
            let Pair { here, there, journal, a, b, far_a, far_b } = pair(&sim).await;
            a.tell(Do::Link(far_b.clone())).unwrap();
            sim.clock().advance(secs(1)).await;
            let (unlinks, other) = if a_unlinks { (&a, far_b) } else { (&b, far_a) };
            unlinks.tell(Do::Unlink(other)).unwrap();
            sim.clock().advance(secs(1)).await;
            let (node, ends, left) = if a_ends { (&here, &a, &b) } else { (&there, &b, &a) };
            node.kill(ends);
            sim.clock().advance(secs(1)).await;
            assert!(left.ask(Do::Answer, secs(1)).await.is_ok());
            assert_eq!(journal.lines(), ["a start", "b start"]);
        });
    }
}

#[test]
fn an_actor_that_is_linked_more_than_once_with_one_elsewhere_learns_of_one_end() {
    for a_ends in [true, false] {
        simulate(seeds(30), async |sim| {
            let Pair { here, there, journal, a, b, far_a, far_b } = pair(&sim).await;
            for (one, other) in [(&a, &far_b), (&b, &far_a), (&a, &far_b)] {
                one.tell(Do::TrapExits).unwrap();
                one.tell(Do::Link(other.clone())).unwrap();
            }
            sim.clock().advance(secs(1)).await;
            a.tell(Do::Link(far_b)).unwrap();
            sim.clock().advance(secs(1)).await;
            let (node, ends) = if a_ends { (&here, &a) } else { (&there, &b) };
            node.kill(ends);
            sim.clock().advance(secs(1)).await;
            let (left, ended) = if a_ends { ("b", "a") } else { ("a", "b") };
            assert_eq!(journal.of(left), ["start", &format!("learns that link {ended} ended: killed")]);
        });
    }
}

/// Expects that `a` was already notified that the first incarnation of `b` was killed.
async fn is_linked_with_the_second_incarnation(
    (here, a): (&Node, &Pid<Do>),
    (there, b): (&Node, &Pid<Do>),
    a_ends: bool,
    sim: &Sim,
    journal: &Journal,
) {
    if a_ends {
        here.kill(a);
        assert_eq!(there.wait_for_exit(b).await, Exit::Killed);
    } else {
        there.kill(b);
        sim.clock().advance(secs(1)).await;
        let ended = "learns that link b ended: killed";
        assert_eq!(journal.of("a"), ["start", ended, ended]);
    }
}

#[test]
fn an_actor_elsewhere_that_was_started_again_is_linked_again_both_ways() {
    for a_ends in [true, false] {
        simulate(seeds(30), async |sim| {
            let Pair { here, there, journal, a, b, far_b, .. } = pair(&sim).await;
            a.tell(Do::TrapExits).unwrap();
            a.tell(Do::Link(far_b.clone())).unwrap();
            sim.clock().advance(secs(1)).await;
            there.kill(&b);
            sim.clock().advance(secs(1)).await;
            let b = puppet(&there, "b", &journal).await;
            a.tell(Do::Link(far_b)).unwrap();
            sim.clock().advance(secs(1)).await;
            is_linked_with_the_second_incarnation((&here, &a), (&there, &b), a_ends, &sim, &journal).await;
        });
    }
}

#[test]
fn whoever_unlinks_a_former_incarnation_of_an_actor_elsewhere_stays_linked_with_its_successor() {
    for (a_ends, at_once) in [(true, true), (true, false), (false, true), (false, false)] {
        simulate(seeds(20), async |sim| {
            let Pair { here, there, journal, a, b, far_b, .. } = pair(&sim).await;
            a.tell(Do::TrapExits).unwrap();
            a.tell(Do::Link(far_b.clone())).unwrap();
            sim.clock().advance(secs(1)).await;
            let former = here.untyped(&b.pin().address());
            there.kill(&b);
            sim.clock().advance(secs(1)).await;
            let b = puppet(&there, "b", &journal).await;
            a.tell(Do::Link(far_b)).unwrap();
            if !at_once {
                sim.clock().advance(secs(1)).await;
            }
            a.tell(Do::Unlink(former)).unwrap();
            sim.clock().advance(secs(1)).await;
            is_linked_with_the_second_incarnation((&here, &a), (&there, &b), a_ends, &sim, &journal).await;
        });
    }
}

#[test]
fn an_actor_elsewhere_that_was_linked_by_its_name_is_unlinked_by_its_incarnation_before_its_node_has_answered() {
    for a_ends in [true, false] {
        simulate(seeds(20), async |sim| {
            let Pair { here, there, journal, a, b, far_b, .. } = pair(&sim).await;
            a.tell(Do::Link(far_b)).unwrap();
            a.tell(Do::Unlink(here.untyped(&b.pin().address()))).unwrap();
            sim.clock().advance(secs(1)).await;
            let (node, ends, left) = if a_ends { (&here, &a, &b) } else { (&there, &b, &a) };
            node.kill(ends);
            sim.clock().advance(secs(1)).await;
            assert!(left.ask(Do::Answer, secs(1)).await.is_ok());
            assert_eq!(journal.lines(), ["a start", "b start"]);
        });
    }
}

#[test]
fn an_actor_elsewhere_that_is_linked_again_before_its_former_end_is_told_is_linked_for_good() {
    simulate(seeds(30), async |sim| {
        let Pair { here, there, journal, a, b, far_b, .. } = pair(&sim).await;
        a.tell(Do::TrapExits).unwrap();
        a.tell(Do::Link(far_b.clone())).unwrap();
        sim.clock().advance(secs(1)).await;
        sim.network().cut_between(&here, &there);
        there.kill(&b);
        sim.settle().await;
        let b = puppet(&there, "b", &journal).await;
        a.tell(Do::Link(far_b)).unwrap();
        sim.clock().advance(secs(1)).await;
        sim.network().heal();
        sim.clock().advance(secs(3)).await;
        let ended = "learns that link b ended: killed";
        assert_eq!(journal.of("a"), ["start", ended]);
        there.kill(&b);
        sim.clock().advance(secs(1)).await;
        assert_eq!(journal.of("a"), ["start", ended, ended]);
    });
}

/// Opens its port some time into `start`.
struct Late;

impl Actor for Late {
    type Args = ();
    type Message = ();

    async fn start((): (), ctx: &mut Context<Self>) -> Result<Self, Exit> {
        ctx.node().sleep(secs(3)).await;
        ctx.port(|_, _: Knock| {});
        Ok(Late)
    }

    async fn handle(&mut self, (): (), _ctx: &mut Context<Self>) -> Result<(), Exit> {
        Ok(())
    }
}

#[test]
fn whoever_links_itself_to_an_actor_elsewhere_that_still_starts_takes_it_along() {
    for a_ends_first in [true, false] {
        simulate(seeds(20), async |sim| {
            let Pair { here, there, a, .. } = pair(&sim).await;
            let starting = there.spawn::<Late>("late", ()).into_future();
            let late = there.untyped(&Address::new("late", there.address()));
            a.tell(Do::Link(here.untyped(&late.address()))).unwrap();
            sim.clock().advance(secs(1)).await;
            if a_ends_first {
                here.kill(&a);
            } else {
                starting.await.unwrap();
                here.kill(&a);
            }
            assert_eq!(there.wait_for_exit(&late).await, Exit::Killed);
        });
    }
}

#[test]
fn no_notice_of_a_link_with_one_elsewhere_comes_after_an_unlink_though_it_waits_already() {
    simulate(seeds(30), async |sim| {
        let Pair { here, there, journal, a, b, far_b, .. } = pair(&sim).await;
        a.tell(Do::Link(far_b.clone())).unwrap();
        sim.clock().advance(secs(1)).await;
        let busy = a.ask(|reply| Do::Hold(secs(1), reply), mins(1));
        sim.settle().await;
        a.tell(Do::Unlink(far_b.clone())).unwrap();
        there.kill(&b);
        busy.await.unwrap();
        sim.settle().await;
        assert_eq!(journal.of("a"), ["start"]);
        // A later link is independent.
        let b = puppet(&there, "b", &journal).await;
        a.tell(Do::Link(far_b)).unwrap();
        sim.clock().advance(secs(1)).await;
        there.kill(&b);
        assert_eq!(here.wait_for_exit(&a).await, Exit::Killed);
    });
}

#[test]
fn a_monitor_of_an_actor_that_waits_for_its_children_learns_why_it_ended_here_and_elsewhere() {
    simulate(seeds(30), async |sim| {
        let Pair { here, there, journal, a, b, .. } = pair(&sim).await;
        let parent = there.spawn::<Puppet>("parent", Script { slow_stop: secs(2), ..Script::new(&journal) }).await.unwrap();
        parent.tell(Do::Spawn("child")).unwrap();
        sim.settle().await;
        there.kill(&parent);
        sim.clock().advance(secs(1)).await;
        a.tell(Do::Monitor(here.untyped(&parent.address()))).unwrap();
        b.tell(Do::Monitor(parent.erase())).unwrap();
        sim.clock().advance(secs(2)).await;
        for name in ["a", "b"] {
            assert_eq!(journal.of(name), ["start", "learns that monitor parent ended: killed"]);
        }
    });
}

#[test]
fn an_actor_that_traps_exits_learns_of_them_from_elsewhere_instead() {
    simulate(seeds(30), async |sim| {
        sim.expect_panics("planted");
        let Pair { journal, a, b, far_b, .. } = pair(&sim).await;
        a.tell(Do::TrapExits).unwrap();
        a.tell(Do::Link(far_b)).unwrap();
        sim.clock().advance(secs(1)).await;
        b.tell(Do::Panic).unwrap();
        sim.clock().advance(secs(1)).await;
        assert!(a.ask(Do::Answer, secs(1)).await.is_ok());
        assert_eq!(journal.of("a"), ["start", "learns that link b ended: panic: planted"]);
    });
}

#[test]
fn a_normal_end_of_a_linked_actor_elsewhere_harms_nobody() {
    for a_ends in [true, false] {
        simulate(seeds(20), async |sim| {
            let Pair { journal, a, b, far_b, .. } = pair(&sim).await;
            a.tell(Do::Link(far_b)).unwrap();
            sim.clock().advance(secs(1)).await;
            let (ends, left) = if a_ends { (&a, &b) } else { (&b, &a) };
            ends.tell(Do::End).unwrap();
            sim.clock().advance(secs(1)).await;
            assert!(left.ask(Do::Answer, secs(1)).await.is_ok());
            let (name, learns) = match a_ends {
                true => ("b", "learns that link a ended: normal"),
                false => ("a", "learns that link b ended: normal"),
            };
            assert_eq!(journal.of(name), ["start", learns]);
        });
    }
}

#[test]
fn linking_somebody_elsewhere_who_is_gone_ends_the_linker() {
    simulate(seeds(20), async |sim| {
        let Pair { here, there, a, b, far_b, .. } = pair(&sim).await;
        there.kill(&b);
        sim.settle().await;
        a.tell(Do::Link(far_b)).unwrap();
        assert_eq!(here.wait_for_exit(&a).await, Exit::NoSuchActor);
    });
}

#[test]
fn actors_that_are_linked_again_after_the_loss_of_a_node_stay_linked_though_one_reads_of_the_loss_later() {
    simulate(seeds(20), async |sim| {
        let Pair { here, there, journal, a, b, far_b, .. } = pair(&sim).await;
        a.tell(Do::TrapExits).unwrap();
        b.tell(Do::TrapExits).unwrap();
        a.tell(Do::Link(far_b.clone())).unwrap();
        sim.clock().advance(secs(1)).await;
        let busy = b.ask(|reply| Do::Hold(secs(30), reply), mins(1));
        sim.network().cut_between(&here, &there);
        sim.clock().advance(secs(15)).await;
        sim.network().heal();
        a.tell(Do::Link(far_b)).unwrap();
        busy.await.unwrap();
        sim.settle().await;
        here.kill(&a);
        sim.clock().advance(secs(1)).await;
        let expected = ["start", "learns that link a ended: node lost", "learns that link a ended: killed"];
        assert_eq!(journal.of("b"), expected);
    });
}

#[test]
fn whoever_links_itself_again_to_an_actor_out_of_reach_learns_once_that_its_node_is_lost() {
    simulate(seeds(20), async |sim| {
        let Pair { here, there, journal, a, far_b, .. } = pair(&sim).await;
        a.tell(Do::TrapExits).unwrap();
        a.tell(Do::Link(far_b.clone())).unwrap();
        sim.clock().advance(secs(1)).await;
        sim.network().cut_between(&here, &there);
        a.tell(Do::Link(far_b)).unwrap();
        sim.clock().advance(secs(15)).await;
        assert_eq!(journal.of("a"), ["start", "learns that link b ended: node lost"]);
    });
}

#[test]
fn a_link_with_nobody_elsewhere_is_taken_back_while_its_notice_waits_behind_messages() {
    simulate(seeds(20), async |sim| {
        let (here, there) = (sim.node(NODE).start().await, sim.node("10.0.0.2:5050").start().await);
        let journal = Journal::default();
        let a = here.spawn::<Puppet>("a", Script::new(&journal)).capacity(3).await.unwrap();
        let port = there.connect::<Knock>(format!("a@{}", here.address())).await.unwrap();
        let nobody = here.untyped(&Address::new("nobody", there.address()));
        let busy = a.ask(|reply| Do::Hold(secs(1), reply), mins(1));
        sim.settle().await;
        // These messages fill the mailbox.
        a.tell(Do::Link(nobody.clone())).unwrap();
        let still_busy = a.ask(|reply| Do::Hold(secs(1), reply), mins(1));
        a.tell(Do::Unlink(nobody)).unwrap();
        (0..10).for_each(|_| port.tell(Knock).unwrap());
        busy.await.unwrap();
        still_busy.await.unwrap();
        sim.clock().advance(secs(1)).await;
        assert!(a.ask(Do::Answer, secs(1)).await.is_ok());
        assert_eq!(journal.of("a")[1..], ["0"; 10]);
    });
}
