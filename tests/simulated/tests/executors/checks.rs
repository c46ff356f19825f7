//! Health checks and general checks.

use mesos_protocol::checks::{CheckInfo, CheckProbe, CheckStatus, HealthCheck, HealthProbe, IpProtocol::V4};

use super::*;

fn health(probe: HealthProbe) -> HealthCheck {
    HealthCheck { delay: secs(1), interval: secs(2), timeout: secs(1), grace_period: secs(6), ..HealthCheck::new(probe) }
}

fn shell(script: &str) -> HealthProbe {
    HealthProbe::Command(Box::new(CommandInfo::shell(script)))
}

fn http(scheme: &str, path: &str) -> HealthProbe {
    HealthProbe::Http { protocol: V4, scheme: Some(scheme.into()), port: 80, path: Some(path.into()), statuses: Vec::new() }
}

fn results(scene: &Scene, task: &str) -> Vec<bool> {
    let updates =
        scene.updates(task).into_iter().filter(|status| status.reason == Some(Reason::TaskHealthCheckStatusUpdated));
    updates.map(|status| status.healthy.unwrap()).collect()
}

#[test]
fn consecutive_failures_kill_after_the_grace_period() {
    simulate(seeds(20).quick(2), async |sim| {
        let scene = Scene::start(&sim).await;
        let cases = [
            ("command", shell("test up"), "touch up", "rm up", "exited with status 1"),
            ("http", http("http", "/"), "listen 80 302", "listen 80 500", "HTTP status 500"),
            ("tcp", HealthProbe::Tcp { protocol: V4, port: 80 }, "listen 80", "close 80", "refused"),
        ];
        let tasks = cases.iter().map(|(task, probe, up, down, _)| {
            let script = format!("sleep 4; {up}; sleep 6; {down}; sleep 4; {up}; sleep 4; {down}; {FOREVER}");
            command(task, &script).health_check(health(probe.clone()))
        });
        scene.launch(tasks.chain([command("hung", FOREVER).health_check(health(shell(FOREVER)))])).await;
        for (task, .., cause) in cases {
            let end = scene.reaches(task, Killed).await;
            assert_eq!(results(&scene, task), [true, false, false, true, false, false, false], "{task}");
            assert!(end.healthy == Some(false) && end.message.unwrap().contains(cause));
        }
        assert!(scene.reaches("hung", Killed).await.message.unwrap().contains("timed out after 1secs"));
        assert_eq!(results(&scene, "hung"), [false; 3]);
    });
}

#[test]
fn general_checks_report_changes_and_never_kill() {
    simulate(seeds(20).quick(2), async |sim| {
        let scene = Scene::start(&sim).await;
        let cases = [
            (
                "command",
                CheckProbe::Command(Box::new(CommandInfo::shell("test up"))),
                [None, Some(0), Some(1)].map(CheckStatus::Command),
            ),
            ("http", CheckProbe::Http { port: 80, path: None }, [None, Some(503), None].map(CheckStatus::Http)),
            ("tcp", CheckProbe::Tcp { port: 80 }, [None, Some(true), Some(false)].map(CheckStatus::Tcp)),
        ];
        let script = "touch up; listen 80 503; sleep 30; rm up; close 80; sleep 50";
        scene
            .launch_group(cases.iter().map(|(task, probe, _)| command(task, script).check(CheckInfo::new(probe.clone()))))
            .await;
        for (task, _, [empty, up, down]) in cases {
            scene.reaches(task, Finished).await;
            let statuses: Vec<_> = scene
                .updates(task)
                .into_iter()
                .filter(|status| status.uuid.is_some())
                .map(|status| status.check_status.unwrap())
                .collect();
            assert_eq!(statuses, [empty.clone(), empty, up, down.clone(), down]);
        }
    });
}

#[test]
fn health_survives_restarts_and_kills_the_group() {
    simulate(seeds(20).quick(2), async |sim| {
        let mut scene = Scene::start(&sim).await;
        let web =
            command("web", &format!("listen 80; sleep 90; close 80; {FOREVER}")).health_check(health(http("https", "/up")));
        scene.launch_group([web, command("sidecar", FOREVER)]).await;
        scene.sleep(5).await;
        scene.cluster.kill_master();
        scene.restart_agent(5).await;
        scene.cluster.restart_master().await;
        scene.expect_free_cpus(2.5).await;
        let node = scene.cluster.agent(0).node.clone();
        assert_eq!(node.metrics().counter("slave/executors_terminated").value(), 0);
        scene.driver().reconcile([(id("web"), None)]);
        scene.sleep(2).await;
        let last = scene.updates("web").pop().unwrap();
        assert_eq!((last.reason, last.healthy), (Some(Reason::Reconciliation), Some(true)));
        assert!(last.container_status.unwrap().container_id.unwrap().parent().is_some());
        assert_eq!(scene.reaches("web", Killed).await.healthy, Some(false));
        assert_eq!(scene.reaches("sidecar", Killed).await.healthy, None);
    });
}

#[test]
fn invalid_checks_are_refused() {
    simulate(seeds(1), async |sim| {
        let scene = Scene::start(&sim).await;
        for (probe, cause) in
            [(http("ftp", "/"), "use http or https"), (http("http", "up"), "must start with"), (shell(""), "is empty")]
        {
            scene.launch([command(cause, "true").health_check(health(probe))]).await;
            assert!(scene.reaches(cause, Error).await.message.unwrap().replacen(cause, "", 1).contains(cause));
        }
    });
}
