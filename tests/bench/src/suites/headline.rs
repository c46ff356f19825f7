//! The README's figures, beside the peers that are installed or beside an earlier release.

mod adapters;
mod comparison;
mod peer;
mod release;
mod side;
mod table;

use std::{path::Path, time::Instant};

use crate::{figure::Figure, plot::Bar, rounds};
pub(super) use adapters::round;
use comparison::Comparison;
use release::Release;
use side::Side;
use table::{MEASUREMENTS, Measurement, Subject};

#[derive(Default)]
pub(crate) struct Results {
    pub(crate) figures: Vec<Figure>,
    pub(crate) bars: Vec<Bar>,
    /// The names of the measurements that failed.
    pub(crate) failed: Vec<String>,
}

pub(crate) fn run(quick: bool, only: &str, against: Option<&Path>) -> Result<Results, String> {
    let release = against.map(Release::open).transpose()?;
    if only.is_empty() {
        eprintln!("launch_rate: skipped, because 100,000 agents take too long; run mesos-bench scale --only launch_rate");
    }
    let mut results = Results::default();
    for measurement in MEASUREMENTS {
        if !measurement.metrics.iter().any(|metric| metric.name.starts_with(only)) {
            continue;
        }
        let name = measurement.name();
        if let Err(reason) = check_requirements(measurement, release.as_ref()) {
            eprintln!("{name}: skipped, because {reason}");
            continue;
        }
        let started = Instant::now();
        let size = if quick { measurement.size.div_ceil(10) } else { measurement.size };
        let rounds = if quick { 1 } else { measurement.rounds };
        let mut comparison = prepare(measurement, size, release.as_ref())?;
        comparison.run(rounds);
        if !quick && comparison.has_loss() {
            // So few rounds can differ by a tenth through noise alone. The total stays odd, for the median.
            eprintln!("{name}: worse than the release, so measuring more rounds");
            comparison.run(rounds + 1);
        }
        comparison.add_figures(only, &mut results);
        comparison.report_failures(&mut results);
        eprintln!("{name}: finished in {} s", started.elapsed().as_secs());
    }
    if results.figures.is_empty() {
        return Err("no figure was measured; see the messages above, and check the prefix in --only".into());
    }
    Ok(results)
}

fn check_requirements(measurement: &Measurement, release: Option<&Release>) -> Result<(), String> {
    if measurement.subject == Subject::Containers && !(nix::unistd::geteuid().is_root() && rounds::is_on_path("busybox")) {
        return Err("it needs root and the package busybox-static".into());
    }
    match release {
        Some(release) => release.check_support(measurement),
        None => Ok(()),
    }
}

fn prepare(measurement: &'static Measurement, size: u64, release: Option<&Release>) -> Result<Comparison, String> {
    let contestant = rounds::ours(&[measurement.round, &size.to_string()])?;
    let ours = Side::new("ours", move || rounds::run(&contestant));
    let mut baselines = Vec::new();
    if let Some(release) = release {
        baselines.push(release.side(measurement, size)?);
    } else {
        for (peer, round) in measurement.peers {
            if peer.check_installed(&measurement.name()) {
                baselines.push(peer.side(*round, size));
            }
        }
    }
    Ok(Comparison { measurement, ours, baselines, is_against_release: release.is_some() })
}
