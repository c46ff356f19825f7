//! Where the servers run: on loopback, or in zones that are a round trip of 2 ms apart.
//!
//! Each zone is a network namespace. The callers' namespace routes between them, and sends only that traffic through a delay.

use std::{ffi::OsStr, fs, net::IpAddr, path::Path, process::Command};

use super::NODES;
use crate::{
    rounds,
    suites::{
        ha::daemons::{Outcome, Process, wait_for},
        isolation,
    },
};

/// Both ends of the wire are in the callers' namespace. A packet enters at `near`, and is routed again when it leaves at `far`.
const WIRE: &str = "dpipe vde_plug tap://near = wirefilter -d 1 = vde_plug tap://far";
const THROUGH_WIRE: &str = "
    ip link set near up
    ip link set far address 02:00:00:00:00:02 up
    ip neighbour add 10.1.0.2 lladdr 02:00:00:00:00:02 dev near
    ip route add default via 10.1.0.2 dev near onlink table 1";

pub(super) enum Hosts {
    Loopback,
    Zones { namespaces: Vec<Process>, wire: Process },
}

pub(super) fn can_make_zones() -> bool {
    let has_tools = ["dpipe", "vde_plug", "wirefilter"].into_iter().all(rounds::is_on_path);
    has_tools && fs::File::options().write(true).open("/dev/net/tun").is_ok()
}

fn run_script(mut shell: Command, script: &str) -> Outcome<()> {
    Process::spawn_with_stderr(shell.args(["-ec", script]))?.succeed()
}

fn command_in(namespace: &Process, program: impl AsRef<OsStr>) -> Command {
    let mut command = Command::new("nsenter");
    command.args(["--net", "--target", &namespace.id().to_string()]).arg(program);
    command
}

fn start_zone(number: u16) -> Outcome<Process> {
    let namespace = Process::spawn_with_stderr(Command::new("unshare").args(["--net", "sleep", "infinity"]))?;
    let pid = namespace.id();
    let namespace_of = |process: &str| fs::read_link(Path::new("/proc").join(process).join("ns/net")).ok();
    wait_for("a network namespace", || (namespace_of(&pid.to_string()) != namespace_of("self")).then_some(()))?;
    let outside = format!(
        "ip link add zone{number} up type veth peer name eth0 netns {pid}
        ip address add 10.0.{number}.1/24 dev zone{number}
        ip rule add iif zone{number} table 1"
    );
    run_script(Command::new("sh"), &outside)?;
    let inside = format!(
        "ip link set lo up
        ip link set eth0 up
        ip address add 10.0.{number}.2/24 dev eth0
        ip route add default via 10.0.{number}.1"
    );
    run_script(command_in(&namespace, "sh"), &inside)?;
    Ok(namespace)
}

impl Drop for Hosts {
    fn drop(&mut self) {
        // `unshare` ignores SIGTERM while it waits for its child.
        if let Hosts::Zones { wire, .. } = self {
            wire.kill();
        }
    }
}

impl Hosts {
    pub(super) fn in_zones() -> Outcome<Hosts> {
        isolation::require()?;
        for (setting, value) in [("ip_forward", "1"), ("conf/all/rp_filter", "0"), ("conf/default/rp_filter", "0")] {
            fs::write(Path::new("/proc/sys/net/ipv4").join(setting), value)?;
        }
        // The wire's three programs end with their PID namespace.
        let wire = Process::spawn(Command::new("unshare").args(["--pid", "--kill-child"]).args(WIRE.split(' ')))?;
        wait_for("the wire", || {
            let devices = fs::read_to_string("/proc/self/net/dev").ok()?;
            (devices.contains("near:") && devices.contains("far:")).then_some(())
        })?;
        run_script(Command::new("sh"), THROUGH_WIRE)?;
        Ok(Hosts::Zones { namespaces: (0..NODES).map(start_zone).collect::<Outcome<_>>()?, wire })
    }

    pub(super) fn server_ip(&self, server: u16) -> IpAddr {
        match self {
            Hosts::Loopback => [127, 0, 0, 1].into(),
            Hosts::Zones { .. } => [10, 0, server as u8, 2].into(),
        }
    }

    /// Every server reaches it without a delay.
    pub(super) fn caller_ip(&self) -> IpAddr {
        match self {
            Hosts::Loopback => [127, 0, 0, 1].into(),
            Hosts::Zones { .. } => [10, 0, 0, 1].into(),
        }
    }

    pub(super) fn command(&self, server: u16, program: impl AsRef<OsStr>) -> Command {
        match self {
            Hosts::Loopback => Command::new(program),
            Hosts::Zones { namespaces, .. } => command_in(&namespaces[usize::from(server)], program),
        }
    }
}
