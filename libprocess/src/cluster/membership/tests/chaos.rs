//! Members, names and groups under partitions, crashes, lost, duplicated and delayed messages, and one-message mailboxes.
//! Also measures the cost of a change.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering},
    },
};

use super::*;
use crate::{
    cluster::membership::actor::planted,
    testing::{Verdict, found},
};

const NAMES: [&str; 3] = ["shop", "bank", "mill"];

/// The nodes of a cluster that crash and come back, and the actors that were started there.
struct Town {
    sim: Sim,
    nodes: Vec<Option<Node>>,
    former: Vec<Node>,
    actors: Vec<(usize, Pid<Say>)>,
    born: u32,
}

impl Town {
    async fn new(sim: &Sim, nodes: usize) -> Town {
        let capacity = sim.random().below(2).eq(&0).then_some(1);
        let mut town = Town { sim: sim.clone(), nodes: Vec::new(), former: Vec::new(), actors: Vec::new(), born: 0 };
        for n in 0..nodes {
            let spec = sim.node(&format!("10.0.0.{}:5050", n + 1));
            let node = if let Some(capacity) = capacity { spec.override_capacity(capacity) } else { spec }.start().await;
            town.former.push(node.clone());
            town.nodes.push(Some(node));
        }
        (0..nodes).for_each(|n| town.join(n));
        sim.clock().advance(secs(3)).await;
        town
    }

    /// Every node uses the first two as seeds.
    fn join(&self, n: usize) {
        let seeds = self.former.iter().take(2).map(Node::address);
        if let Some(node) = &self.nodes[n] {
            node.join(seeds).unwrap();
        }
    }

    fn living(&self) -> Vec<Node> {
        self.nodes.iter().flatten().cloned().collect()
    }

    fn drawn(&self) -> usize {
        self.sim.random().below(self.nodes.len() as u64) as usize
    }

    async fn come_back(&mut self, n: usize) {
        if self.nodes[n].is_none() {
            let node = self.sim.restart(&self.former[n]).await;
            self.nodes[n] = Some(node);
            self.join(n);
        }
    }

    /// Applies one random cluster event.
    async fn something(&mut self) {
        let n = self.drawn();
        match (self.sim.random().below(8), self.nodes[n].clone()) {
            (0, Some(node)) if self.living().len() > 2 && self.sim.should_inject("crashes") => {
                self.sim.crash(&node);
                self.nodes[n] = None;
                self.actors.retain(|(at, _)| *at != n);
            }
            (0 | 1, None) => self.come_back(n).await,
            (1, Some(_)) if self.sim.should_inject("cuts") => {
                let living = self.living();
                let half: Vec<&Node> = living.iter().filter(|_| self.sim.random().below(2) == 0).collect();
                self.sim.network().partition(&half);
            }
            (2, _) => self.sim.network().heal(),
            (3, Some(node)) if self.sim.should_inject("broken links") => drop(self.sim.network().break_links(&node)),
            (4 | 5, Some(node)) => self.settle(n, &node).await,
            (6, _) if !self.actors.is_empty() => {
                let at = self.sim.random().below(self.actors.len() as u64) as usize;
                let (n, actor) = self.actors.swap_remove(at);
                if let Some(node) = &self.nodes[n] {
                    node.kill(&actor);
                }
            }
            _ => {}
        }
    }

    /// Spawns an actor that tries to register a name.
    async fn settle(&mut self, n: usize, node: &Node) {
        self.born += 1;
        let actor = node.spawn::<Holder>(format!("holder-{}", self.born), None).await.unwrap();
        let name = NAMES[self.sim.random().below(3) as usize];
        let taken = take(&actor, name).await;
        assert!(matches!(taken, Ok(()) | Err(ClusterError::Held { .. })), "{taken:?}");
        actor.send(Say::Join("all".into())).await.unwrap();
        self.actors.push((n, actor));
    }

    /// Shifts a random node's wall clock by up to a day.
    fn set_some_date(&self) {
        if let Some(node) = &self.nodes[self.drawn()]
            && self.sim.should_inject("clocks set")
        {
            let date = node.clock().since_epoch() + self.sim.random().duration(hours(48));
            self.sim.set_date(node, date.saturating_sub(hours(24)));
        }
    }

    /// Pauses a random node, whose names may pass to others meanwhile.
    async fn pause_some_node(&mut self) {
        let n = self.drawn();
        if let Some(node) = self.nodes[n].clone()
            && self.sim.should_inject("stopped nodes")
        {
            self.sim.pause(&node);
            self.sim.clock().advance(self.sim.random().duration(secs(40))).await;
            let other = (n + 1) % self.nodes.len();
            if let Some(node) = self.nodes[other].clone() {
                self.settle(other, &node).await;
            }
            self.sim.clock().advance(self.sim.random().duration(secs(5))).await;
            self.sim.resume(&node);
        }
    }

    /// Asserts that all views agree, and that exactly the holder of each name believes it holds it.
    async fn expect_agreement(&self) {
        let living = self.living();
        expect_members(&living, living.len());
        let mut believed: BTreeMap<Name, Vec<Address>> = BTreeMap::new();
        let mut all = BTreeSet::new();
        for (_, actor) in &self.actors {
            all.insert(actor.pin().address());
            for name in actor.ask(Say::Holds, secs(5)).await.unwrap() {
                believed.entry(name).or_default().push(actor.pin().address());
            }
        }
        for name in NAMES {
            let of = believed.remove(name).unwrap_or_default();
            assert!(of.len() <= 1, "{of:?} all believe that they hold {name}");
            assert_eq!(holders(&living, name), [of.first().cloned()], "{name}");
        }
        for node in &living {
            let group: BTreeSet<Address> = node.group_pids("all").iter().map(Pid::address).collect();
            assert_eq!(group, all, "{node:?} sees another group");
        }
    }
}

/// Applies many random events, then lets the cluster converge.
async fn trouble(sim: Sim) {
    trouble_and(sim, async |_| {}).await;
}

/// Like `trouble`, and calls `more` after each event.
async fn trouble_and(sim: Sim, more: impl AsyncFn(&mut Town)) {
    let mut town = Town::new(&sim, 5).await;
    sim.network().lose(0.1);
    sim.network().duplicate(0.1);
    sim.network().reorder(0.1, millis(1)..=millis(500));
    for _ in 0..12 {
        town.something().await;
        more(&mut town).await;
        let wait = sim.random().duration(secs(8));
        sim.clock().advance(wait).await;
    }
    sim.network().no_filters();
    sim.network().heal();
    for n in 0..town.nodes.len() {
        town.come_back(n).await;
    }
    sim.clock().advance(HEALED).await;
    town.expect_agreement().await;
}

#[test]
fn after_all_faults_each_name_has_one_holder_at_most_and_all_views_are_the_same() {
    let report = simulate(seeds(100).quick(12), trouble);
    report.faults.expect_some();
    for kind in ["crashes", "messages lost", "messages doubled", "messages late"] {
        assert!(report.faults.of(kind) > 0, "there were no {kind}");
    }
}

#[test]
fn names_have_one_holder_and_views_are_the_same_though_dates_differ_by_hours_and_change() {
    let report = simulate(seeds(100).quick(12), async |sim| trouble_and(sim, async |town| town.set_some_date()).await);
    assert!(report.faults.of("clocks set") > 0, "{}", report.faults);
}

#[test]
fn names_have_one_holder_and_views_are_the_same_after_nodes_stood_still_and_went_on() {
    let report = simulate(seeds(100).quick(12), async |sim| {
        trouble_and(sim, async |town| {
            if town.sim.random().below(3) == 0 {
                town.pause_some_node().await;
            }
        })
        .await;
    });
    assert!(report.faults.of("stopped nodes") > 0, "{}", report.faults);
}

#[test]
fn a_name_that_nobody_yields_is_found() {
    assert!(found(&planted::KEEPS_NAMES, trouble).is_some());
}

#[test]
fn news_that_are_never_asked_for_again_are_found() {
    assert!(found(&planted::NEVER_COMPARES, trouble).is_some());
}

#[test]
fn a_node_that_lets_itself_be_called_down_is_found() {
    assert!(found(&planted::NEVER_REFUTES, trouble).is_some());
}

#[test]
fn news_arrive_within_thirty_seconds_though_one_message_in_five_is_lost() {
    simulate(seeds(30).quick(1), async |sim| {
        let nodes = cluster(&sim, 6).await;
        sim.network().lose(0.2);
        for round in 0..5 {
            let holder = nodes[round].spawn::<Holder>(format!("holder-{round}"), None).await.unwrap();
            take(&holder, "shop").await.unwrap();
            sim.clock().advance(secs(30)).await;
            assert_eq!(holders(&nodes, "shop"), [Some(holder.pin().address())]);
            expect_members_present(&nodes);
            nodes[round].kill(&holder);
            sim.clock().advance(secs(30)).await;
            assert_eq!(holders(&nodes, "shop"), [None]);
        }
        sim.faults().expect_some();
    });
}

/// Asserts that every node lists all members, possibly as suspects.
fn expect_members_present(nodes: &[Node]) {
    for node in nodes {
        assert_eq!(node.members().len(), nodes.len(), "{node:?} misses members");
    }
}

#[test]
fn a_change_costs_each_node_a_few_messages_and_nobody_speaks_with_all() {
    simulate(seeds(2).quick(1), async |sim| {
        const NODES: usize = 40;
        const EVENTS: u64 = 50;
        let nodes = cluster(&sim, NODES).await;
        let (messages, bytes) = (Arc::new(AtomicU64::new(0)), Arc::new(AtomicU64::new(0)));
        let counted = (messages.clone(), bytes.clone());
        sim.network().filter(move |passing| {
            counted.0.fetch_add(1, Ordering::Relaxed);
            counted.1.fetch_add(passing.bytes.len() as u64, Ordering::Relaxed);
            Verdict::Pass
        });
        let count = || (messages.load(Ordering::Relaxed), bytes.load(Ordering::Relaxed));
        sim.clock().advance(secs(10)).await;
        let idle = count();
        let holder = nodes[7].spawn::<Holder>("holder", None).await.unwrap();
        for n in 0..EVENTS {
            holder.send(Say::Join(format!("group-{n}").into())).await.unwrap();
            sim.clock().advance(secs(10) / EVENTS as u32).await;
        }
        let busy = count();
        let each = |now: u64, before: u64| (now - before).saturating_sub(before) as f64 / EVENTS as f64 / NODES as f64;
        let (messages, bytes) = (each(busy.0, idle.0), each(busy.1, idle.1));
        let idle = idle.0 as f64 / 10.0 / NODES as f64;
        println!(
            "idle: {idle:.1} messages per node and second; a change: {messages:.1} messages, {bytes:.0} bytes per node"
        );
        // log2 of 40 is 5.3: neighbours in both directions.
        assert!(messages <= 16.0, "a change costs each node {messages} messages");
        assert!(idle <= 20.0, "an idle node sends {idle} messages per second");
        let links: f64 = nodes.iter().map(|node| node.metrics().snapshot()["transport/links"]).sum();
        assert!(links / NODES as f64 <= 20.0, "{} links per node", links / NODES as f64);
        assert_eq!(nodes[30].group_pids("group-49").len(), 1);
    });
}

#[test]
fn a_node_with_mailboxes_of_one_message_takes_part() {
    simulate(seeds(20), async |sim| {
        let mut nodes = Vec::new();
        for n in 0..4 {
            let node = sim.node(&format!("10.0.0.{}:5050", n + 1)).override_capacity(1).start().await;
            node.join(nodes.first().map(Node::address)).unwrap();
            nodes.push(node);
        }
        sim.clock().advance(secs(3)).await;
        expect_members(&nodes, 4);
        let holder = nodes[3].spawn::<Holder>("holder", None).await.unwrap();
        take(&holder, "shop").await.unwrap();
        sim.clock().advance(secs(2)).await;
        assert_eq!(holders(&nodes, "shop"), [Some(holder.pin().address())]);
    });
}

#[test]
fn a_name_that_is_registered_twice_at_once_ends_with_one_holder() {
    simulate(seeds(60).quick(20), async |sim| {
        let nodes = cluster(&sim, 4).await;
        let mut actors = Vec::new();
        for (n, node) in nodes.iter().enumerate() {
            actors.push(node.spawn::<Holder>(format!("holder-{n}"), None).await.unwrap());
        }
        // No registration has reached the other nodes yet.
        let taken = futures_util::future::join_all(actors.iter().map(|actor| take(actor, "shop"))).await;
        assert!(taken.iter().filter(|taken| taken.is_ok()).count() > 1, "nobody met");
        sim.clock().advance(secs(2)).await;
        let mut holding = Vec::new();
        for actor in &actors {
            if !actor.ask(Say::Holds, secs(1)).await.unwrap().is_empty() {
                holding.push(Some(actor.pin().address()));
            }
        }
        assert_eq!(holding.len(), 1);
        assert_eq!(holders(&nodes, "shop"), holding);
    });
}
