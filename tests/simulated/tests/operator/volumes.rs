//! Reservations, persistent volumes and operation feedback.

use std::{cell::Cell, path::Path};

use mesos_protocol::{
    container::Volume,
    ids::OperationId,
    messages::{master_scheduler::ToMaster, operations},
    resources::{DiskInfo, DiskSource, Reservation},
};

use super::*;

const DIRECTORY: &str = "/var/lib/mesos/volumes/roles/db/v";
const DATA: &str = "/var/lib/mesos/volumes/roles/db/v/rows";

fn reserved(text: &str) -> Resources {
    res(text).push_reservation(&Reservation::dynamic(role("db"))).unwrap()
}

fn space(size: u64) -> Resource {
    Resource::disk_space(MiB(size)).push_reservation(Reservation::dynamic(role("db"))).unwrap()
}

fn volume(id: &str, size: u64) -> Resource {
    space(size).with_disk(DiskInfo::persistent(id, None, Volume::at("data"))).unwrap()
}

fn reserve(text: &str) -> Operation {
    Operation::Reserve { source: None, resources: reserved(text) }
}

fn create(volume: Resource) -> Operation {
    Operation::Create { volumes: volume.into() }
}

fn tracked(id: &str, operation: Operation) -> Tracked {
    Tracked { id: OperationId::new(id).ok(), operation }
}

fn v1(resource: &Resource) -> Value {
    serde_json::from_slice(&mesos_v1::json::encode(&mesos_v1::Resource::from(resource))).unwrap()
}

async fn operate(cluster: &Cluster, name: &str, resource: &Resource, status: u16) -> String {
    let mut member = on(&cluster.id_of(cluster.agent(0)).await.unwrap());
    member[name.split_once('_').unwrap().1] = json!([v1(resource)]);
    call(cluster, name, member, status).await
}

async fn exists(cluster: &Cluster, path: &str) -> bool {
    cluster.agent(0).node.disk().exists(Path::new(path)).await.unwrap()
}

async fn write(cluster: &Cluster, path: &str) {
    cluster.agent(0).node.disk().write_atomic(Path::new(path), b"rows".to_vec()).await.unwrap();
}

impl Framework {
    async fn feedback(&self, cluster: &Cluster, id: &str) -> OperationStatus {
        let wanted = OperationId::new(id).ok();
        self.wait(cluster, id, |log| log.operations.extract_if(.., |one| one.operation_id == wanted).next()).await
    }

    async fn apply(&self, cluster: &Cluster, needs: impl Into<Resources>, operation: Operation) -> OperationStatus {
        let (offer, id) = (self.offer(cluster, &needs.into()).await, self.driver().new_task_id());
        self.driver().accept_tracked([offer], [tracked(id.as_str(), operation)], Filters::none());
        self.feedback(cluster, id.as_str()).await
    }

    /// Reserves, creates a volume and launches a task on it, all on one offer.
    async fn provision(&self, cluster: &Cluster) {
        let offer = self.offer(cluster, &res("cpus:1;disk:100")).await;
        let start = launch(&offer, [task("t", FOREVER, reserved("cpus:1").with(volume("v", 64)))]);
        let steps =
            [tracked("reserve", reserve("cpus:1;disk:100")), tracked("create", create(volume("v", 64))), tracked("", start)];
        self.driver().accept_tracked([offer], steps, Filters::none());
    }
}

#[test]
fn teardown_frees_a_volume_when_its_container_has_ended() {
    simulate(seeds(10).quick(2), async |sim| {
        // Pongs also free the resources of ended tasks.
        let (cluster, db) = one_agent(&sim, "--agent_ping_timeout=10mins").await;
        db.provision(&cluster).await;
        db.status(&cluster, "t", TaskState::Running).await;
        db.driver().teardown();
        cluster.until("the container ends", async |cluster| cluster.agent(0).machine.executors().is_empty()).await;
        sim.clock().advance(secs(1)).await;
        operate(&cluster, "destroy_volumes", &volume("v", 64), 202).await;
        assert_no_restart(&cluster).await;
    });
}

#[test]
fn volume_survives_task_agent_and_master() {
    for capacity in crate::CAPACITIES {
        simulate(seeds(20).quick(1), async |sim| {
            let mut cluster = Cluster::new(&sim).agents(1).capacity(capacity).start().await;
            let db = Framework::join(&mut cluster, info("db")).await;
            db.provision(&cluster).await;
            let created = db.feedback(&cluster, "create").await;
            assert_eq!((created.state, created.converted), (OperationState::Finished, volume("v", 64).into()));
            db.status(&cluster, "t", TaskState::Running).await;
            write(&cluster, DATA).await;
            assert!(operate(&cluster, "destroy_volumes", &volume("v", 64), 400).await.contains("in use"));
            fail_over(&mut cluster).await;
            assert_eq!(db.offered().reserved(), reserved("disk:36"));
            cluster.reboot_agent(0);
            let refused = cluster.restart_agent_with(0, "--resources=disk:50").await.unwrap_err();
            assert!(refused.to_string().contains("no longer fits"), "{refused}");
            cluster.restart_agent(0).await;

            let offer = db.offer(&cluster, &reserved("disk:36").with(volume("v", 64))).await;
            // The new allocator counts the outstanding offer as used.
            cluster.kill_actor("allocator");
            sim.clock().advance(secs(2)).await;
            let too_early = launch(&offer, [task("early", "true", volume("v", 100).into())]);
            let grow = Operation::GrowVolume { volume: volume("v", 64), addition: space(36) };
            db.driver().accept([offer], [grow, too_early], Filters::default());
            db.status(&cluster, "early", TaskState::Error).await;
            db.apply(&cluster, volume("v", 100), Operation::ShrinkVolume { volume: volume("v", 100), subtract: 90.into() })
                .await;
            assert!(exists(&cluster, DATA).await);
            db.apply(&cluster, volume("v", 10), Operation::Destroy { volumes: volume("v", 10).into() }).await;
            assert!(!exists(&cluster, DIRECTORY).await);
            let resources = reserved("cpus:1;disk:100");
            db.apply(&cluster, resources.clone(), Operation::Unreserve { resources }).await;
            assert!(db.offer(&cluster, &res("cpus:4")).await.resources.reserved().is_empty());
            assert_no_restart(&cluster).await;
        });
    }
}

#[test]
fn feedback_repeats_until_acknowledged_across_restarts() {
    simulate(seeds(10).quick(1), async |sim| {
        let (mut cluster, db) = one_agent(&sim, "").await;
        let is_acknowledgement = |call: &ToMaster| matches!(call, ToMaster::AcknowledgeOperation { .. });
        sim.network().filter(filters::first(u64::MAX, Verdict::Drop, is_acknowledgement));
        let first = db.apply(&cluster, res("cpus:1"), reserve("cpus:1")).await;
        let id = first.operation_id.clone().unwrap();
        assert_eq!(db.feedback(&cluster, id.as_str()).await, first);
        cluster.reboot_agent(0);
        cluster.restart_agent(0).await;
        fail_over(&mut cluster).await;
        db.log().operations.clear();
        assert_eq!(db.feedback(&cluster, id.as_str()).await, first);
        db.driver().reconcile_operations([]);
        assert_eq!(db.feedback(&cluster, id.as_str()).await, OperationStatus { uuid: None, ..first.clone() });
        let offer = db.offer(&cluster, &res("cpus:1")).await;
        db.driver().accept_tracked([offer], [tracked(id.as_str(), reserve("cpus:1"))], Filters::none());
        assert!(db.feedback(&cluster, id.as_str()).await.message.unwrap().contains("is in use"));
        assert_eq!(get(&cluster, "get_operations").await["operations"][0]["info"]["type"], "RESERVE");

        sim.network().no_filters();
        sim.clock().advance(secs(20)).await;
        fail_over(&mut cluster).await;
        db.log().operations.clear();
        db.driver().reconcile_operations([AskedOperation { id: id.clone(), agent_id: first.agent_id, provider_id: None }]);
        assert_eq!(db.feedback(&cluster, id.as_str()).await.state, OperationState::Unknown);
    });
}

#[test]
fn lost_or_failed_operation_is_undone() {
    for outcome in [OperationState::Dropped, OperationState::Failed] {
        simulate(seeds(10).quick(1), async |sim| {
            let (cluster, db) = one_agent(&sim, "").await;
            let applies = |message: &operations::ToAgent| matches!(message.command, operations::Command::Apply(_));
            match outcome {
                OperationState::Dropped => sim.network().filter(filters::first(1, Verdict::Drop, applies)),
                _ => sim.disk(&cluster.agent(0).node).limit(Some(0)),
            }
            db.provision(&cluster).await;
            assert_eq!(db.feedback(&cluster, "reserve").await.state, outcome);
            assert_eq!(db.feedback(&cluster, "create").await.state, OperationState::Failed);
            assert_eq!(db.status(&cluster, "t", TaskState::Dropped).await.reason, Some(Reason::ResourcesUnknown));
            sim.disk(&cluster.agent(0).node).limit(None);
            assert!(db.offer(&cluster, &res("cpus:4")).await.resources.reserved().is_empty());
            assert_no_restart(&cluster).await;
        });
    }
}

#[test]
fn shared_volume_serves_several_tasks() {
    simulate(seeds(10).quick(1), async |sim| {
        let (cluster, db) = one_agent(&sim, "").await;
        let shared = volume("v", 64).shared(true).unwrap();
        let user = |name| task(name, FOREVER, res("cpus:1").with(shared.clone()));
        let offer = db.offer(&cluster, &res("cpus:4")).await;
        let start = launch(&offer, [user("a"), user("b")]);
        db.driver().accept([offer], [reserve("disk:64"), create(shared.clone()), start], Filters::none());
        db.run(&cluster, user("c")).await;
        let destroy = Operation::Destroy { volumes: shared.clone().into() };
        for name in ["a", "b", "c"] {
            assert!(db.apply(&cluster, shared.clone(), destroy.clone()).await.message.unwrap().contains("in use"));
            db.driver().kill(&id(name));
            db.status(&cluster, name, TaskState::Killed).await;
        }
        sim.clock().advance(secs(2)).await;
        assert!(db.offered().contains_one(&shared));
        operate(&cluster, "destroy_volumes", &shared, 202).await;
        sim.clock().advance(secs(2)).await;
        assert_eq!(db.offered().reserved(), reserved("disk:64"));
        assert_no_restart(&cluster).await;
    });
}

#[test]
fn operator_takes_offered_resources_but_not_used_ones() {
    simulate(seeds(5).quick(1), async |sim| {
        let (cluster, db) = one_agent(&sim, "").await;
        let agent = db.run(&cluster, task("t", FOREVER, res("disk:60000"))).await;
        sim.clock().advance(secs(2)).await;
        assert!(operate(&cluster, "reserve_resources", &space(1000), 409).await.contains("unused"));
        assert_eq!(db.log().rescinded, 0);
        let form = |field, resource| format!("slaveId={agent}&{field}=[{}]", v1(&resource));
        assert_eq!(http(&cluster, "POST", "/reserve", form("resources", space(100))).await.0, 202);
        assert_eq!(http(&cluster, "POST", "/master/create-volumes", form("volumes", volume("v", 10))).await.0, 202);
        assert!(exists(&cluster, DIRECTORY).await);
        let escaping = space(1).with_disk(DiskInfo::persistent("w", None, Volume::at("../x"))).unwrap();
        for (name, resource, why) in [
            ("create_volumes", volume("v", 20), "already has"),
            ("create_volumes", volume("../w", 1), "file name"),
            ("create_volumes", escaping, "container_path"),
            ("create_volumes", volume("w", 1).unreserved(), "needs a reservation"),
            ("destroy_volumes", volume("w", 1), "not a volume"),
            ("unreserve_resources", volume("v", 10), "destroy it first"),
            ("reserve_resources", Resource::cpus(1), "no dynamic reservation"),
            ("reserve_resources", space(1).allocated(role("db")), "allocation_info"),
        ] {
            let body = operate(&cluster, name, &resource, 400).await;
            assert!(body.contains(why), "{body}");
        }
        let other = space(100).unreserved().push_reservation(Reservation::dynamic(role("web"))).unwrap();
        let foreign = Operation::Reserve { source: None, resources: other.clone().into() };
        assert_eq!(db.apply(&cluster, volume("v", 10), foreign).await.state, OperationState::Error);
        assert!(db.log().rescinded > 0);
        assert_eq!(http(&cluster, "POST", "/destroy-volumes", form("volumes", volume("v", 10))).await.0, 202);
        let moved = format!("{}&source=[{}]", form("resources", other.clone()), v1(&space(100)));
        assert_eq!(http(&cluster, "POST", "/reserve", moved).await.0, 202);
        assert_eq!(cluster.read("/roles").await["roles"][1]["reserved"], json!({ "disk": 100.0 }));
        assert_eq!(http(&cluster, "POST", "/unreserve", form("resources", other)).await.0, 202);
        assert_eq!(http(&cluster, "POST", "/unreserve", "slaveId=x").await.0, 400);
        assert_eq!(http(&cluster, "GET", "/reserve", "").await.0, 405);
        assert_no_restart(&cluster).await;
    });
}

#[test]
fn volumes_on_path_and_mount_disks() {
    for (source, directory, stays) in
        [(DiskSource::path("/d"), "/d/volumes/roles/db eu/v", false), (DiskSource::mount("/d"), "/d", true)]
    {
        simulate(seeds(1), async |sim| {
            let disk = Resource::disk_space(MiB(64)).push_reservation(Reservation::fixed(role("db/eu"))).unwrap();
            let flag = json!([v1(&disk.clone().with_disk(DiskInfo::from_source(source.clone())).unwrap())]).to_string();
            let mut cluster = Cluster::new(&sim).agents(1).agent_flags(|flags| flags.resources = Some(flag)).start().await;
            let persistent =
                DiskInfo { source: Some(source.clone()), ..DiskInfo::persistent("v", None, Volume::at("data")) };
            let (volume, file) = (disk.with_disk(persistent).unwrap(), format!("{directory}/rows"));
            operate(&cluster, "create_volumes", &volume, 202).await;
            write(&cluster, &file).await;
            cluster.reboot_agent(0);
            cluster.restart_agent(0).await;
            sim.clock().advance(secs(15)).await;
            operate(&cluster, "destroy_volumes", &volume, 202).await;
            assert_eq!((exists(&cluster, &file).await, exists(&cluster, directory).await), (false, stays));
        });
    }
}

#[test]
fn destroy_is_atomic_at_every_disk_step() {
    let (kept, destroyed) = (Cell::new(0), Cell::new(0));
    for step in 1..=8 {
        simulate(seeds(3).quick(1), async |sim| {
            let (mut cluster, db) = one_agent(&sim, "").await;
            operate(&cluster, "reserve_resources", &space(64), 202).await;
            operate(&cluster, "create_volumes", &volume("v", 64), 202).await;
            write(&cluster, DATA).await;
            sim.clock().advance(secs(2)).await;
            let offer = db.offer(&cluster, &volume("v", 64).into()).await;
            db.driver().accept([offer], [Operation::Destroy { volumes: volume("v", 64).into() }], Filters::none());
            cluster.crash_agent_at_step(0, step).await;
            cluster.restart_agent(0).await;
            sim.clock().advance(secs(15)).await;
            let is_offered = db.offered().contains_one(&volume("v", 64));
            assert_eq!(exists(&cluster, DATA).await, is_offered, "step {step}");
            if is_offered { &kept } else { &destroyed }.update(|count| count + 1);
        });
    }
    assert!(kept.get() > 0 && destroyed.get() > 0, "{kept:?} {destroyed:?}");
}

#[test]
fn master_and_agent_converge_on_a_lossy_network() {
    simulate(seeds(30).quick(2), async |sim| {
        let (mut cluster, db) = one_agent(&sim, "").await;
        let set_faults = |share| {
            sim.network().lose(share);
            sim.network().duplicate(share);
            sim.network().reorder(share, millis(1)..=secs(10));
        };
        set_faults(0.08);
        for round in 0..20 {
            let offer = db.offer(&cluster, &res("cpus:1;disk:10")).await;
            let (name, old) = (format!("v{round}"), offer.resources.persistent_volumes().iter().next().cloned());
            let start = launch(&offer, [task(&name, "sleep 1", res("cpus:0.1").with(volume(&name, 10)))]);
            let destroy = old.filter(|_| round % 2 == 0).map(|old| Operation::Destroy { volumes: old.into() });
            let steps = [reserve("disk:10"), create(volume(&name, 10)), start].into_iter().chain(destroy);
            db.driver().accept([offer], steps, Filters::none());
            sim.clock().advance(sim.random().duration(millis(20))).await;
            match sim.random().below(8) {
                0 => cluster.kill_actor("allocator"),
                1 => {
                    cluster.kill_agent(0);
                    cluster.restart_agent(0).await;
                }
                _ => {}
            }
        }
        set_faults(0.0);
        sim.clock().advance(mins(3)).await;
        assert_no_restart(&cluster).await;
        let offered = db.offered();
        assert!(!offered.persistent_volumes().is_empty());
        fail_over(&mut cluster).await;
        assert_eq!(db.offered(), offered, "a new master knows only the agent's state");
    });
}

#[test]
fn full_agent_is_offered_only_for_its_volumes() {
    simulate(seeds(10).quick(1), async |sim| {
        let (mut cluster, db) = one_agent(&sim, "").await;
        db.apply(&cluster, res("cpus:1;disk:100"), reserve("cpus:1;disk:100")).await;
        db.apply(&cluster, space(64), create(volume("v", 64))).await;
        write(&cluster, DATA).await;
        // The spare copy of the reservations takes this much.
        sim.disk(&cluster.agent(0).node).limit(Some(16 << 10));
        let web = Framework::join(&mut cluster, info("web")).await;
        sim.clock().advance(secs(10)).await;
        assert!(web.offered().is_empty() && !db.offered().contains(&res("cpus:0.1")), "{}", db.offered());
        let destroy = Operation::Destroy { volumes: volume("v", 64).into() };
        assert_eq!(db.apply(&cluster, volume("v", 64), destroy).await.state, OperationState::Finished);
        assert!(!exists(&cluster, DATA).await);
    });
}

#[test]
fn agent_with_a_damaged_file_recovers_whole_or_names_a_remedy() {
    let files = [
        "journal/journal-0000000000000001.log",
        "journal/layouts",
        "journal/watermark",
        "resources.json",
        "resources.spare",
    ];
    simulate(seeds(80).quick(6), async |sim| {
        let (mut cluster, db) = one_agent(&sim, "").await;
        db.provision(&cluster).await;
        let agent = db.status(&cluster, "t", TaskState::Running).await.agent_id;
        write(&cluster, DATA).await;
        sim.clock().advance(secs(2)).await;
        cluster.kill_agent(0);
        let path = Path::new("/var/lib/mesos/meta").join(files[sim.seed() as usize % files.len()]);
        let what = sim.disk(&cluster.agent(0).node).damage(&path);
        let Err(error) = cluster.restart_agent_with(0, "").await.map_err(|error| error.to_string()) else {
            db.offer(&cluster, &reserved("disk:36")).await;
            sim.clock().advance(secs(10)).await;
            return assert_eq!((cluster.id_of(cluster.agent(0)).await, db.ended()), (agent, vec![]), "{what}");
        };
        assert!(error.contains(path.to_str().unwrap()) && error.contains("--no-strict"), "{what}: {error}");
        cluster.restart_agent_with(0, "--strict=false").await.unwrap();
        db.offer(&cluster, &volume("v", 64).into()).await;
        assert!(exists(&cluster, DATA).await);
    });
}

#[test]
fn task_outlives_the_removal_of_its_reservation() {
    simulate(seeds(5).quick(1), async |sim| {
        let (mut cluster, db) = one_agent(&sim, "").await;
        db.provision(&cluster).await;
        db.status(&cluster, "t", TaskState::Running).await;
        sim.clock().advance(secs(2)).await;
        cluster.kill_agent(0);
        cluster.agent(0).node.disk().remove(Path::new("/var/lib/mesos/meta/resources.json")).await.unwrap();
        cluster.restart_agent(0).await;
        fail_over(&mut cluster).await;
        assert!(db.offer(&cluster, &res("cpus:1")).await.resources.reserved().is_empty() && db.ended().is_empty());

        cluster.kill_agent(0);
        let disk = cluster.agent(0).node.disk();
        let kept = disk.read(Path::new("/var/lib/mesos/meta/resources.released")).await.unwrap();
        assert!(String::from_utf8_lossy(&kept).contains("persistence"));
        disk.write_atomic(Path::new("/var/lib/mesos/meta/resources.json"), kept).await.unwrap();
        cluster.restart_agent(0).await;
        sim.clock().advance(secs(10)).await;
        assert!(exists(&cluster, "/var/lib/mesos/meta/resources.spare").await && db.ended().is_empty());
        assert_no_restart(&cluster).await;
    });
}
