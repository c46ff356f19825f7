//! Turns the alternating rounds of one measurement into figures.

use super::{Results, side::Side, table::Measurement};
use crate::{
    figure::{Figure, Goal},
    plot::Bar,
};

/// The loss that `--check` accepts against an earlier release.
const MAX_LOSS: f64 = 0.1;

pub(super) struct Comparison {
    pub(super) measurement: &'static Measurement,
    pub(super) ours: Side,
    pub(super) baselines: Vec<Side>,
    pub(super) is_against_release: bool,
}

impl Comparison {
    pub(super) fn run(&mut self, rounds: usize) {
        let metrics = self.measurement.metrics.len();
        for _ in 0..rounds {
            self.ours.take_turn(metrics);
            if self.ours.error.is_some() {
                return;
            }
            for baseline in &mut self.baselines {
                baseline.take_turn(metrics);
            }
        }
    }

    pub(super) fn has_loss(&self) -> bool {
        let mut results = Results::default();
        self.add_figures("", &mut results);
        results.figures.iter().any(|figure| figure.verdict().is_err())
    }

    /// Adds a figure for each metric and baseline, or our value alone if no baseline has one.
    pub(super) fn add_figures(&self, only: &str, results: &mut Results) {
        for (index, metric) in
            self.measurement.metrics.iter().enumerate().filter(|(_, metric)| metric.name.starts_with(only))
        {
            let Some(ours) = self.ours.median(index) else { return };
            let alone = Figure::new(metric.name, ours, metric.unit);
            if self.baselines.iter().all(|baseline| baseline.error.is_some()) {
                results.figures.push(alone);
                continue;
            }
            let is_rate = metric.unit == "/s";
            let goal = if is_rate { Goal::TimesPeer(1.0 - MAX_LOSS) } else { Goal::WithinPeer(1.0 + MAX_LOSS) };
            for baseline in &self.baselines {
                let Some(theirs) = baseline.median(index) else { continue };
                let figure = alone.clone().beside(&baseline.name, theirs);
                results.figures.push(if self.is_against_release { figure.goal(goal) } else { figure });
                results.bars.push(Bar {
                    label: format!("{}, beside {}", metric.title, baseline.name),
                    advantage: if is_rate { ours / theirs } else { theirs / ours },
                });
            }
        }
    }

    pub(super) fn report_failures(&self, results: &mut Results) {
        for side in std::iter::once(&self.ours).chain(&self.baselines) {
            if let Some(error) = &side.error {
                let name = format!("{} ({})", self.measurement.name(), side.name);
                eprintln!("{name} failed: {}", error.trim_end());
                results.failed.push(name);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::suites::headline::table::MEASUREMENTS;

    fn compare(rate: f64, latency: f64, theirs: Result<Vec<f64>, String>) -> Comparison {
        let mut comparison = Comparison {
            measurement: MEASUREMENTS.iter().find(|measurement| measurement.round == "raft_writes").unwrap(),
            ours: Side::new("ours", move || Ok(vec![rate, latency])),
            baselines: vec![Side::new("old", move || theirs.clone())],
            is_against_release: true,
        };
        comparison.run(3);
        comparison
    }

    #[test]
    fn loss_is_more_than_a_tenth() {
        let has_loss = |rate, latency| compare(rate, latency, Ok(vec![100.0, 100.0])).has_loss();
        assert!(!has_loss(91.0, 109.0));
        assert!(!has_loss(200.0, 50.0));
        assert!(has_loss(89.0, 100.0));
        assert!(has_loss(100.0, 111.0));
    }

    #[test]
    fn shorter_time_is_an_advantage() {
        let mut results = Results::default();
        compare(50.0, 50.0, Ok(vec![100.0, 100.0])).add_figures("", &mut results);
        assert_eq!(Vec::from_iter(results.bars.iter().map(|bar| bar.advantage)), [0.5, 2.0]);
    }

    #[test]
    fn failed_baseline_keeps_our_figures() {
        for theirs in [Err("no leader".to_owned()), Ok(vec![1.0]), Ok(vec![1.0, f64::NAN])] {
            let comparison = compare(1.0, 2.0, theirs);
            let mut results = Results::default();
            comparison.add_figures("", &mut results);
            comparison.report_failures(&mut results);
            assert_eq!(results.figures.len(), 2);
            assert_eq!(results.failed, ["raft_writes and raft_latency (old)"]);
        }
    }
}
