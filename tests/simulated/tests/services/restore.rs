//! What a restored backup does not know keeps running, and no instance starts empty beside its data.

use super::{stateful::database, *};

/// Three instances whose environment has the stack's id.
fn identified() -> Value {
    database(json!({"env": {"ID": "{{ stack.id }}"}}))
}

impl Rig {
    pub(super) async fn restore(&mut self, backup: &[u8]) {
        for node in [&self.leader, &self.standby] {
            self.cluster.sim().kill(node);
        }
        self.cluster.restore_master(backup).await;
        self.standby = start_scheduler(self.cluster.sim().restart(&self.standby).await, &self.cluster).await;
        self.until("stacks", |stacks| !stacks.is_null()).await;
    }

    pub(super) async fn until_lost(&self, count: usize) -> Vec<String> {
        let lost = self.until("volumes/lost", |lost| lost["volumes"].as_array().is_some_and(|all| all.len() == count)).await;
        lost["volumes"].as_array().unwrap().iter().map(|volume| volume["id"].as_str().unwrap().to_owned()).collect()
    }

    async fn until_message(&self, index: usize, text: &str) {
        let has_text = |all: &Value| all["instances"][index]["message"].as_str().is_some_and(|own| own.contains(text));
        self.until("instances", has_text).await;
    }

    pub(super) async fn refusal(&self, path: &str, body: Value) -> String {
        let response = self.standby.handle_request(Request::post(&format!("/v1/{path}"), &body)).await;
        assert_eq!(response.status, 409);
        String::from_utf8_lossy(&response.body).into_owned()
    }

    /// The stack ids that the reservations of the used volumes have as a label.
    async fn data_sets(&self) -> BTreeSet<String> {
        let (used, agents) = (self.volumes("used").await, self.cluster.read("/slaves").await);
        let mut found = BTreeSet::new();
        for agent in agents["slaves"].as_array().unwrap() {
            for resource in agent["reserved_resources_full"]["services"].as_array().into_iter().flatten() {
                let text = resource.to_string();
                if used.iter().any(|id| text.contains(&format!("\"{id}\""))) {
                    found.insert(text.split_once("mesos.data_set").unwrap().1.split('"').nth(4).unwrap().to_owned());
                }
            }
        }
        found
    }

    fn running(&self) -> usize {
        self.cluster.ledger().running().len()
    }
}

#[test]
fn surplus_task_is_killed_although_its_agent_returns_late() {
    simulate(seeds(10).quick(1), async |sim| {
        let mut rig = Rig::new(&sim, 2).await;
        rig.up(json!({"web": service(json!({"instances": 1}))})).await;
        rig.becomes("ready").await;
        let backup = rig.cluster.backup().await;
        rig.post("stacks/app/services/web/scale", json!({"instances": 2})).await;
        rig.becomes("ready").await;

        let agent = rig.agent_of("web-1");
        rig.cluster.kill_agent(agent);
        rig.restore(&backup).await;
        rig.pass(secs(20)).await;
        rig.cluster.restart_agent(agent).await;
        rig.pass(secs(20)).await;
        assert_eq!((rig.running(), rig.starts("web").len()), (1, 2));
    });
}

#[test]
fn lost_stack_keeps_running_and_is_found_again() {
    simulate(seeds(10).quick(1), async |sim| {
        let cluster = Cluster::new(&sim).agents(5).start().await;
        let before_the_scheduler = cluster.backup().await;
        let mut rig = Rig::on(cluster).await;
        rig.up(identified()).await;
        rig.becomes("ready").await;
        rig.scale(4).await;
        let (volumes, addresses) = (rig.volumes("used").await, rig.column("address").await);

        rig.restore(&before_the_scheduler).await;
        assert_eq!(rig.until_lost(4).await, volumes);
        rig.pass(secs(300)).await;
        assert_eq!((rig.running(), rig.starts("db").len()), (4, 4));
        assert_eq!(rig.cluster.read("/frameworks").await["frameworks"].as_array().unwrap().len(), 1);

        let elsewhere = json!({"name": "app", "role": "other", "services": identified()});
        assert!(rig.refusal("stacks", json!({"source": elsewhere.to_string()})).await.contains("--role services"));
        rig.up(database(json!({"volume": 20}))).await;
        rig.until_message(0, "it has 10 MiB, not 20").await;
        rig.down(false).await;
        rig.until("stacks", |all| all["stacks"] == json!([])).await;
        assert_eq!(rig.running(), 4);

        rig.up(identified()).await;
        rig.becomes("ready").await;
        assert_eq!((rig.volumes("used").await, rig.column("address").await), (volumes, addresses));
        rig.scale(5).await;
        assert_eq!((rig.data_sets().await.len(), rig.running()), (1, 5));
    });
}

#[test]
fn new_stack_waits_for_a_volume_that_was_not_found() {
    simulate(seeds(10).quick(1), async |sim| {
        let mut rig = Rig::new(&sim, 4).await;
        let backup = rig.cluster.backup().await;
        rig.up(identified()).await;
        rig.becomes("ready").await;
        let (volumes, host) = (rig.volumes("used").await, rig.agent_of("db-0"));
        rig.cluster.reboot_agent(host);
        rig.restore(&backup).await;
        rig.up(identified()).await;
        rig.until_message(0, "its volume was not found").await;
        rig.pass(secs(120)).await;
        assert_eq!((rig.running(), rig.starts("db").len()), (2, 3));

        if sim.random().below(2) == 0 {
            rig.cluster.restart_agent(host).await;
            rig.becomes("ready").await;
            assert_eq!(rig.volumes("used").await, volumes);
        } else {
            rig.post("stacks/app/services/db/replace", json!({"index": 0})).await;
            rig.becomes("ready").await;
            assert_eq!(rig.volumes("used").await[1..], volumes[1..]);
        }
    });
}

#[test]
fn volume_never_joins_an_empty_successor() {
    simulate(seeds(10).quick(1), async |sim| {
        let mut rig = Rig::new(&sim, 6).await;
        let backup = rig.cluster.backup().await;
        rig.up(identified()).await;
        rig.becomes("ready").await;
        let (volumes, hosts) = (rig.volumes("used").await, ["db-0", "db-1", "db-2"].map(|name| rig.agent_of(name)));
        hosts.iter().for_each(|host| rig.cluster.reboot_agent(*host));
        rig.restore(&backup).await;
        rig.up(identified()).await;
        rig.becomes("ready").await;
        for host in hosts {
            rig.cluster.restart_agent(host).await;
        }
        rig.until_lost(3).await;
        rig.until_message(1, "another stack with this name has left data").await;

        let adopt = format!("volumes/{}/adopt", volumes[1]);
        assert!(rig.refusal(&adopt, Value::Null).await.contains("would overwrite its data"));
        rig.down(false).await;
        rig.becomes("down").await;
        rig.post(&adopt, Value::Null).await;
        rig.post("stacks", json!({"name": "app"})).await;
        rig.becomes("ready").await;
        assert_eq!(rig.volumes("used").await, volumes);
        rig.cluster.until("the successor's volumes are kept", async |_| rig.volumes("unknown").await.len() == 3).await;
        rig.until_lost(0).await;
    });
}

#[test]
fn instance_waits_while_it_has_a_newer_volume() {
    simulate(seeds(10).quick(1), async |sim| {
        let mut rig = Rig::new(&sim, 4).await;
        rig.up(identified()).await;
        rig.becomes("ready").await;
        let (backup, older) = (rig.cluster.backup().await, rig.volumes("used").await);
        rig.post("stacks/app/services/db/replace", json!({"index": 0, "force": true})).await;
        rig.becomes("ready").await;
        let newer = rig.volumes("used").await;
        rig.until_lost(0).await;

        rig.restore(&backup).await;
        rig.until_message(0, &format!("adopt {}", newer[0])).await;
        rig.pass(secs(120)).await;
        assert_eq!((rig.running(), rig.starts("db-0").len()), (3, 2));
        let chosen = if sim.random().below(2) == 0 { older } else { newer };
        rig.post(&format!("volumes/{}/adopt", chosen[0]), Value::Null).await;
        rig.becomes("ready").await;
        rig.cluster.until("one task is left", async |_| rig.running() == 3).await;
        assert_eq!(rig.volumes("used").await, chosen);
    });
}

#[test]
fn scaling_up_uses_the_volumes_that_are_newer_than_the_backup() {
    simulate(seeds(10).quick(1), async |sim| {
        let mut rig = Rig::new(&sim, 4).await;
        rig.up(database(json!({"instances": 2}))).await;
        rig.becomes("ready").await;
        let backup = rig.cluster.backup().await;
        rig.scale(4).await;
        let volumes = rig.volumes("used").await;

        rig.restore(&backup).await;
        assert_eq!(rig.until_lost(2).await, volumes[2..]);
        rig.scale(3).await;
        assert_eq!((&rig.volumes("used").await[..], rig.running()), (&volumes[..3], 4));
        rig.post(&format!("volumes/{}/adopt", volumes[3]), Value::Null).await;
        rig.until("stacks/app", |stack| stack["services"][0]["ready"] == 4).await;
        assert_eq!(rig.volumes("used").await, volumes);
    });
}

#[test]
fn replacing_the_only_copy_needs_consent() {
    simulate(seeds(3).quick(1), async |sim| {
        let rig = Rig::new(&sim, 2).await;
        rig.up(database(json!({"instances": 1}))).await;
        rig.becomes("ready").await;
        let (volumes, replace) = (rig.volumes("used").await, "stacks/app/services/db/replace");
        assert!(rig.refusal(replace, json!({"index": 0, "force": true})).await.contains("the only copy"));
        rig.post(replace, json!({"index": 0, "force": true, "destroy_data": true})).await;
        rig.becomes("ready").await;
        assert_ne!(rig.volumes("used").await, volumes);

        let volumes = rig.volumes("used").await;
        rig.post(replace, json!({"index": 0, "force": true, "start_empty": true})).await;
        rig.becomes("ready").await;
        rig.pass(secs(120)).await;
        assert_eq!(rig.volumes("unknown").await, volumes);
        assert_eq!(rig.volumes("used").await.len(), 1);
    });
}

#[test]
fn scheduler_that_cannot_store_its_first_id_registers_once() {
    simulate(seeds(10).quick(1), async |sim| {
        use mesos_protocol::messages::master_scheduler::ToScheduler;
        let cluster = Cluster::new(&sim).agents(1).start().await;
        let first = sim.node("10.0.3.1:7080").role(Role::Framework).start().await;
        let deaf = first.address();
        sim.network().filter(mesos_kit::filters::of(move |message: &ToScheduler, passing| {
            let is_lost = matches!(message, ToScheduler::Subscribed { .. }) && passing.to.node == deaf;
            if is_lost { libprocess::testing::Verdict::Drop } else { libprocess::testing::Verdict::Pass }
        }));
        let first = start_scheduler(first, &cluster).await;
        let ids = async || {
            let listing = cluster.read("/frameworks").await;
            Vec::from_iter(listing["frameworks"].as_array().unwrap().iter().map(|framework| framework["id"].clone()))
        };
        let registered = ids().await;
        assert_eq!(registered.len(), 1);

        sim.kill(&first);
        let second = start_scheduler(sim.node("10.0.3.2:7080").role(Role::Framework).start().await, &cluster).await;
        sim.clock().advance(secs(30)).await;
        assert_eq!(call(&second, "GET", "/framework", Value::Null).await["id"], registered[0]);
        assert_eq!(ids().await, registered);
    });
}

#[test]
fn open_revision_does_not_start_after_a_newer_one() {
    simulate(seeds(10).quick(1), async |sim| {
        let mut rig = Rig::new(&sim, 1).await;
        let deploy = |release: &str| {
            let services = database(json!({"instances": 1, "env": {"RELEASE": release}}));
            let options = json!({"tag": {"type": "string", "default": "one"}});
            let source = json!({"name": "app", "options": options, "security": {"auth": false}, "services": services});
            json!({"source": source.to_string()})
        };
        rig.post("stacks", deploy("old")).await;
        rig.becomes("ready").await;
        let backup = rig.cluster.backup().await;
        rig.post("stacks", deploy("new")).await;
        rig.pass(secs(120)).await;
        rig.becomes("ready").await;

        rig.restore(&backup).await;
        rig.until("stacks/app", |stack| stack["services"][0]["warnings"].to_string().contains("no instance starts")).await;
        rig.pass(secs(120)).await;
        assert_eq!((rig.running(), rig.starts("db").len()), (1, 2));

        let host = rig.agent_of("db-0");
        rig.cluster.reboot_agent(host);
        rig.cluster.restart_agent(host).await;
        rig.fail_over().await;
        rig.pass(secs(300)).await;
        assert_eq!(rig.starts("db").len(), 2);

        rig.post("stacks", deploy("new")).await;
        rig.becomes("ready").await;
        assert_eq!(rig.running(), 1);
    });
}

#[test]
fn lost_host_refuses_a_restore_but_not_a_replacement() {
    simulate(seeds(10).quick(1), async |sim| {
        let rig = Rig::new(&sim, 2).await;
        let hooks = json!({"backup": "true", "restore": "true"});
        rig.up(database(json!({"instances": 1, "backup": {"to": "/backups"}, "hooks": hooks}))).await;
        rig.becomes("ready").await;
        let host = rig.agent_of("db-0");
        rig.cluster.reboot_agent(host);
        rig.post("stacks/app/services/db/backup", json!({})).await;
        rig.until("instances", |all| all["instances"][0]["state"] == "unreachable").await;

        let refusal = rig.refusal("stacks/app/services/db/restore", json!({"destroy_data": true})).await;
        assert!(refusal.contains("mesos service replace app.db-0"), "{refusal}");
        rig.post("stacks/app/services/db/replace", json!({"index": 0, "start_empty": true})).await;
        rig.until("instances", |all| all["instances"][0]["state"] == "ready").await;
    });
}
