//! Shrinks a failing run to the faults that it needs.

use super::Faults;
use crate::runtime::engine::faults::Allowed;
use crate::runtime::panics::quietly;

/// Maximum number of runs spent on shrinking.
const RUNS_MAX: u32 = 40;

/// Finds, kind by kind, the lowest fault limits with which the run still `fails`. The result is a combination that was seen
/// to fail. Limiting one kind may cause more of another, so a kind with no failing limit stays unlimited.
pub(super) fn fewest(drawn: &Faults, mut fails: impl FnMut(&Allowed) -> bool) -> Allowed {
    let mut fewest = Allowed::default();
    let mut runs = 0;
    for (kind, count) in drawn.drawn() {
        // Binary search: the run fails with `enough` faults and passes with `few`, which is initially unknown.
        let (mut few, mut enough) = (None, count);
        while few.is_none_or(|few| few + 1 < enough) && enough > 0 && runs < RUNS_MAX {
            let tried = few.map_or(0, |few| few + (enough - few) / 2);
            let fewer = fewest.clone().with(kind, tried);
            runs += 1;
            if quietly(|| fails(&fewer)) { (enough, fewest) = (tried, fewer) } else { few = Some(tried) }
        }
    }
    fewest
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_faults_that_a_failure_needs_are_left() {
        let drawn = Faults::default();
        (0..50).for_each(|_| assert!(drawn.draws("messages lost")));
        (0..7).for_each(|_| assert!(drawn.draws("messages late")));
        drawn.note("crashes");
        let allowed = fewest(&drawn, |allowed| allowed.most("messages lost") >= 3);
        assert_eq!(allowed.to_string(), "messages late=0,messages lost=3");
        assert_eq!(allowed.to_string().parse::<Allowed>().unwrap(), allowed);
    }

    #[test]
    fn what_is_left_has_failed_though_a_run_draws_more_of_one_kind_without_another() {
        let drawn = Faults::default();
        (0..9).for_each(|_| assert!(drawn.draws("messages late")));
        (0..9).for_each(|_| assert!(drawn.draws("messages lost")));
        // Without late messages the failure needs twelve lost ones, and such a run has that many.
        let fails = |allowed: &Allowed| allowed.most("messages late") >= 9 || allowed.most("messages lost") >= 12;
        let allowed = fewest(&drawn, fails);
        assert!(fails(&allowed), "{allowed}");
        assert_eq!(allowed.most("messages late"), 0);
    }

    #[test]
    fn what_is_left_has_failed_though_there_are_more_kinds_than_runs_to_spend() {
        let drawn = Faults::default();
        let kinds = ["a", "b", "c", "d", "e", "f"];
        kinds.iter().for_each(|kind| (0..1000).for_each(|_| assert!(drawn.draws(kind))));
        let mut failed = vec![Allowed::default()];
        let allowed = fewest(&drawn, |allowed| {
            let fails = kinds.iter().all(|kind| allowed.most(kind) >= 700);
            failed.extend(fails.then(|| allowed.clone()));
            fails
        });
        assert!(failed.contains(&allowed), "{allowed} was never tried");
    }
}
