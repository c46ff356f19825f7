//! The files that a user deploys.

use std::collections::BTreeMap;

use serde_json::{Value, json};

use super::steps::{Job, Quality, Service, Shape, Unreachable, Workload};

/// A version of a service's program. Its tasks have the number in the variable `RELEASE`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Release {
    pub(super) number: u32,
    pub(super) quality: Quality,
}

/// The release of each service of a workload.
pub(super) type Releases = BTreeMap<Service, Release>;

/// A good release answers after this many seconds.
pub(super) const START_SECONDS: u64 = 2;

/// Marathon's apps do not know their port in the simulator's shell, so their checks look for a file.
fn command(quality: Quality, serve: &str) -> String {
    match quality {
        Quality::Good => format!("sleep {START_SECONDS}; {serve}; sleep 9999999"),
        Quality::Crashes | Quality::HookFails => "sleep 1; exit 3".to_owned(),
        Quality::NeverReady => "sleep 9999999".to_owned(),
    }
}

fn variables(program: &str, release: Release) -> Value {
    json!({ "PROGRAM": program, "RELEASE": release.number.to_string(), "QUALITY": format!("{:?}", release.quality) })
}

/// The quality that a task has in its variables.
pub(super) fn quality_in(variables: &BTreeMap<String, String>) -> Quality {
    match variables["QUALITY"].as_str() {
        "Good" => Quality::Good,
        "Crashes" => Quality::Crashes,
        "HookFails" => Quality::HookFails,
        _ => Quality::NeverReady,
    }
}

pub(super) fn service_port(service: Service) -> u16 {
    9000 + service as u16
}

pub(super) fn stack(shape: &Shape, releases: &Releases) -> Value {
    let describe = |service: Service| {
        json!({
            "command": command(releases[&service].quality, "listen {{ instance.ports.main }}"),
            "env": variables(service.name(), releases[&service]),
            "instances": shape.instances(service),
            "ports": [{ "name": "main", "service_port": service_port(service) }],
            "ready": { "tcp": "main", "interval": "5s" },
            "labels": { "HAPROXY_GROUP": "external" },
            "update": { "timeout": "1mins" },
        })
    };
    let mut web = describe(Service::Web);
    web["depends_on"] = json!(["db"]);
    web["update"]["surge"] = shape.web_surges.into();
    if shape.web_is_on_every_agent {
        web["instances"] = "every_agent".into();
    }
    if shape.web_has_runs {
        let status = u8::from(releases[&Service::Web].quality == Quality::HookFails);
        web["hooks"] = json!({ "release": format!("sleep 3; exit {status}"), "timeout": "1mins" });
        web["jobs"] = json!({ "nightly": { "schedule": "*/5 * * * *", "command": "sleep 2" } });
    }
    let mut db = describe(Service::Db);
    db["stateful"] = true.into();
    if shape.db_has_volume {
        db["volume"] = 10.into();
        db["backup"] = json!({ "to": "/backups" });
    }
    json!({ "name": Workload::Shop.name(), "services": { "web": web, "db": db } })
}

pub(super) fn app(shape: &Shape, service: Service, release: Release, instances: u32) -> Value {
    let mut check = json!({ "protocol": "HTTP", "path": "/", "intervalSeconds": 5, "gracePeriodSeconds": 60 });
    if shape.apps_check_on_agent {
        check = json!({
            "protocol": "COMMAND", "command": { "value": "test serving" }, "intervalSeconds": 5, "gracePeriodSeconds": 60,
            "delaySeconds": 3,
        });
    }
    let mut app = json!({
        "id": service.name(),
        "cmd": command(release.quality, "touch serving"),
        "env": variables(service.name(), release),
        "cpus": 0.1,
        "mem": 32,
        "instances": instances,
        "portDefinitions": [{ "port": service_port(service) }],
        "healthChecks": [check],
        "labels": { "HAPROXY_GROUP": "external" },
        "backoffFactor": 2,
        "maxLaunchDelaySeconds": 60,
    });
    if service == Service::Store {
        let volume = json!({ "containerPath": "data", "mode": "RW", "persistent": { "size": 10 } });
        app["container"] = json!({ "type": "MESOS", "volumes": [volume] });
        return app;
    }
    match shape.api_unreachable {
        Unreachable::Default => {}
        Unreachable::Disabled => app["unreachableStrategy"] = "disabled".into(),
        Unreachable::After { inactive, expunge } => {
            app["unreachableStrategy"] = json!({ "inactiveAfterSeconds": inactive, "expungeAfterSeconds": expunge });
        }
    }
    app
}

pub(super) fn job(job: Job, quality: Quality) -> Value {
    let variables = variables(job.name(), Release { number: 0, quality });
    let variables = variables.as_object().into_iter().flatten().map(|(name, value)| json!({ "name": name, "value": value }));
    let mut file = json!({
        "name": job.name(),
        "command": if quality == Quality::Good { "sleep 1" } else { "exit 1" },
        "environmentVariables": Vec::from_iter(variables),
        "retries": 0,
    });
    match job {
        Job::Build => file["schedule"] = "R/2020-01-01T00:00:00Z/PT1M".into(),
        Job::Publish => file["parents"] = json!([Job::Build.name()]),
    }
    file
}
