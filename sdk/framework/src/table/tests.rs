use std::collections::BTreeMap;

use proptest::prelude::*;
use serde::{Deserialize, Serialize};

use super::Budget;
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
    fn accepted_rows_load_unchanged(changes in prop::collection::vec((data(), any::<bool>()), 1..6)) {
        let mut harness = Harness::<Rows>::new(());
        insert(&mut harness, Data::Unit).unwrap();
        for (row, is_insert) in changes {
            let (earlier, changed) = (row_of(&harness), format!("{:?}", Some(&row)));
            let is_accepted = if is_insert {
                insert(&mut harness, row).is_ok()
            } else {
                harness.apply(|rows, step| rows.0.update(step, "a", |old| *old = row)).is_ok()
            };
            let expected = if is_accepted { changed } else { earlier };
            prop_assert_eq!(&row_of(&harness), &expected);
            harness.fail_over();
            prop_assert_eq!(&row_of(&harness), &expected);
        }
    }

    #[test]
    fn accepted_values_load_unchanged(value in data()) {
        let mut harness = Harness::<Rows>::new(());
        let is_accepted = harness.apply(|_, step| step.put("row/a", &value, Budget::AcceptedWork)).is_ok();
        harness.fail_over();
        prop_assert_eq!(row_of(&harness), format!("{:?}", is_accepted.then_some(&value)));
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
        (Data::Text('a', "x".repeat(1 << 20)), 413, "the limit is 1,020 KiB"),
    ] {
        let error = harness.apply(|rows, step| rows.0.update(step, "a", |old| *old = row)).unwrap_err();
        assert!(error.status() == status && error.to_string().contains(cause), "{error:?}");
    }
    assert_eq!(harness.apply(|rows, step| rows.0.update(step, "b", |_| ())).unwrap_err().status(), 404);
}

#[test]
fn accepted_work_has_the_larger_budget() {
    let mut harness = Harness::<Rows>::new(());
    let statuses = |harness: &mut Harness<Rows>, bytes: usize| {
        [Budget::NewWork, Budget::AcceptedWork].map(|budget| {
            let stored = harness.apply(|_, step| step.put_bytes(format!("{budget:?}/{bytes}"), &vec![0; bytes], budget));
            stored.map_or_else(|error| error.status(), |()| 200)
        })
    };
    assert_eq!(statuses(&mut harness, 300 << 10), [413, 200]);
    assert_eq!(statuses(&mut harness, 1 << 20), [413, 413]);
    harness.fill(56 << 20);
    assert_eq!(statuses(&mut harness, 1), [507, 200]);
    harness.fill(63 << 20);
    assert_eq!(statuses(&mut harness, 2), [507, 507]);
}

fn insert_many(rows: &mut Rows, count: usize, step: &mut Step) {
    for number in 0..count {
        rows.0.insert(&number.to_string(), Data::Unit, step).unwrap();
    }
}

#[test]
#[should_panic = "call step.end_transaction() between independent changes"]
fn transaction_beyond_one_commit_fails_the_step() {
    Harness::<Rows>::new(()).apply(|rows, step| insert_many(rows, 1025, step));
}

#[test]
fn records_of_the_library_do_not_fail_a_transaction() {
    let mut harness = Harness::<Rows>::new(());
    harness.apply(|rows, step| {
        for number in 0..1500 {
            let id = TaskId::new(format!("task-{number}")).unwrap();
            step.record(Task::new(id, "job", AgentId::new("host").unwrap(), Role::any()));
        }
        insert_many(rows, 1024, step);
        step.cancel("job");
    });
    harness.fail_over();
    assert_eq!(harness.framework().0.rows().len(), 1024);
    assert_eq!(harness.step().tasks_of("job").filter(|task| task.is_killing).count(), 1500);
}
