//! Shrinks a failing run to the faults that it needs.

use super::{Faults, faults::Allowed, panics::quietly};

/// Runs that are spent on it, at most.
const RUNS_MAX: u32 = 40;

/// What is allowed of the faults that a run drew, so that it `fails` still: for each kind none, or as few as suffice with
/// what is allowed of the others. `fails` says whether a run with so many does. What is returned was tried, and failed: with
/// less of one kind a run may draw more of another, so a kind without a number of its own that failed has no bound.
pub(super) fn fewest(drawn: &Faults, mut fails: impl FnMut(&Allowed) -> bool) -> Allowed {
    let mut fewest = Allowed::default();
    let mut runs = 0;
    for (kind, count) in drawn.drawn() {
        // Fails with `enough`, and not with `few`; none was tried yet.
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
        // Without late messages it takes twelve lost ones, and there are as many then.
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
