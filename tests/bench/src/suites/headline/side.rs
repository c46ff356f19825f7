//! The sides of a comparison take turns. A side that fails drops out, and the others continue.

use crate::figure::median;

type Numbers = Result<Vec<f64>, String>;

pub(super) struct Side {
    pub(super) name: String,
    pub(super) error: Option<String>,
    run: Box<dyn Fn() -> Numbers>,
    max_rounds: usize,
    rounds: Vec<Vec<f64>>,
}

impl Side {
    pub(super) fn new(name: &str, run: impl Fn() -> Numbers + 'static) -> Side {
        Side { name: name.into(), error: None, run: Box::new(run), max_rounds: usize::MAX, rounds: Vec::new() }
    }

    pub(super) fn only_once(self) -> Side {
        Side { max_rounds: 1, ..self }
    }

    /// Runs a round, which must print a positive number for each metric.
    pub(super) fn take_turn(&mut self, metrics: usize) {
        if self.error.is_some() || self.rounds.len() == self.max_rounds {
            return;
        }
        let is_valid = |numbers: &[f64]| numbers.iter().all(|number| number.is_finite() && *number > 0.0);
        match (self.run)() {
            Ok(numbers) if numbers.get(..metrics).is_some_and(is_valid) => self.rounds.push(numbers),
            Ok(numbers) => self.error = Some(format!("a round printed {numbers:?} instead of {metrics} positive numbers")),
            Err(error) => self.error = Some(error),
        }
    }

    /// `None` if any round has failed.
    pub(super) fn median(&self, metric: usize) -> Option<f64> {
        if self.error.is_some() {
            return None;
        }
        Some(median(self.rounds.iter().map(|numbers| numbers[metric]).collect()))
    }
}
