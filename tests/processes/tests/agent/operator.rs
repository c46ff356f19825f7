//! The operator's commands against real daemons.

use mesos_protocol::{
    container::Volume,
    resources::{DiskInfo, Reservation},
};

use super::*;

impl Site {
    /// Runs `mesos`, and returns its output with single spaces.
    pub(super) fn mesos(&self, line: &str, status: i32) -> String {
        let words: Vec<_> = line.split(' ').chain(["--master", &self.master]).collect();
        let ended = self.testbed.run(&words, TIMEOUT);
        assert_eq!(ended.status, status, "{line}: {}", ended.stderr);
        (ended.stdout + &ended.stderr).split_whitespace().collect::<Vec<_>>().join(" ")
    }

    fn expect(&self, steps: &[(&str, i32, &str)]) {
        for (line, status, expected) in steps {
            let output = self.mesos(line, *status);
            assert!(output.contains(expected), "{line}: {output}");
        }
    }
}

/// Runs one command on a volume in the role db.
pub(super) struct VolumeUser(Driver, Option<TaskDraft>, Arc<Mutex<Log>>);

impl Actor for VolumeUser {
    type Args = (TaskDraft, Arc<Mutex<Log>>);
    type Message = Event;

    async fn start((task, log): Self::Args, ctx: &mut Context<Self>) -> Result<Self, Exit> {
        Ok(VolumeUser(Driver::subscribe(FrameworkInfo::named("db").role(Role::new("db")?), ctx).await?, Some(task), log))
    }

    async fn handle(&mut self, event: Event, ctx: &mut Context<Self>) -> Result<(), Exit> {
        match event {
            Event::Offers(offers) => offers.into_iter().for_each(|offer| drop(self.0.launch(offer, self.1.take()))),
            Event::Update(update) if update.state.is_terminal() => {
                self.2.lock().updates.push(TaskStatus::clone(&update));
                ctx.exit(Exit::Normal);
            }
            _ => {}
        }
        Ok(())
    }
}

#[test]
fn volume_keeps_its_data_across_tasks_and_agent_ids() {
    let site = Site::new(&[]);
    let append = |name: &str, size| {
        let reservation = Reservation::dynamic(Role::new("db").unwrap());
        let volume = Resource::disk_space(MiB(size)).with_disk(DiskInfo::persistent("v", None, Volume::at("data"))).unwrap();
        let resources = Resources::from(volume).cpus(1).push_reservation(&reservation).unwrap();
        let task =
            TaskInfo::command(format!("echo {name} >> data/rows")).id(TaskId::new(name).unwrap()).resources(resources);
        blocking::wait(site.node.spawn::<VolumeUser>(name, (task, site.log.clone())).into_future()).unwrap();
        let end = site.end(name);
        assert_eq!(end.state, TaskState::Finished, "{end:?}");
    };
    let agent = site.agent("");
    site.expect(&[
        ("volumes create host-1 db v --size 10", 1, "mesos reserve add host-1 db disk:10"),
        ("reserve add nowhere db cpus:1", 1, "mesos agents"),
        ("reserve add host-1 db cpus:2;disk:50", 0, "reserved"),
        ("volumes create host-1 db v --size 10", 0, "created"),
    ]);
    append("first", 10);
    stop(agent, Signal::SIGTERM);
    let _agent = site.agent("");
    site.expect(&[
        ("volumes resize host-1 db v --size 30", 0, "resized"),
        ("volumes resize host-1 db v --size 20", 0, "resized"),
        ("volumes", 0, "host-1 db v 20 data no no"),
        ("reserve remove host-1 db cpus:1", 0, "unreserved"),
        ("reserve", 0, "db DYNAMIC - cpus:1; disk:50"),
    ]);
    assert_eq!(site.get("/state")["reserved_resources"]["db"]["disk"], 50.0);
    append("second", 20);
    let directory = site.testbed.path("work/volumes/roles/db/v");
    assert_eq!(fs::read_to_string(directory.join("rows")).unwrap(), "first\nsecond\n");
    // The cluster has no users. Without ACLs in the file system, the volume itself is closed.
    let is_closed = |path: &std::path::Path| std::os::unix::fs::MetadataExt::mode(&path.metadata().unwrap()) & 0o004 == 0;
    assert!(is_closed(directory.parent().unwrap()) || is_closed(&directory));
    site.expect(&[
        ("reserve remove host-1 db", 1, "destroy it first"),
        ("volumes destroy host-1 db v", 0, "destroyed"),
        ("reserve remove host-1 db", 0, "unreserved"),
    ]);
    assert!(!directory.exists());
}

#[test]
fn commands_set_policy_and_decommission_an_agent() {
    let site = Site::new(&[]);
    let agent = site.agent("");
    let pid = site.start("t", WAITS);
    site.expect(&[
        ("quota set web --guarantee cpus:101", 1, "force"),
        ("quota set web --guarantee cpus:2", 0, "set"),
        ("quota set web --limit cpus:4;gpus:0", 0, "set"),
        ("quota", 0, "web cpus:2 cpus:4;gpus:0"),
        ("weights set web 2.5", 0, "set"),
        ("roles", 0, "web 2.5 0"),
        ("quota remove web", 0, "removed"),
        ("maintenance schedule host-1 10.9.9.9 --start 2030-01-31T22:00Z --duration 1hrs", 0, "scheduled"),
        ("maintenance down host-1", 1, "kill the tasks of t on host-1"),
        ("maintenance down 10.9.9.9", 0, "down"),
        ("maintenance", 0, "host-1 DRAINING 2030-01-31T22:00:00Z 1hrs"),
        ("maintenance up 10.9.9.9", 0, "up"),
        ("maintenance cancel host-1", 0, "cancelled"),
        ("drain deactivate host-1", 0, "deactivated"),
        ("why framework test", 0, "deactivated"),
        ("drain start host-1", 1, "fits on no other agent"),
        ("drain start host-1 --deadline 1secs --yes", 0, "is drained"),
        ("drain", 0, "host-1 DRAINED"),
        ("drain reactivate host-1", 0, "active"),
    ]);
    assert!(!runs(pid));
    assert_eq!(site.end("t").reason, Some(Reason::AgentDraining));
    site.start("u", WAITS);
    site.expect(&[
        ("drain mark-gone host-1", 1, "kill the tasks of u on host-1"),
        ("drain mark-gone host-1 --yes", 0, "is gone"),
    ]);
    assert_eq!(site.end("u").state, TaskState::GoneByOperator);
    assert_eq!(agent.wait(TIMEOUT).status, 0);
}
