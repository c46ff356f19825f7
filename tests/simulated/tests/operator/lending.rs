//! Lending of idle resources, on an agent with 4 CPUs and 4,000 MB that one service holds.

use libprocess::Address;

use super::*;

const AGENT: &str = "--resources=cpus:4;mem:4000 --isolation=cgroups/cpu,cgroups/mem";
const LENDS: &str = "--resource_estimator=usage";

fn revocable(text: &str) -> Resources {
    res(text).map(|resource| resource.revocable(true))
}

struct Site {
    cluster: Cluster,
    owner: Framework,
    borrower: Framework,
}

impl Site {
    async fn start(sim: &Sim, flags: &str) -> Site {
        let builder = Cluster::new(sim).agents(1).agent_flags(|flags| flags.resources = Some("cpus:4;mem:4000".into()));
        let mut cluster = builder.start().await;
        let owner = Framework::join(&mut cluster, info("db")).await;
        owner.run(&cluster, task("service", FOREVER, res("cpus:4;mem:4000"))).await;
        let borrower = Framework::join(&mut cluster, info("batch").capability(Capability::RevocableResources)).await;
        let mut site = Site { cluster, owner, borrower };
        site.restart_agent(flags).await;
        site
    }

    async fn restart_agent(&mut self, flags: &str) {
        self.cluster.kill_agent(0);
        self.cluster.restart_agent_with(0, &format!("{AGENT} {flags}")).await.unwrap();
        self.pass(30).await;
    }

    async fn pass(&self, seconds: u64) {
        self.cluster.sim().clock().advance(secs(seconds)).await;
    }

    fn load(&self, task: &str, cpus: f64, mem: u64) {
        self.cluster.agent(0).machine.set_load(task, cpus, mem);
    }

    async fn borrow(&self, name: &str, resources: &str) {
        self.borrower.run(&self.cluster, task(name, FOREVER, revocable(resources))).await;
        self.pass(2).await;
    }

    #[track_caller]
    fn assert_offered(&self, resources: &str) {
        assert_eq!(self.borrower.offered().revocable(), revocable(resources));
    }
}

#[test]
fn offers_follow_the_owners_use() {
    simulate(seeds(5).quick(1), async |sim| {
        let site = Site::start(&sim, LENDS).await;
        site.assert_offered("cpus:3.6;mem:3600");
        let rescinded = || site.owner.log().rescinded + site.borrower.log().rescinded;
        let before = rescinded();
        site.load("service", 0.05, 50);
        site.pass(30).await;
        assert_eq!(rescinded(), before, "noise changes no offer");

        site.load("service", 2.0, 1000);
        site.pass(5).await;
        site.assert_offered("cpus:1.6;mem:2600");
        let before = rescinded();
        site.load("service", 0.0, 0);
        site.pass(3).await;
        site.assert_offered("cpus:1.6;mem:2600");
        site.pass(6).await;
        site.assert_offered("cpus:3.6;mem:3600");
        assert_eq!(rescinded(), before, "growth rescinds no offer");
        assert!(site.owner.offered().revocable().is_empty());
        assert_no_restart(&site.cluster).await;
    });
}

#[test]
fn sustained_cpu_load_evicts_the_newest() {
    simulate(seeds(5).quick(1), async |sim| {
        let site = Site::start(&sim, LENDS).await;
        for name in ["old", "new"] {
            site.borrow(name, "cpus:1.5;mem:100").await;
            site.load(name, 1.5, 100);
        }
        site.load("service", 4.0, 0);
        sim.clock().advance(millis(450)).await;
        site.load("service", 0.0, 0);
        site.pass(10).await;
        assert!(site.borrower.ended().is_empty());

        site.load("service", 2.0, 0);
        site.pass(4).await;
        assert_eq!(site.borrower.ended(), ["new"]);
        let status = site.borrower.status(&site.cluster, "new", TaskState::Gone).await;
        assert_eq!(status.reason, Some(Reason::ContainerPreempted));
        site.load("service", 4.0, 0);
        site.pass(4).await;
        assert_eq!(site.borrower.ended(), ["new", "old"]);
        assert_eq!(site.borrower.offered().scalar(&Name::CPUS), None);
        assert!(site.owner.ended().is_empty());
        assert_no_restart(&site.cluster).await;
    });
}

#[test]
fn memory_shortage_evicts_the_greedy_first() {
    simulate(seeds(5).quick(1), async |sim| {
        let site = Site::start(&sim, LENDS).await;
        site.borrow("greedy", "cpus:1;mem:1000").await;
        site.borrow("modest", "cpus:1;mem:1000").await;
        site.load("greedy", 0.0, 2000);
        site.pass(4).await;
        site.assert_offered("cpus:1.6;mem:600");
        site.load("service", 0.0, 1000);
        site.pass(2).await;
        assert_eq!(site.borrower.ended(), ["greedy"]);
        site.load("service", 0.0, 4000);
        site.pass(2).await;
        assert_eq!(site.borrower.ended(), ["greedy", "modest"]);
        assert!(site.owner.ended().is_empty());
    });
}

#[test]
fn loans_survive_restarts_and_end_without_a_master() {
    simulate(seeds(5).quick(1), async |sim| {
        let mut site = Site::start(&sim, LENDS).await;
        site.borrow("job", "cpus:3;mem:1000").await;
        fail_over(&mut site.cluster).await;
        site.assert_offered("cpus:0.6;mem:2600");
        site.restart_agent(&format!("{LENDS} --qos_controller=usage")).await;
        site.assert_offered("cpus:0.6;mem:2600");
        let agent = site.cluster.agent(0);
        for name in ["agent", "resource_estimator", "qos_controller"] {
            sim.panic(&agent.node.untyped(&Address::new(name, agent.node.address())), "an injected fault");
            site.pass(30).await;
            site.assert_offered("cpus:0.6;mem:2600");
        }
        assert!(site.borrower.ended().is_empty());

        site.cluster.cut(agent);
        site.load("service", 4.0, 0);
        site.pass(4).await;
        assert!(agent.machine.spec("job").is_none() && agent.machine.spec("service").is_some());
        site.cluster.heal();
        site.borrower.status(&site.cluster, "job", TaskState::Gone).await;
        site.pass(30).await;
        site.assert_offered("mem:3600");
        assert_no_restart(&site.cluster).await;
    });
}

#[test]
fn modules_have_no_effect() {
    simulate(seeds(1), async |sim| {
        let mut site = Site::start(&sim, "--resource_estimator=org_apache_mesos_FixedResourceEstimator").await;
        site.assert_offered("");
        site.restart_agent("--resource_estimator=usage --qos_controller=org_apache_mesos_LoadQoSController").await;
        site.borrow("job", "cpus:3;mem:1000").await;
        site.load("service", 4.0, 4000);
        site.pass(30).await;
        site.assert_offered("");
        assert_eq!(site.borrower.ended(), ["job"]);
    });
}

#[test]
fn conflicting_flags_are_refused() {
    for (flags, advice) in [
        (format!("{LENDS} --isolation=posix/cpu"), "add cgroups/cpu,cgroups/mem"),
        (format!("{AGENT} --qos_controller=usage"), "add --resource_estimator=usage"),
        (format!("{AGENT} {LENDS} --oversubscribed_resources=cpus:1"), "remove one"),
    ] {
        let config: mesos_slave::Config = mesos_protocol::flags::read(&flags).unwrap();
        assert!(config.check_lending().unwrap_err().contains(advice), "{flags}");
    }
}
