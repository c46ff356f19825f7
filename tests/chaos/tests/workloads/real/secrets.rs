//! Puts and removes the secret of `Web` with `mesos secret`.

use std::fs;

use super::{RealCluster, files::SECRET};

/// It has the value that was put last.
const VALUE_FILE: &str = "secret";

impl RealCluster {
    /// Returns whether that has succeeded.
    pub(in crate::workloads) fn put_secret(&self, value: &str) -> bool {
        fs::write(self.testbed.path(VALUE_FILE), value).unwrap();
        self.run_on_master(&["secret", "put", SECRET, "--file", VALUE_FILE])
    }

    /// Returns the value to put back, unless no master leads. A command that fails may still have removed the secret.
    pub(in crate::workloads) fn remove_secret(&self) -> Option<String> {
        self.leading_master()?;
        self.run_on_master(&["secret", "remove", SECRET, "--yes"]);
        Some(fs::read_to_string(self.testbed.path(VALUE_FILE)).unwrap())
    }
}
