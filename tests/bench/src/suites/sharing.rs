//! Other cluster managers on agents that they share through Mesos.

mod lending;
mod pods;

use std::{fs, process::Command};

use mesos_conformance::workspace;

use super::{ha::daemons::Outcome, tasks};
use crate::figure::{Figure, Goal};

/// It installs Hadoop and isolates the cluster as the tests in `tests/systems` do.
const MAKESPAN: &str = "source tests/hadoop.sh; needs_root=yes cluster_test bench/src/suites/sharing/makespan";

pub(super) fn figures(quick: bool, only: &str) -> Outcome<Vec<Figure>> {
    let mut figures = Vec::new();
    if "shared_makespan".starts_with(only) {
        figures.push(shared_makespan(quick)?);
    }
    if "pod_start".starts_with(only) {
        figures.push(pods::figure(quick)?);
    }
    if "lent_work".starts_with(only) || "lent_latency".starts_with(only) {
        figures.extend(lending::figures(quick)?);
    }
    if "usage_cost".starts_with(only) {
        figures.push(super::scale::usage::figure(quick)?);
    }
    Ok(figures)
}

fn shared_makespan(quick: bool) -> Outcome<Figure> {
    let result = tempfile::NamedTempFile::new()?;
    let mut script = Command::new("bash");
    script.args(["-euc", MAKESPAN]).current_dir(workspace::root()).stdout(std::io::stderr());
    script.env("CONFORMANCE_PROGRAM", tasks::mesos()?.get_program());
    script.env("MAKESPAN_RESULT", result.path()).env("MAKESPAN_TASKS", if quick { "3" } else { "21" });
    if !script.status()?.success() {
        return Err("shared_makespan has failed; see its output above".into());
    }
    let text = fs::read_to_string(result.path())?;
    let (shared, split) = text.split_once(' ').ok_or("shared_makespan needs root, cgroups and namespaces")?;
    Ok(Figure::new("shared_makespan", shared.parse()?, "s")
        .beside("fixed halves", split.parse()?)
        .goal(Goal::WithinPeer(0.8)))
}
