//! Commands and uploads on slow links, direct and through the relay. `network/figures.py` measures them.

use std::{collections::BTreeMap, fs, process::Command};

use mesos_conformance::workspace;

use super::{ha::daemons::Outcome, tasks};
use crate::figure::{Figure, Goal};

const SCRIPT: &str = "source tests/tools.sh; need_public_site; need_debian wirefilter=vde-wirefilter dpipe=vdeplug
    needs_root=yes cluster_test bench/src/suites/network/figures";

pub(super) fn figures(quick: bool, only: &str) -> Outcome<Vec<Figure>> {
    let result = tempfile::NamedTempFile::new()?;
    let mut script = Command::new("bash");
    script.args(["-euc", SCRIPT]).current_dir(workspace::root()).stdout(std::io::stderr());
    script.env("CONFORMANCE_PROGRAM", tasks::mesos()?.get_program());
    script.env("NETWORK_RESULT", result.path()).env("NETWORK_QUICK", quick.to_string()).env("NETWORK_ONLY", only);
    if !script.status()?.success() {
        return Err("the suite has failed; see its output above".into());
    }
    let measured: BTreeMap<String, Vec<f64>> =
        serde_json::from_slice(&fs::read(result.path())?).map_err(|_| "this suite needs root and namespaces")?;
    let mut figures = Vec::new();
    for (name, unit, baseline, goal) in [
        ("command_round_trips", "round trips", "", Goal::AtMost(5.0)),
        ("command_round_trips_relayed", "round trips", "", Goal::AtMost(8.0)),
        ("relay_upload", "Mbit/s", "curl", Goal::TimesPeer(0.7)),
        ("lossy_upload", "Mbit/s", "curl", Goal::TimesPeer(1.0)),
        ("write_beside_upload", "ms", "no upload", Goal::WithinPeer(2.0)),
    ] {
        match measured.get(name).map(Vec::as_slice) {
            Some(&[ours]) => figures.push(Figure::new(name, ours, unit).goal(goal)),
            Some(&[ours, theirs]) => figures.push(Figure::new(name, ours, unit).beside(baseline, theirs).goal(goal)),
            _ => {}
        }
    }
    Ok(figures)
}
