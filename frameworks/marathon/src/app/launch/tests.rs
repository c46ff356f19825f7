use mesos_protocol::{
    checks::CheckProbe,
    container::{ContainerKind, IpcMode, Seccomp, VolumeSource},
};
use serde_json::{Value, json};

use super::*;
use crate::model::{
    Action, Id,
    input::{read_app, read_pod},
};

/// The launch of one instance, on the host ports from 31000 up.
fn launch(body: &Value) -> Operation {
    let (id, config, now) = (Id::parse("web").unwrap(), Config::default(), Time::default());
    let spec = if body["containers"].is_null() {
        Spec::App(read_app(&id, body, None, false, &config).unwrap())
    } else {
        Spec::Pod(read_pod(&id, body, &config).unwrap())
    };
    let whole = spec.as_app().into_owned();
    let resources: Resources = format!("cpus:{};mem:{};disk:{}", whole.cpus, whole.mem, whole.disk).parse().unwrap();
    let offer =
        Offer::of(OfferId::new("o").unwrap(), FrameworkId::new("f").unwrap(), AgentId::new("a").unwrap(), resources.clone());
    let definition = Definition {
        id,
        version: now,
        last_config_change: now,
        restores: None,
        author: None,
        watch: None,
        keeps_volumes: false,
        generation: now,
        action: Action::Start,
        victims: Vec::new(),
        spec,
    };
    let claim =
        Claim { instance: "web.instance-1".into(), resources, host_ports: (31000..31004).collect(), ..Claim::default() };
    let launch = Launch { config: &config, definition: &definition, agent: &offer.into(), attempt: 1, now };
    launch.build(claim).unwrap().1.pop().unwrap()
}

fn task(body: &Value) -> TaskInfo {
    let Operation::Launch { mut tasks } = launch(body) else { panic!("an app is one task") };
    tasks.remove(0)
}

#[test]
fn limits_and_linux_settings_reach_the_task() {
    let linux = json!({ "seccomp": { "profileName": "strict.json" }, "ipcInfo": { "mode": "PRIVATE", "shmSize": 16 } });
    let task = task(
        &json!({ "cmd": "x", "resourceLimits": { "cpus": "unlimited", "mem": "256" }, "container": { "linuxInfo": linux } }),
    );
    assert_eq!(task.limits, ResourceLimits::none().with(Name::CPUS, Scalar::MAX).with(Name::MEM, 256));
    let linux = task.container.unwrap().linux.unwrap();
    assert_eq!(linux.seccomp, Some(Seccomp::Profile("strict.json".into())));
    assert_eq!((linux.ipc_mode, linux.shm_size, linux.share_cgroups), (Some(IpcMode::Private), Some(16), true));
}

#[test]
fn checks_probe_the_port_inside_the_container() {
    let probe = |check: Value| {
        let docker =
            json!({ "image": "x", "network": "BRIDGE", "portMappings": [{ "containerPort": 80 }, { "containerPort": 81 }] });
        task(&json!({ "container": { "docker": docker }, "check": check })).check.unwrap().probe
    };
    assert_eq!(probe(json!({ "http": { "path": "up" } })), CheckProbe::Http { port: 80, path: Some("/up".into()) });
    assert_eq!(probe(json!({ "tcp": { "portIndex": 1 } })), CheckProbe::Tcp { port: 81 });
    assert_eq!(probe(json!({ "tcp": { "port": 9 } })), CheckProbe::Tcp { port: 9 });
    let CheckProbe::Command(command) = probe(json!({ "exec": { "command": { "argv": ["test", "a b"] } } })) else {
        panic!("exec is a command")
    };
    assert_eq!(command.value.as_deref(), Some("'test' 'a b'"));
}

#[test]
fn an_external_volume_goes_to_its_docker_driver() {
    let options = json!({ "dvdi/driver": "rexray", "dvdi/iops": " 100", "dvdi/size": "1" });
    let volume =
        json!({ "containerPath": "/data", "external": { "name": "db", "provider": "dvdi", "size": 8, "options": options } });
    let container = task(&json!({ "container": { "docker": { "image": "x" }, "volumes": [volume] } })).container.unwrap();
    let options = vec![("iops".into(), "100".into()), ("size".into(), "8".into())];
    assert_eq!((container.kind, container.volumes[0].container_path.as_str()), (ContainerKind::Docker, "/data"));
    assert_eq!(
        container.volumes[0].source,
        Some(VolumeSource::Docker { driver: Some("rexray".into()), name: "db".into(), options })
    );
}

#[test]
fn only_a_custom_executor_gets_executor_resources() {
    let amounts = |resources: &Resources| [Name::CPUS, Name::MEM].map(|name| resources.scalar(&name).unwrap().as_f64());
    let custom = task(&json!({ "cmd": "x", "executor": "run", "executorResources": { "cpus": 0.5 } }));
    assert_eq!([amounts(&custom.resources), amounts(&custom.executor.unwrap().resources)], [[1.0, 128.0], [0.5, 32.0]]);
    assert_eq!(amounts(&task(&json!({ "cmd": "x", "executorResources": { "cpus": 0.5 } })).resources), [1.0, 128.0]);
}

#[test]
fn pod_settings_reach_the_executor_and_its_tasks() {
    let exec = json!({ "command": { "shell": "x" } });
    let endpoints = json!([{ "name": "dns", "containerPort": 53, "protocol": ["udp"] },
        { "name": "web", "containerPort": 80, "protocol": ["http", "tcp"] }]);
    let pod = json!({ "networks": [{ "mode": "container/bridge" }], "linuxInfo": { "ipcInfo": { "shmSize": 8 } }, "containers": [
        { "name": "a", "exec": exec, "resourceLimits": { "mem": 64 } },
        { "name": "b", "exec": exec, "endpoints": endpoints, "check": { "tcp": { "endpoint": "web" } },
          "linuxInfo": { "ipcInfo": { "mode": "SHARE_PARENT" } } },
    ] });
    let Operation::LaunchGroup { executor, tasks } = launch(&pod) else { panic!("a pod is a task group") };
    let container = executor.container.unwrap();
    assert_eq!(container.linux.unwrap().shm_size, Some(8));
    let mapped = container.networks[0].port_mappings.iter().map(|port| (port.container_port, port.protocol.as_deref()));
    assert_eq!(mapped.collect::<Vec<_>>(), [(53, Some("udp")), (80, Some("tcp"))]);

    let linux = |task: &TaskInfo| task.container.clone().unwrap().linux.map(|linux| (linux.share_cgroups, linux.ipc_mode));
    assert_eq!([linux(&tasks[0]), linux(&tasks[1])], [Some((false, None)), Some((false, Some(IpcMode::ShareParent)))]);
    assert_eq!(tasks[0].limits, ResourceLimits::none().with(Name::MEM, 64));
    assert_eq!(tasks[1].check.as_ref().unwrap().probe, CheckProbe::Tcp { port: 80 });
    assert_eq!(tasks[1].discovery.as_ref().unwrap().ports[1].protocol.as_deref(), Some("http"));
}
