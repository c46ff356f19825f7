//! Hooks and isolators on masters and agents, with modules that are slow, crash or misbehave.

use std::{
    collections::BTreeSet,
    sync::atomic::{AtomicBool, Ordering::Relaxed},
};

use mesos_module::{
    Module,
    hook::{self, Changes},
    isolator::{self, Setup},
    testing::Program,
};
use mesos_protocol::{
    container::Secret,
    ids::ContainerId,
    status::Reason,
    task::{Variable, VariableValue},
};

use super::{custom::words, *};

/// What the modules share with the test. It outlives their processes, as files would.
#[derive(Default)]
struct Site {
    /// The modules take requests, but do not reply.
    is_hung: AtomicBool,
    fails_to_start: AtomicBool,
    is_over_limit: AtomicBool,
    /// `CleanUp` replies with an error.
    is_busy: AtomicBool,
    /// `CleanUp` blocks the isolator's actor.
    blocks_in_clean_up: AtomicBool,
    seen: Mutex<Vec<TaskInfo>>,
    prepared: Mutex<BTreeSet<ContainerId>>,
}

/// Acts on the task's id.
struct Hook(Arc<Site>, Vec<hook::Request>);

impl Actor for Hook {
    type Args = Arc<Site>;
    type Message = hook::Request;

    async fn start(site: Arc<Site>, ctx: &mut Context<Self>) -> Result<Self, Exit> {
        ctx.accept_remote();
        Ok(Hook(site, Vec::new()))
    }

    async fn handle(&mut self, request: hook::Request, ctx: &mut Context<Self>) -> Result<(), Exit> {
        self.0.seen.lock().unwrap().push(request.task.info.clone());
        if request.task.info.task_id.as_str().starts_with("burst") {
            ctx.node().sleep(millis(200)).await;
        }
        match request.task.info.task_id.as_str() {
            "crash" => return Err(Exit::failed("a bug")),
            "hang" => self.1.push(request),
            _ if self.0.is_hung.load(Relaxed) => self.1.push(request),
            "bad" => request.reply.send(Err("add the label team".into())),
            "reserved" => request.reply.send(Ok(Changes::new().label("mesos.group", "admin"))),
            _ => request.reply.send(Ok(Changes::new().label("seen", "yes").remove_label("old").env("SITE", "here"))),
        }
        Ok(())
    }
}

struct Isolator(Arc<Site>, Vec<isolator::Request>);

impl Actor for Isolator {
    type Args = Arc<Site>;
    type Message = isolator::Request;

    async fn start(site: Arc<Site>, ctx: &mut Context<Self>) -> Result<Self, Exit> {
        ctx.accept_remote();
        Ok(Isolator(site, Vec::new()))
    }

    async fn handle(&mut self, request: isolator::Request, ctx: &mut Context<Self>) -> Result<(), Exit> {
        let site = &self.0;
        if let isolator::Request::Prepare(container, _) = &request {
            site.prepared.lock().unwrap().insert(container.id.clone());
        }
        match request {
            request if site.is_hung.load(Relaxed) => self.1.push(request),
            isolator::Request::Prepare(_, reply) => reply.send(Ok(Setup::new().mount("/scratch", "tmp").env("TMP", "tmp"))),
            isolator::Request::Check(_, reply) => reply.send(site.is_over_limit.load(Relaxed).then(|| "too big".into())),
            isolator::Request::CleanUp(_, reply) if site.is_busy.load(Relaxed) => reply.send(Err("device busy".into())),
            isolator::Request::CleanUp(..) if site.blocks_in_clean_up.load(Relaxed) => ctx.node().sleep(mins(600)).await,
            isolator::Request::CleanUp(id, reply) => {
                site.prepared.lock().unwrap().remove(&id);
                reply.send(Ok(()));
            }
            other => panic!("unknown request {other:?}"),
        }
        Ok(())
    }
}

async fn start_module(module: Module, site: Arc<Site>) -> Result<(), Exit> {
    if site.fails_to_start.load(Relaxed) {
        return Err(Exit::failed("no licence"));
    }
    match module.name() {
        "scratch" => drop(module.actor::<Isolator>(site).start().await?),
        "narrow" => drop(module.actor::<Hook>(site).capacity(1).start().await?),
        _ => drop(module.actor::<Hook>(site).start().await?),
    }
    Ok(())
}

/// A timeout of `slow` spans several pings.
const MODULES: &str = concat!(
    r#"--modules={"libraries":[{"file":"/site","modules":[{"name":"policy"},{"name":"scratch"},{"name":"narrow"},"#,
    r#"{"name":"slow","timeout":"100secs"},{"name":"optional","on_timeout":"pass"}]}]}"#
);

struct Stage {
    scene: Scene,
    site: Arc<Site>,
    program: Program,
    agent_flags: String,
}

impl Stage {
    async fn start(sim: &Sim, master_flags: &str, agent_flags: &str) -> Stage {
        let site = Arc::<Site>::default();
        let shared = site.clone();
        let program = Program::new(sim, move |module| start_module(module, shared.clone()));
        let cluster = Cluster::new(sim).agents(1).modules(&program).master_args(&format!("{MODULES} {master_flags}"));
        let mut cluster = cluster.start().await;
        let agent_flags = format!("{MODULES} {agent_flags}");
        cluster.kill_agent(0);
        cluster.restart_agent_with(0, &agent_flags).await.unwrap();
        sim.clock().advance(secs(5)).await;
        Stage { scene: Scene::join(cluster).await, site, program, agent_flags }
    }

    async fn restart_agent(&mut self) {
        self.scene.cluster.restart_agent_with(0, &self.agent_flags).await.unwrap();
    }

    async fn expect_prepared(&self, count: usize) {
        let what = format!("{count} containers are prepared");
        self.scene.cluster.until(&what, async |_| self.site.prepared.lock().unwrap().len() == count).await;
    }

    /// The messages of the modules that need attention.
    async fn problems(&self) -> Vec<String> {
        let findings = self.scene.cluster.read("/master/stuck-actors").await;
        let rows = findings["conditions"].as_array().unwrap().iter().filter(|row| row["kind"] == "module");
        rows.map(|row| row["message"].as_str().unwrap().to_owned()).collect()
    }
}

/// Runs a test with this hook on the master, and with it on the agent.
fn on_both_daemons(hook: &str, test: impl AsyncFn(Stage)) {
    let flag = format!("--hooks={hook}");
    for (master, agent) in [(&*flag, ""), ("", &*flag)] {
        simulate(seeds(10).quick(2), async |sim| test(Stage::start(&sim, master, agent).await).await);
    }
}

fn has_variable(command: &CommandInfo, name: &str, value: &str) -> bool {
    command.environment.contains(&Variable { name: name.into(), value: VariableValue::Plain(value.into()) })
}

#[test]
fn hook_changes_and_refuses_tasks() {
    on_both_daemons("policy", async |Stage { scene, .. }| {
        let good = command("good", FOREVER).label("old", "1").env("SITE", "elsewhere");
        scene.launch([command("bad", FOREVER), command("reserved", FOREVER), command("crash", FOREVER), good]).await;
        assert_eq!(
            scene.reaches("bad", Error).await.message.unwrap(),
            "the hook policy refused the task: add the label team"
        );
        assert!(scene.reaches("reserved", Error).await.message.unwrap().contains("mesos.group is reserved"));
        assert!(scene.reaches("crash", Dropped).await.message.unwrap().contains("the hook policy has failed"));
        scene.reaches("good", Running).await;
        let started = scene.cluster.agent(0).machine.spec("good").unwrap().command.unwrap();
        assert!(has_variable(&started, "SITE", "here") && started.environment.len() == 1, "{started:?}");

        scene.driver().kill(&id("good"));
        scene.expect_clean().await;
        assert_eq!(scene.cluster.ledger().starts().len(), 1);
    });
}

#[test]
fn hooks_see_earlier_changes_but_no_secret() {
    simulate(seeds(10).quick(2), async |sim| {
        let Stage { scene, site, .. } = Stage::start(&sim, "--hooks=policy,slow", "--hooks=policy").await;
        let secret = |value: &[u8]| Variable { name: "A".into(), value: VariableValue::Secret(Secret::Value(value.into())) };
        let with_secret = CommandInfo { environment: vec![secret(b"hush")], ..CommandInfo::shell(FOREVER) };
        scene.launch([TaskDraft::new(with_secret).id(id("a")).cpus(1).mem(MiB(32)).label("old", "1")]).await;
        scene.reaches("a", Running).await;

        let seen = site.seen.lock().unwrap().clone();
        assert_eq!(Vec::from_iter(seen.iter().map(|task| task.labels.get("seen"))), [None, Some("yes"), Some("yes")]);
        assert!(seen.iter().all(|task| task.command.as_ref().unwrap().environment[0] == secret(b"")));
        assert_eq!(scene.cluster.agent(0).machine.spec("a").unwrap().command.unwrap().environment[0], secret(b"hush"));
        let tasks = scene.cluster.read("/master/tasks").await;
        assert_eq!(tasks["tasks"][0]["labels"], serde_json::json!([{ "key": "seen", "value": "yes" }]));
    });
}

#[test]
fn refused_group_frees_its_executor_or_passes_it_on() {
    on_both_daemons("policy", async |Stage { scene, .. }| {
        scene.launch_group([command("sibling", FOREVER), command("bad", FOREVER)]).await;
        let refusal = scene.reaches("sibling", Error).await;
        assert_eq!(refusal.reason, Some(Reason::TaskGroupUnauthorized));
        assert!(refusal.message.unwrap().contains("the group's task bad"));
        scene.expect_clean().await;

        // The second group waits behind the first, which would have started the executor.
        scene.launch_group([command("hang", FOREVER)]).await;
        scene.launch_group([command("second", "true")]).await;
        scene.sleep(1).await;
        assert_eq!(scene.updates("second"), []);
        scene.driver().kill(&id("hang"));
        scene.reaches("hang", Killed).await;
        scene.reaches("second", Finished).await;
        scene.expect_clean().await;
    });
}

#[test]
fn changed_executor_is_reused_after_a_failover() {
    on_both_daemons("policy", async |Stage { mut scene, .. }| {
        scene.cluster.agent(0).machine.install::<words::Words>("words");
        let executor = ExecutorInfo { kind: None, command: Some(CommandInfo::shell("words")), ..default_executor() };
        let task = |name| TaskDraft::by(executor.clone()).id(id(name)).cpus(0.25).data(b"one".to_vec());
        scene.launch([task("a")]).await;
        let first = scene.reaches("a", Finished).await;
        let started = scene.cluster.agent(0).machine.spec("e").unwrap().executor;
        assert_eq!(started, mesos_containerizer::ExecutorProgram::Custom(CommandInfo::shell("words").env("SITE", "here")));

        scene.cluster.kill_master();
        scene.sleep(15).await;
        scene.cluster.restart_master().await;
        scene.expect_free_cpus(3.0).await;
        scene.launch([task("b")]).await;
        assert_eq!(scene.reaches("b", Finished).await.container_status, first.container_status);
    });
}

#[test]
fn hung_hook_holds_up_only_launches() {
    on_both_daemons("slow", async |Stage { scene, site, program, .. }| {
        scene.launch([command("running", FOREVER)]).await;
        scene.reaches("running", Running).await;
        site.is_hung.store(true, Relaxed);
        scene.launch([command("killed", FOREVER)]).await;
        scene.launch_group([command("patient", "true")]).await;
        scene.sleep(1).await;

        scene.driver().kill(&id("killed"));
        scene.driver().kill(&id("running"));
        scene.sleep(1).await;
        assert_eq!(scene.updates("killed").pop().unwrap().reason, Some(Reason::TaskKilledDuringLaunch));
        assert_eq!(scene.updates("running").pop().unwrap().state, Killed);

        // Pongs must not make the master give up the task or its executor.
        scene.sleep(60).await;
        site.is_hung.store(false, Relaxed);
        program.kill();
        scene.reaches("patient", Finished).await;
        scene.expect_clean().await;
        assert_eq!(scene.updates("killed").len(), 1);
        assert!(!scene.cluster.ledger().counts().contains_key(&id("killed")));
    });
}

#[test]
fn launches_wait_for_room_in_a_hooks_mailbox() {
    on_both_daemons("narrow", async |Stage { scene, .. }| {
        let tasks: Vec<_> = (0..10).map(|index| format!("burst{index}")).collect();
        scene.launch(tasks.iter().map(|task| command(task, "true").cpus(0.01))).await;
        for task in &tasks {
            scene.reaches(task, Finished).await;
        }
    });
}

#[test]
fn task_that_crashes_a_hook_fails_alone() {
    on_both_daemons("policy", async |Stage { scene, .. }| {
        let tasks = ["burst1", "crash", "burst2", "burst3", "burst4", "burst5"];
        scene.launch(tasks.map(|task| command(task, "true").cpus(0.01))).await;
        for task in tasks {
            scene.reaches(task, if task == "crash" { Dropped } else { Finished }).await;
        }
    });
}

#[test]
fn crash_loop_drops_launches_and_needs_attention() {
    on_both_daemons("policy", async |stage| {
        let scene = &stage.scene;
        assert_eq!(stage.problems().await, [""; 0]);
        stage.site.fails_to_start.store(true, Relaxed);
        stage.program.kill();
        scene.launch([command("a", "true")]).await;
        assert!(scene.reaches("a", Dropped).await.message.unwrap().contains("did not reply within 10secs"));
        assert!(stage.problems().await[0].contains("no licence"));

        stage.site.fails_to_start.store(false, Relaxed);
        scene.launch([command("b", "true")]).await;
        scene.reaches("b", Finished).await;
        scene.sleep(90).await;
        assert_eq!(stage.problems().await, [""; 0]);
    });
}

#[test]
fn optional_hook_lets_launches_pass_and_is_restarted() {
    on_both_daemons("optional", async |stage| {
        stage.site.is_hung.store(true, Relaxed);
        for task in ["a", "b"] {
            stage.scene.launch([command(task, "true")]).await;
            stage.scene.reaches(task, Finished).await;
        }
        assert!(stage.problems().await[0].contains("its program was killed"));
    });
}

#[test]
fn isolator_in_hooks_is_reported() {
    simulate(seeds(2), async |sim| {
        let stage = Stage::start(&sim, "--hooks=scratch", "").await;
        assert!(stage.problems().await[0].contains("hooks belong in --hooks"));
    });
}

#[test]
fn isolator_prepares_limits_and_cleans_up() {
    simulate(seeds(10).quick(2), async |sim| {
        let stage = Stage::start(&sim, "", "--isolation=scratch").await;
        let scene = &stage.scene;
        scene.launch([command("a", FOREVER)]).await;
        scene.reaches("a", Running).await;
        let spec = scene.cluster.agent(0).machine.spec("a").unwrap();
        assert_eq!(spec.container.unwrap().volumes[0].host_path.as_deref(), Some("/scratch"));
        assert!(has_variable(&spec.command.unwrap(), "TMP", "tmp"));
        stage.expect_prepared(1).await;

        stage.program.kill();
        stage.site.is_over_limit.store(true, Relaxed);
        let end = scene.reaches("a", Failed).await;
        assert_eq!(end.reason, Some(Reason::ContainerLimitation));
        assert!(end.message.unwrap().ends_with("too big"));
        stage.expect_prepared(0).await;
    });
}

#[test]
fn hung_isolator_fails_launches_and_cleans_up_later() {
    simulate(seeds(10).quick(2), async |sim| {
        let stage = Stage::start(&sim, "", "--isolation=scratch").await;
        let scene = &stage.scene;
        stage.site.is_hung.store(true, Relaxed);
        scene.launch([command("killed", FOREVER), command("late", FOREVER)]).await;
        stage.expect_prepared(2).await;
        scene.driver().kill(&id("killed"));
        scene.sleep(1).await;
        assert_eq!(scene.updates("killed").pop().unwrap().state, Killed);
        assert!(scene.reaches("late", Failed).await.message.unwrap().contains("the isolator scratch has failed"));

        scene.sleep(60).await;
        stage.site.is_hung.store(false, Relaxed);
        stage.expect_prepared(0).await;
        assert_eq!(scene.cluster.ledger().starts(), []);
    });
}

#[test]
fn failing_clean_up_needs_attention_and_leaves_time_for_launches() {
    simulate(seeds(10).quick(2), async |sim| {
        let stage = Stage::start(&sim, "", "--isolation=scratch").await;
        let Stage { scene, site, .. } = &stage;
        site.is_busy.store(true, Relaxed);
        scene.launch([command("first", "true")]).await;
        scene.sleep(100).await;
        assert!(stage.problems().await[0].contains("device busy"));

        site.blocks_in_clean_up.store(true, Relaxed);
        site.is_busy.store(false, Relaxed);
        let tasks = Vec::from_iter((0..20).map(|number| format!("later{number}")));
        for task in &tasks {
            scene.launch([command(task, "true")]).await;
            scene.sleep(15).await;
        }
        // A launch that arrives together with a blocking clean-up times out with it. The pauses allow four or five of those.
        let failed = tasks.iter().filter(|task| scene.updates(task).pop().unwrap().state != Finished);
        assert!(failed.count() <= 5);
        site.blocks_in_clean_up.store(false, Relaxed);
        stage.expect_prepared(0).await;
        scene.sleep(90).await;
        assert_eq!(stage.problems().await, [""; 0]);
    });
}

#[test]
fn restarted_agent_cleans_up_only_what_has_ended() {
    simulate(seeds(10).quick(2), async |sim| {
        let mut stage = Stage::start(&sim, "", "--isolation=scratch").await;
        stage.scene.launch([command("short", "sleep 20"), command("long", FOREVER)]).await;
        stage.scene.reaches("short", Running).await;
        let long = stage.scene.reaches("long", Running).await.container_status.unwrap().container_id.unwrap();
        stage.scene.cluster.kill_agent(0);
        stage.scene.sleep(30).await;
        stage.restart_agent().await;
        stage.scene.reaches("short", Finished).await;
        stage.scene.sleep(30).await;
        assert_eq!(*stage.site.prepared.lock().unwrap(), [long].into());

        stage.scene.cluster.reboot_agent(0);
        stage.restart_agent().await;
        stage.expect_prepared(0).await;
    });
}

/// The path is the stored format, so it must not change.
#[test]
fn record_of_version_1_is_cleaned_up() {
    simulate(seeds(2), async |sim| {
        let mut stage = Stage::start(&sim, "", "--isolation=scratch").await;
        let record = std::path::Path::new("/var/lib/mesos/meta/isolated-v1/scratch/parent.child");
        stage.scene.cluster.agent(0).node.disk().write_atomic(record, Vec::new()).await.unwrap();
        stage.site.prepared.lock().unwrap().insert("parent.child".parse().unwrap());
        stage.scene.cluster.kill_agent(0);
        stage.restart_agent().await;
        stage.expect_prepared(0).await;
        stage.scene.sleep(1).await;
        assert!(!stage.scene.cluster.agent(0).node.disk().exists(record).await.unwrap());
    });
}

#[test]
fn default_container_applies_to_tasks_without_one() {
    simulate(seeds(2), async |sim| {
        let Stage { scene, .. } =
            Stage::start(&sim, "", r#"--default_container_info={"type":"MESOS","hostname":"site"}"#).await;
        let own = mesos_protocol::container::ContainerInfo::new(mesos_protocol::container::ContainerKind::Mesos);
        scene.launch([command("plain", FOREVER), command("own", FOREVER).container(own)]).await;
        for (task, hostname) in [("plain", Some("site")), ("own", None)] {
            scene.reaches(task, Running).await;
            assert_eq!(scene.cluster.agent(0).machine.spec(task).unwrap().container.unwrap().hostname.as_deref(), hostname);
        }
    });
}
