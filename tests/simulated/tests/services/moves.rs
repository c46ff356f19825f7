//! Moves of an instance with its volume. A pass takes 5 s here.

use mesos_kit::Volumes;

use super::{stateful::database, *};

const MOVE: &str = "stacks/app/services/db/move";

impl Rig {
    async fn with_database(sim: &Sim, agents: u8) -> Rig {
        let rig = Rig::new(sim, agents).await;
        rig.up(database(json!({"instances": 1}))).await;
        rig.becomes("ready").await;
        rig
    }

    async fn last_move(&self) -> Value {
        self.get("stacks/app").await["services"][0]["last_move"].clone()
    }

    /// The volumes of the tasks that run the program, each of which must be complete.
    fn volumes_in_use(&self) -> Vec<String> {
        let ledger = self.cluster.ledger();
        let tasks = ledger.running().into_iter().filter_map(|start| ledger.task(&start.task_id));
        let programs = tasks.filter(|task| task.command.as_ref().unwrap().value.as_ref().unwrap().contains("listen"));
        let volumes = Vec::from_iter(programs.filter_map(|task| Volumes::id_of(&task)));
        assert!(volumes.len() <= 1 && !volumes.iter().any(|id| ledger.volumes().is_incomplete(id)), "{volumes:?}");
        volumes
    }

    /// Writes a record twice a second while the program runs, until the move is as described.
    async fn write_until(&self, records: &mut Vec<String>, holds: impl Fn(&Value) -> bool) -> Value {
        for _ in 0..4000 {
            let view = self.last_move().await;
            if holds(&view) {
                return view;
            }
            for id in self.volumes_in_use() {
                records.push(records.len().to_string());
                self.cluster.ledger().volumes().append(&id, records.last().unwrap());
            }
            self.pass(millis(500)).await;
        }
        panic!("the move is {}", self.last_move().await);
    }

    async fn check_end(&self, records: &[String]) {
        self.becomes("ready").await;
        assert_eq!(self.cluster.ledger().volumes().read(&self.volumes_in_use()[0]), records);
        self.until_reserved(1.0, 10.0).await;
        assert_eq!(self.cluster.ledger().running().len(), 1);
    }
}

fn is_at(stage: &str) -> impl Fn(&Value) -> bool {
    move |view| view["progress"].as_str().is_some_and(|progress| progress.contains(stage))
}

fn has_ended(view: &Value) -> bool {
    view["ended"].is_u64()
}

#[test]
fn move_outlasts_each_restart_in_each_stage() {
    for stage in ["copying", "final copy", "starting"] {
        for fault in ["none", "scheduler", "old host", "new host"] {
            simulate(seeds(5).quick(1).once(), async |sim| {
                let mut rig = Rig::with_database(&sim, 2).await;
                let old = rig.agent_of("db-0");
                let mut records = Vec::new();
                rig.post(MOVE, json!({"index": 0})).await;
                rig.write_until(&mut records, is_at(stage)).await;
                rig.pass(sim.random().duration(secs(4))).await;
                match fault {
                    "none" => {}
                    "scheduler" => rig.fail_over().await,
                    _ => {
                        let agent = if fault == "old host" { old } else { 1 - old };
                        rig.cluster.reboot_agent(agent);
                        rig.pass(secs(20)).await;
                        if fault == "new host" && stage == "copying" {
                            assert!(!rig.get("stacks/app").await.to_string().contains("replace the instance"));
                        }
                        rig.cluster.restart_agent(agent).await;
                    }
                }
                let view = rig.write_until(&mut records, has_ended).await;
                rig.check_end(&records).await;
                assert_eq!((&view["failure"], rig.agent_of("db-0")), (&Value::Null, 1 - old), "{fault} at {stage}");
            });
        }
    }
}

#[test]
fn move_is_undone_by_a_cancellation_or_the_loss_of_the_new_host() {
    simulate(seeds(5).quick(1), async |sim| {
        let mut rig = Rig::with_database(&sim, 2).await;
        let old = rig.agent_of("db-0");
        let mut records = Vec::new();
        rig.post(MOVE, json!({"index": 0})).await;
        rig.write_until(&mut records, is_at("final copy")).await;
        assert!(rig.refusal("stacks/app/services/db/scale", json!({"instances": 2})).await.contains("move app.db --cancel"));
        call(&rig.standby, "DELETE", &format!("/v1/{MOVE}"), Value::Null).await;
        rig.check_end(&records).await;

        rig.post(MOVE, json!({"index": 0})).await;
        rig.write_until(&mut records, is_at("final copy")).await;
        rig.cluster.reboot_agent(1 - old);
        rig.pass(secs(30)).await;
        assert_eq!(rig.volumes_in_use().len(), 1, "the instance serves while the move waits");
        let view = rig.write_until(&mut records, has_ended).await;
        assert!(view["failure"].as_str().unwrap().contains("The instance stays on"), "{view}");
        rig.cluster.restart_agent(1 - old).await;
        rig.check_end(&records).await;
        assert_eq!(rig.agent_of("db-0"), old);
    });
}

#[test]
fn move_keeps_the_placement_and_redirects_dependents() {
    simulate(seeds(5).quick(1), async |sim| {
        let mut rig = Rig::new(&sim, 2).await;
        let mut services = database(json!({"instances": 2}));
        services["web"] = service(json!({"depends_on": ["db"]}));
        rig.up(services).await;
        rig.becomes("ready").await;
        rig.post(MOVE, json!({"index": 0})).await;
        let stack = rig.until("stacks/app", |stack| has_ended(&stack["services"][0]["last_move"])).await;
        assert!(stack["services"][0]["warnings"].to_string().contains("one_per_agent"), "{stack}");
        assert_eq!(rig.starts("db").len(), 2);

        let added = rig.cluster.add_agent().await;
        rig.post(MOVE, json!({"index": 0})).await;
        rig.pass(secs(1)).await;
        rig.becomes("ready").await;
        assert_eq!((rig.agent_of("db-0"), rig.starts("db-1").len(), rig.starts("web").len()), (added.number, 1, 2));
    });
}

#[test]
fn restore_of_a_move_in_progress_destroys_nothing() {
    for stage in ["copying", "final copy"] {
        simulate(seeds(5).quick(1), async |sim| {
            let mut rig = Rig::with_database(&sim, 2).await;
            let mut records = Vec::new();
            rig.post(MOVE, json!({"index": 0})).await;
            rig.write_until(&mut records, is_at(stage)).await;
            let backup = rig.cluster.backup().await;
            rig.write_until(&mut records, has_ended).await;
            rig.check_end(&records).await;
            let new = rig.volumes_in_use().remove(0);

            rig.restore(&backup).await;
            assert_eq!(rig.until_lost(1).await, [new.as_str()]);
            rig.post(&format!("volumes/{new}/adopt"), json!({})).await;
            rig.check_end(&records).await;
        });
    }
}
