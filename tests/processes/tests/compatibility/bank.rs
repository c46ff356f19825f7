//! Runs a keyed program with today's libraries, on the data that an earlier release has stored.

use std::collections::BTreeMap;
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
    /// The stack whose backup it is.
    pub(super) stack: &'static str,
    pub(super) env: &'static [(&'static str, &'static str)],
}

/// A sample's stack, with three instances.
pub(super) struct Bank {
    pub(super) cluster: Local,
    pub(super) program: PathBuf,
    sample: &'static Sample,
}

impl Bank {
    pub(super) fn from_volumes(sample: &'static Sample) -> Bank {
        let bank = Bank::unpack(sample);
        let volumes = bank.cluster.testbed.path("keyed-sample");
        let program = &bank.program;
        bank.deploy(&format!("[ -e data/keyed ] || mv {volumes:?}/node-$SERVICE_INDEX/* data/; exec {program:?}"));
        bank
    }

    pub(super) fn from_backup(sample: &'static Sample) -> Bank {
        let bank = Bank::unpack(sample);
        bank.deploy(&format!("exec {:?}", bank.program));
        bank.restore_backup();
        bank
    }

    pub(super) fn restore_backup(&self) {
        let backup = self.cluster.testbed.path("keyed-sample/backup");
        let restore = format!("service restore {} --from {} --destroy-data", self.sample.stack, backup.display());
        self.cluster.expect(&restore, 0, &[]);
    }

    fn unpack(sample: &'static Sample) -> Bank {
        let cluster = Local::start(3, &["--with=services", "--services_port=0", "--resources=cpus:4;mem:2048;disk:1024"]);
        let program = Path::new(&cluster.testbed.mesos()).with_file_name(sample.program);
        assert!(program.exists(), "run `cargo build --workspace --bins --examples` first");
        // The program `tar` also reads xz, and is much faster than an unoptimised library.
        let mut tar = cluster.testbed.command_at("tar", &["--no-same-owner", "-xf"]);
        tar.arg(fixture(sample.archive));
        let ended = cluster.testbed.launch(tar).wait(TIMEOUT);
        assert_eq!(ended.status, 0, "{ended:?}");
        Bank { cluster, program, sample }
    }

    fn deploy(&self, command: &str) {
        let env = BTreeMap::from_iter(self.sample.env.iter().copied());
        let node = json!({ "command": command, "env": env, "keyed": true, "instances": 3, "mem": 256, "volume": 256 });
        let stack = json!({ "name": self.sample.stack, "services": { "node": node } });
        fs::write(self.cluster.testbed.path("bank.yaml"), stack.to_string()).unwrap();
        self.cluster.expect("service up bank.yaml --wait", 0, &[]);
    }
}
