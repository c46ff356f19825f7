//! `mesos deploy`, names that several things share, and the advice of the generic commands.

use std::fs;

use libprocess::os::process::Account;
use mesos_conformance::{TIMEOUT, clusters::Local, http};
use serde_json::Value;

use crate::{inspection::on_terminal, services::Cluster};

const APP: &str = "id: web\ninstances: 2\ncpus: 0.1\ncmd: echo out; echo err >&2; exec sleep 600";
const JOB: &str = "name: report\ncommand: date\nschedule: 0 0 1 1 *";
const STACK: &str = "name: web\nservices: {front: {command: echo front; exec sleep 600}, back: {command: exec sleep 600}}";

fn cluster_with_all() -> Local {
    let frameworks = ["marathon", "chronos", "batch", "services", "singularity", "aurora", "myriad"];
    let ports = frameworks.map(|name| format!("--{name}_port=0"));
    let flags = ports.iter().map(String::as_str).chain(["--with=all", "--resources=cpus:4;mem:2048;disk:1024"]);
    let cluster = Local::start(1, &Vec::from_iter(flags));
    for (name, text) in [("app.yaml", APP), ("job.yaml", JOB), ("stack.yaml", STACK), ("other.yaml", "kind: Pod")] {
        fs::write(cluster.testbed.path(name), text).unwrap();
    }
    cluster
}

#[test]
fn deploy_recognises_files_and_ambiguous_names_list_choices() {
    let cluster = cluster_with_all();
    cluster.expect("app deploy job.yaml", 1, &["`mesos job deploy job.yaml`"]);
    cluster.expect("job add stack.yaml", 1, &["`mesos stack deploy stack.yaml`"]);
    cluster.expect("stack deploy app.yaml", 1, &["`mesos app deploy app.yaml`"]);
    cluster.expect("batch deploy job.yaml", 1, &["`mesos job deploy job.yaml`"]);
    cluster.expect("deploy other.yaml", 1, &["expected an app"]);
    cluster.expect("deploy job.yaml --set a=b", 2, &["--set"]);
    cluster.expect("deploy --dry_run app.yaml", 0, &["start /web with 2 instances"]);
    cluster.expect("list", 0, &["no workloads"]);

    let mut piped = cluster.command("--json deploy -");
    piped.stdin(fs::File::open(cluster.testbed.path("job.yaml")).unwrap());
    assert!(cluster.testbed.launch(piped).wait(TIMEOUT).stdout.contains(r#""name": "report""#));
    cluster.expect("deploy app.yaml --wait --min_uptime=0secs", 0, &["succeeded"]);
    cluster.expect("exec web echo inside", 0, &["using the instance web-", "inside"]);
    cluster.expect("exec web echo -i inside", 2, &["`--` before the command"]);
    let mut shell = on_terminal(&cluster.testbed, &["exec", "web", "--master", &cluster.master]);
    shell.press("test -t 0 && echo $((6 * 7)) apples\n");
    shell.wait_for("42 apples");
    let logs = cluster.start_command("logs web").wait(TIMEOUT);
    assert_eq!([logs.stdout.matches(" | out\n").count(), logs.stderr.matches(" | err\n").count()], [2, 2], "{logs:?}");
    assert_eq!(cluster.expect("app logs web", 0, &["err\n"]), "out\n");

    on_terminal(&cluster.testbed, &["deploy", "stack.yaml", "--master", &cluster.master]).wait_for("web is running");
    for (command, status) in [("status", 1), ("why", 1), ("logs", 1), ("exec", 125)] {
        cluster.expect(&format!("{command} web"), status, &["marathon:/web", "services:web"]);
        cluster.expect(&format!("{command} marathon:/web"), 0, &[]);
        cluster.expect(&format!("{command} services:web"), 0, &[]);
    }
    assert!(!cluster.expect("status web.front", 0, &["web.front-0"]).contains("web.back-0"));
    assert!(!cluster.expect("list --state idle", 0, &["report"]).contains("web"));
    assert!(!cluster.expect("list --framework services", 0, &["stack"]).contains("/web"));
    cluster.expect("list --framework nobody", 1, &["no connected framework nobody"]);

    cluster.expect("stop services:web", 0, &[]);
    cluster.expect("logs services:web", 0, &["web.front-0 | front"]);
    cluster.expect("stop report", 0, &[]);
    cluster.expect("job run report", 1, &["`mesos restart"]);
    check_mistakes(&cluster);
    check_scale_is_kept(&cluster);
}

fn check_mistakes(cluster: &Local) {
    for (definition, status, texts) in [
        ("{name: a, command: date, cron: '@daily'}", 1, ["/cron", r#"write "schedule""#]),
        ("{id: a, cmd: date, image: b, replicas: 2}", 1, ["container.docker.image", r#"write "instances""#]),
        ("{id: a, cmd: date, mem: 1GB}", 1, ["/mem", "write 1024"]),
        ("{id: a, cmd: date, cpus: 500m}", 1, ["invalid value", "/cpus: expected a number"]),
        ("{id: a, container: {docker: {image: b}}}", 0, ["0 of 1", "--containerizers=docker"]),
        ("{name: a, container: {type: MESOS, image: b}}", 0, ["0 of 1", "--image_providers=docker"]),
        ("{name: a, services: {b: {image: c}}}", 0, ["0 of 1", "without root"]),
    ] {
        fs::write(cluster.testbed.path("file.yaml"), definition).unwrap();
        cluster.expect("deploy file.yaml --dry-run", status, &texts);
    }
    let trusted = http::get(&cluster.master, "/master/trusted-frameworks", TIMEOUT).unwrap();
    let trusted: Value = serde_json::from_str(&trusted.body).unwrap();
    let framework = trusted["frameworks"][0]["address"].as_str().unwrap();
    let refusal = ["is a framework, not a master"];
    for command in ["status", "list", "tasks", "app list"] {
        cluster.expect(&format!("{command} --master {framework}"), 1, &refusal);
    }
    cluster.expect(&format!("run --master {framework} true"), 125, &refusal);
}

fn check_scale_is_kept(cluster: &Local) {
    let container = "{name: c, resources: {cpus: 0.1, mem: 32}, exec: {command: {shell: exec sleep 600}}}";
    let group = format!("id: g\ngroups: [{{id: h, pods: [{{id: pod, containers: [{container}]}}]}}]");
    for (id, definition) in [("/g/h/pod", group), ("/web", APP.replace("instances: 2\n", ""))] {
        fs::write(cluster.testbed.path("file.yaml"), definition).unwrap();
        cluster.expect("deploy file.yaml --min-uptime 0secs", 0, &[]);
        cluster.expect(&format!("app scale {id} 3 --min-uptime 0secs"), 0, &[]);
        cluster.expect("deploy file.yaml --dry-run", 0, &["no changes"]);
        cluster.expect(&format!("app scale {id} 0 --min-uptime 0secs"), 0, &[]);
        cluster.expect("deploy file.yaml --min-uptime 0secs", 0, &[]);
        cluster.expect(&format!("why app {id}"), 0, &["3 of 3"]);
    }
}

#[test]
fn another_roles_secret_is_refused_at_once() {
    let cluster = cluster_with_all();
    let refusal = ["may not use the secret eng/db"];
    let app = "{id: web, cmd: date, secrets: {db: {source: eng/db}}, env: {A: {secret: db}}}";
    let job = "{name: report, command: date, secrets: [{source: eng/db, variable: A}]}";
    for definition in [app, job] {
        fs::write(cluster.testbed.path("file.yaml"), definition).unwrap();
        cluster.expect("deploy file.yaml --dry-run", 1, &refusal);
        cluster.expect("deploy file.yaml", 1, &refusal);
    }
    cluster.expect("batch submit --secret-env A=eng/db date", 1, &refusal);
}

#[test]
fn fix_supersedes_a_stalled_deployment_and_logs_follow_it() {
    let cluster = Cluster::with("marathon", 1);
    cluster.write("web.yaml", &APP.replace("0.1", "64"));
    cluster.expect("deploy web.yaml --detach", 0, &[]);
    assert!(cluster.testbed.eventually(TIMEOUT, || cluster.expect("status", 0, &[]).contains("cpus: needs 64")));
    cluster.expect("logs web", 1, &["no task has started"]);
    let mut logs = cluster.start_command("logs -f web");
    cluster.write("web.yaml", APP);
    cluster.expect("deploy web.yaml", 0, &["override the running deployment", "succeeded"]);
    logs.wait_for("out\n", TIMEOUT);
    cluster.expect("status", 0, &["Nothing needs attention"]);
}

#[test]
fn failing_apps_are_listed_once_and_within_the_grace_period() {
    let cluster = Cluster::with("marathon", 2);
    let on_agent = "protocol: COMMAND, command: {value: 'false'}, delaySeconds: 0, timeoutSeconds: 1";
    let apps = [
        "id: deaf, cmd: sleep 600, cpus: 0.1, healthChecks: [{protocol: TCP, gracePeriodSeconds: 9000}]",
        &format!("id: sick, cmd: sleep 600, cpus: 0.1, healthChecks: [{{{on_agent}, gracePeriodSeconds: 9000}}]"),
        "id: crash, cmd: exit 3, cpus: 0.1, backoffSeconds: 300",
        "id: huge, cmd: date, cpus: 64",
    ];
    for app in apps {
        cluster.write("app.yaml", &format!("{{{app}}}"));
        cluster.expect("deploy app.yaml --detach", 0, &[]);
    }
    let failing = || cluster.expect("list --state failing", 0, &[]);
    assert!(cluster.testbed.eventually(TIMEOUT, || failing().matches("(failing)").count() == 3), "{}", failing());
    assert!(!failing().contains("huge"));
    let status = cluster.expect("status", 0, &["failing a health check", "the nearest agent is agent-"]);
    assert_eq!(status.matches("crash").count(), 1, "{status}");
}

#[test]
fn lookup_names_a_framework_that_is_down() {
    let cluster = Local::start(1, &[]);
    let marathon =
        cluster.start_command(&format!("marathon --http_address=127.0.0.1 --http_port=0 --master={}", cluster.master));
    assert!(cluster.testbed.eventually(TIMEOUT, || cluster.expect("frameworks", 0, &[]).contains("marathon")));
    marathon.signal(nix::sys::signal::Signal::SIGKILL);
    marathon.wait(TIMEOUT);
    for (command, status) in [("status", 1), ("why", 1), ("logs", 1), ("exec", 125)] {
        cluster.expect(&format!("{command} web"), status, &["mesos: marathon does not answer"]);
    }
    cluster.expect("list", 1, &["the workloads of marathon are left out", "the list is incomplete"]);
    cluster.expect("secret remove password", 1, &["marathon does not answer", "add --yes"]);
}

#[test]
fn tasks_have_their_users_variables_unless_set() {
    let cluster = cluster_with_all();
    let print = "echo user $USER $LOGNAME $HOME.";
    let line_of = |user: Account| format!("user {0} {0} {1}.", user.name, user.home.display());
    let own = line_of(Account::current().unwrap());
    let run = |line: &str| {
        let mut command = cluster.command(line);
        command.arg(print);
        cluster.testbed.launch(command).wait(TIMEOUT).stdout.trim_end().to_owned()
    };
    assert_eq!(run("run"), own);
    assert_eq!(run("run --env=HOME=/h --env=USER=u --env=LOGNAME=l"), "user u l /h.");

    let serve = format!("{print}; exec sleep 600");
    let container = format!("{{name: c, resources: {{cpus: 0.1, mem: 32}}, exec: {{command: {{shell: {serve}}}}}}}");
    for definition in [
        format!("{{id: app, cpus: 0.1, cmd: {serve}}}"),
        format!("{{id: pod, containers: [{container}]}}"),
        format!("{{name: job, command: {print}}}"),
        format!("{{name: stack, services: {{one: {{command: {serve}}}}}}}"),
    ] {
        fs::write(cluster.testbed.path("file.yaml"), definition).unwrap();
        cluster.expect("deploy file.yaml", 0, &[]);
    }
    let mut submit = cluster.command("batch submit --name=array");
    submit.arg(print);
    assert_eq!(cluster.testbed.launch(submit).wait(TIMEOUT).status, 0);
    for name in ["app", "pod", "job", "stack", "array"] {
        let logs = || cluster.start_command(&format!("logs {name}")).wait(TIMEOUT);
        assert!(cluster.testbed.eventually(TIMEOUT, || logs().stdout.contains(&own)), "{name}: {:?}", logs());
    }
    cluster.expect("app list", 0, &["/app", "/pod", "1/1"]);

    let other = Account::named("daemon").unwrap();
    if other.may_be_used() {
        assert_eq!(cluster.expect("exec --user=daemon app printenv USER", 0, &[]), "daemon\n");
        assert_eq!(run("run --user=daemon"), line_of(other));
    }
}

#[test]
fn logs_follow_a_truncated_file() {
    let cluster = Cluster::with("marathon", 1);
    cluster.write("web.yaml", &APP.replace("echo out", "echo a long first line"));
    cluster.expect("deploy web.yaml --min_uptime=0secs", 0, &[]);
    let mut logs = cluster.start_command("logs -f web");
    assert!(cluster.testbed.eventually(TIMEOUT, || logs.stdout().matches("first line").count() == 2));
    cluster.write("short", "short\n");
    cluster.expect(&format!("exec web cp {} stdout", cluster.testbed.path("short").display()), 0, &[]);
    logs.wait_for("| short", TIMEOUT);
}

#[test]
fn ambiguous_names_are_resolved() {
    let cluster = Cluster::with("chronos", 1);
    task_keeps_a_name_that_a_workload_has_too(&cluster);
    job_may_have_a_number_as_its_name(&cluster);
}

fn task_keeps_a_name_that_a_workload_has_too(cluster: &Cluster) {
    cluster.write("job.yaml", JOB);
    cluster.expect("deploy job.yaml", 0, &[]);
    cluster.expect("run --name=report echo mine", 0, &[]);
    assert_eq!(cluster.expect("logs report", 0, &["write chronos:report"]), "mine\n");
    cluster.expect("logs chronos:report", 1, &["no task has started"]);
}

fn job_may_have_a_number_as_its_name(cluster: &Cluster) {
    cluster.write("job.yaml", &JOB.replace("report", "12"));
    cluster.expect("deploy job.yaml", 0, &["added 12: 0 0 1 1 *"]);
}

#[test]
fn plain_local_cluster_gives_local_advice() {
    let cluster = Local::start(1, &[]);
    for (command, framework) in [("job", "chronos"), ("app", "marathon"), ("stack", "services"), ("batch", "batch")] {
        cluster.expect(&format!("{command} list"), 1, &[&format!("`--with {framework}`")]);
    }
    cluster.expect("list", 0, &["--with all"]);
    cluster.expect("why web", 1, &["no workload of that name"]);
    assert!(!cluster.expect("local --help", 0, &["myriad", "all]"]).contains("kubernetes"));

    let broken = ["run", "--master", &cluster.master, "--name=broken", "echo no such table >&2; exit 3"];
    assert_eq!(cluster.testbed.run(&broken, TIMEOUT).status, 3);
    cluster.expect("why broken", 0, &super::CAUSE);
    let _tasks = cluster.start_command("run --name=pair --instances=2 sleep 600");
    assert!(
        cluster.testbed.eventually(TIMEOUT, || cluster.start_command("status pair").wait(TIMEOUT).stdout.contains("2 of 2"))
    );
    cluster.expect("exec pair echo inside", 0, &["inside"]);

    cluster.expect("actor suspend allocator", 0, &[]);
    cluster.expect("status", 0, &["suspended", "mesos actor resume"]);
}
