//! Tests that need a kernel of their own.

use std::time::Duration;

use mesos_conformance::{Testbed, skip, workspace};

#[test]
fn cgroup_v2() {
    if std::env::var_os("MESOS_TEST_FULL").is_none() || !cfg!(target_arch = "x86_64") {
        return skip::skip("boots an x86-64 virtual machine; set MESOS_TEST_FULL to run it");
    }
    if ["qemu-system-x86_64", "busybox", "cpio", "apt-get"].iter().any(|name| skip::needs_program(name).is_none()) {
        return;
    }
    let testbed = Testbed::default();
    let scripts = workspace::root().join("tests/vm");
    let mut command = testbed.command_at(scripts.join("run"), &[&testbed.mesos()]);
    command.arg(scripts.join("cgroup-v2.sh"));
    let ended = testbed.launch(command).wait(Duration::from_secs(1000));
    assert_eq!(ended.status, 0, "{}{}", ended.stdout, ended.stderr);
}
