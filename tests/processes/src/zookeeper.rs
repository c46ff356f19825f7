//! Debian's ZooKeeper server.

use std::{fs, path::Path, process::Command};

use crate::{Testbed, skip};

/// The server and its class path.
pub const JAR: &str = "/usr/share/java/zookeeper.jar";

/// Whether ZooKeeper is installed. If not, the test is noted as skipped.
pub fn is_installed() -> bool {
    let installed = Path::new(JAR).exists();
    if !installed {
        skip::skip("needs Debian's package libzookeeper-java");
    }
    installed
}

/// The command that runs server number `id` on `ip:port`, with its data in `zookeeper-ID` in the test directory. `ensemble`
/// has the IP addresses of all servers, or none for a single one. `prefix` is a command that runs it, such as `env`.
pub fn server(testbed: &Testbed, prefix: &[&str], address: &str, id: usize, ensemble: &[&str]) -> Command {
    let (data, (ip, port)) = (testbed.path(&format!("zookeeper-{id}")), address.split_once(':').unwrap());
    let mut config = format!(
        "tickTime=1000\ninitLimit=20\nsyncLimit=5\ndataDir={}\nclientPortAddress={ip}\nclientPort={port}\n\
         admin.enableServer=false\nforceSync=no\n",
        data.display()
    );
    config.extend(ensemble.iter().zip(1..).map(|(ip, id)| format!("server.{id}={ip}:2888:3888\n")));
    fs::create_dir_all(&data).unwrap();
    fs::write(data.join("myid"), id.to_string()).unwrap();
    fs::write(data.join("zoo.cfg"), config).unwrap();
    let mut command = testbed.command_at(prefix[0], &prefix[1..]);
    command.args(["java", "-Xmx128m", "-XX:TieredStopAtLevel=1", "-XX:+UseSerialGC", "-cp", JAR]);
    command.arg("org.apache.zookeeper.server.quorum.QuorumPeerMain").arg(data.join("zoo.cfg"));
    command
}
