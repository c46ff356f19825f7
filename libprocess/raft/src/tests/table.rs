//! A table beside a map in memory, under random changes.

use std::sync::atomic::{AtomicBool, Ordering::Relaxed};

use libprocess::Random;

use super::*;
use crate::table::{Budget, Export, RowChange, Rows, ScanLimit, Table, TableConfig};

type Model = BTreeMap<Vec<u8>, Vec<u8>>;

#[derive(Default)]
struct Stored {
    table: Table,
    /// Makes it store a wrong value for the next command.
    is_faulty: AtomicBool,
}

#[derive(Serialize, Deserialize, Wire)]
#[wire(name = "test.table", version = 1)]
struct Update(Rows);

impl StateMachine for Stored {
    type Command = Update;
    type Output = ();

    fn apply(&mut self, Update(mut rows): Update) {
        if self.is_faulty.swap(false, Relaxed) {
            rows[0].1 = RowChange::put(vec![8; rows[0].1.bytes().len()]);
        }
        self.table.move_to_disk();
        self.table.apply(rows);
    }

    fn snapshot(&self) -> Result<Vec<u8>, String> {
        Ok(Vec::new())
    }

    fn restore(_: &[u8]) -> Result<Self, String> {
        Ok(Stored::default())
    }

    fn table(&mut self) -> Option<&mut Table> {
        Some(&mut self.table)
    }
}

/// Some keys are prefixes of others.
fn key(random: &Random) -> Vec<u8> {
    (0..=random.below(3)).map(|_| random.below(3) as u8).collect()
}

/// The sizes lie around the size of a chunk, and some fill a batch of an export.
fn change(random: &Random) -> (ByteBuf, RowChange) {
    let size = [0, 10, 3899, 3900, 3901, 9000, 150_000][random.below(7) as usize];
    let bytes = vec![random.bits() as u8; size];
    let change = match random.below(5) {
        0 => RowChange::Delete,
        1 | 2 => RowChange::put(bytes),
        _ => RowChange::append(bytes),
    };
    (key(random).into(), change)
}

fn apply(model: &mut Model, rows: &Rows) {
    for (key, change) in rows {
        match change {
            RowChange::Put(value) => drop(model.insert(key.to_vec(), value.to_vec())),
            RowChange::Append(more) => model.entry(key.to_vec()).or_default().extend_from_slice(more),
            RowChange::Delete => drop(model.remove(key.as_slice())),
        }
    }
}

/// True if the copy is complete.
async fn pull(export: &Export, copy: &mut Model) -> bool {
    let batch = export.next().await.unwrap();
    apply(copy, &batch.rows);
    batch.is_complete
}

async fn assert_reads(replica: &Replica<Stored>, model: &Model, random: &Random) {
    let keys = vec![key(random), key(random)];
    let expected = Vec::from_iter(keys.iter().map(|key| model.get(key).cloned()));
    assert!(replica.read(|stored| stored.table.get(keys)).await.unwrap() == expected);

    let mut ends = [key(random), key(random)];
    ends.sort();
    let [start, end] = ends;
    let limit = ScanLimit { rows: 1 + random.below(6) as usize, bytes: usize::MAX };
    let expected = model.range(start.clone()..end.clone()).take(limit.rows);
    assert!(replica.read(|stored| stored.table.scan(start..end, limit)).await.unwrap().iter().eq(expected));
}

#[test]
fn reads_and_copies_agree_with_a_map() {
    simulate(seeds(3), async |sim| {
        let random = sim.random();
        let budget = Budget::new(1 << 30, 1 << 20, 1 << 30);
        let table = TableConfig::new(1, budget.clone());
        let space = table.space.clone();
        let config = Config::table(on_disk().snapshot_every(4), table);
        let mut node = sim.node(&address(0)).start().await;
        let mut model = Model::new();
        for _ in 0..3 {
            let replica = start_as::<Stored>(&node, config.clone()).await.unwrap();
            let export = replica.read(|stored| stored.table.export(&budget));
            let mut copy = Model::new();
            for _ in 0..30 {
                let rows = Rows::from_iter((0..3).map(|_| change(&random)));
                apply(&mut model, &rows);
                replica.propose(Update(rows)).await.unwrap();
                assert_reads(&replica, &model, &random).await;
                if random.below(4) == 0 {
                    space.request_rewrite();
                    node.sleep(random.duration(secs(3))).await;
                }
                if random.below(8) == 0 {
                    pull(&export, &mut copy).await;
                }
            }
            while !pull(&export, &mut copy).await {}
            let rest = replica.read(|stored| stored.table.capture(&export)).unwrap();
            while !pull(&rest, &mut copy).await {}
            assert!(copy == model);
            sim.crash(&node);
            node = sim.restart(&node).await;
        }
    });
}

/// Three members whose tables are on disk, and have these keys. They may keep 1 MiB of entries that are in no table yet.
async fn group_of_three(sim: &Sim, keys: &[u8]) -> (Vec<Node>, Vec<Replica<Stored>>) {
    let mut nodes = Vec::new();
    let mut replicas = Vec::new();
    for n in 0..3 {
        let node = sim.node(&address(n)).start().await;
        replicas.push(start_member(&node).await);
        nodes.push(node);
    }
    let leader = leader_among(sim, &replicas).await;
    for key in keys {
        replicas[leader].propose(put(*key, 10)).await.unwrap();
    }
    sim.clock().advance(secs(1)).await;
    (nodes, replicas)
}

async fn start_member(node: &Node) -> Replica<Stored> {
    let table = TableConfig::new(1, Budget::new(1 << 20, 1 << 24, 1 << 24));
    let config = Config::compare_states(Config::table(of_three().election_timeout(secs(10)).snapshot_every(1000), table));
    start_as(node, config).await.unwrap()
}

async fn leader_among(sim: &Sim, replicas: &[Replica<Stored>]) -> usize {
    poll(sim.test_node(), || replicas.iter().position(Replica::is_leading)).await.unwrap()
}

fn put(key: u8, bytes: usize) -> Update {
    Update(vec![(vec![key].into(), RowChange::put(vec![7; bytes]))])
}

#[test]
fn former_leader_replaces_a_large_uncommitted_entry() {
    simulate(seeds(3), async |sim| {
        let (nodes, mut replicas) = group_of_three(&sim, &[1]).await;
        let old = leader_among(&sim, &replicas).await;
        let others = Vec::from_iter((0..3).filter(|n| *n != old));
        for n in &others {
            sim.crash(&nodes[*n]);
        }
        assert_eq!(replicas[old].propose(put(2, 700_000)).await, Err(Error::NotLeader));
        sim.crash(&nodes[old]);
        for n in others {
            replicas[n] = start_member(&sim.restart(&nodes[n]).await).await;
        }
        let new = leader_among(&sim, &replicas).await;
        for key in 3..6 {
            replicas[new].propose(put(key, 10)).await.unwrap();
        }

        let returned = start_member(&sim.restart(&nodes[old]).await).await;
        let has_caught_up = || (returned.status().applied == replicas[new].status().applied).then_some(());
        poll(sim.test_node(), has_caught_up).await.expect("the former leader stays behind");
        let values = returned.read(|stored| stored.table.get(vec![vec![2], vec![5]])).await.unwrap();
        assert_eq!(values, [None, Some(vec![7; 10])]);
    });
}

#[test]
fn wrong_row_raises_an_alarm() {
    simulate(seeds(1), async |sim| {
        let (nodes, replicas) = group_of_three(&sim, &[1]).await;
        let leader = leader_among(&sim, &replicas).await;
        // More than one comparison reads. Each member writes them to its file at its own times.
        for key in 2..12 {
            replicas[leader].propose(put(key, 20_000)).await.unwrap();
        }
        sim.clock().advance(mins(21)).await;
        assert_eq!(nodes[leader].conditions().list(), []);

        let odd = (leader + 1) % 3;
        replicas[odd].read(|stored| stored.is_faulty.store(true, Relaxed));
        replicas[leader].propose(put(12, 10)).await.unwrap();
        sim.clock().advance(mins(21)).await;
        // The alarm lasts, although the other rows are equal.
        for _ in 0..2 {
            assert_mentions(nodes[leader].conditions().list(), &format!("{} has", address(odd)));
            sim.clock().advance(mins(10)).await;
        }
    });
}
