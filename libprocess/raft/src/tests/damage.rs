//! Damage to any file is refused or harmless, and so is a command that could not be read back.

use super::*;

const WRITES: u64 = 40;

/// The restarted node of a group of one. A clean restart lies between its first write and the others.
async fn stopped(sim: &Sim, is_clean: bool) -> Node {
    let node = sim.node(&address(0)).start().await;
    start(&node, on_disk()).await.propose(Edit::Push(0)).await.unwrap();
    node.shut_down(secs(20)).await;
    sim.kill(&node);
    let node = sim.restart(&node).await;
    let replica = start(&node, on_disk()).await;
    for value in 1..WRITES {
        replica.propose(Edit::Push(value)).await.unwrap();
    }
    if is_clean {
        node.shut_down(secs(20)).await;
    } else {
        node.sleep(secs(1)).await;
    }
    sim.kill(&node);
    sim.restart(&node).await
}

async fn assert_whole_or_refused(node: &Node, what: &str) {
    match start_as::<List>(node, on_disk()).await {
        Ok(replica) => assert_eq!(values(&replica), Vec::from_iter(0..WRITES), "{what}"),
        Err(error) => assert!(error.to_string().contains("is damaged"), "{what}: {error}"),
    }
}

#[test]
fn random_damage_is_refused_or_harmless() {
    simulate(seeds(40), async |sim| {
        let node = stopped(&sim, sim.seed() % 2 == 0).await;
        let files = node.disk().list(Path::new("/raft")).await.unwrap();
        assert_eq!(files.len(), 5);
        let what = sim.disk(&node).damage(&Path::new("/raft").join(&files[sim.seed() as usize % 5].name));
        assert_whole_or_refused(&node, &what).await;
    });
}

#[test]
fn database_never_goes_back_silently() {
    // The bit that selects redb's commit slot, and one bit in each slot.
    for at in [9, 100, 228] {
        simulate(seeds(1), async |sim| {
            let node = stopped(&sim, false).await;
            let mut bytes = node.disk().read(Path::new("/raft/log")).await.unwrap();
            bytes[at] ^= 1;
            node.disk().write_atomic(Path::new("/raft/log"), bytes).await.unwrap();
            assert_whole_or_refused(&node, &format!("byte {at}")).await;
        });
    }
}

#[test]
fn zeroed_end_is_refused_until_the_loss_is_accepted() {
    simulate(seeds(1), async |sim| {
        let node = stopped(&sim, false).await;
        let mut bytes = node.disk().read(Path::new("/raft/wal")).await.unwrap();
        bytes[4096..].fill(0);
        node.disk().write_atomic(Path::new("/raft/wal"), bytes).await.unwrap();
        assert_mentions(start_as::<List>(&node, on_disk()).await, "has lost acknowledged writes");
        node.disk().remove(Path::new("/raft/watermark")).await.unwrap();
        assert!((2..WRITES as usize).contains(&values(&start(&node, on_disk()).await).len()));
    });
}

#[test]
fn undecodable_command_is_refused() {
    #[derive(Default)]
    struct Count(u8);

    #[derive(Serialize, Deserialize, Wire)]
    #[wire(name = "test.note", version = 1)]
    struct Note(Option<serde_json::Value>);

    impl StateMachine for Count {
        type Command = Note;
        type Output = u8;

        fn apply(&mut self, _: Note) -> u8 {
            self.0 += 1;
            self.0
        }

        fn snapshot(&self) -> Result<Vec<u8>, String> {
            Ok(vec![self.0])
        }

        fn restore(bytes: &[u8]) -> Result<Self, String> {
            Ok(Count(bytes[0]))
        }
    }

    simulate(seeds(1), async |sim| {
        let replica = start_as::<Count>(&sim.node(&address(0)).start().await, on_disk()).await.unwrap();
        assert_mentions(replica.propose(Note(Some(1.into()))).await, "serde_json::Value");
        assert_eq!(replica.propose(Note(None)).await, Ok(1));
    });
}
