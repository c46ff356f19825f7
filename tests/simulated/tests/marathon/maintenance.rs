//! Graceful drains and maintenance schedules.

use super::{volumes::database, *};

impl Marathon {
    async fn operate(&self, path: &str, body: Value) {
        let mut request = Request::post(path, &body);
        request.headers.insert("content-type".into(), "application/json".into());
        let response = self.cluster.master().handle_request(request).await;
        assert!(response.is_success(), "{}", String::from_utf8_lossy(&response.body));
    }

    async fn first_agent(&self) -> Value {
        json!({ "agent_id": { "value": self.cluster.id_of(self.cluster.agent(0)).await.unwrap() } })
    }

    async fn reactivate(&self) {
        self.operate("/api/v1", json!({ "type": "REACTIVATE_AGENT", "reactivate_agent": self.first_agent().await })).await;
    }

    /// Waits until no instance of `web` is left on the first agent, and checks that `count` are healthy all the while.
    async fn vacates(&self, count: u64) {
        let old = self.first_agent().await["agent_id"]["value"].take();
        let has_moved = |body: &Value| {
            assert!(body["app"]["tasksHealthy"].as_u64() >= Some(count), "{body}");
            body["app"]["tasks"].as_array().unwrap().iter().all(|task| task["slaveId"] != old)
        };
        self.until("apps/web", has_moved).await;
    }
}

fn web() -> Value {
    let strategy = json!({ "minimumHealthCapacity": 0.5, "maximumOverCapacity": 0 });
    app(json!({ "instances": 3, "healthChecks": check("/"), "upgradeStrategy": strategy }))
}

#[test]
fn a_graceful_drain_moves_services_and_stops_databases() {
    scenario(1, "--mesos_role=db", async |m| {
        m.change("PUT", "apps/web", web()).await;
        m.change("PUT", "apps/db", database(1)).await;
        let database = m.tasks("db", "host").await;
        m.cluster.add_agent().await;
        let start = m.sim.clock().now();
        m.operate("/master/drain?deadline=10mins", m.first_agent().await).await;
        m.vacates(3).await;
        let is_drained = async |all: &Cluster| all.read("/slaves").await.to_string().contains("DRAINED");
        m.cluster.until("the agent is drained", is_drained).await;
        assert!(m.sim.clock().now() - start < mins(1));
        m.explains("db", "waiting for volumes").await;
        assert_eq!(m.live_tasks().await.len(), 3);

        m.reactivate().await;
        let task = m.until("why/db", |why| why["ready"] == 1).await["tasks"][0]["id"].take();
        m.wait(30).await;
        assert_eq!((m.tasks("db", "id").await, m.tasks("db", "host").await), (vec![text(&task)], database));
    });
}

#[test]
fn instances_with_nowhere_to_go_run_until_the_deadline() {
    scenario(1, "", async |m| {
        m.change("PUT", "apps/web", web()).await;
        let tasks = m.live_tasks().await;
        m.operate("/master/drain?deadline=1mins", m.first_agent().await).await;
        m.wait(30).await;
        m.reactivate().await;
        m.wait(45).await;
        assert_eq!(m.live_tasks().await, tasks);

        m.operate("/master/drain?deadline=1mins", m.first_agent().await).await;
        m.cluster.crash_master();
        m.cluster.restart_master().await;
        m.wait(55).await;
        assert_eq!(m.live_tasks().await, tasks);
        m.wait(10).await;
        assert_eq!(m.live_tasks().await, [""; 0]);
    });
}

#[test]
fn instances_move_before_a_maintenance_window() {
    scenario(1, "--mesos_role=db --draining_seconds=30", async |m| {
        m.change("PUT", "apps/web", web()).await;
        m.change("PUT", "apps/db", database(1)).await;
        let tasks = m.live_tasks().await;
        m.cluster.add_agent().await;
        let start = (m.node.clock().since_epoch() + mins(1)).as_nanos() as u64;
        let window =
            json!({ "machine_ids": [{ "ip": "10.0.1.1" }], "unavailability": { "start": { "nanoseconds": start } } });
        m.operate("/master/maintenance/schedule", json!({ "windows": [window] })).await;
        m.wait(25).await;
        assert_eq!(m.live_tasks().await, tasks);
        m.vacates(3).await;
        assert_eq!(m.tasks("db", "state").await, ["TASK_RUNNING"]);
        m.explains("db", "waiting for volumes").await;
        m.operate("/master/maintenance/schedule", json!({ "windows": [] })).await;
        m.until("why/db", |why| why["ready"] == 1).await;
    });
}
