//! Keeps one team from using up a store or count that all teams share.
//!
//! A team may hold at most seven eighths of what the others leave. So one team alone can use most of it, and some is always
//! left for the next.

use std::{cmp::Reverse, fmt::Display};

/// A team may hold this many times as much as stays free.
const FACTOR: usize = 7;
/// A refusal names this many of the largest items.
const NAMED_ITEMS: usize = 3;

/// A shared limit, and a request for more of it.
#[derive(Clone, Copy, Debug)]
pub struct Capacity {
    /// What is counted, such as `active jobs`.
    pub unit: &'static str,
    /// For all teams together.
    pub limit: usize,
    /// By all teams, without the request.
    pub used: usize,
    /// What the request adds.
    pub requested: usize,
}

impl Capacity {
    fn allows(&self, held: usize) -> bool {
        held + self.requested <= FACTOR.saturating_mul(self.limit.saturating_sub(self.used + self.requested))
    }

    /// Whether the request is within the share of any team.
    pub fn is_plentiful(&self) -> bool {
        self.requested == 0 || self.allows(self.used)
    }

    /// Checks the request against a team's share. `items` lists what the team holds, and is called only if capacity is
    /// scarce. An item that the caller may not see has no name.
    ///
    /// # Errors
    /// A message that names the team's largest items.
    pub fn check_share<N: Display>(
        &self,
        team: impl Display,
        items: impl FnOnce() -> Vec<(Option<N>, usize)>,
    ) -> Result<(), String> {
        if self.is_plentiful() {
            return Ok(());
        }
        let mut items = items();
        let held: usize = items.iter().map(|(_, size)| size).sum();
        if self.allows(held) {
            return Ok(());
        }
        let Capacity { unit, limit, used, requested } = *self;
        let others = used.saturating_sub(held);
        let share = limit.saturating_sub(others) * FACTOR / (FACTOR + 1);
        items.sort_by_key(|(_, size)| Reverse(*size));
        let named = items.iter().filter_map(|(name, size)| Some(format!("{} ({size})", name.as_ref()?)));
        let advice = match Vec::from_iter(named.take(NAMED_ITEMS)).join(", ") {
            largest if largest.is_empty() => "ask for less, or have an administrator free some".to_owned(),
            largest => format!("free some, such as {largest}"),
        };
        Err(format!(
            "{team} holds {held} {unit} and needs {requested} more, but its share is {share} while others hold {others} of \
             {limit}; {advice}"
        ))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn request(used: usize, held: usize, requested: usize) -> Result<(), String> {
        let items = || vec![(None, held / 2), (Some("small"), 0), (Some("large"), held - held / 2)];
        Capacity { unit: "jobs", limit: 800, used, requested }.check_share("role eng", items)
    }

    #[test]
    fn each_team_leaves_an_eighth_of_what_it_found() {
        let mut used = 0;
        for share in [700, 87, 11] {
            assert_eq!(request(used, 0, share), Ok(()));
            assert!(request(used, 0, share + 1).unwrap_err().contains(&format!("its share is {share} ")));
            used += share;
            assert!(request(used, share, 1).is_err());
            assert_eq!(request(used, share, 0), Ok(()));
        }
    }

    #[test]
    fn refusal_names_the_largest_visible_items() {
        let expected = "role eng holds 690 jobs and needs 5 more, but its share is 682 while others hold 20 of 800; free some, \
                        such as large (345), small (0)";
        assert_eq!(request(710, 690, 5).unwrap_err(), expected);
    }
}
