//! Runs HubSpot's SingularityService 1.5.0 and a ZooKeeper on our master.
//!
//! Mail, S3, Sentry, Graphite and the load balancer stay off, because the configuration has no sections for them.

use std::{
    env, fs,
    net::TcpStream,
    path::{Path, PathBuf},
    process::Command,
};

use mesos_conformance::{ports, zookeeper};
use serde_json::{Value, json};

use super::scheduler::Scheduler;
use crate::suites::ha::daemons::{Cluster, Outcome, Process, wait_for};

pub(super) const JAR_VARIABLE: &str = "MESOS_BENCH_SINGULARITY_JAR";
/// Names the `java` for the jar, whose ZooKeeper client cannot connect on Java 17.
const JAVA_VARIABLE: &str = "MESOS_BENCH_SINGULARITY_JAVA";

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Timing {
    /// Its pollers run every 5 s.
    Default,
    /// Its pollers run every second, which is their minimum, and it keeps offers.
    Tuned,
}

/// The shaded jar, if one is named.
pub(super) fn jar() -> Outcome<Option<PathBuf>> {
    let Some(path) = env::var_os(JAR_VARIABLE) else { return Ok(None) };
    if !Path::new(zookeeper::JAR).exists() {
        return Err("SingularityService needs ZooKeeper; install the package libzookeeper-java".into());
    }
    Ok(Some(fs::canonicalize(&path).map_err(|error| format!("{JAR_VARIABLE}={}: {error}", path.display()))?))
}

pub(super) fn start(cluster: &Cluster, timing: Timing) -> Outcome<Scheduler> {
    let jar = jar()?.ok_or(format!("{JAR_VARIABLE} is not set"))?;
    let (port, zookeeper_port) = (ports::free(), ports::free());
    let zookeeper = start_zookeeper(&cluster.path("zookeeper"), zookeeper_port)?;
    let file = cluster.path("singularity.json");
    fs::write(&file, configuration(cluster, port, zookeeper_port, timing).to_string())?;

    let java = env::var_os(JAVA_VARIABLE).unwrap_or_else(|| "java".into());
    let advice = |error| format!("SingularityService: {error}; set {JAVA_VARIABLE} to the java of a JDK 8");
    let server = Process::spawn(Command::new(java).arg("-jar").arg(jar).arg("server").arg(file)).map_err(advice)?;
    Ok(Scheduler::when_ready(cluster, port, vec![server, zookeeper]).map_err(advice)?)
}

/// It syncs each write to disk, as our master does.
fn start_zookeeper(directory: &Path, port: u16) -> Outcome<Process> {
    let mut java = Command::new("java");
    java.args(["-Dzookeeper.admin.enableServer=false", "-cp", zookeeper::JAR]);
    let server =
        Process::spawn(java.arg("org.apache.zookeeper.server.ZooKeeperServerMain").arg(port.to_string()).arg(directory))?;
    wait_for("ZooKeeper", || TcpStream::connect(("127.0.0.1", port)).ok())?;
    Ok(server)
}

fn configuration(cluster: &Cluster, port: u16, zookeeper_port: u16, timing: Timing) -> Value {
    let mut configuration = json!({
        "server": {
            "type": "simple",
            "applicationContextPath": "/singularity",
            "connector": { "type": "http", "bindHost": "127.0.0.1", "port": port },
            "requestLog": { "appenders": [] },
        },
        "hostname": "localhost",
        "mesos": {
            "master": cluster.list(),
            "agentHttpPort": cluster.agent_port(),
            "frameworkName": "Singularity",
            "frameworkId": "Singularity",
            "maxNumInstancesPerRequest": 50,
        },
        "zookeeper": { "quorum": format!("127.0.0.1:{zookeeper_port}"), "zkNamespace": "singularity" },
    });
    if timing == Timing::Tuned {
        configuration["checkDeploysEverySeconds"] = 1.into();
        configuration["checkSchedulerEverySeconds"] = 1.into();
        configuration["cacheOffers"] = true.into();
    }
    configuration
}
