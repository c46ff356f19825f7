//! Real nodes, files and processes.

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
