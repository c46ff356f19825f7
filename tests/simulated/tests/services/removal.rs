//! What goes with a stack, and what stays.

use super::{stateful::database, *};

impl Rig {
    async fn until_gone(&self) {
        self.until("stacks", |stacks| stacks["stacks"] == json!([])).await;
    }

    async fn replace(&self, index: u32) {
        self.post("stacks/app/services/db/replace", json!({"index": index, "force": true})).await;
        self.becomes("ready").await;
    }

    /// Starts a framework with the name `app`, which stands for the program of the stack's scheduler.
    async fn start_framework(&self, address: &str, namespace: &str) -> Node {
        let node = self.cluster.sim().node(address).role(Role::Framework).start().await;
        let flags = format!("--user www --role jobs --framework_name app --namespace {namespace}");
        let settings = mesos_protocol::flags::read(&flags).unwrap();
        mesos_framework::start::<Services>(&node, self.cluster.master_list(), settings, ()).await.unwrap();
        self.pass(secs(10)).await;
        node
    }

    /// Has such a framework run one task.
    async fn run_job(&self, framework: &Node, name: &str) {
        let source = json!({"name": name, "services": {"main": {"command": "sleep 999999"}}});
        call(framework, "POST", "/v1/stacks", json!({"source": source.to_string()})).await;
        self.pass(secs(10)).await;
        assert!(self.runs(name));
    }

    fn runs(&self, name: &str) -> bool {
        self.cluster.ledger().running().iter().any(|start| start.task_id.as_str().starts_with(name))
    }
}

#[test]
fn replaced_volumes_go_with_the_data() {
    simulate(seeds(10).quick(1), async |sim| {
        let mut rig = Rig::new(&sim, 4).await;
        rig.up(database(json!({}))).await;
        rig.becomes("ready").await;
        rig.replace(0).await;
        rig.until_reserved(4.0, 40.0).await;
        rig.down(true).await;
        rig.fail_over().await;
        rig.until_gone().await;
        assert_eq!(rig.reserved("disk").await, 0.0);
    });
}

#[test]
fn volumes_on_a_lost_host_are_destroyed_when_it_returns() {
    simulate(seeds(10).quick(1), async |sim| {
        let mut rig = Rig::new(&sim, 4).await;
        rig.up(database(json!({}))).await;
        rig.becomes("ready").await;
        let host = rig.agent_of("db-1");
        rig.cluster.reboot_agent(host);
        rig.pass(secs(120)).await;
        rig.replace(1).await;
        rig.down(true).await;
        rig.until_gone().await;

        rig.cluster.restart_agent(host).await;
        rig.cluster.until("the host is back", async |cluster| cluster.agents_registered().await == 4).await;
        rig.pass(secs(700)).await;
        assert_eq!((rig.reserved("disk").await, rig.volumes("unknown").await), (0.0, Vec::new()));
    });
}

#[test]
fn removal_names_the_host_that_it_waits_for() {
    simulate(seeds(5).quick(1), async |sim| {
        let rig = Rig::new(&sim, 3).await;
        rig.up(database(json!({}))).await;
        rig.becomes("ready").await;
        let (host, volume) = (rig.agent_of("db-1"), rig.volumes("used").await.remove(1));
        rig.operate("DEACTIVATE_AGENT", host).await;
        rig.down(true).await;
        rig.pass(secs(120)).await;
        let stack = rig.becomes("stopping").await;
        assert!(stack["services"][0]["message"].as_str().unwrap().contains(&volume), "{stack}");
        rig.operate("MARK_AGENT_GONE", host).await;
        rig.until_gone().await;
    });
}

#[test]
fn volume_of_another_stack_with_the_name_stays() {
    simulate(seeds(5).quick(1), async |sim| {
        let mut rig = Rig::new(&sim, 2).await;
        let backup = rig.cluster.backup().await;
        rig.up(database(json!({"instances": 1}))).await;
        rig.becomes("ready").await;
        let (host, older) = (rig.agent_of("db-0"), rig.volumes("used").await);
        rig.cluster.reboot_agent(host);
        rig.restore(&backup).await;
        rig.up(database(json!({"instances": 1}))).await;
        rig.becomes("ready").await;
        rig.cluster.restart_agent(host).await;
        rig.until_lost(1).await;

        rig.down(true).await;
        rig.until_gone().await;
        assert_eq!((rig.reserved("disk").await, rig.volumes("unknown").await), (10.0, older));
    });
}

#[test]
fn framework_goes_with_its_stack() {
    let with_teardown =
        ["app", "/app", "app/state"].map(|namespace| (json!({"framework": true, "teardown": true}), namespace));
    for (members, namespace) in [(json!({"scheduler": true}), "services:app")].into_iter().chain(with_teardown) {
        for destroys_data in [false, true] {
            simulate(seeds(5).quick(1), async |sim| {
                let mut rig = Rig::new(&sim, 2).await;
                rig.up(json!({"main": service(members.clone())})).await;
                rig.becomes("ready").await;
                let own = rig.start_framework("10.0.3.3:7080", namespace).await;
                rig.run_job(&own, "own").await;
                let other = rig.start_framework("10.0.3.4:7080", "other").await;
                rig.run_job(&other, "other").await;
                sim.kill(&other);

                rig.down(destroys_data).await;
                rig.until("stacks/app", |stack| stack.to_string().contains("the lease of its scheduler")).await;
                sim.kill(&own);
                rig.cluster.kill_master();
                rig.cluster.restart_master().await;
                rig.fail_over().await;
                rig.until_gone().await;
                assert_eq!((rig.runs("own"), rig.runs("other")), (false, true));

                // A framework that still has its state runs its work again.
                rig.start_framework("10.0.3.5:7080", namespace).await;
                rig.pass(secs(120)).await;
                assert_eq!(rig.runs("own"), !destroys_data);
            });
        }
    }
}
