//! Properties of the parser: a file means what it says, or is refused.

use proptest::collection::{btree_map, btree_set, vec};
use proptest::prelude::*;
use proptest::sample::{Index, select};
use serde_json::json;

use super::*;

type Lists = BTreeMap<Action, Vec<(Entity, Entity)>>;

fn entity() -> impl Strategy<Value = Entity> {
    prop_oneof![Just(Entity::Any), Just(Entity::None), btree_set(r#"[a-c/%"\\ü ]{0,4}"#, 0..3).prop_map(Entity::Some)]
}

/// At least one rule, of actions whose rules can name objects.
fn lists() -> impl Strategy<Value = Lists> {
    let action = select(vec![Action::RunTasks, Action::ViewRoles, Action::DestroyVolumes, Action::AccessFrameworkState]);
    btree_map(action, vec((entity(), entity()), 1..4), 1..4)
}

fn render(permissive: bool, lists: &Lists) -> Value {
    let member = |entity: &Entity| match entity {
        Entity::Some(values) => json!({ "values": values }),
        Entity::Any => json!({ "type": "ANY" }),
        Entity::None => json!({ "type": "NONE" }),
    };
    let mut file = json!({ "permissive": permissive });
    for (action, rules) in lists {
        let rule = |(principals, objects): &(Entity, Entity)| json!({ "principals": member(principals), action.object(): member(objects) });
        file[action.key()] = rules.iter().map(rule).collect();
    }
    file
}

/// The byte range of each member of an object in compact JSON, found by its key.
fn members(text: &str) -> Vec<std::ops::Range<usize>> {
    let mut found = Vec::new();
    for (colon, _) in text.match_indices("\":") {
        let start = text[..colon].rfind('"').unwrap();
        let mut values = serde_json::Deserializer::from_str(&text[colon + 2..]).into_iter::<Value>();
        values.next().unwrap().unwrap();
        found.push(start..colon + 2 + values.byte_offset());
    }
    found
}

proptest! {
    #[test]
    fn rules_are_read_in_order(permissive in any::<bool>(), lists in lists()) {
        let file = render(permissive, &lists);
        for text in [file.to_string(), format!("{file:#}\n").replace('\n', "\r\n")] {
            let acls: Acls = text.parse().unwrap();
            let pairs = |rules: Vec<Rule>| rules.into_iter().map(|rule| (rule.principals, rule.objects)).collect();
            let read: Lists = acls.rules.into_iter().map(|(action, rules)| (action, pairs(rules))).collect();
            prop_assert_eq!((acls.permissive, &read), (permissive, &lists));
        }
    }

    #[test]
    fn misspelt_key_is_refused(lists in lists(), member in any::<Index>()) {
        let mut text = render(false, &lists).to_string();
        text.insert(member.get(&members(&text)).start + 1, 'x');
        prop_assert!(text.parse::<Acls>().is_err(), "{}", text);
    }

    #[test]
    fn repeated_key_is_refused(lists in lists(), member in any::<Index>()) {
        let mut text = render(false, &lists).to_string();
        let member = member.get(&members(&text)).clone();
        text.insert_str(member.start, &format!("{},", &text[member.clone()]));
        prop_assert!(text.parse::<Acls>().is_err(), "{}", text);
    }

    #[test]
    fn cut_or_doubled_file_is_refused(lists in lists(), cut in any::<Index>()) {
        let text = render(false, &lists).to_string();
        let start: String = text.chars().take(cut.index(text.chars().count())).collect();
        prop_assert!(start.parse::<Acls>().is_err(), "{}", start);
        prop_assert!(text.repeat(2).parse::<Acls>().is_err());
    }
}
