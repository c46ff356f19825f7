//! A master with many real connections: which thread serves whom, and how many handshakes run at once.

use std::{collections::BTreeSet, sync::Arc};

use futures_util::{StreamExt, future::join_all, stream};

use super::*;
use crate::{
    SharedThread,
    network::transport::{carrier::DialError, connections::peers, handshake, network::SECONDARY_DIALS_MAX, peer::Peer},
    runtime::engine::{Job, Worker},
};

/// Enough for the last ones to be crowded.
const AGENTS: usize = 120;

struct Cluster {
    key: ClusterKey,
    thread: SharedThread,
    nodes: Vec<Node>,
}

impl Cluster {
    /// Returns the master, and each agent's PID of its notebook.
    async fn start(io_threads: usize) -> (Cluster, Node, Vec<Pid<Word>>) {
        let mut cluster = Cluster { key: ClusterKey::generate(), thread: SharedThread::start().unwrap(), nodes: Vec::new() };
        let master = cluster.builder(Role::Master).threads(2).io_threads(io_threads).start().await.unwrap();
        master.spawn::<Notebook>("notebook", ()).await.unwrap();
        cluster.nodes.push(master.clone());
        let mut pids = Vec::new();
        for _ in 0..AGENTS {
            pids.push(cluster.join(Role::Agent).await);
        }
        (cluster, master, pids)
    }

    fn builder(&self, role: Role) -> crate::Builder {
        Node::builder().bind("127.0.0.1:0").key(self.key.clone()).role(role).peer_timeout(mins(1))
    }

    async fn join(&mut self, role: Role) -> Pid<Word> {
        let node = self.builder(role).shared_thread(&self.thread).start().await.unwrap();
        self.nodes.push(node.clone());
        node.connect(at("notebook", &self.nodes[0])).await.unwrap()
    }

    /// The master's entry for the node that joined last.
    fn last_peer(&self) -> Arc<Peer> {
        let address = self.nodes.last().unwrap().address();
        peers(&self.nodes[0].core).into_iter().find(|peer| peer.address == address).unwrap()
    }

    async fn end(self) {
        let (master, others) = self.nodes.split_first().unwrap();
        join_all(others.iter().map(|node| node.shut_down(Duration::from_secs(1)))).await;
        end(&[master]).await;
    }
}

/// Blocks the worker's thread until the result is dropped.
async fn block(worker: &Arc<Worker>) -> std::sync::mpsc::SyncSender<()> {
    let (release, released) = std::sync::mpsc::sync_channel(1);
    let (blocked, is_blocked) = Reply::pair();
    Job::start(worker, async move {
        blocked.send(());
        let _ = released.recv();
    });
    is_blocked.await.unwrap();
    release
}

async fn echo(pid: &Pid<Word>) {
    assert_eq!(pid.ask(|reply| Word::Echo { text: "there".into(), reply }, mins(1)).await.unwrap(), "there");
}

#[tokio::test]
async fn agents_are_spread_over_the_io_threads() {
    let (cluster, master, pids) = Cluster::start(3).await;
    let workers: BTreeSet<u32> = peers(&master.core).iter().map(|peer| peer.worker().unwrap().index).collect();
    assert_eq!(workers.len(), 3);

    master.core.transport().unwrap().break_links();
    for pid in &pids {
        echo(pid).await;
    }
    cluster.end().await;
}

#[tokio::test]
async fn actor_on_the_network_thread_needs_no_other_thread() {
    let mut cluster = Cluster { key: ClusterKey::generate(), thread: SharedThread::start().unwrap(), nodes: Vec::new() };
    let master = cluster.builder(Role::Master).threads(2).io_threads(2).start().await.unwrap();
    let supervisor = master.supervisor("top").start().await.unwrap();
    supervisor.child::<Notebook>("notebook", ()).on_network_thread().start().await.unwrap();
    cluster.nodes.push(master.clone());
    let pid = cluster.join(Role::Framework).await;
    let worker = master.core.registry.get("notebook").unwrap().head().worker.index;
    assert_eq!(worker, cluster.last_peer().worker().unwrap().index);

    let release = block(master.core.engine.main_worker()).await;
    echo(&pid).await;
    drop(release);
    cluster.end().await;
}

#[tokio::test]
async fn masters_and_frameworks_are_served_while_the_thread_of_the_agents_is_stuck() {
    let (mut cluster, master, pids) = Cluster::start(2).await;
    let release = block(&cluster.last_peer().worker().unwrap()).await;

    // The agents' handshakes pile up until they reach their limit.
    let carrier = cluster.nodes[AGENTS].core.transport().unwrap().carrier();
    let (full, is_full) = Reply::pair();
    let (dialler, address) = (carrier.clone(), master.address());
    Job::start(carrier.worker(), async move {
        let mut dials = stream::iter(0..400).map(|_| dialler.dial(address)).buffer_unordered(140);
        while let Some(dialled) = dials.next().await {
            if dialled.err() == Some(DialError::Busy) {
                return full.send(());
            }
        }
    });
    is_full.await.expect("no handshake was refused");

    for role in [Role::Master, Role::Framework, Role::Operator] {
        echo(&cluster.join(role).await).await;
    }
    drop(release);
    echo(&pids[AGENTS - 1]).await;
    cluster.end().await;
}

#[tokio::test]
async fn master_dials_a_limited_number_of_agents_at_a_time() {
    let (mut cluster, master, _pids) = Cluster::start(2).await;
    let agent = cluster.last_peer();
    let _pid = cluster.join(Role::Framework).await;
    let (framework, network) = (cluster.last_peer(), agent.network().unwrap());
    let dial = |peer: &Arc<Peer>| {
        let (reply, dialled) = Reply::pair();
        let (worker, peer, core, network) = (peer.worker().unwrap(), peer.clone(), master.core.clone(), network.clone());
        Job::start(&worker, async move { reply.send(handshake::dial(&peer, &core, &network, mins(1)).await) });
        dialled
    };

    let others = network.secondary_dials.try_acquire_many(SECONDARY_DIALS_MAX as u32).unwrap();
    assert_eq!(dial(&agent).await.unwrap(), Err(DialError::Busy));
    assert_eq!(dial(&framework).await.unwrap(), Ok(()));
    drop(others);
    assert_eq!(dial(&agent).await.unwrap(), Ok(()));
    cluster.end().await;
}
