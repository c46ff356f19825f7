//! Properties of constraints.

use proptest::{collection::vec, prelude::*};

use super::{Constraint, Location, Placed, at};

const OPERATOR: &str = "UNIQUE|CLUSTER|group_by|Like|UNLIKE|MAX_PER|IS|EQUALS";

fn in_rack(rack: usize) -> Location {
    at("host", &format!("rack:r{rack}"))
}

/// Offers the racks in this order, places a task where the constraint allows it, and counts the tasks of each rack.
fn fill(parts: &[&str], offers: &[usize]) -> [usize; 4] {
    let constraints = [Constraint::new(parts.iter().copied()).unwrap()];
    let (mut placed, mut counts) = (Placed::new(&constraints, []), [0; 4]);
    for &rack in offers {
        if constraints[0].allows(&in_rack(rack), &placed) {
            placed.add(&in_rack(rack));
            counts[rack] += 1;
        }
    }
    counts
}

proptest! {
    #[test]
    fn any_parts_are_refused_or_survive_storage(
        field in "[a@]{0,2}",
        operator in prop_oneof![4 => OPERATOR, 1 => r"\PC{0,4}"],
        rest in vec(r"[-0-9.e]{0,4}|[a()|*\[\]{}\\?]{0,5}|\PC{0,4}", 0..3),
    ) {
        if let Ok(constraint) = Constraint::new([field, operator].into_iter().chain(rest)) {
            let stored: Constraint = serde_json::from_str(&serde_json::to_string(&constraint).unwrap()).unwrap();
            prop_assert_eq!(&stored, &constraint);
            prop_assert_eq!(stored.allows(&Location::default(), &Placed::default()), constraint.operator() == "UNLIKE");
        }
    }

    #[test]
    fn patterns_match_the_whole_value(words in vec("[ab]{1,3}", 1..4), value in "[ab]{1,4}") {
        let allows = |operator| {
            Constraint::new(["hostname", operator, &words.join("|")]).unwrap().allows(&at(&value, ""), &Placed::default())
        };
        prop_assert_eq!((allows("LIKE"), allows("UNLIKE")), (words.contains(&value), !words.contains(&value)));
    }

    #[test]
    fn numbers_are_equal_in_any_notation(thousandths in 0..1_000_000u32, difference in 0..2u32) {
        let number = |thousandths: u32| f64::from(thousandths) / 1000.0;
        let constraint = Constraint::new(["level", "IS", &format!("{:.5}", number(thousandths))]).unwrap();
        let agent = at("host", &format!("level:{}", number(thousandths + difference)));
        prop_assert_eq!(constraint.allows(&agent, &Placed::default()), difference == 0);
    }

    #[test]
    fn counting_constraints_hold_for_any_order_of_offers(offers in vec(0..4usize, 1..30), limit in 0..4usize) {
        let offered = [0, 1, 2, 3].map(|rack| offers.iter().filter(|offer| **offer == rack).count());
        prop_assert_eq!(fill(&["rack", "UNIQUE"], &offers), offered.map(|count| count.min(1)));
        prop_assert_eq!(fill(&["rack", "MAX_PER", &limit.to_string()], &offers), offered.map(|count| count.min(limit)));

        let clustered = fill(&["rack", "CLUSTER"], &offers);
        prop_assert_eq!([clustered[offers[0]], clustered.iter().sum::<usize>()], [offered[offers[0]]; 2]);

        let spread = fill(&["rack", "GROUP_BY", "4"], &offers);
        prop_assert!(spread.iter().max().unwrap() - spread.iter().min().unwrap() <= 1);
        prop_assert_eq!(spread.map(|count| count > 0), offered.map(|count| count > 0));
    }

    #[test]
    fn removing_undoes_adding(kept in vec(0..4usize, 0..8), removed in vec(0..4usize, 0..8)) {
        let constraints = [Constraint::new(["rack", "GROUP_BY"]).unwrap()];
        let locations: Vec<_> = kept.iter().chain(&removed).copied().map(in_rack).collect();
        let mut placed = Placed::new(&constraints, &locations);
        for location in &locations[kept.len()..] {
            placed.remove(location);
        }
        prop_assert_eq!(placed, Placed::new(&constraints, &locations[..kept.len()]));
    }
}
