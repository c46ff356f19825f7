//! Jobs and stacks while the tag of their image moves.

use mesos_conformance::Ended;

use super::*;

const STACK: &str = r#"
name: shop
user: root
services:
  web:
    image: app
    update: {watch: 100ms}
    ready: {command: test -e started, interval: 100ms}
    command: cat /version; echo; touch started; exec sleep 1000
"#;

struct User<'a>(&'a Site);

impl User<'_> {
    fn start_scheduler(&self, name: &str, list: &str) -> Program {
        let site = self.0;
        let scheduler = site.testbed.start(&["start", name, "--master", &site.master, "--ip=127.0.0.1", "--port=0"]);
        site.until("the scheduler leads", || self.run(list).status == 0);
        scheduler
    }

    fn run(&self, line: &str) -> Ended {
        let mut command = self.0.testbed.command(&Vec::from_iter(line.split(' ')));
        command.env("MESOS_MASTER", &self.0.master);
        self.0.testbed.launch(command).wait(TIMEOUT)
    }

    fn output(&self, line: &str) -> String {
        let ended = self.run(line);
        assert_eq!(ended.status, 0, "{line}: {ended:?}");
        ended.stdout
    }

    /// The version that the stack's instance has printed.
    fn version(&self) -> String {
        self.output("service logs shop").trim().trim_start_matches("shop.web-0 | ").to_owned()
    }

    /// Deploys the stack, and returns the output.
    fn deploy(&self) -> String {
        fs::write(self.0.testbed.path("shop.yaml"), STACK).unwrap();
        self.output("service up shop.yaml --wait")
    }

    /// Leaves the agent like one that has never had the image.
    fn forget_images(&self) {
        for record in fs::read_dir(self.0.testbed.path("work/store/v1/images")).unwrap() {
            fs::remove_file(record.unwrap().path()).unwrap();
        }
    }
}

#[test]
fn revision_keeps_its_digest_and_deploy_follows_the_tag() {
    let Some((site, busybox)) = setup() else { return };
    let Some(registry) = Registry::start(&site.testbed) else { return };
    let [one, two] = ["one", "two"].map(|text| version(&busybox, text));
    let user = User(&site);
    let _agent = site.agent(&from_registry(&registry.address));
    let _scheduler = user.start_scheduler("services", "service list");
    registry.push("app", &one);
    user.deploy();
    assert_eq!(user.version(), "one");
    assert!(user.deploy().contains("revision 1: no changes"));

    registry.push("app", &two);
    user.forget_images();
    user.output("service restart shop --wait");
    assert_eq!(user.version(), "one");

    let moved = user.deploy();
    assert!(moved.contains(&format!("to run app as {}", image::digest(two.manifest()))), "{moved}");
    assert_eq!(user.version(), "two");

    drop(registry);
    let unchecked = user.run("service up shop.yaml");
    assert!(unchecked.status == 1 && unchecked.stderr.contains("cannot check whether the image app"), "{unchecked:?}");
    user.output("service rollback shop --wait");
    assert_eq!(user.version(), "one");
    user.output("service down shop --wait");
}

#[test]
fn deploy_follows_a_replaced_archive() {
    let Some((site, busybox)) = setup() else { return };
    let save = |text| version(&busybox, text).save(&site.testbed.path("images"), "app");
    let user = User(&site);
    save("one");
    let _agent = site.agent(FROM_ARCHIVES);
    let _scheduler = user.start_scheduler("services", "service list");
    user.deploy();
    assert!(user.deploy().contains("revision 1: no changes"));
    user.output("service restart shop --wait");
    assert_eq!(user.version(), "one");
    save("two");
    assert!(user.deploy().contains("revision 2"));
    assert_eq!(user.version(), "two");
    user.output("service down shop --wait");
}

#[test]
fn job_keeps_its_digest_and_new_work_follows_the_tag() {
    let Some((site, busybox)) = setup() else { return };
    let Some(registry) = Registry::start(&site.testbed) else { return };
    let user = User(&site);
    let _agent = site.agent(&from_registry(&registry.address));
    let _scheduler = user.start_scheduler("batch", "batch list");
    let job = |number: u32| user.output(&format!("batch logs {number}")).trim().to_owned();
    let submit = "batch submit --image=app --user=root --wait -- cat /version";
    let run = "run --image=app --user=root cat /version";
    registry.push("app", &version(&busybox, "one"));
    user.output(submit);
    assert_eq!([job(1), user.output(run)], ["one", "one"]);

    registry.push("app", &version(&busybox, "two"));
    user.output(submit);
    assert_eq!(job(2), "two");
    user.forget_images();
    user.output("batch retry 1 --tasks=1 --wait");
    assert_eq!(job(1), "one");

    registry.push("app", &version(&busybox, "three"));
    assert_eq!(user.output(run), "three");
}
