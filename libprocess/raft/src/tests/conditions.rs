//! Unhealthy members, and members whose states differ.

use libprocess::conditions::{Condition, Kind, Monitor, TICK};

use super::*;

async fn monitored(sim: &Sim) -> (Cluster, usize) {
    let (cluster, leader) = Cluster::formed(sim).await;
    for n in 0..3 {
        cluster.wait(sim.random().duration(2 * TICK)).await;
        let node = cluster.node(n);
        let mut monitor = Monitor::new(node.clone(), Some("/raft".into()), &[]);
        cluster.node(n).spawn_future(async move {
            loop {
                node.sleep(TICK).await;
                monitor.tick();
            }
        });
    }
    (cluster, leader)
}

#[test]
fn stalled_leader_hands_over() {
    simulate(seeds(4), async |sim| {
        let (cluster, old) = monitored(&sim).await;
        sim.disk(&cluster.node(old)).stall(true);
        cluster.push(2).await;
        cluster.wait(secs(10)).await;
        let [leader] = cluster.leaders()[..] else { panic!("no leader") };
        assert_ne!(leader, old);
        assert_eq!(cluster.status(old).leader, Some(cluster.node(leader).address()));
        cluster.push(3).await;
        sim.disk(&cluster.node(old)).stall(false);
        cluster.converge(&[1, 2, 3]).await;
    });
}

#[test]
fn leader_stays_without_a_healthy_quorum() {
    simulate(seeds(6), async |sim| {
        let (cluster, leader) = monitored(&sim).await;
        let term = cluster.status(leader).term;
        let stall = |is_stalled| {
            for n in 0..2 + sim.seed() as usize % 2 {
                sim.disk(&cluster.node((leader + n) % 3)).stall(is_stalled);
            }
        };
        stall(true);
        cluster.wait(secs(30)).await;
        assert_eq!((cluster.leaders(), cluster.status(leader).term), (vec![leader], term));
        stall(false);
        cluster.wait(secs(30)).await;
        assert_eq!((cluster.push(2).await, cluster.status(leader).term), (leader, term));
    });
}

#[test]
fn unhealthy_members_still_elect() {
    simulate(seeds(2), async |sim| {
        let (cluster, old) = Cluster::formed(&sim).await;
        for n in 0..3 {
            cluster.node(n).conditions().set("test", Some(Condition::new(Kind::ClockWrong, String::new())));
        }
        cluster.wait(secs(10)).await;
        assert_eq!(cluster.leaders(), [old]);
        cluster.kill(old);
        cluster.push(2).await;
    });
}

#[test]
fn different_state_raises_an_alarm_until_the_member_is_replaced() {
    simulate(seeds(1), async |sim| {
        let cluster = Cluster::new(&sim);
        let config = of_three().election_timeout(secs(30)).compare_states();
        cluster.start(0, config.clone().seed(seed(&[0]))).await;
        join_all((1..3).map(|n| cluster.start(n, config.clone()))).await;
        let leader = cluster.push(1).await;
        let (odd, node) = ((leader + 1) % 3, cluster.node(leader));
        cluster.converge(&[0, 1]).await;

        // As if a bit had flipped in memory before the snapshot got its checksum.
        cluster.kill(odd);
        let (disk, path) = (cluster.node(odd).disk(), Path::new("/raft/snapshot"));
        let mut bytes = disk.read(path).await.unwrap();
        bytes.truncate(bytes.len() - 4);
        *bytes.last_mut().unwrap() ^= 1;
        bytes.extend(crc32fast::hash(&bytes).to_le_bytes());
        disk.write_atomic(path, bytes).await.unwrap();
        cluster.start(odd, config.clone()).await;
        cluster.wait(mins(11)).await;
        assert_mentions(node.conditions().list(), &format!("{} has", address(odd)));
        assert_eq!(cluster.push(2).await, leader);

        cluster.wipe(odd).await;
        cluster.start(odd, config).await;
        cluster.wait(mins(11)).await;
        assert_eq!(node.conditions().list(), []);
    });
}

#[test]
fn member_from_an_old_disk_image_is_reported() {
    simulate(seeds(2), async |sim| {
        let (cluster, leader) = Cluster::formed(&sim).await;
        let reverted = (leader + 1) % 3;
        cluster.wait(secs(1)).await;
        let (disk, mut image) = (cluster.node(reverted).disk(), Vec::new());
        for file in disk.list(Path::new("/raft")).await.unwrap() {
            let path = Path::new("/raft").join(file.name);
            image.push((disk.read(&path).await.unwrap(), path));
        }
        cluster.push(2).await;
        cluster.wait(secs(1)).await;
        assert_eq!(cluster.node(leader).conditions().list(), []);
        cluster.crash(reverted);
        for (bytes, path) in image {
            disk.write_atomic(&path, bytes).await.unwrap();
        }
        cluster.start(reverted, of_three()).await;
        cluster.converge(&[1, 2]).await;
        assert_mentions(cluster.node(leader).conditions().list(), &format!("{} had lost entries", address(reverted)));
    });
}
