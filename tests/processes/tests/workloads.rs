//! What `mesos app`, `job`, `service`, `package` and `batch` have in common, against `mesos local`.

mod any;
mod changes;
mod generic;
mod secrets;
mod verbs;

use mesos_conformance::TIMEOUT;
use serde_json::Value;

use crate::services::Cluster;

const CRASH: &str = "sleep 1; echo no such table >&2; exit 3";
const CAUSE: [&str; 2] = ["status 3", "\n  no such table"];

#[track_caller]
fn json(cluster: &Cluster, line: &str) -> Value {
    serde_json::from_str(&cluster.expect(&format!("{line} --json"), 0, &[])).unwrap()
}

#[test]
fn app_dry_run_and_logs() {
    let cluster = Cluster::with("marathon", 1);
    cluster.write("typo.yaml", "id: g\napps:\n- {id: a, cmd: x, instance: 2, memory: 9, healthChecks: [{pth: /}]}");
    let mistakes = [r#"/apps(0)/instance: unknown member; did you mean "instances"?"#, r#"write "mem""#, r#""path"?"#];
    for flags in ["", " --yes --strict", " --yes --dry-run"] {
        cluster.expect(&format!("app deploy typo.yaml{flags}"), 1, &mistakes);
    }
    cluster.expect("app list", 0, &["no apps"]);

    let web = "id: web\ninstances: 2\ncpus: 1.5\nenv: {V: 1.10}\ncmd: seq 30000; echo v$V >&2; exec sleep 600\n";
    cluster.write("web.yaml", web);
    cluster.expect("app deploy web.yaml --strict --min-uptime 0secs", 0, &["succeeded"]);
    let before = json(&cluster, "app show web");
    cluster.write("shown.json", &before.to_string());
    cluster.expect("app deploy shown.json --strict --dry-run", 0, &["no changes"]);
    let changed = web.replace("1.10", "2");
    for (file, restarts, texts) in [
        (web.replace("instances: 2", "instances: 3"), 0, ["scale /web from 2 to 3", "0 of 1", "cpus: needs 1.5"]),
        (web.replace("1.5", "0.9"), 2, ["-   \"cpus\": 1.5,", "+   \"cpus\": 0.9,", "2 of 2"]),
        (changed.clone(), 2, ["update /web", "0 of 2", "before it stops an old one"]),
        (changed + "upgradeStrategy: {minimumHealthCapacity: 0}", 2, ["update /web", "\"V\": \"2\"", "2 of 2"]),
        (web.replace("1.5", "0.1") + "constraints: [[hostname, UNIQUE]]", 2, ["update /web", "1 of 2", "UNIQUE is not met"]),
    ] {
        cluster.write("next.yaml", &file);
        assert_eq!(cluster.expect("app deploy next.yaml --dry-run", 0, &texts).matches("restart web.").count(), restarts);
    }
    assert_eq!(json(&cluster, "app show web")["version"], before["version"]);
    cluster.expect("app list --state ready", 0, &["/web"]);
    cluster.expect("app list --state failed", 0, &["none is in this state"]);

    let all = || cluster.expect("app logs web --all -n 1", 0, &[]);
    assert!(cluster.testbed.eventually(TIMEOUT, || all().matches(" | v1.10\n").count() == 2), "{}", all());
    assert_eq!(all().matches(" | 30000\n").count(), 2);
    assert_eq!(cluster.expect("app logs web --both -n 1", 0, &[]), "30000\nv1.10\n");
    assert_eq!(cluster.expect("app logs web -n 0", 0, &[]), "");
    let task = before["tasks"][0]["id"].as_str().unwrap();
    assert!(cluster.expect(&format!("logs {task} --tail 20000"), 0, &[]).starts_with("10001\n"));
}

#[test]
fn crashing_app_fails_and_rollbacks_go_back() {
    let cluster = Cluster::with("marathon", 1);
    let write = |command: &str| cluster.write("web.yaml", &format!("id: web\nbackoffSeconds: 600\ncmd: {command}"));
    for command in ["exec sleep 601", "exec sleep 602"] {
        write(command);
        cluster.expect("app deploy web.yaml --min-uptime 0secs", 0, &[]);
    }
    write(CRASH);
    cluster.expect("app deploy web.yaml --max_failures 1", 1, &CAUSE);
    assert_eq!(json(&cluster, "app show web")["cmd"], "exec sleep 602");
    cluster.expect("app rollback web --min-uptime 0secs", 0, &[]);
    assert_eq!(json(&cluster, "app show web")["cmd"], "exec sleep 601");
    cluster.expect("app rollback web", 1, &["no earlier version"]);

    cluster.expect("app remove web", 0, &[]);
    cluster.expect("app deploy web.yaml --min-uptime 2mins --max_failures 1", 1, &CAUSE);
    cluster.expect("why app web", 0, &CAUSE);
    cluster.expect("app logs web", 0, &CAUSE);

    let container = format!("{{name: main, resources: {{cpus: 0.1, mem: 32}}, exec: {{command: {{shell: '{CRASH}'}}}}}}");
    cluster.write("pod.yaml", &format!("id: team\npods: [{{id: pod, containers: [{container}]}}]"));
    cluster.expect("app deploy pod.yaml --strict --min-uptime 2mins", 1, &CAUSE);
}

#[test]
fn job_is_checked_awaited_and_explained() {
    let cluster = Cluster::with("chronos", 1);
    cluster.write("typo.yaml", "name: typo\ncommand: date\nshedule: '@daily'");
    cluster.expect("deploy typo.yaml", 1, &["nothing was changed", r#"/shedule: unknown member; did you mean "schedule"?"#]);
    for member in ["scheduledBy", "enabled"] {
        cluster.write("typo.yaml", &format!("name: typo\ncommand: date\n{member}: false"));
        cluster.expect("job add typo.yaml", 1, &[&format!("/{member}: unknown member")]);
    }
    cluster.expect("job list", 0, &["no jobs"]);
    cluster.write("typo.yaml", "name: typo\ncommand: date\nx-team: blue");
    cluster.expect("job add typo.yaml --dry-run", 0, &["add typo, which is due at once", "1 of 1 new tasks"]);
    cluster.expect("job add typo.yaml", 0, &["added typo"]);

    let job = "name: report\nschedule: R0//P1D\nretries: 0\ncommand: seq 3; echo no such table >&2; exit\n";
    cluster.write("job.yaml", job);
    cluster.expect("job deploy job.yaml --strict", 0, &["added report"]);
    cluster.expect("job run report --wait --arguments 0", 0, &["succeeded report"]);
    cluster.expect("job run report --wait --arguments 3", 1, &CAUSE);
    cluster.expect("why job report", 0, &CAUSE);
    cluster.expect("job show report", 0, &["report: failure", "seq 3", "success"]);
    cluster.expect("job logs report --both --follow", 0, &["1\n2\n3\n", "no such table\n"]);
    assert_eq!(json(&cluster, "job list --state failed")["jobs"].as_array().unwrap().len(), 1);
    cluster.write("shown.json", &json(&cluster, "job show report").to_string());
    cluster.expect("job add shown.json --strict --dry-run", 0, &["replace report"]);

    cluster.write("job.yaml", &format!("{job}cpus: 64"));
    cluster.expect("job add job.yaml --dry-run", 0, &["+   \"cpus\": 64.0", "0 of 1"]);
    cluster.expect("job add job.yaml", 0, &[]);
    cluster.expect("job run report --wait --timeout 1ms", 1, &["the run is queued"]);
    assert!(cluster.testbed.eventually(TIMEOUT, || cluster.expect("why job report", 0, &[]).contains("cpus: needs 64")));
}

#[test]
fn stack_dry_run_and_crash() {
    let cluster = Cluster::with("services", 1);
    cluster.expect("package install zookeeper --dry-run", 0, &["this would", "new tasks fit now"]);
    assert_eq!(json(&cluster, "service list"), Value::Array(Vec::new()));
    let write = |command: &str| {
        cluster.write(
            "shop.yaml",
            &format!("name: shop\nservices:\n  web:\n    update: {{watch: 1ms}}\n    command: {command}"),
        );
    };
    write("exec sleep 600");
    cluster.expect("service deploy shop.yaml --wait --min-uptime 0secs", 0, &["1/1 ready"]);
    cluster.expect("service list --state stable", 0, &["shop", " running "]);
    cluster.expect("service list --state failed", 0, &["none is in this state"]);
    assert_eq!(json(&cluster, "service list")[0]["state"], "ready");
    write(CRASH);
    cluster.expect("service up shop.yaml --dry-run", 0, &["-     command: exec sleep 600", "restart shop.web-0", "1 of 1"]);
    cluster.expect("service up shop.yaml --wait --min-uptime 2mins", 1, &CAUSE);
    cluster.expect("why service shop.web", 0, &CAUSE);
    cluster.expect("service rollback shop --to 1 --min-uptime 0secs", 0, &["revision 1"]);
    cluster.expect("service rollback shop", 1, &["no earlier revision"]);
    cluster.expect("service remove shop --wait", 0, &["removed"]);
}

#[test]
fn batch_dry_run_and_logs() {
    let cluster = Cluster::with("batch", 1);
    cluster.expect("batch submit --gang 5 --dry-run true", 0, &["only if all fit", "4 of 5", "cpus: needs 1"]);
    cluster.expect("batch list", 0, &["no jobs"]);
    cluster.write("task.sh", "seq 30000; echo e$MESOS_ARRAY_INDEX >&2");
    cluster.expect("batch deploy --array 1-2 --upload task.sh --wait sh task.sh", 0, &[]);
    assert_eq!(cluster.expect("batch logs 1 --both -n 1", 0, &[]), "30000\n30000\ne1\ne2\n");
    cluster.expect("batch list --state success", 0, &["succeeded"]);
    cluster.expect("batch list --state running", 0, &["none is in this state"]);
}
