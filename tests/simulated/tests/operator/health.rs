//! Unhealthy agents and masters.

use std::path::Path;

use libprocess::time::hours;

use super::*;

async fn wait(cluster: &Cluster, seconds: u64) {
    cluster.sim().clock().advance(secs(seconds)).await;
}

async fn excluded(cluster: &Cluster) -> u64 {
    cluster.read("/master/ui/agents").await["states"]["unhealthy"].as_u64().unwrap_or(0)
}

async fn assert_shows(cluster: &Cluster, path: &str, words: &str) {
    let shown = cluster.read(path).await.to_string();
    assert!(shown.contains(words), "{words:?} is not in {shown}");
}

#[test]
fn full_agent_gets_no_offers_and_keeps_its_tasks() {
    simulate(seeds(10).quick(1), async |sim| {
        let (mut cluster, db) = one_agent(&sim, "").await;
        db.run(&cluster, task("t", FOREVER, res("cpus:1"))).await;
        let disk = sim.disk(&cluster.agent(0).node);
        disk.limit(Some(0));
        wait(&cluster, 5).await;
        assert!(db.offered().is_empty());
        assert_shows(&cluster, "/master/ui/attention", "disk full").await;
        assert_shows(&cluster, "/master/why?role=db", "unhealthy").await;
        cluster.kill_actor("allocator");
        wait(&cluster, 40).await;
        assert!(db.offered().is_empty());
        fail_over(&mut cluster).await;
        assert!(db.offered().is_empty());
        disk.limit(None);
        wait(&cluster, 5).await;
        assert!(db.offered().contains(&res("cpus:3")) && db.ended().is_empty());
        assert_no_restart(&cluster).await;
    });
}

#[test]
fn launch_on_a_stalled_disk_is_dropped() {
    // A single agent is never excluded for a stall, so its launches wait for the registration timeout.
    for (agents, earliest, latest) in [(2, 3, 8), (1, 50, 65)] {
        simulate(seeds(10).quick(1), async |sim| {
            let mut cluster = Cluster::new(&sim).agents(agents).start().await;
            let db = Framework::join(&mut cluster, info("db")).await;
            let offer = db.offer(&cluster, &res("cpus:1")).await;
            let agent = cluster.agent_with_id(&offer.agent_id).await.unwrap();
            sim.disk(&agent.node).stall(true);
            db.driver().launch_filtered(offer, [task("t", FOREVER, res("cpus:1"))], Filters::none());
            wait(&cluster, earliest).await;
            assert!(db.ended().is_empty());
            wait(&cluster, latest - earliest).await;
            assert_eq!(db.ended(), ["t"]);
            assert!(db.status(&cluster, "t", TaskState::Dropped).await.message.unwrap().contains("does not respond"));
            sim.disk(&agent.node).stall(false);
            wait(&cluster, 20).await;
            assert_eq!((agent.machine.containers(), excluded(&cluster).await), (0, 0));
            assert!(db.offered().contains(&Resources::none().cpus(4 * u32::from(agents))));
        });
    }
}

#[test]
fn stalls_exclude_a_third_unless_overridden() {
    simulate(seeds(5).quick(1), async |sim| {
        let mut cluster = Cluster::new(&sim).agents(6).start().await;
        for agent in cluster.agents() {
            sim.disk(&agent.node).stall(true);
        }
        wait(&cluster, 20).await;
        assert_eq!(excluded(&cluster).await, 2);

        let rows = async || cluster.read("/master/ui/attention").await["rows"].as_array().unwrap().clone();
        let first = rows().await.into_iter().find(|row| row["excluded"] == true).unwrap();
        call(&cluster, "reactivate_agent", json!({ "agent_id": { "value": first["id"] } }), 200).await;
        wait(&cluster, 10).await;
        assert!(rows().await.iter().any(|row| row["id"] == first["id"] && row["excluded"] == false));
        assert_eq!(excluded(&cluster).await, 2);

        cluster.set_master_args("--ignored_agent_conditions=disk_stalled");
        fail_over(&mut cluster).await;
        assert_shows(&cluster, "/master/ui/attention", "disk stalled").await;
        assert_eq!(excluded(&cluster).await, 0);
    });
}

#[test]
fn agent_with_a_wrong_clock_is_excluded() {
    simulate(seeds(3).quick(1), async |sim| {
        let cluster = Cluster::new(&sim).agents(3).start().await;
        for (error, expected) in [(mins(4), 0), (mins(6), 1), (mins(4), 0), (mins(8), 1), (hours(1), 1), (mins(0), 0)] {
            sim.set_date(&cluster.agent(0).node, cluster.master().clock().since_epoch() + error);
            wait(&cluster, 8).await;
            assert_eq!(excluded(&cluster).await, expected);
        }
    });
}

#[test]
fn leader_with_a_wrong_clock_or_stalled_disk_hands_over() {
    simulate(seeds(10).quick(1), async |sim| {
        let cluster = Cluster::new(&sim).masters(3).agents(1).start().await;
        let now = || sim.test_node().clock().since_epoch();
        for cause in ["2 days behind", "400 days ahead", "disk_stalled"] {
            wait(&cluster, 3).await;
            let old = cluster.leader().await.unwrap();
            let node = &cluster.masters()[old];
            match cause {
                "2 days behind" => sim.set_date(node, now() - hours(2 * 24)),
                "400 days ahead" => sim.set_date(node, now() + hours(400 * 24)),
                _ => sim.disk(node).stall(true),
            }
            wait(&cluster, 10).await;
            assert_ne!(cluster.leader().await.unwrap(), old, "{cause}");
            assert_shows(&cluster, "/master/masters", cause).await;
            assert_eq!(node.handle_request(Request::get("/ready")).await.status, 503);
            assert_eq!(node.handle_request(Request::get("/health")).await.status, 200);
            sim.set_date(node, now());
        }
    });
}

#[test]
fn damaged_master_tells_the_others_why_it_exits() {
    simulate(seeds(3).quick(1), async |sim| {
        let cluster = Cluster::new(&sim).masters(3).agents(0).start().await;
        wait(&cluster, 3).await;
        let follower = &cluster.masters()[(cluster.leader().await.unwrap() + 1) % 3];
        sim.kill(follower);
        let node = sim.restart(follower).await;
        node.disk().create_dir_all(Path::new("/damaged/raft")).await.unwrap();
        node.disk().write_atomic(Path::new("/damaged/raft/log"), vec![7; 4096]).await.unwrap();
        let flags = mesos_master::Flags { work_dir: Some("/damaged".into()), ..Default::default() };
        let config = mesos_master::Config::from(flags).masters(cluster.master_list().to_owned());
        assert!(mesos_master::start(&node, config).await.is_err());
        sim.kill(&node);
        wait(&cluster, 10).await;
        assert_shows(&cluster, "/master/masters", "/damaged/raft/log is damaged").await;
    });
}
