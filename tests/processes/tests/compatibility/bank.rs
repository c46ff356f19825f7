//! Runs a keyed program with today's libraries, on the data that an earlier release has stored.

use std::fs;
use std::path::{Path, PathBuf};

use mesos_conformance::{TIMEOUT, clusters::Local};
use serde_json::json;

use super::fixture;

/// The data of one release.
pub(super) struct Sample {
    /// A fixture with the volumes in `keyed-sample/node-N`, and a backup in `keyed-sample/backup`.
    pub(super) archive: &'static str,
    /// The program that reads them, as a path from the directory of `mesos`.
    pub(super) program: &'static str,
}

/// The stack `bank`, with three instances.
pub(super) struct Bank {
    pub(super) cluster: Local,
    pub(super) program: PathBuf,
}

impl Bank {
    pub(super) fn from_volumes(sample: &Sample) -> Bank {
        let bank = Bank::unpack(sample);
        let volumes = bank.cluster.testbed.path("keyed-sample");
        let program = &bank.program;
        bank.deploy(&format!("[ -e data/keyed ] || mv {volumes:?}/node-$SERVICE_INDEX/* data/; exec {program:?}"));
        bank
    }

    pub(super) fn from_backup(sample: &Sample) -> Bank {
        let bank = Bank::unpack(sample);
        bank.deploy(&format!("exec {:?}", bank.program));
        let backup = bank.cluster.testbed.path("keyed-sample/backup");
        bank.cluster.expect(&format!("service restore bank --from {} --destroy-data", backup.display()), 0, &[]);
        bank
    }

    fn unpack(Sample { archive, program }: &Sample) -> Bank {
        let cluster = Local::start(3, &["--with=services", "--services_port=0", "--resources=cpus:4;mem:2048;disk:1024"]);
        let program = Path::new(&cluster.testbed.mesos()).with_file_name(program);
        assert!(program.exists(), "run `cargo build --workspace --bins --examples` first");
        // The program `tar` also reads xz, and is much faster than an unoptimised library.
        let mut tar = cluster.testbed.command_at("tar", &["--no-same-owner", "-xf"]);
        tar.arg(fixture(archive));
        let ended = cluster.testbed.launch(tar).wait(TIMEOUT);
        assert_eq!(ended.status, 0, "{ended:?}");
        Bank { cluster, program }
    }

    fn deploy(&self, command: &str) {
        let node = json!({ "command": command, "keyed": true, "instances": 3, "mem": 256, "volume": 256 });
        let stack = json!({ "name": "bank", "services": { "node": node } });
        fs::write(self.cluster.testbed.path("bank.yaml"), stack.to_string()).unwrap();
        self.cluster.expect("service up bank.yaml --wait", 0, &[]);
    }
}
