//! Container networks with the standard CNI plug-ins. Each test has its own network namespace and its own `/run`.

use std::process::Command;

use mesos_conformance::docker::isolate;
use mesos_protocol::{
    checks::{HealthCheck, HealthProbe, IpProtocol},
    values::Ranges,
};

use super::*;

const PLUGINS: &str = "/usr/lib/cni";

/// Serves the sandbox on port 80.
const SERVER: &str = "echo hello from $(hostname) > index.html; exec busybox httpd -f -p 80";

fn setup() -> Option<Host> {
    skip::needs_program("iptables")?;
    if !Path::new(PLUGINS).exists() {
        skip::skip("needs the package containernetworking-plugins");
        return None;
    }
    isolate().then_some(())?;
    let host = Host::with_image()?;
    // Keeps the mount from reaching the machine, and the addresses from meeting those of other tests.
    host.shell("mount --make-rslave /; mount --make-rshared /; mount -t tmpfs none /run; mkdir networks plugins");
    Some(host)
}

fn flags(host: &Host) -> String {
    let [networks, plugins] = ["networks", "plugins"].map(|name| host.testbed.path(name).display().to_string());
    format!("--network_cni_config_dir={networks} --network_cni_plugins_dir={plugins}:{PLUGINS}")
}

fn port(number: u16) -> Ranges {
    Ranges::from_to(number.into(), number.into()).unwrap()
}

fn mapped(network: &str, host_port: u16) -> Value {
    json!([{ "name": network, "port_mappings": [{ "host_port": host_port, "container_port": 80 }] }])
}

/// A bridge whose plug-in adds firewall rules for each container, followed by `more` plug-ins.
fn define(host: &Host, name: &str, number: u8, more: &[Value]) {
    let ipam = json!({ "type": "host-local", "subnet": format!("10.77.{number}.0/24"), "dataDir": "/run/mesos-cni" });
    let bridge = json!({ "type": "bridge", "bridge": name, "isGateway": true, "ipMasq": true, "ipam": ipam });
    let plugins = [&[bridge], more].concat();
    host.put(
        &format!("networks/{name}.conflist"),
        json!({ "cniVersion": "0.4.0", "name": name, "plugins": plugins }).to_string(),
    );
}

fn address(host: &Host, id: &str) -> String {
    let status = host.updates(id).pop().unwrap().container_status.unwrap();
    status.networks[0].ip_addresses[0].ip.clone().unwrap()
}

fn page(address: &str) -> String {
    http::get(address, "/index.html", Duration::from_secs(2)).map(|answer| answer.body).unwrap_or_default()
}

fn output(program: &str, arguments: &[&str]) -> String {
    let output = Command::new(skip::needs_program(program).unwrap()).args(arguments).output().unwrap();
    String::from_utf8(output.stdout).unwrap()
}

/// The addresses, interfaces, firewall rules, namespaces and files that belong to any container.
fn held(host: &Host) -> Vec<String> {
    let networks = subdirectories("/run/mesos-cni".as_ref());
    let leases = networks.iter().flat_map(|network| fs::read_dir(network).unwrap().flatten());
    let leases = leases.map(|lease| lease.file_name().into_string().unwrap());
    let mut held: Vec<_> = leases.filter(|name| name.parse::<std::net::IpAddr>().is_ok()).collect();
    held.extend(output("ip", &["-o", "link", "show", "type", "veth"]).lines().map(String::from));
    held.extend(
        output("iptables-save", &[])
            .lines()
            .filter(|rule| rule.contains(" id: ") || rule.contains("CNI-DN-"))
            .map(String::from),
    );
    held.extend(subdirectories(&host.testbed.path("work/network")).iter().map(|path| path.display().to_string()));
    held
}

fn assert_nothing_leaks(host: &Host) {
    assert!(host.testbed.eventually(TIMEOUT, || held(host).is_empty()), "{:#?}", held(host));
    host.assert_clean();
}

fn checked(task: TaskDraft) -> TaskDraft {
    let check = HealthCheck::new(HealthProbe::Tcp { port: 80, protocol: IpProtocol::V4 });
    task.health_check(HealthCheck {
        delay: Duration::ZERO,
        interval: Duration::from_millis(300),
        grace_period: TIMEOUT,
        ..check
    })
}

fn becomes_healthy(host: &Host, id: &str) {
    host.until("the check passes", || host.updates(id).iter().any(|status| status.healthy == Some(true)));
}

#[test]
fn bridge_needs_no_configuration_and_survives_a_restart() {
    let Some(host) = setup() else { return };
    let agent = host.agent("");
    let settings = json!({ "network_infos": mapped("mesos-bridge", 31000), "mesos": image(), "hostname": "web" });
    host.submit("web", checked(task(SERVER, settings)).ports(port(31000)));
    becomes_healthy(&host, "web");
    let ip = address(&host, "web");
    assert_eq!(host.updates("web")[0].container_status.as_ref().unwrap().networks[0].ip_addresses[0].ip, Some(ip.clone()));
    assert_eq!([page("127.0.0.1:31000"), page(&format!("{ip}:80"))], ["hello from web\n"; 2]);

    // The next agent has neither images nor a mount namespace for each task.
    stop(agent, Signal::SIGKILL);
    let _agent = host.site.agent("");
    let script = format!(
        "busybox wget -q -O - {ip} 172.31.252.1:31000; grep -c \"^$MESOS_CONTAINER_IP $(hostname)$\" /etc/hosts; \
         test -z \"$MESOS_HOST_SOCKET\""
    );
    let client = task(&script, json!({ "network_infos": [{ "name": "mesos-bridge" }] })).user("nobody");
    assert_eq!(host.output("client", client), "hello from web\nhello from web\n1\n");
    let session =
        host.testbed.run(&["exec", "--master", &host.master, "web", "--", "wget", "-q", "-O", "-", "localhost"], TIMEOUT);
    assert_eq!(session.stdout, "hello from web\n", "{}", session.stderr);
    assert!(output("iptables-save", &[]).contains("-A INPUT -d 127.0.0.0/8 -i mesos0"));
    host.kill("web");
    assert_eq!(address(&host, "web"), ip);
    assert_nothing_leaks(&host);
}

#[test]
fn a_pod_shares_its_networks() {
    let Some(host) = setup() else { return };
    define(&host, "blue", 1, &[]);
    let dns = r#"'--default_container_dns={"mesos":[{"network_mode":"CNI","dns":{"nameservers":["10.77.1.1"]}}]}'"#;
    let _agent = host.agent(&format!("{FULL} {} {dns}", flags(&host)));
    let mut networks = mapped("blue", 31001);
    networks[0]["ip_addresses"] = json!([{ "ip_address": "10.77.1.50" }]);
    networks.as_array_mut().unwrap().push(json!({ "name": "mesos-bridge" }));
    let executor = Some(container(json!({ "network_infos": networks, "hostname": "pod" })));
    let client = format!(
        "until busybox wget -q -O - localhost; do sleep 0.1; done; cat /etc/resolv.conf; grep -c eth /proc/net/dev; {WAITS}"
    );
    let server = checked(task(SERVER, json!({ "mesos": image() }))).ports(port(31001));
    groups::launch_in(&host, "pod", executor, [("server", server), ("client", task(&client, json!({})))]);
    becomes_healthy(&host, "server");
    let expected = "hello from pod\nnameserver 10.77.1.1\n2\n";
    host.until("the client is served", || host.file("pod", "tasks/client/stdout").starts_with(expected));
    assert_eq!(["server", "client"].map(|id| address(&host, id)), ["10.77.1.50"; 2]);
    assert_eq!(page("127.0.0.1:31001"), "hello from pod\n");
    host.shell("iptables -w -S INPUT | grep -q -- '-d 127.0.0.0/8 -i blue .* -j DROP'");
    fs::write(host.sandbox("pod").join("tasks/client/go"), "").unwrap();
    assert_eq!(host.end("server").state, TaskState::Killed);
    assert_nothing_leaks(&host);
}

#[test]
fn bad_requests_and_plug_ins_leave_nothing() {
    let Some(host) = setup() else { return };
    host.put("plugins/fails", "#!/bin/sh\necho '{\"code\": 11, \"msg\": \"out of luck\"}'; exit 1");
    host.put("plugins/hangs", "#!/bin/sh\n[ $CNI_COMMAND = DEL ] || exec sleep 1000");
    host.put("plugins/mumbles", "#!/bin/sh\necho done");
    for (number, name) in ["fails", "hangs", "mumbles", "absent"].into_iter().enumerate() {
        let portmap = json!({ "type": "portmap", "capabilities": { "portMappings": true } });
        define(&host, name, number as u8, &[portmap, json!({ "type": name })]);
    }
    host.put("networks/typo.conf", r#"{"name": "typo", "tpye": "bridge"}"#);
    let _agent = host.agent(&format!("{} --network_cni_timeout=10secs --disk_watch_interval=200ms", flags(&host)));
    let on = |networks: Value, number: u16| task("true", json!({ "network_infos": networks })).ports(port(number));
    host.launches_fail(
        "bad",
        [
            (on(mapped("fails", 31001), 31001), "the plug-in fails failed: out of luck"),
            (on(mapped("hangs", 31002), 31002), "the plug-in hangs failed: no result after 10secs"),
            (on(mapped("mumbles", 31003), 31003), "invalid result"),
            (on(mapped("absent", 31004), 31004), "plug-in \"absent\" is not in"),
            (on(mapped("typo", 31005), 31005), "typo.conf: each plug-in needs a type"),
            (on(mapped("mesos-bridge", 22), 31006), "cannot map the host port 22"),
            (on(json!([{ "name": "fails" }, { "name": "fails" }]), 31007), "each of them once"),
        ],
    );
    assert_nothing_leaks(&host);
}

#[test]
fn crashes_and_reboots_leave_nothing() {
    let Some(host) = setup() else { return };
    host.put("plugins/hangs", "#!/bin/sh\n[ $CNI_COMMAND = DEL ] || { touch /run/hanging; exec sleep 1000; }");
    define(&host, "blue", 1, &[]);
    define(&host, "stuck", 2, &[json!({ "type": "hangs" })]);
    let flags = format!("{} --network_cni_timeout=5mins", flags(&host));
    let start = |id: &str, network: &str, number: u16| {
        host.submit(id, task(WAITS, json!({ "network_infos": mapped(network, number) })).ports(port(number)));
    };

    // The agent dies inside a plug-in, and another task ends while it is down.
    let agent = host.agent(&flags);
    start("ends", "blue", 31001);
    host.reaches("ends", TaskState::Running);
    start("stuck", "stuck", 31002);
    host.until("the plug-in hangs", || Path::new("/run/hanging").exists());
    stop(agent, Signal::SIGKILL);
    host.go("ends");
    assert!(["10.77.1.2", "10.77.2.2"].iter().all(|ip| held(&host).contains(&ip.to_string())), "{:?}", held(&host));
    let agent = host.agent(&flags);
    assert_eq!(host.end("ends").message.unwrap(), "Command exited with status 7");
    assert_ne!(host.end("stuck").state, TaskState::Finished);
    assert_nothing_leaks(&host);

    // A reboot ends all processes, and clears mounts and rules. The plug-in's addresses are on disk, as is its default.
    start("rebooted", "blue", 31003);
    host.reaches("rebooted", TaskState::Running);
    stop(agent, Signal::SIGKILL);
    for process in host.testbed.processes().iter().filter(|process| !process.command.contains("--ip=")) {
        let _ = nix::sys::signal::kill(nix::unistd::Pid::from_raw(process.pid), Signal::SIGKILL);
    }
    host.shell("PATH=$PATH:/usr/sbin; umount work/network/*/ns; iptables -t nat -F; iptables -t nat -X");
    assert!(held(&host).iter().any(|lease| lease.starts_with("10.77.1.")));
    let _agent = host.agent(&flags);
    assert_ne!(host.end("rebooted").state, TaskState::Finished);
    assert_nothing_leaks(&host);
}
