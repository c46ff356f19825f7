use std::collections::BTreeMap;

use proptest::prelude::*;
use serde::{Deserialize, Serialize};

use crate::{prelude::*, testing::Harness};

/// The kinds of values in serde's data model.
#[derive(Clone, Debug, Serialize, Deserialize)]
enum Data {
    Unit,
    Nothing(()),
    Wide(i128),
    Small(f32),
    Float { loss: f64 },
    MaybeFloat(Option<f64>),
    Nested(Option<Option<u8>>),
    Done(Option<()>),
    Text(char, String),
    List(Vec<Data>),
    ByNumber(BTreeMap<i64, Data>),
    ByPair(BTreeMap<(u8, u8), Data>),
}

fn data() -> impl Strategy<Value = Data> {
    let float = || prop_oneof![4 => any::<f64>(), 1 => Just(f64::NAN), 1 => Just(f64::INFINITY)];
    let leaf = prop_oneof![
        Just(Data::Unit),
        Just(Data::Nothing(())),
        any::<i128>().prop_map(Data::Wide),
        float().prop_map(|number| Data::Small(number as f32)),
        float().prop_map(|loss| Data::Float { loss }),
        prop::option::of(float()).prop_map(Data::MaybeFloat),
        any::<Option<Option<u8>>>().prop_map(Data::Nested),
        any::<Option<()>>().prop_map(Data::Done),
        any::<(char, String)>().prop_map(|(letter, text)| Data::Text(letter, text)),
    ];
    leaf.prop_recursive(3, 8, 3, |inner| {
        prop_oneof![
            prop::collection::vec(inner.clone(), 0..3).prop_map(Data::List),
            prop::collection::btree_map(any::<i64>(), inner.clone(), 0..3).prop_map(Data::ByNumber),
            prop::collection::btree_map(any::<(u8, u8)>(), inner, 0..2).prop_map(Data::ByPair),
        ]
    })
}

struct Rows(Table<Data>);

impl Framework for Rows {
    type Config = ();
    const DESCRIPTOR: Descriptor = Descriptor::new("rows", "", 7100);

    fn load(_config: &(), stored: &Snapshot, _step: &mut Step) -> Result<Rows, LoadError> {
        Ok(Rows(Table::load(stored, "row/")?))
    }

    fn on_request(&mut self, call: &Call<'_>, _step: &mut Step) -> Result<Response, ApiError> {
        Err(call.no_route())
    }
}

fn insert(harness: &mut Harness<Rows>, row: Data) -> Result<(), ApiError> {
    harness.apply(|rows, step| rows.0.insert("a", row, step))
}

/// As text, because NaN does not equal itself.
fn row_of(harness: &Harness<Rows>) -> String {
    format!("{:?}", harness.framework().0.get("a"))
}

proptest! {
    #[test]
    fn accepted_rows_load_unchanged(changes in prop::collection::vec((data(), 0..3), 1..6)) {
        let mut harness = Harness::<Rows>::new(());
        insert(&mut harness, Data::Unit).unwrap();
        for (row, method) in changes {
            let (earlier, changed) = (row_of(&harness), format!("{:?}", Some(&row)));
            let is_accepted = match method {
                0 => insert(&mut harness, row).is_ok(),
                1 => harness.apply(|rows, step| rows.0.update("a", step, |old| *old = row)).is_some(),
                _ => harness.apply(|rows, step| rows.0.try_update("a", step, |old| *old = row)).is_ok(),
            };
            let expected = if is_accepted { changed } else { earlier };
            prop_assert_eq!(&row_of(&harness), &expected);
            harness.fail_over();
            prop_assert_eq!(&row_of(&harness), &expected);
        }
    }
}

#[test]
fn refusals_name_their_cause() {
    let mut harness = Harness::<Rows>::new(());
    insert(&mut harness, Data::List(vec![Data::MaybeFloat(None), Data::Nested(Some(Some(1))), Data::Nothing(())])).unwrap();
    let deep = (0..100).fold(Data::Unit, |inner, _| Data::List(vec![inner]));
    for (row, status, cause) in [
        (Data::Float { loss: f64::NAN }, 400, "its field `loss` has the number NaN"),
        (Data::Nested(Some(None)), 400, "`Some` around an empty value"),
        (Data::ByPair([((1, 2), Data::Unit)].into()), 400, "key must be a string"),
        (deep, 400, "recursion limit"),
        (Data::Text('a', "x".repeat(1 << 20)), 413, "the limit is 1 MiB"),
    ] {
        let error = harness.apply(|rows, step| rows.0.try_update("a", step, |old| *old = row)).unwrap_err();
        assert!(error.status() == status && error.to_string().contains(cause), "{error:?}");
    }
    assert_eq!(harness.apply(|rows, step| rows.0.try_update("b", step, |_| ())).unwrap_err().status(), 404);
}
