//! Batch work on what a service leaves idle, and that service's latency. `lending.py` measures both.

use std::{fs, process::Command};

use mesos_conformance::workspace;

use crate::{
    figure::{Figure, Goal},
    suites::{ha::daemons::Outcome, tasks},
};

const SCRIPT: &str = "source tests/tools.sh; needs_root=yes cluster_test bench/src/suites/sharing/lending";

pub(super) fn figures(quick: bool) -> Outcome<[Figure; 2]> {
    let result = tempfile::NamedTempFile::new()?;
    let mut script = Command::new("bash");
    script.args(["-euc", SCRIPT]).current_dir(workspace::root()).stdout(std::io::stderr());
    script.env("CONFORMANCE_PROGRAM", tasks::mesos()?.get_program());
    script.env("LENDING_RESULT", result.path()).env("LENDING_CYCLES", if quick { "1" } else { "3" });
    if !script.status()?.success() {
        return Err("lent_work has failed; see its output above".into());
    }
    let text = fs::read_to_string(result.path())?;
    if text.is_empty() {
        return Err("lent_work needs root, cgroups and namespaces".into());
    }
    let [work, work_alone, latency, latency_alone]: [f64; 4] = serde_json::from_str(&text)?;
    Ok([
        Figure::new("lent_work", work, "tasks/s").beside("idle agent", work_alone).goal(Goal::TimesPeer(0.6)),
        Figure::new("lent_latency", latency, "ms").beside("alone", latency_alone).goal(Goal::WithinPeer(1.2)),
    ])
}
