//! Volumes, members and drains.

use super::*;

/// Three instances with volumes, and these further members.
pub(super) fn database(members: Value) -> Value {
    let mut db =
        service(json!({"stateful": true, "instances": 3, "volume": 10, "cpus": 1, "placement": {"one_per_agent": true}}));
    db.as_object_mut().unwrap().extend(members.as_object().unwrap().clone());
    json!({"db": db})
}

impl Rig {
    /// The ids of the volumes in a state.
    pub(super) async fn volumes(&self, state: &str) -> Vec<String> {
        let listing = self.get("volumes").await;
        let volumes = listing["volumes"].as_array().into_iter().flatten().filter(|volume| volume["state"] == state);
        volumes.map(|volume| volume["id"].as_str().unwrap().to_owned()).collect()
    }

    pub(super) async fn scale(&self, instances: u32) {
        self.post("stacks/app/services/db/scale", json!({"instances": instances})).await;
        self.becomes("ready").await;
    }

    pub(super) async fn until_reserved(&self, cpus: f64, disk: f64) {
        let matches = async |_: &Cluster| (self.reserved("cpus").await, self.reserved("disk").await) == (cpus, disk);
        self.cluster.until(&format!("{cpus} cpus and {disk} MiB are reserved"), matches).await;
    }
}

#[test]
fn instances_keep_their_place_through_updates_scaling_and_down() {
    simulate(seeds(10).quick(1), async |sim| {
        let mut rig = Rig::new(&sim, 3).await;
        rig.up(database(json!({}))).await;
        rig.becomes("ready").await;
        let (addresses, volumes, begun) = (rig.column("address").await, rig.volumes("used").await, rig.now());

        for cpus in [2.0, 0.5] {
            rig.up(database(json!({"cpus": cpus}))).await;
            rig.becomes("ready").await;
            rig.until_reserved(3.0 * cpus, 30.0).await;
        }
        assert_eq!((rig.starts("db").len(), rig.range_up("db", begun)), (9, (2, 3)));

        rig.scale(1).await;
        rig.until_reserved(0.5, 30.0).await;
        assert_eq!(rig.volumes("kept").await, volumes[1..]);
        rig.down(false).await;
        rig.becomes("down").await;
        rig.fail_over().await;
        rig.until_reserved(0.0, 30.0).await;
        rig.set_tag("two").await;
        rig.scale(3).await;
        assert_eq!((rig.column("address").await, rig.volumes("used").await), (addresses, volumes));

        rig.down(true).await;
        rig.until_reserved(0.0, 0.0).await;
        rig.until("stacks", |stacks| stacks["stacks"] == json!([])).await;
    });
}

#[test]
fn update_waits_for_an_instance_whose_host_moves() {
    simulate(seeds(10).quick(1), async |sim| {
        let mut rig = Rig::new(&sim, 3).await;
        rig.up(database(json!({"update": {"timeout": "30s"}}))).await;
        rig.becomes("ready").await;
        let (volumes, host) = (rig.volumes("used").await, rig.agent_of("db-1"));
        rig.cluster.reboot_agent(host);
        // The master reports the loss only after a minute.
        let begun = rig.now();
        rig.set_tag("two").await;
        rig.pass(secs(20)).await;
        assert!(rig.column("message").await[1].as_str().unwrap().starts_with("its agent does not answer"));
        rig.pass(secs(120)).await;
        assert_eq!(rig.starts("db").len(), 3);

        let moved = rig.cluster.move_agent(host).await;
        assert_eq!(rig.becomes("ready").await["revision"], 2);
        assert_eq!((rig.agent_of("db-1"), rig.volumes("used").await), (moved.number, volumes));
        assert_eq!(rig.range_up("db", begun).0, 2);
    });
}

#[test]
fn instance_without_a_volume_is_replaced_at_once_when_its_host_moves() {
    simulate(seeds(10).quick(2), async |sim| {
        let mut rig = Rig::new(&sim, 2).await;
        rig.up(database(json!({"instances": 2, "volume": null}))).await;
        rig.becomes("ready").await;
        let moved = rig.cluster.move_agent(rig.agent_of("db-0")).await;
        rig.pass(secs(100)).await;
        assert_eq!(rig.column("state").await, ["ready"; 2], "{:?}", rig.column("message").await);
        assert_eq!(rig.agent_of("db-0"), moved.number);
        rig.until_reserved(2.0, 0.0).await;
    });
}

#[test]
fn replaced_volume_is_kept_and_can_be_adopted() {
    simulate(seeds(10).quick(1), async |sim| {
        let mut rig = Rig::new(&sim, 4).await;
        rig.up(database(json!({}))).await;
        rig.becomes("ready").await;
        let (addresses, volumes, host) = (rig.column("address").await, rig.volumes("used").await, rig.agent_of("db-0"));
        rig.cluster.reboot_agent(host);
        rig.becomes("degraded").await;
        rig.post("stacks/app/services/db/replace", json!({"index": 0})).await;
        rig.becomes("ready").await;
        let replacement = rig.volumes("used").await.remove(0);
        assert!(rig.agent_of("db-0") != host && replacement != volumes[0]);

        rig.cluster.restart_agent(host).await;
        rig.cluster.until("the volume is listed", async |_| rig.volumes("unknown").await == volumes[..1]).await;
        rig.post(&format!("volumes/{}/adopt", volumes[0]), Value::Null).await;
        rig.becomes("ready").await;
        assert_eq!((rig.column("address").await, rig.volumes("used").await), (addresses, volumes));

        rig.cluster.until("the other is listed", async |_| rig.volumes("unknown").await == [replacement.clone()]).await;
        rig.until_reserved(4.0, 40.0).await;
        call(&rig.standby, "DELETE", &format!("/v1/volumes/{replacement}"), Value::Null).await;
        rig.until_reserved(3.0, 30.0).await;
    });
}

#[test]
fn instance_never_starts_without_its_volume() {
    simulate(seeds(5).quick(1), async |sim| {
        let rig = Rig::new(&sim, 1).await;
        rig.up(database(json!({"instances": 1}))).await;
        rig.becomes("ready").await;
        rig.scale(0).await;
        rig.until_reserved(0.0, 10.0).await;
        let agent = rig.cluster.read("/slaves").await["slaves"][0].take();
        let mut resources = agent["reserved_resources_full"]["services"].as_array().unwrap().iter();
        let volume = resources.find(|resource| resource["name"] == "disk").unwrap();
        rig.call_master("DESTROY_VOLUMES", json!({"agent_id": {"value": agent["id"]}, "volumes": [volume]})).await;

        rig.post("stacks/app/services/db/scale", json!({"instances": 1})).await;
        rig.pass(secs(90)).await;
        assert!(rig.column("message").await[0].as_str().unwrap().contains("lacks the volume"));
        assert_eq!(rig.starts("db").len(), 1);
    });
}

#[test]
fn change_of_members_reconfigures_each_instance_once() {
    simulate(seeds(10).quick(1), async |sim| {
        let rig = Rig::new(&sim, 5).await;
        let peers = "{{ peers | map(attribute='addresses.main') | join(',') }}";
        let mut services = database(json!({"env": {"PEERS": peers}, "hooks": {"join": "sleep 5", "leave": "sleep 20"}}));
        services["client"] =
            service(json!({"depends_on": ["db"], "env": {"N": "{{ dependencies.db.instances | length }}"}}));
        services["bystander"] = service(json!({"depends_on": ["db"]}));
        rig.up(services).await;
        rig.becomes("ready").await;
        let counts = || ["db-0", "db-1", "db-2", "db-3", "db-4", "client", "bystander"].map(|name| rig.starts(name).len());
        assert_eq!(counts(), [1, 1, 1, 0, 0, 1, 1]);

        rig.scale(5).await;
        assert_eq!(counts(), [2, 2, 2, 1, 1, 2, 1]);
        let begun = rig.now();
        rig.scale(3).await;
        assert_eq!(counts(), [3, 3, 3, 1, 1, 3, 1]);
        let [fourth, fifth] = ["db-3", "db-4"].map(|name| rig.starts(name)[0].ended.unwrap());
        assert!(fifth >= begun + secs(20) && fourth >= fifth + secs(20));
        assert_eq!(rig.range_up("db", begun).0, 2);
    });
}

#[test]
fn reconfiguration_waits_for_a_replaced_member() {
    simulate(seeds(10).quick(1), async |sim| {
        let rig = Rig::new(&sim, 4).await;
        let peers = "{{ peers | map(attribute='addresses.main') | join(',') }}";
        rig.up(database(json!({"env": {"PEERS": peers}, "hooks": {"join": "sleep 30"}}))).await;
        rig.becomes("ready").await;
        rig.post("stacks/app/services/db/replace", json!({"index": 0, "force": true})).await;
        rig.becomes("ready").await;
        let joined = rig.starts("db-0")[1].at + secs(30);
        assert!(["db-1", "db-2"].iter().all(|name| rig.starts(name)[0].ended.unwrap() >= joined));
    });
}

#[test]
fn dependents_that_cannot_reach_a_moved_database_restart_although_none_is_ready() {
    simulate(seeds(5).quick(1), async |sim| {
        let rig = Rig::new(&sim, 3).await;
        let mut services = database(json!({"instances": 1}));
        let command = "listen {{ instance.ports.main }}; sleep 100; close {{ instance.ports.main }}; sleep 999999";
        services["client"] =
            service(json!({"depends_on": ["db"], "instances": 3, "command": command, "update": {"surge": false}}));
        rig.up(services).await;
        rig.becomes("ready").await;
        rig.until("stacks/app", |stack| stack["services"][0]["ready"] == 0).await;

        rig.post("stacks/app/services/db/replace", json!({"index": 0, "force": true, "destroy_data": true})).await;
        rig.becomes("ready").await;
        assert_eq!(rig.starts("client").len(), 6);
    });
}

#[test]
fn instance_stays_while_its_leave_hook_fails() {
    simulate(seeds(5).quick(1), async |sim| {
        let rig = Rig::new(&sim, 3).await;
        rig.up(database(json!({"hooks": {"leave": "false"}}))).await;
        rig.becomes("ready").await;
        rig.post("stacks/app/services/db/scale", json!({"instances": 1})).await;
        rig.pass(secs(120)).await;
        assert_eq!(rig.column("state").await, ["ready", "ready", "leaving"]);
        assert!(rig.column("message").await[2].as_str().unwrap().starts_with("hooks.leave exited with status 1"));

        rig.post("stacks/app/services/db/scale", json!({"instances": 1, "force": true})).await;
        rig.becomes("ready").await;
        assert_eq!((rig.cluster.ledger().running().len(), rig.volumes("kept").await.len()), (1, 2));
    });
}

#[test]
fn drains_take_one_instance_down_at_a_time() {
    simulate(seeds(10).quick(1), async |sim| {
        let rig = Rig::new(&sim, 3).await;
        rig.up(database(json!({}))).await;
        rig.becomes("ready").await;
        let (begun, hosts) = (rig.now(), ["db-0", "db-1"].map(|name| rig.agent_of(name)));
        rig.operate("DRAIN_AGENT", hosts[0]).await;
        rig.pass(secs(10)).await;
        rig.operate("DRAIN_AGENT", hosts[1]).await;
        rig.pass(secs(90)).await;
        assert_eq!((rig.drained_agents().await, rig.starts("db-1")[0].ended), (1, None));

        rig.operate("REACTIVATE_AGENT", hosts[0]).await;
        rig.cluster
            .until("the second is drained", async |_| {
                rig.starts("db-1")[0].ended.is_some() && rig.drained_agents().await == 1
            })
            .await;
        rig.operate("REACTIVATE_AGENT", hosts[1]).await;
        rig.becomes("ready").await;
        assert_eq!(rig.range_up("db", begun).0, 2);
    });
}

#[test]
fn random_changes_and_failovers_keep_the_data_and_a_majority() {
    simulate(seeds(50).quick(1), async |sim| {
        let mut rig = Rig::new(&sim, 4).await;
        rig.up(database(json!({"env": {"PEERS": "{{ peers | length }}"}}))).await;
        rig.becomes("ready").await;
        let (volumes, begun) = (rig.volumes("used").await, rig.now());
        let random = rig.cluster.master().random();
        for round in 0..10 {
            rig.until("stacks/app", |stack| !stack.is_null()).await;
            match random.bits() % 6 {
                0 => rig.set_tag("broken").await,
                1 => rig.set_tag(&format!("good-{round}")).await,
                2 => rig.post("stacks/app/services/db/scale", json!({"instances": 3 + random.bits() % 2})).await,
                3 => rig.post("stacks/app/services/db/restart", json!({})).await,
                4 => rig.fail_over().await,
                _ => {
                    rig.cluster.kill_master();
                    rig.cluster.restart_master().await;
                    rig.pass(secs(30)).await;
                }
            }
            rig.pass(random.duration(secs(20))).await;
        }
        rig.until("stacks/app", |stack| !stack.is_null()).await;
        rig.set_tag("last").await;
        rig.scale(3).await;
        assert_eq!(rig.get("stacks/app").await["options"]["tag"], "last");
        assert_eq!((rig.volumes("used").await, rig.cluster.ledger().running().len()), (volumes, 3));
        assert!(rig.range_up("db", begun).0 >= 2);
    });
}

#[test]
fn failed_change_of_the_program_pauses() {
    simulate(seeds(3).quick(1), async |sim| {
        let rig = Rig::new(&sim, 3).await;
        rig.up(database(json!({}))).await;
        rig.becomes("ready").await;
        let upgraded = json!({"options": {"tag": {"type": "string", "default": "broken"}}, "name": "app",
                              "services": database(json!({"fetch": ["/opt/db-2.tar"]}))});
        rig.post("stacks", json!({"source": upgraded.to_string()})).await;
        let paused = rig.becomes("paused").await;
        assert!(paused.to_string().contains("previous program of db"), "{paused}");
        assert_eq!(paused["revision"], 2);
        rig.post("stacks/app/rollback", json!({})).await;
        assert_eq!(rig.becomes("ready").await["revision"], 1);
    });
}
