//! Namespaces, devices, capabilities, seccomp and the rights that they need.

use std::os::unix::process::CommandExt;

use super::*;

#[test]
fn namespaces_are_private_unless_shared() {
    let Some(host) = Host::new() else { return };
    let _agent = host.agent("--isolation=namespaces/pid,namespaces/ipc,linux/nnp --disallow_sharing_agent_ipc_namespace");
    let shared = |id, settings| {
        let theirs = host.output(id, task("readlink /proc/self/ns/pid /proc/self/ns/ipc /proc/self/ns/mnt", settings));
        ["pid", "ipc", "mnt"]
            .map(|kind| theirs.contains(fs::read_link(format!("/proc/self/ns/{kind}")).unwrap().to_str().unwrap()))
    };
    assert_eq!(shared("private", json!({})), [false; 3]);
    assert_eq!(shared("shared", json!({ "linux_info": { "share_pid_namespace": true } })), [true, false, false]);
    let settings = json!({ "hostname": "inside", "linux_info": { "ipc_mode": "PRIVATE", "shm_size": 2 } });
    let script = "cat /proc/1/comm; uname -n; echo $(($(stat -fc '%b*%S' /dev/shm))); grep NoNewPrivs /proc/self/status";
    assert_eq!(host.output("view", task(script, settings)), "mesos-executor\ninside\n2097152\nNoNewPrivs:\t1\n");
    host.refuses("ipc", task("true", json!({ "linux_info": { "ipc_mode": "SHARE_PARENT" } })), "--disallow_sharing");
    host.start("killed", WAITS);
    host.kill("killed");
    host.assert_clean();
}

#[test]
fn devices_are_denied_unless_allowed() {
    // A host with v1 usually has v2 without controllers as well, which is enough for devices.
    for hierarchy in [HIERARCHY, "/sys/fs/cgroup/unified"].into_iter().filter(|path| Path::new(path).exists()) {
        let Some(host) = Host::new() else { return };
        // Major 60 is reserved for experiments and has no driver, so an open that is allowed fails with ENXIO.
        let node = host.testbed.path("device").display().to_string();
        assert!(std::process::Command::new("mknod").args([&node, "c", "60", "900"]).status().unwrap().success());
        let allowed = json!({ "allowed_devices": [{ "device": { "path": node }, "access": { "read": true } }] });
        let _agent = host
            .agent(&format!("--isolation=cgroups/devices --cgroups_hierarchy={hierarchy} '--allowed_devices={allowed}'"));
        let script = format!("head -c1 /dev/zero >/dev/null; mknod other c 60 901; cat {node} other; tee {node}; true");
        host.output("t", TaskInfo::command(script));
        let errors = host.file("t", "stderr");
        let denied: Vec<_> = errors.lines().map(|line| line.ends_with("Operation not permitted")).collect();
        assert_eq!(denied, [false, true, true], "{hierarchy}: {errors}");
        host.assert_clean();
    }
}

#[test]
fn capabilities_and_seccomp() {
    let Some(host) = Host::new() else { return };
    let rule = json!({ "names": ["mkdir", "mkdirat"], "action": "SCMP_ACT_ERRNO" });
    fs::write(host.testbed.path("profile"), json!({ "defaultAction": "SCMP_ACT_ALLOW", "syscalls": [rule] }).to_string())
        .unwrap();
    let rule = json!({ "names": ["setuid", "of_a_newer_kernel"], "action": "SCMP_ACT_ERRNO" });
    host.put("strict", json!({ "defaultAction": "SCMP_ACT_ALLOW", "syscalls": [rule] }).to_string());
    let mut agent = host.agent(
        r#"--isolation=linux/capabilities,linux/seccomp --seccomp_config_dir=. --seccomp_profile_name=profile \
           '--bounding_capabilities={"capabilities":["CHOWN","KILL"]}'"#,
    );
    let show = "echo $((0x$(grep CapEff /proc/self/status | cut -f2)))";
    let asks = |name: &str| task(show, json!({ "linux_info": { "effective_capabilities": { "capabilities": [name] } } }));
    assert_eq!(host.output("root", task(show, json!({}))), "33\n");
    assert_eq!(host.output("nobody", task(show, json!({})).user("nobody")), "0\n");
    assert_eq!(host.output("granted", asks("KILL").user("nobody")), "32\n");
    host.refuses("beyond", asks("SYS_ADMIN"), "CAP_SYS_ADMIN is not in");

    assert!(host.output("filtered", task("! mkdir d 2>&1", json!({}))).contains("Operation not permitted"));
    let seccomp = |setting: Value| task("mkdir d", json!({ "linux_info": { "seccomp": setting } }));
    host.output("unconfined", seccomp(json!({ "unconfined": true })));
    // no_new_privs is needed only if the filter would prevent the change of user.
    let state = |profile: &str| {
        let settings = json!({ "linux_info": { "seccomp": { "profile_name": profile } } });
        host.words_of(profile, task("grep -E '^(NoNewPrivs|Seccomp):' /proc/self/status", settings).user("nobody"))
    };
    assert_eq!(state("profile"), "NoNewPrivs: 0 Seccomp: 2");
    assert_eq!(state("strict"), "NoNewPrivs: 1 Seccomp: 2");
    agent.wait_for("unknown system calls: of_a_newer_kernel", TIMEOUT);
    host.refuses("missing", seccomp(json!({ "profile_name": "none" })), "cannot load the seccomp profile");
    host.refuses("outside", seccomp(json!({ "profile_name": "../profile" })), "below --seccomp_config_dir");
}

#[test]
fn isolation_without_root_is_refused_at_start() {
    let Some(host) = Host::new() else { return };
    let mesos = fs::File::open(host.testbed.mesos()).unwrap();
    for flag in ["--isolation=cgroups/mem", "--isolation=namespaces/pid", "--launcher=linux", "--image_providers=docker"] {
        // The user may have no access to the build directory.
        let mut command =
            host.testbed.command_at("/proc/self/fd/0", &["agent", "--master", &host.master, "--work_dir=w", flag]);
        command.stdin(mesos.try_clone().unwrap()).uid(65534).gid(65534);
        let ended = host.testbed.launch(command).wait(TIMEOUT);
        assert!(ended.status == 1 && ended.stderr.contains("needs root"), "{flag}: {}", ended.stderr);
    }
}
