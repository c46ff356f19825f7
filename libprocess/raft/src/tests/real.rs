//! Groups of real nodes.

use std::sync::Arc;

use futures_util::future::{Either, select};
use libprocess::{keys::ClusterKey, os::blocking};

use super::*;

async fn insecure_node() -> Node {
    Node::builder().bind("127.0.0.1:0").insecure(true).start().await.unwrap()
}

#[test]
fn three_nodes_by_host_name() {
    for key in [Some(ClusterKey::generate()), None] {
        blocking::wait(async {
            let directory = tempfile::tempdir().unwrap();
            let node = async |_| match key.clone() {
                Some(key) => Node::builder().bind("127.0.0.1:0").key(key).role(Role::Master).start().await.unwrap(),
                None => insecure_node().await,
            };
            let nodes = join_all((0..3).map(node)).await;
            let peers = nodes.iter().map(|node| format!("localhost:{}", node.address().port())).collect();
            let config = Config::new().peers(peers).roles(&[Role::Master]).election_timeout(secs(20));
            let config = |n: usize| config.clone().directory(directory.path().join(n.to_string()));
            let replicas = join_all((0..3).map(|n| start(&nodes[n], config(n)))).await;
            let leader = || replicas.iter().position(|replica| replica.status().leading);
            let old = poll(&nodes[0], leader).await.unwrap();
            assert_eq!(replicas[old].propose(Edit::Push(1)).await, Ok(1));
            poll(&nodes[0], || replicas.iter().all(|replica| values(replica) == [1]).then_some(())).await.unwrap();
            nodes[old].shut_down(secs(20)).await;
            let new = poll(&nodes[(old + 1) % 3], leader).await.unwrap();
            assert_eq!(replicas[new].propose(Edit::Push(2)).await, Ok(2));
            replicas[new].remove(&nodes[old].address().to_string()).await.unwrap();
            join_all(nodes.iter().map(|node| node.shut_down(secs(20)))).await;
        });
    }
}

#[test]
fn large_state_reaches_a_new_member() {
    blocking::wait(async {
        let directory = tempfile::tempdir().unwrap();
        let config = |name| Config::new().directory(directory.path().join(name)).election_timeout(secs(10));
        let (a, b) = (insecure_node().await, insecure_node().await);
        let size = if full() { 300 << 20 } else { 2 << 20 };
        let state = List::<1> { values: vec![1], padding: vec![7; size].into() }.snapshot().unwrap();
        let first = start(&a, config("a").seed(state)).await;
        let second = start(&b, config("b").peers(vec![a.address().to_string()])).await;
        first.add(&b.address().to_string()).await.unwrap();
        let largest = crate::MAX_COMMAND_BYTES - 12;
        first.propose(Edit::Pad(vec![7; largest].into())).await.unwrap();
        poll(&a, || second.read(|list| list.padding.len() == size + largest).then_some(())).await.unwrap();
        assert!(first.read(|first| second.read(|second| first.padding == second.padding)));
        join_all([a.shut_down(secs(20)), b.shut_down(secs(20))]).await;
    });
}

#[test]
fn group_of_one_locks_its_directory_and_can_move() {
    blocking::wait(async {
        let directory = tempfile::tempdir().unwrap();
        let config = Config::new().directory(directory.path().to_owned());
        let (a, b) = (insecure_node().await, insecure_node().await);
        start(&a, config.clone()).await.propose(Edit::Push(1)).await.unwrap();
        assert_mentions(start_as::<List>(&b, config.clone()).await, "in use by another process");
        a.shut_down(secs(20)).await;
        let moved = start(&b, config).await;
        assert_eq!(moved.propose(Edit::Push(2)).await, Ok(2));
        assert_eq!(moved.status().members[0].address, b.address().to_string());
        b.shut_down(secs(20)).await;
    });
}

#[test]
fn writes_go_on_while_the_program_blocks_its_pools() {
    blocking::wait(async {
        let directory = tempfile::tempdir().unwrap();
        let node = insecure_node().await;
        let replica = start(&node, Config::new().directory(directory.path().to_owned()).snapshot_every(4)).await;
        let gate = Arc::new(tokio::sync::RwLock::new(()));
        let closed = gate.write().await;
        let pass = || {
            let gate = gate.clone();
            move || {
                drop(gate.blocking_read());
                Ok(())
            }
        };

        let offloaded = Vec::from_iter((0..320).map(|_| node.offload(pass())));
        assert!(is_timely(&node, node.disk().exists(directory.path())).await, "a file operation waits for `offload`");
        let blocked = Vec::from_iter((0..320).map(|_| blocking::run(pass())));
        for value in 0..20 {
            assert!(is_timely(&node, replica.propose(Edit::Push(value))).await, "a write waits for the program's threads");
        }

        drop(closed);
        join_all(offloaded).await;
        join_all(blocked).await;
        node.shut_down(secs(20)).await;
    });
}

async fn is_timely(node: &Node, work: impl Future) -> bool {
    matches!(select(Box::pin(work), Box::pin(node.sleep(secs(20)))).await, Either::Left(_))
}
