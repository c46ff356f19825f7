//! The output of `cli/packaging/build`.

use mesos_conformance::skip::needs_full_run;
use mesos_conformance::{Testbed, docker, image::Image};

use super::{has_programs, shell, until};

const BUILD: &str = "$REPOSITORY/cli/packaging/build --binary=$MESOS --output=packages";

fn testbed(programs: &[&str]) -> Option<Testbed> {
    (needs_full_run() && has_programs(programs)).then(Testbed::default)
}

#[test]
fn deb_rpm_and_tarball_hold_the_same_files() {
    let Some(testbed) = &testbed(&["dpkg-deb", "rpmbuild", "strip"]) else { return };
    shell(testbed, &format!("{BUILD} deb rpm tar"));
    let deb = shell(
        testbed,
        "for deb in packages/*.deb; do dpkg-deb -x $deb deb; done; find deb ! -type d -printf '/%P\n' | sort",
    );
    let rpm = shell(
        testbed,
        "rpm --dbpath $PWD/rpmdb -qp --qf '[%{FILEMODES:perms} %{FILENAMES}\n]' packages/*.rpm | grep -v ^d | cut -c12- | sort",
    );
    assert_eq!(deb, rpm);
    for path in [
        "/usr/sbin/mesos-slave",
        "/usr/bin/marathon",
        "/usr/lib/libmesos.so",
        "/usr/lib/systemd/system/chronos.service",
        "/usr/lib/systemd/system/mesos-framework@.service",
        "/usr/lib/systemd/system/mesos-lb.service",
        "/usr/share/man/man1/mesos-master.1.gz",
        "/usr/share/bash-completion/completions/mesos",
        "/etc/mesos-master/work_dir",
    ] {
        assert!(deb.lines().any(|line| line == path), "{path} is not in\n{deb}");
    }
    assert!(shell(testbed, "rpm --dbpath $PWD/rpmdb -qp --scripts packages/mesos-*.rpm").contains("new-key"));

    // The second installation is an upgrade.
    shell(testbed, "tar xf packages/*.tar.gz; for n in 1 2; do mesos-*/install --prefix=opt; done");
    shell(testbed, "diff -r -x systemd -x mesos deb/usr opt; cmp deb/usr/bin/mesos opt/bin/mesos");
    shell(testbed, r#"grep -x "ExecStart=$PWD/opt/sbin/mesos-slave" opt/lib/systemd/system/mesos-slave.service"#);
    let (_cluster, master) = testbed.local(1, &["--resources=cpus:5;mem:1024"]);
    shell(testbed, &format!("opt/bin/mesos-execute --master=$(opt/bin/mesos-resolve {master}) --name=t --command=true"));
    shell(testbed, &format!("opt/bin/test-framework {master}"));
}

/// The engine can reach no registry, so the base image is busybox with this machine's libraries and Docker client.
#[test]
fn images_run_the_compose_file_and_docker_tasks() {
    if !(needs_full_run() && has_programs(&["docker-compose", "curl", "strip"]) && docker::isolate()) {
        return;
    }
    let Some(testbed) = &testbed(&[]) else { return };
    let (Some(engine), Some(busybox)) = (docker::Engine::with_bridge(testbed), Image::busybox()) else { return };
    engine.load("busybox", &busybox);
    let docker = "export PATH=/usr/bin:$PATH DOCKER_HOST=unix://$PWD/docker/socket MESOS_PASSWORD=secret;";
    let base = r"mkdir -p base/etc/ssl/certs
        ldd $MESOS /usr/bin/docker | grep -o '\s/[^ ]*' | sort -u | xargs cp --parents -t base /usr/bin/docker
        printf 'FROM busybox\nCOPY . /\nENV PATH=/usr/sbin:/usr/bin:/bin\n' | docker build -q -t base -f - base";
    shell(testbed, &format!("{docker} {base}; {BUILD} --base=base image; docker-compose -f packages/compose.yaml up -d"));
    let curl = "curl -fsSL --location-trusted --noproxy '*' -m 5 -u admin:secret";
    let app = r#"-X PUT -H 'Content-Type: application/json' -d '{"cmd": "sleep 1000", "cpus": 0.1, "mem": 32}'"#;
    until(testbed, &format!("{curl} {app} 10.70.0.30:8080/v2/apps/idle"));
    until(testbed, &format!("{curl} 10.70.0.10:5050/master/tasks | grep TASK_RUNNING"));

    // The work directory has another path inside the agent's container than on the host.
    let run = "docker run --net=host -v packages_key:/etc/mesos:ro -e MESOS_MASTER=10.70.0.10,10.70.0.11,10.70.0.12";
    let agent = "-d -v $PWD/docker/socket:/var/run/docker.sock -v $PWD/agent:/var/tmp/mesos -e MESOS_IP=10.70.0.1 \
        -e MESOS_WORK_DIR=/var/tmp/mesos -e MESOS_CONTAINERIZERS=docker,mesos -e MESOS_SWITCH_USER=0 mesos-slave";
    let task = "execute --name=t --containerizer=docker --docker_image=busybox --command='echo seen >$MESOS_SANDBOX/proof'";
    shell(
        testbed,
        &format!("{docker} docker-compose -f packages/compose.yaml stop agent-1 agent-2; {run} {agent}; {run} mesos {task}"),
    );
    assert_eq!(shell(testbed, "find agent -name proof -exec cat {} +"), "seen\n");
    shell(testbed, &format!("{docker} docker-compose -f packages/compose.yaml down -t 1"));
}

#[test]
fn deb_under_systemd() {
    let Some(testbed) = &testbed(&["qemu-system-x86_64", "debootstrap", "mke2fs", "dpkg-deb"]) else { return };
    if mesos_conformance::skip::needs_root() {
        shell(testbed, &format!("{BUILD} deb; $REPOSITORY/tests/vm/systemd packages $REPOSITORY/tests/vm/deb.sh"));
    }
}
