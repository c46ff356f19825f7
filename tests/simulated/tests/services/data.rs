//! Growing volumes, guarded options and backups. A step of a backup takes 5 s here.

use super::{stateful::database, *};

impl Rig {
    async fn until_backup(&self, number: usize, progress: Value) -> Value {
        let backup = |stack: &Value| stack["services"][0]["backups"][number].clone();
        backup(&self.until("stacks/app", |stack| backup(stack).get("progress") == Some(&progress)).await)
    }
}

#[test]
fn volumes_grow_in_place() {
    simulate(seeds(10).quick(1), async |sim| {
        let mut rig = Rig::new(&sim, 3).await;
        rig.up(database(json!({}))).await;
        rig.becomes("ready").await;
        let (volumes, begun) = (rig.volumes("used").await, rig.now());
        rig.up(database(json!({"volume": 25}))).await;
        rig.pass(secs(3)).await;
        rig.fail_over().await;
        rig.becomes("ready").await;
        rig.until_reserved(3.0, 75.0).await;

        let smaller = json!({"name": "app", "services": database(json!({"command": "serve"}))});
        assert!(rig.refusal("stacks", json!({"source": smaller.to_string()})).await.contains("cannot shrink from 25"));

        rig.up(database(json!({"volume": 900_000_000, "update": {"timeout": "1mins"}}))).await;
        rig.until("instances", |listing| listing.to_string().contains("cannot grow its volume")).await;
        assert_eq!(rig.becomes("ready").await["revision"], 2);
        rig.until_reserved(3.0, 75.0).await;
        assert_eq!((rig.volumes("used").await, rig.range_up("db", begun).0), (volumes, 2));
    });
}

#[test]
fn options_change_only_as_the_data_allows() {
    simulate(seeds(3).quick(1), async |sim| {
        let rig = Rig::new(&sim, 3).await;
        let options = json!({
            "tag": {"type": "string", "default": "1.0", "upgrades": {"1": ["2"], "2": ["3"], "3": []}},
            "tls": {"type": "boolean", "default": false, "change": "while_down"},
        });
        let source =
            json!({"name": "app", "options": options, "services": database(json!({"hooks": {"updated": "sleep 60"}}))});
        rig.post("stacks", json!({"source": source.to_string()})).await;
        rig.becomes("ready").await;
        let set = |name: &str, value: &str| json!({"name": "app", "options": {name: value}});
        assert!(rig.refusal("stacks", set("tag", "3.0")).await.contains("choose a version of 1 or 2"));
        rig.set_tag("2.0").await;
        assert!(rig.refusal("stacks", set("tag", "3.0")).await.contains("the data of 1.0"));
        rig.until("stacks/app", |stack| stack["revisions"][1]["succeeded"] == true).await;
        assert!(rig.refusal("stacks", set("tag", "3.0")).await.contains("the last update is not complete"));
        rig.becomes("ready").await;
        assert!(rig.refusal("stacks/app/rollback", json!({})).await.contains("add --to 1"));

        assert!(rig.refusal("stacks", set("tls", "true")).await.contains("mesos service down app"));
        rig.down(false).await;
        rig.becomes("down").await;
        assert!(rig.refusal("stacks", set("tag", "1.0")).await.contains("the data of 2.0"));
        rig.post("stacks", set("tls", "true")).await;
        rig.becomes("ready").await;
    });
}

#[test]
fn next_upgrade_waits_until_the_last_is_final() {
    simulate(seeds(3).quick(1), async |sim| {
        let rig = Rig::new(&sim, 3).await;
        let options = json!({
            "tag": {"type": "string", "default": "1.0", "upgrades": {"1": ["2"], "2": ["3"], "3": []}},
            "finalize": {"type": "boolean", "default": false, "finalizes": "tag"},
        });
        let source = json!({"name": "app", "options": options, "services": database(json!({}))});
        rig.post("stacks", json!({"source": source.to_string()})).await;
        rig.becomes("ready").await;
        for tag in ["2.0", "2.1"] {
            rig.set_tag(tag).await;
            rig.becomes("ready").await;
            let refusal = rig.refusal("stacks", json!({"name": "app", "options": {"tag": "3.0"}})).await;
            assert!(refusal.contains("--set finalize=true"), "{refusal}");
        }
        rig.post("stacks", json!({"name": "app", "options": {"finalize": true}})).await;
        rig.becomes("ready").await;
        assert_eq!(rig.starts("db").len(), 9);
        rig.set_tag("3.0").await;
        assert_eq!(rig.becomes("ready").await["options"], json!({"tag": "3.0", "finalize": false}));
    });
}

#[test]
fn stopped_instances_return_whatever_happens_to_the_backup() {
    simulate(seeds(10).quick(1), async |sim| {
        let mut rig = Rig::new(&sim, 3).await;
        rig.up(database(json!({"backup": {"to": "/backups"}}))).await;
        for (number, failure) in
            [None, Some("it was cancelled"), Some("the task of instance 1 has ended; try again")].iter().enumerate()
        {
            rig.becomes("ready").await;
            rig.post("stacks/app/services/db/backup", json!({"stop": true})).await;
            rig.until_backup(number, json!("writing the backup")).await;
            assert_eq!(rig.column("state").await, ["running"; 3]);
            assert!(rig.refusal("stacks/app/services/db/scale", json!({"instances": 1})).await.contains("--cancel"));
            match number {
                0 => rig.fail_over().await,
                1 => rig.post("stacks/app/services/db/cancel", Value::Null).await,
                _ => rig.cluster.reboot_agent(rig.agent_of("db-1")),
            }
            assert_eq!(rig.until_backup(number, Value::Null).await["failure"], json!(failure));
        }
        let stack = rig.until("stacks/app", |stack| stack["services"][0]["ready"] == 2).await;
        assert!(stack["services"][0]["warnings"].to_string().contains("the last backup failed"));
    });
}

#[test]
fn schedule_outlasts_a_failover() {
    simulate(seeds(5).quick(1), async |sim| {
        let mut rig = Rig::new(&sim, 3).await;
        let backup = json!({"to": "/backups", "schedule": "*/2 * * * *"});
        rig.up(database(json!({"backup": backup, "hooks": {"backup": "dump", "restore": "load"}}))).await;
        let first = rig.until_backup(0, Value::Null).await;
        rig.fail_over().await;
        let second = rig.until_backup(1, Value::Null).await;
        let [first_period, second_period] = [&first, &second].map(|backup| backup["started"].as_u64().unwrap() / 120);
        assert_eq!((second_period - first_period, &second["failure"]), (1, &Value::Null));
        assert_eq!(rig.starts("db").len(), 3);
    });
}

#[test]
fn backups_wait_until_lost_data_is_back() {
    simulate(seeds(5).quick(1), async |sim| {
        let mut rig = Rig::new(&sim, 2).await;
        let backup = json!({"to": "/backups", "schedule": "*/2 * * * *", "keep": 1});
        rig.up(database(json!({"instances": 1, "backup": backup, "hooks": {"backup": "dump", "restore": "load"}}))).await;
        rig.becomes("ready").await;
        let volumes = rig.cluster.ledger().volumes().clone();
        volumes.append(&rig.volumes("used").await[0], "row");
        rig.until_backup(1, Value::Null).await;
        let replace = json!({"index": 0, "force": true, "destroy_data": true});
        rig.post("stacks/app/services/db/replace", replace.clone()).await;
        rig.fail_over().await;
        rig.pass(secs(300)).await;
        let service = rig.becomes("ready").await["services"][0].clone();
        assert_eq!(service["backups"].as_array().unwrap().len(), 2);
        assert!(service["warnings"].to_string().contains("backups wait"), "{service}");
        assert!(rig.refusal("stacks/app/services/db/backup", json!({})).await.contains("mesos service restore app.db"));

        rig.post("stacks/app/services/db/restore", json!({"destroy_data": true})).await;
        assert_eq!(rig.until_backup(3, Value::Null).await["kind"], "scheduled");
        assert_eq!(volumes.read(&rig.volumes("used").await[0]), ["row"]);

        rig.until_backup(4, Value::Null).await;
        rig.post("stacks/app/services/db/replace", replace).await;
        rig.pass(secs(60)).await;
        rig.post("stacks/app/services/db/backup", json!({"accept_loss": true})).await;
        assert_eq!(rig.until_backup(6, Value::Null).await["kind"], "scheduled");
    });
}

#[test]
fn old_data_stays_until_all_instances_have_loaded_the_new() {
    simulate(seeds(5).quick(1), async |sim| {
        let rig = Rig::new(&sim, 3).await;
        rig.up(database(json!({"backup": {"to": "/backups"}}))).await;
        rig.becomes("ready").await;
        rig.post("stacks/app/services/db/backup", json!({"stop": true})).await;
        rig.until_backup(0, Value::Null).await;
        let volumes = rig.cluster.ledger().volumes().clone();
        let ids = rig.volumes("used").await;
        for id in &ids {
            volumes.append(id, "newer");
        }
        volumes.fail_next_load(&ids[1]);
        for (number, records) in [(1, 1), (2, 0)] {
            rig.becomes("ready").await;
            rig.post("stacks/app/services/db/restore", json!({"destroy_data": true})).await;
            let failure = rig.until_backup(number, Value::Null).await["failure"].to_string();
            assert_eq!(failure.contains("The data is unchanged"), number == 1, "{failure}");
            assert_eq!(failure.contains("space for both the old and the new data"), number == 1, "{failure}");
            assert_eq!(Vec::from_iter(ids.iter().map(|id| volumes.read(id).len())), [records; 3]);
        }
        rig.becomes("ready").await;
    });
}

#[test]
fn volume_that_a_dead_agent_never_created_is_made_elsewhere() {
    simulate(seeds(5).quick(1), async |sim| {
        let mut rig = Rig::new(&sim, 3).await;
        let host = rig.cluster.agents()[0].number;
        rig.cluster.reboot_agent(host);
        rig.up(database(json!({}))).await;
        rig.pass(secs(20)).await;
        rig.cluster.move_agent(host).await;
        rig.becomes("ready").await;
        rig.until_reserved(3.0, 30.0).await;
    });
}
