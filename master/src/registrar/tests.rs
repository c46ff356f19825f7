use std::sync::Arc;

use libprocess::testing::{Sim, seeds, simulate};
use mesos_protocol::agent::AgentInfo;
use mesos_protocol::ids::{AgentId, Term};

use super::*;
use crate::replicated::Replica;
use crate::{Flags, RegistryKind};

const TIMEOUT: Duration = mins(10);

fn id(text: &str) -> AgentId {
    AgentId::new(text).unwrap()
}

fn admit(text: &str) -> Change {
    admit_sized(text, 1)
}

fn admit_sized(text: &str, bytes: usize) -> Change {
    Change::Admit { id: id(text), info: Arc::new(AgentInfo::named("h".repeat(bytes)).cpus(1).id(id(text)).build()) }
}

/// A registrar that has started a term, and the registry that it recovered.
async fn lead(node: &Node, registry: RegistryKind) -> (Pid<Message>, Registry) {
    let supervisor = node.supervisor("control").start().await.unwrap();
    let config = libprocess_raft::Config::new().directory(std::path::PathBuf::from("/m/raft"));
    let replica = Replica::start(node, &supervisor, "raft", config).await.unwrap();
    let writer = Writer::new(node, replica, &Flags { work_dir: Some("/m".into()), registry, ..Flags::default() });
    let args = Args { writer, store_timeout: secs(5), answers_before_written: false };
    let registrar = node.spawn::<Registrar>("registrar", args).await.unwrap();
    let registry = registrar.ask(|reply| Message::Lead { reply }, TIMEOUT).await.unwrap();
    (registrar, registry)
}

async fn start(sim: &Sim) -> (Node, Pid<Message>, Registry) {
    let node = sim.node("10.0.0.1:5050").start().await;
    let (registrar, registry) = lead(&node, RegistryKind::ReplicatedLog).await;
    (node, registrar, registry)
}

async fn after_crash(sim: &Sim, node: &Node) -> Registry {
    sim.crash(node);
    lead(&sim.restart(node).await, RegistryKind::ReplicatedLog).await.1
}

async fn apply(registrar: &Pid<Message>, changes: Vec<Change>) -> Result<Vec<Result<(), Refused>>, AskError> {
    registrar.ask(|reply| Message::Apply { changes, reply }, TIMEOUT).await
}

fn agents(registry: &Registry) -> Vec<&str> {
    registry.agents.keys().map(AgentId::as_str).collect()
}

#[test]
fn next_leader_recovers_agents_in_a_higher_term() {
    simulate(seeds(5), async |sim| {
        let (node, registrar, before) = start(&sim).await;
        assert_eq!(before.term, Term(1));
        let outcomes = apply(&registrar, vec![admit("a"), admit("a")]).await.unwrap();
        assert_eq!(outcomes, [Ok(()), Err(Refused::AlreadyAdmitted(id("a")))]);
        let after = after_crash(&sim, &node).await;
        assert_eq!((after.term, &after.cluster_id, agents(&after)), (Term(2), &before.cluster_id, vec!["a"]));
    });
}

#[test]
fn in_memory_registry_leaves_stored_agents_alone() {
    simulate(seeds(1), async |sim| {
        let (node, registrar, _) = start(&sim).await;
        apply(&registrar, vec![admit("stored")]).await.unwrap();
        sim.crash(&node);
        let node = sim.restart(&node).await;
        let (registrar, registry) = lead(&node, RegistryKind::InMemory).await;
        assert_eq!((registry.term, registry.agents.len()), (Term(2), 0));
        apply(&registrar, vec![admit("volatile"), Change::Outdo { term: Term(8) }]).await.unwrap();
        let after = after_crash(&sim, &node).await;
        assert_eq!((after.term, agents(&after)), (Term(10), vec!["stored"]));
    });
}

#[test]
fn changes_share_entries_up_to_the_size_limit() {
    simulate(seeds(1), async |sim| {
        let (node, registrar, _) = start(&sim).await;
        let changes = vec![admit("a"), admit_sized("b", 600_000), admit_sized("c", 600_000), admit_sized("d", 1 << 20)];
        assert_eq!(apply(&registrar, changes).await.unwrap(), [Ok(()), Ok(()), Ok(()), Err(Refused::TooLarge)]);
        assert_eq!(node.metrics().counter("registrar/writes").value(), 1 + 2);
        assert!((1.2e6..1.21e6).contains(&node.metrics().gauge("registrar/registry_size_bytes").value()));
    });
}

#[test]
fn failed_sync_confirms_nothing() {
    simulate(seeds(5), async |sim| {
        let (node, registrar, _) = start(&sim).await;
        sim.disk(&node).fail_syncs(1.0);
        assert!(apply(&registrar, vec![admit("a")]).await.is_err());
        sim.settle().await;
        let exits = node.exits().all();
        assert!(exits.iter().any(|exit| exit.reason.contains("cannot write the registry in /m")), "{exits:?}");
    });
}

#[test]
fn write_waits_for_disk_space() {
    simulate(seeds(1), async |sim| {
        let (node, registrar, _) = start(&sim).await;
        sim.disk(&node).limit(Some(0));
        let changes = (0..4).map(|n| admit_sized(&format!("a{n}"), 900_000)).collect();
        let written = registrar.ask(|reply| Message::Apply { changes, reply }, TIMEOUT);
        sim.clock().advance(secs(12)).await;
        assert_eq!(node.inspect(&registrar, TIMEOUT).await.unwrap().0["writing"], true);
        sim.disk(&node).limit(None);
        assert_eq!(written.await.unwrap(), vec![Ok(()); 4]);
    });
}

#[test]
fn shutdown_finishes_pending_writes() {
    simulate(seeds(5), async |sim| {
        let (node, registrar, _) = start(&sim).await;
        let [first, second] =
            ["a", "b"].map(|name| registrar.ask(|reply| Message::Apply { changes: vec![admit(name)], reply }, TIMEOUT));
        node.shut_down(secs(5)).await;
        assert_eq!((first.await, second.await), (Ok(vec![Ok(())]), Ok(vec![Ok(())])));
        assert_eq!(agents(&after_crash(&sim, &node).await), ["a", "b"]);
    });
}
