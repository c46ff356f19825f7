//! No volume is destroyed without a request, and no instance runs on another's.

use std::path::Path;

use super::*;

type Instances = BTreeSet<String>;

const ROLE: &str = "--mesos_role=db";
const DIRECTORY: &str = "/var/lib/mesos/volumes/roles/db";

pub(super) fn database(instances: u32) -> Value {
    let volume = json!({ "containerPath": "data", "mode": "RW", "persistent": { "size": 10 } });
    app(json!({ "instances": instances, "container": { "type": "MESOS", "volumes": [volume] } }))
}

fn instance_of(task: &str) -> String {
    task.split("._app.").next().unwrap().to_owned()
}

impl Marathon {
    /// The instances that run on any machine, whatever Marathon and the master know.
    pub(super) fn running_instances(&self) -> Instances {
        let machines = self.cluster.agents().iter().map(|agent| &agent.machine);
        let runs = |task: &str| machines.clone().any(|machine| machine.spec(task).is_some());
        let starts = self.cluster.ledger().running();
        starts.iter().map(|start| start.task_id.as_str()).filter(|task| runs(task)).map(instance_of).collect()
    }

    /// Waits until this many instances run and are ready, and returns them.
    async fn stable(&self, count: usize) -> Instances {
        self.stable_beside(count, &Instances::new()).await
    }

    /// Like `stable`, while any of the `unknown` instances may run too.
    async fn stable_beside(&self, count: usize, unknown: &Instances) -> Instances {
        let ready = |why: &Value| -> Instances {
            let tasks = why["tasks"].as_array().unwrap().iter().filter(|task| task["state"] == "TASK_RUNNING");
            tasks.map(|task| instance_of(&text(&task["id"]))).collect()
        };
        let agrees = |why: &Value| {
            let (ready, running) = (ready(why), self.running_instances());
            let others_are_unknown = ready.is_subset(&running) && (&running - &ready).is_subset(unknown);
            ready.len() == count && why["deployment"].is_null() && others_are_unknown
        };
        ready(&self.until("why/db", agrees).await)
    }

    async fn scale(&self, count: usize) -> Instances {
        self.scale_beside(count, &Instances::new()).await
    }

    async fn scale_beside(&self, count: usize, unknown: &Instances) -> Instances {
        self.begin("PUT", "apps/db", json!({ "instances": count })).await;
        self.stable_beside(count, unknown).await
    }

    /// Scales up. A new instance may be placed on a host that has just gone for good. Marathon cannot know that it holds no
    /// data, and waits until the operator destroys it.
    async fn grow(&self, count: usize, existing: &Instances, unknown: &Instances) -> Instances {
        self.begin("PUT", "apps/db", json!({ "instances": count })).await;
        let stranded = |why: &Value| {
            let tasks = why["tasks"].as_array().unwrap().iter().filter(|task| task["state"] == "TASK_UNREACHABLE");
            tasks.map(|task| instance_of(&text(&task["id"]))).find(|instance| !existing.contains(instance))
        };
        let why = self.until("why/db", |why| why["deployment"].is_null() || stranded(why).is_some()).await;
        if let Some(instance) = stranded(&why) {
            assert_eq!(self.call("DELETE", &format!("volumes/{instance}"), Value::Null).await.0, 202);
        }
        self.stable_beside(count, unknown).await
    }

    /// Waits until `/v2/volumes` lists this many instances in a state, and returns them.
    async fn listed(&self, state: &str, count: usize) -> Instances {
        let select = |all: &Value| -> Instances {
            let volumes = all["volumes"].as_array().unwrap().iter();
            volumes.filter(|volume| volume["state"] == state).map(|volume| text(&volume["instanceId"])).collect()
        };
        select(&self.until("volumes", |all| select(all).len() == count).await)
    }

    /// The number of volumes on the disks of these agents.
    async fn directories(&self, agents: impl IntoIterator<Item = usize>) -> usize {
        let mut count = 0;
        for agent in agents {
            count += self.cluster.agent(agent).node.disk().list(Path::new(DIRECTORY)).await.map_or(0, |all| all.len());
        }
        count
    }

    async fn mark_gone(&self, agent: &str) {
        let call = json!({ "type": "MARK_AGENT_GONE", "mark_agent_gone": { "agent_id": { "value": agent } } });
        self.cluster.master().handle_request(Request::post("/api/v1", &call)).await;
    }

    async fn restore(&mut self, backup: &[u8]) {
        self.sim.kill(&self.node);
        self.cluster.restore_master(backup).await;
        self.restart().await;
    }
}

#[test]
fn newer_instances_keep_running_after_a_restore_and_are_found() {
    scenario(1, ROLE, async |m| {
        m.until("info", |info| info["frameworkId"].is_string()).await;
        let before_the_app = m.cluster.backup().await;
        m.change("PUT", "apps/db", database(1)).await;
        let first = m.stable(1).await;
        let backup = m.cluster.backup().await;
        let newer = &m.scale(3).await - &first;
        m.restore(&backup).await;
        assert_eq!(m.listed("unknown", 2).await, newer);
        m.explains("db", "2 unknown instances").await;
        m.wait(300).await;
        assert_eq!((m.running_instances(), m.directories([0]).await), (&first | &newer, 3));

        let [kept, unwanted] = Vec::from_iter(newer).try_into().unwrap();
        assert_eq!(m.call("POST", &format!("volumes/{kept}/adopt"), Value::Null).await.1["state"], "retired");
        assert_eq!(m.call("DELETE", &format!("volumes/{unwanted}"), Value::Null).await.0, 409);
        assert_eq!(m.call("DELETE", &format!("volumes/{unwanted}?force=true"), Value::Null).await.0, 202);
        assert_eq!(m.call("DELETE", &format!("volumes/{}", first.first().unwrap()), Value::Null).await.0, 409);
        assert_eq!(m.call("POST", "volumes/db.instance-none/adopt", Value::Null).await.0, 404);
        let both = m.scale(2).await;
        m.wait(10).await;
        assert_eq!((&both - &first, m.directories([0]).await), ([kept.clone()].into(), 2));

        m.restore(&before_the_app).await;
        assert_eq!(m.listed("unknown", 2).await, both);
        let adopt = m.call("POST", &format!("volumes/{kept}/adopt"), Value::Null).await;
        assert!(text(&adopt.1["message"]).contains("Deploy it"));
        let mut too_large = database(1);
        too_large["cpus"] = 2.into();
        m.begin("PUT", "apps/db", too_large).await;
        m.explains("db", "needs more").await;
        m.change("DELETE", "apps/db?force=true", Value::Null).await;
        let mut larger_volume = database(1);
        larger_volume["container"]["volumes"][0]["persistent"]["size"] = 20.into();
        m.begin("PUT", "apps/db", larger_volume).await;
        m.explains("db", "they have 10 MiB, not 20").await;
        m.change("DELETE", "apps/db?force=true", Value::Null).await;
        assert_eq!(m.running_instances(), both);
        m.change("PUT", "apps/db", database(2)).await;
        assert_eq!((m.stable(2).await, m.directories([0]).await), (both, 2));
    });
}

#[test]
fn an_instance_follows_its_volume_to_a_new_agent_id() {
    scenario(1, ROLE, async |m| {
        m.change("PUT", "apps/db", database(1)).await;
        let instance = m.stable(1).await;
        let old = m.tasks("db", "slaveId").await.remove(0);
        m.cluster.move_agent(0).await;
        assert_eq!(m.stable(1).await, instance);
        m.mark_gone(&old).await;

        // This time, the operator gives the agent up before its host returns.
        let old = m.tasks("db", "slaveId").await.remove(0);
        m.cluster.add_agent().await;
        m.cluster.cut(m.cluster.agent(1));
        m.mark_gone(&old).await;
        m.explains("db", "waiting for volumes").await;
        m.wait(30).await;
        assert_eq!(m.directories([2]).await, 0);
        m.cluster.heal();
        m.cluster.move_agent(1).await;
        assert_eq!((m.stable(1).await, m.directories([2, 3]).await), (instance, 1));
    });
}

#[test]
fn an_instance_keeps_its_own_volume() {
    scenario(1, ROLE, async |m| {
        m.change("PUT", "apps/db", database(2)).await;
        let both = m.stable(2).await;
        let kept = m.scale(1).await;
        assert_eq!(m.listed("retired", 1).await, &both - &kept);
        m.begin("DELETE", "apps/db/tasks", Value::Null).await;
        assert_eq!(m.stable(1).await, kept);
        m.scale(0).await;
        assert_eq!(m.scale(1).await, kept);

        m.begin("DELETE", &format!("apps/db/tasks/{}?wipe=true", kept.first().unwrap()), Value::Null).await;
        let fresh = m.stable(1).await;
        assert!(fresh.is_disjoint(&both));
        assert_eq!(m.scale(2).await, &(&both - &kept) | &fresh);
        m.change("DELETE", "apps/db", Value::Null).await;
        m.wait(10).await;
        assert_eq!(m.directories([0]).await, 0);
    });
}

#[test]
fn a_rollback_keeps_the_volumes_of_a_new_app() {
    scenario(1, ROLE, async |m| {
        let mut never_ready = database(1);
        never_ready["healthChecks"] = check("/bad");
        m.change("PUT", "apps/db?timeout=10", never_ready).await;
        m.listed("retired", 1).await;
        assert_eq!(m.directories([0]).await, 1);
    });
}

#[test]
fn an_instance_whose_launch_is_lost_is_replaced() {
    scenario(1, ROLE, async |m| {
        use mesos_protocol::messages::master_scheduler::ToMaster;
        let is_accept = |call: &ToMaster| matches!(call, ToMaster::Accept { .. });
        m.sim.network().filter(mesos_kit::filters::first(1, libprocess::testing::Verdict::Drop, is_accept));
        m.begin("PUT", "apps/db", database(1)).await;
        let lost = m.listed("used", 1).await;
        m.wait(1).await;
        m.cluster.crash_master();
        m.cluster.restart_master().await;
        assert!(m.stable(1).await.is_disjoint(&lost));
        assert_eq!(m.get("volumes").await["volumes"].as_array().unwrap().len(), 1);
    });
}

/// What the test expects of the app.
#[derive(Clone)]
struct Model {
    running: Instances,
    /// What ran before each scale-down that has not been undone, the latest last.
    larger: Vec<Instances>,
}

impl Model {
    /// Those of the existing instances that a restore has made Marathon forget.
    fn unknown(&self, existing: &Instances) -> Instances {
        self.larger.iter().fold(existing - &self.running, |unknown, known| &unknown - known)
    }
}

#[test]
fn volumes_survive_any_mix_of_operations() {
    simulate(seeds(100).quick(2).once(), async |sim| {
        let m = &mut Marathon::start(&sim, Cluster::new(&sim).agents(2), ROLE).await;
        let random = sim.random();
        let mut agents = [0, 1];
        m.change("PUT", "apps/db", database(2)).await;
        let mut model = Model { running: m.stable(2).await, larger: Vec::new() };
        let mut existing = model.running.clone();
        let mut backup = (m.cluster.backup().await, model.clone());
        for step in 0..10 {
            let count = model.running.len();
            let host = random.below(2) as usize;
            let operation = random.below(10);
            let unknown = model.unknown(&existing);
            match operation {
                0 if count > 0 => {
                    let smaller = m.scale_beside(count - 1, &unknown).await;
                    assert!(smaller.is_subset(&model.running));
                    model.larger.push(std::mem::replace(&mut model.running, smaller));
                }
                0 | 1 => {
                    if !unknown.is_empty() {
                        // A host that has just moved must register before its volumes can be found.
                        m.wait(10).await;
                    }
                    let larger = m.grow(count + 1, &existing, &unknown).await;
                    let created = usize::from(unknown.is_empty());
                    match model.larger.pop() {
                        Some(before) => assert_eq!(larger, before),
                        None => assert!(larger.is_superset(&model.running) && (&larger - &existing).len() == created),
                    }
                    existing.extend(larger.iter().cloned());
                    model.running = larger;
                }
                2 => drop(m.begin("PUT", "apps/db", json!({ "cmd": format!("sleep 99999{step}") })).await),
                3 => drop(m.begin("DELETE", "apps/db/tasks", Value::Null).await),
                4 => {
                    m.cluster.reboot_agent(agents[host]);
                    // Other resources give it a new id.
                    m.cluster.restart_agent_with(agents[host], &format!("--resources=mem:{}", 3000 + step)).await.unwrap();
                }
                5 | 6 => {
                    let old = m.cluster.id_of(m.cluster.agent(agents[host])).await;
                    agents[host] = m.cluster.move_agent(agents[host]).await.number;
                    if let Some(old) = old.filter(|_| operation == 6) {
                        m.mark_gone(old.as_str()).await;
                    }
                }
                7 => backup = (m.cluster.backup().await, model.clone()),
                8 => {
                    m.restore(&backup.0).await;
                    model = backup.1.clone();
                }
                _ => {}
            }
            // A failover may strike in the middle of the operation.
            sim.clock().advance(millis(1 << random.below(9))).await;
            match random.below(4) {
                0 => {
                    m.cluster.crash_master();
                    m.cluster.restart_master().await;
                }
                1 => {
                    sim.crash(&m.node);
                    m.restart().await;
                }
                _ => {}
            }
            let running = m.stable_beside(model.running.len(), &model.unknown(&existing)).await;
            assert_eq!(running, model.running, "step {step}, operation {operation}");
            assert_eq!(m.directories(agents).await, existing.len(), "step {step}, operation {operation}");
        }
        let is_complete = |all: &Value| column(&all["volumes"], "instanceId") == Vec::from_iter(existing.iter().cloned());
        m.until("volumes", is_complete).await;
    });
}
