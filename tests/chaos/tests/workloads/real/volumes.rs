//! Reads and writes the file `db` in the agents' volumes, with one record in each line.

use std::{
    fs::{self, File},
    io::Write,
    path::PathBuf,
};

use super::{RealCluster, daemons::Daemon};
use crate::workloads::worlds::Volumes;

impl RealCluster {
    pub(in crate::workloads) fn volumes(&self) -> &dyn Volumes {
        self
    }

    fn data_file(&self, id: &str) -> PathBuf {
        let directories = self.agents.iter().map(|number| self.work_dir(Daemon::Agent(*number)).join("volumes/roles"));
        let roles = directories.flat_map(fs::read_dir).flatten().flatten();
        let volume = roles.map(|role| role.path().join(id)).find(|volume| volume.exists());
        volume.unwrap_or_else(|| panic!("no agent has the volume {id}")).join("db")
    }
}

impl Volumes for RealCluster {
    fn read(&self, id: &str) -> Vec<String> {
        fs::read_to_string(self.data_file(id)).unwrap_or_default().lines().map(str::to_owned).collect()
    }

    fn append(&self, id: &str, record: &str) {
        let mut file = File::options().create(true).append(true).open(self.data_file(id)).unwrap();
        writeln!(file, "{record}").unwrap();
    }
}
