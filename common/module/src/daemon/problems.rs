//! Failing modules, as the leader lists them for `mesos status`.

use std::{collections::BTreeMap, net::SocketAddr, time::Duration};

use libprocess::prelude::*;
use serde_json::{Value, json};

pub(super) const REPORT_INTERVAL: Duration = secs(5);
const REPORT_LIFETIME: Duration = REPORT_INTERVAL.saturating_mul(3);

/// A module that fails on more daemons than this is listed only for some.
const MAX_PROBLEMS: usize = 100;

/// From a daemon to the leader. It is repeated while the problem lasts. A daemon with healthy modules sends nothing.
#[derive(Debug, Serialize, Deserialize, Wire)]
#[wire(name = "mesos.module.problem", version = 1)]
pub struct Problem {
    pub(super) module: String,
    pub(super) why: String,
}

/// Each reason with its expiry, by daemon and module.
#[derive(Default)]
pub struct Problems(BTreeMap<(SocketAddr, String), (String, Duration)>);

impl Problems {
    pub fn insert(&mut self, daemon: SocketAddr, Problem { module, why }: Problem, now: Duration) {
        let key = (daemon, format!("{module:.100}"));
        self.0.retain(|known, (_, expiry)| now < *expiry && *known != key);
        if self.0.len() < MAX_PROBLEMS {
            self.0.insert(key, (format!("{why:.500}"), now + REPORT_LIFETIME));
        }
    }

    /// As rows of `mesos status`.
    pub fn rows(&self, now: Duration) -> Vec<Value> {
        let mut rows = Vec::new();
        for ((daemon, module), (why, _)) in self.0.iter().filter(|(_, (_, expiry))| now < *expiry) {
            let (name, message) = (format!("{module} on {daemon}"), format!("{why}; see the stderr of that daemon"));
            rows.push(json!({ "kind": "module", "name": name, "state": "failing", "message": message }));
        }
        rows
    }
}
