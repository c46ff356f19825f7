//! Each command that changes a workload says what it has changed.

use mesos_conformance::{TIMEOUT, clusters::Local};

use super::json;
use crate::services::Cluster;

const NOTHING: &str = "nothing changed: ";

#[track_caller]
fn check(cluster: &Cluster, steps: &[(&str, &str)]) {
    for (line, effect) in steps {
        let output = cluster.expect(line, 0, &[]);
        assert!(output.contains(effect), "{line}: no {effect:?} in {output}");
    }
}

#[test]
fn app_commands_print_their_effect() {
    let cluster = Cluster::with("marathon", 1);
    cluster.write("one.yaml", "id: web\ncpus: 0.1\ncmd: exec sleep 600");
    cluster.write("two.yaml", "id: web\ncpus: 0.2\ncmd: exec sleep 601");
    check(
        &cluster,
        &[
            ("deploy one.yaml --min-uptime 0secs", "deploying web:\n  start /web with 1 instance\n"),
            ("deploy one.yaml --min-uptime 0secs", NOTHING),
            ("deploy two.yaml --min-uptime 0secs", "update /web, for cmd, cpus from 0.1 to 0.2\n"),
            ("app rollback web --min-uptime 0secs", "rolling /web back from version 2"),
            ("deploy two.yaml --min-uptime 0secs", "update /web"),
            ("rollback web", "\n  update /web, for cmd, cpus from 0.2 to 0.1\n"),
            ("app scale web 2 --min-uptime 0secs", "scaling /web from 1 to 2 instances"),
            ("app scale web 2 --min-uptime 0secs", NOTHING),
            ("app restart web --min-uptime 0secs", "restarting 2 instances of /web"),
            ("stop web", "scaling /web from 2 to 0 instances"),
            ("stop web", NOTHING),
        ],
    );
    assert!(json(&cluster, "app scale web 1 --min-uptime 0secs")["id"].is_string());
    let deployment = cluster.expect("scale web 2 --detach", 0, &["scaling /web from 1 to 2"]);
    assert_eq!(deployment.split_whitespace().count(), 1);
    check(&cluster, &[("app remove web", "removing /web and its 2 instances")]);
}

#[test]
fn timeout_does_not_undo_a_removal() {
    let cluster = Cluster::with("marathon", 1);
    let script = "trap '' TERM; echo started >>$DIR/starts; until [ -e $DIR/end ]; do sleep 0.1; done";
    cluster.write("app.yaml", &format!("id: web\ncpus: 0.1\ntaskKillGracePeriodSeconds: 600\ncmd: {script}"));
    cluster.expect("deploy app.yaml --min-uptime 0secs", 0, &[]);
    let starts = || std::fs::read_to_string(cluster.testbed.path("starts")).unwrap_or_default();
    assert!(cluster.testbed.eventually(TIMEOUT, || !starts().is_empty()));
    cluster.expect("remove web --timeout 2secs", 1, &["the change goes on"]);
    cluster.expect("app show web", 1, &["does not exist"]);
    cluster.write("end", "");
    assert_eq!(starts(), "started\n");
}

#[test]
fn removing_a_job_waits_for_its_run() {
    let cluster = Cluster::with("chronos", 1);
    let script = "trap 'sleep 1; touch $DIR/ended; exit' TERM; touch $DIR/started; while true; do sleep 0.1; done";
    cluster.write("job.yaml", &format!("name: report\ncommand: {script}"));
    cluster.expect("deploy job.yaml", 0, &[]);
    assert!(cluster.testbed.eventually(TIMEOUT, || cluster.testbed.path("started").exists()));
    cluster.expect("job remove report", 0, &[]);
    assert!(cluster.testbed.path("ended").exists());
}

#[test]
fn stack_commands_print_their_effect() {
    let cluster = Cluster::with("services", 1);
    let service = "{command: exec sleep 600, update: {watch: 1ms}}";
    cluster.write("shop.yaml", &format!("name: shop\nservices: {{api: {service}, web: {service}}}"));
    cluster.write("next.yaml", &format!("name: shop\nservices: {{api: {service}, web: {service}}}").replace("600", "601"));
    check(
        &cluster,
        &[
            ("deploy shop.yaml --wait --min-uptime 0secs", "start web with 1 instance"),
            ("deploy next.yaml --wait --min-uptime 0secs", "update the instances of web, for command"),
            ("service rollback shop --wait --min-uptime 0secs", "from revision 2 to 1"),
            ("service scale shop.web 2 --detach", "scaling shop.web from 1 to 2 instances"),
            ("service scale shop.web 2 --wait --min-uptime 0secs", NOTHING),
            ("restart shop.web-1 --detach", "restarting shop.web-1\n"),
            ("restart shop --detach", "restarting 2 instances of shop.web"),
        ],
    );
    assert_eq!(json(&cluster, "restart shop --detach")["name"], "shop");
    check(&cluster, &[("stop shop", "stopping the stack shop with 3 instances"), ("stop shop", NOTHING)]);
    assert_eq!(json(&cluster, "remove shop")["result"], "removed");
}

#[test]
fn job_commands_print_their_effect() {
    let cluster = Cluster::with("chronos", 1);
    let job = "name: report\nschedule: R1/2999-01-01T00:00:00Z/PT1H\ncommand: date\n";
    cluster.write("one.yaml", job);
    cluster.write("two.yaml", &format!("{job}retries: 7"));
    check(
        &cluster,
        &[
            ("deploy one.yaml", "added report: R1"),
            ("deploy one.yaml", NOTHING),
            ("deploy two.yaml", "change retries from 2 to 7"),
            ("job kill report", NOTHING),
            ("stop report", "stopping the job report, whose state was idle"),
            ("stop report", NOTHING),
            ("restart report", "restarting the job report, whose state was stopped"),
        ],
    );
    assert_eq!(json(&cluster, "deploy one.yaml")["retries"], 2);
    assert_eq!(json(&cluster, "remove report")["result"], "removed");
}

#[test]
fn removing_a_job_with_children_needs_consent() {
    let cluster = Cluster::with("chronos", 1);
    cluster.write("build.yaml", "name: build\nschedule: R1/2999-01-01T00:00:00Z/PT1H\ncommand: date");
    cluster.write("publish.yaml", "name: publish\nparents: [build]\ncommand: date");
    for command in ["remove build", "job remove build"] {
        cluster.expect("deploy build.yaml", 0, &[]);
        cluster.expect("deploy publish.yaml", 0, &[]);
        let effect = "  disable the jobs that run after build: publish\n";
        cluster.expect(command, 1, &["nothing was changed", effect, "add --yes"]);
        assert_eq!(json(&cluster, "job show publish")["disabled"], false);
        cluster.expect(&format!("{command} --yes"), 0, &[effect]);
        assert_eq!(json(&cluster, "job show publish")["disabled"], true);
    }
    cluster.expect("job remove build", 1, &["not found"]);
    let ended = cluster.start_command("job remove publish").wait(TIMEOUT);
    assert!(ended.stdout.starts_with("removing the job publish") && ended.stderr.is_empty(), "{ended:?}");
}

#[test]
fn batch_commands_print_their_effect() {
    let cluster = Cluster::with("batch", 1);
    check(
        &cluster,
        &[
            ("batch submit --array 1-5 --cpus 64 true", "1\n"),
            ("batch limit 1 3", "changed the limit of job 1 from none to 3"),
            ("batch limit 1 3", NOTHING),
            ("batch cancel 1 --tasks 4-9", "cancelled 2 tasks of job 1"),
            ("batch cancel 1 --tasks 4", NOTHING),
            ("batch cancel 1", "cancelled job 1, with 0 running and 3 waiting tasks"),
            ("batch cancel 1", NOTHING),
            ("batch retry 1 --cpus 32", "changed job 1: cpus from 64.0 to 32.0\nretrying 5 tasks of job 1"),
        ],
    );
    assert_eq!(json(&cluster, "batch cancel 1")["id"], 1);
}

#[test]
fn fetching_a_batch_job_lets_it_be_removed() {
    let cluster = Local::start(1, &[]);
    let _scheduler = cluster.start_command("start batch --http_port=0 --keep_jobs=1");
    assert!(cluster.testbed.eventually(TIMEOUT, || cluster.start_command("batch list").wait(TIMEOUT).status == 0));
    cluster.expect("batch submit --collect out -- touch out", 0, &[]);
    cluster.expect("batch wait 1", 0, &[]);
    for _ in 0..2 {
        cluster.expect("batch submit --wait true", 0, &[]);
    }
    cluster.expect("batch get 1", 0, &["copied 1 file"]);
    assert!(cluster.testbed.eventually(TIMEOUT, || cluster.start_command("batch show 1").wait(TIMEOUT).status == 1));
}
