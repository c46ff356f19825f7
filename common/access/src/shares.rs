//! Keeps one team from using up a store or count that all teams share.
//!
//! A team may hold at most seven eighths of what the others leave. So one team alone can use most of it, and some is always
//! left for the next.

use std::{cmp::Reverse, collections::BTreeMap, fmt::Display, sync::Arc};

use parking_lot::Mutex;

use crate::Approver;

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
        let share = largest_share(limit.saturating_sub(others));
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

/// The most of `limit` that one team may hold while the others hold nothing.
pub fn largest_share(limit: usize) -> usize {
    limit * FACTOR / (FACTOR + 1)
}

/// A limited number of requests, streams or bytes in progress. A user that may not act for all roles gets only a share.
#[derive(Clone, Debug)]
pub struct Slots {
    unit: &'static str,
    limit: usize,
    taken: Arc<Mutex<Taken>>,
}

#[derive(Debug, Default)]
struct Taken {
    total: usize,
    by_user: BTreeMap<String, usize>,
}

/// A part of the [`Slots`], until it is dropped.
#[derive(Debug)]
pub struct Slot {
    user: Option<String>,
    count: usize,
    taken: Arc<Mutex<Taken>>,
}

impl Slots {
    /// `unit` says what is counted, such as `requests in progress`.
    pub fn new(unit: &'static str, limit: usize) -> Slots {
        Slots { unit, limit, taken: Arc::default() }
    }

    /// The number of slots that are taken.
    pub fn used(&self) -> usize {
        self.taken.lock().total
    }

    /// Takes a slot for a caller.
    ///
    /// # Errors
    /// All are taken, or the caller has its share.
    pub fn take(&self, approver: &Approver) -> Result<Slot, String> {
        self.take_for(approver.limited_user(), 1)
    }

    /// Takes `count` slots for a user or team. With `None`, only the limit applies.
    ///
    /// # Errors
    /// Too few are free, or the user has its share.
    pub fn take_for(&self, user: Option<&str>, count: usize) -> Result<Slot, String> {
        let Slots { unit, limit, .. } = *self;
        let mut taken = self.taken.lock();
        if taken.total + count > limit {
            return Err(format!("there are already {} {unit}; retry later", taken.total));
        }
        if let Some(user) = user {
            let held = taken.by_user.get(user).copied().unwrap_or(0);
            // A user's first request needs no share.
            if held > 0 && !(Capacity { unit, limit, used: taken.total, requested: count }).allows(held) {
                return Err(format!("{user} has {held} of at most {limit} {unit}, which is its share; end some first"));
            }
            taken.by_user.insert(user.to_owned(), held + count);
        }
        taken.total += count;
        Ok(Slot { user: user.map(str::to_owned), count, taken: self.taken.clone() })
    }
}

impl Drop for Slot {
    fn drop(&mut self) {
        let mut taken = self.taken.lock();
        taken.total -= self.count;
        if let Some(user) = self.user.take()
            && let Some(held) = taken.by_user.remove(&user)
            && held > self.count
        {
            taken.by_user.insert(user, held - self.count);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn one_user_leaves_slots_for_the_others() {
        let slots = Slots::new("streams", 80);
        let take_all = |user| Vec::from_iter(std::iter::from_fn(|| slots.take_for(user, 1).ok()));
        let greedy = take_all(Some("bob"));
        assert_eq!(greedy.len(), 70);
        assert!(slots.take_for(Some("bob"), 1).unwrap_err().starts_with("bob has 70 of at most 80 streams"));
        let others = [take_all(Some("eve")), take_all(None)];
        assert_eq!(others.each_ref().map(Vec::len), [8, 2]);
        assert!(slots.take_for(Some("ann"), 1).unwrap_err().contains("already 80 streams"));
        drop((greedy, others));
        assert_eq!((slots.used(), take_all(Some("bob")).len()), (0, 70));
    }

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
