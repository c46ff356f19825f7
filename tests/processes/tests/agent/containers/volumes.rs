//! Volumes, secrets and root file systems.

use mesos_conformance::image::Tar;
use mesos_protocol::{
    container::Secret,
    task::{CommandInfo, Variable, VariableValue},
};

use super::*;

#[test]
fn every_kind_of_volume_mounts() {
    let Some(host) = Host::with_image() else { return };
    let data = host.testbed.path("data");
    fs::create_dir(&data).unwrap();
    fs::set_permissions(&data, fs::Permissions::from_mode(0o777)).unwrap();
    let _agent = host.agent(&format!("{FULL} --host_path_volume_force_creation={}", data.display()));
    let secret = json!({ "type": "SECRET", "secret": { "type": "VALUE", "value": { "data": "aHVzaAo=" } } });
    let volumes = json!([
        { "mode": "RW", "container_path": "rw", "host_path": data },
        { "mode": "RO", "container_path": "deep/ro", "host_path": data },
        { "mode": "RO", "container_path": "new", "host_path": data.join("new") },
        { "mode": "RW", "container_path": "/srv", "host_path": "scratch" },
        { "mode": "RO", "container_path": "key", "source": secret },
        { "mode": "RO", "container_path": "tools", "image": image()["image"] },
    ]);
    let script = "set -e; echo $TOKEN >rw/file; cat deep/ro/file key; touch deep/ro/x || echo read-only; \
                  tools/bin/echo kept >/srv/file; grep NoNewPrivs /proc/self/status";
    for (id, settings) in
        [("host", json!({ "volumes": volumes })), ("image", json!({ "volumes": volumes, "mesos": image() }))]
    {
        let mut command = CommandInfo::shell(script).user("nobody");
        let value = VariableValue::Secret(Secret::Value(id.as_bytes().to_vec().into()));
        command.environment.push(Variable { name: "TOKEN".into(), value });
        let output = host.output(id, TaskDraft::new(command).container(container(settings)));
        assert_eq!(output, format!("{id}\nhush\nread-only\nNoNewPrivs:\t1\n"));
        assert_eq!(fs::read_to_string(data.join("file")).unwrap().trim(), id);
        assert_eq!([host.file(id, "scratch/file"), host.file(id, "key")], ["kept\n", ""]);
    }
    let missing = host.testbed.path("missing");
    let mounts = |target: &Path, source: &Path| {
        task("true", json!({ "volumes": [{ "mode": "RW", "container_path": target, "host_path": source }] }))
    };
    host.refuses("source", mounts(&data, &missing), "does not exist");
    host.refuses("target", mounts(&missing, &data), "must exist on the host");
    host.assert_clean();
}

#[test]
fn image_is_the_root_and_its_links_stay_inside() {
    let Some((host, base)) = Host::new().zip(Image::busybox()) else { return };
    let outside = host.testbed.path("outside");
    fs::create_dir(&outside).unwrap();
    let link = outside.to_str().unwrap();
    let script = format!(
        "id -u; pwd; echo $GREETING $0 $MESOS_SANDBOX; touch $MESOS_SANDBOX/mine /dev/shm/x; test -e {link} || echo hidden; \
         cat /sys/fs/cgroup/memory/memory.limit_in_bytes || cat /sys/fs/cgroup/memory.max"
    );
    let app = base.layer(&Tar::default().symlink("link", link).symlink("etc/hosts", &format!("{link}/hosts")));
    let app = app.set("Entrypoint", json!(["sh", "-ec", script])).set("Cmd", json!(["world"])).set("User", json!("web"));
    app.set("Env", json!(["PATH=/bin", "GREETING=hello"]))
        .set("WorkingDir", json!("/app"))
        .save(&host.testbed.path("images"), "box");
    let _agent = host.agent(FULL);
    let settings = json!({ "mesos": image(), "volumes": [{ "mode": "RW", "container_path": "/link/v", "host_path": "v" }] });
    let entry_point = TaskDraft::new(CommandInfo { value: None, shell: false, ..CommandInfo::shell("") });
    let output = host.output("app", entry_point.container(container(settings.clone())));
    assert_eq!(output, "33\n/app\nhello world /mnt/mesos/sandbox\nhidden\n67108864\n");
    assert_eq!(host.output("root", task("id -u; echo $GREETING", settings).user("root").env("GREETING", "hi")), "0\nhi\n");
    assert_eq!(fs::read_dir(&outside).unwrap().count(), 0);
    host.assert_clean();
}
