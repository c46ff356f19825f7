//! Projections that fail, that are new, and that the program has dropped.

use std::{collections::BTreeSet, sync::Arc};

use parking_lot::Mutex;

use super::*;
use crate::{Projection, StreamChange, tests::repairs::problems};

#[derive(Clone, Default)]
pub(super) struct Database(pub(super) Arc<Mutex<Contents>>);

#[derive(Default)]
pub(super) struct Contents {
    is_down: bool,
    keys: BTreeSet<String>,
    pub(super) changes: Vec<String>,
}

impl Projection<Line> for Database {
    type Error = &'static str;

    async fn apply(&self, changes: Vec<StreamChange<Line>>) -> Result<(), &'static str> {
        let mut contents = self.0.lock();
        if contents.is_down {
            return Err("connection refused");
        }
        if changes.iter().any(|change| matches!(change, StreamChange::Appended { item, .. } if item.0 == "refused")) {
            return Err("constraint violated");
        }
        for change in changes {
            let text = match change {
                StreamChange::Appended { key, number, item } => {
                    contents.keys.insert(key.clone());
                    format!("{key}{number}:{}", item.0)
                }
                StreamChange::Deleted { key, number } => format!("{key}{number}:deleted"),
                StreamChange::Restored { key, lost } => format!("{key}{}:restored", lost.start),
            };
            contents.changes.push(text);
        }
        Ok(())
    }

    async fn keys_after(&self, key: Option<String>) -> Result<Vec<String>, &'static str> {
        let contents = self.0.lock();
        if contents.is_down {
            return Err("connection refused");
        }
        Ok(contents.keys.iter().filter(|other| Some(*other) > key.as_ref()).take(1).cloned().collect())
    }
}

impl Database {
    pub(super) fn config(&self) -> Config {
        Config::new().partitions(1).stream(StreamConfig::new().projection("sql", self.clone()))
    }

    async fn await_changes(&self, program: &Program, expected: &str) {
        program.until("the projection", || self.0.lock().changes.len() >= expected.split(' ').count()).await;
        program.wait(secs(3)).await;
        assert_eq!(std::mem::take(&mut self.0.lock().changes).join(" "), expected);
    }
}

#[test]
fn failing_projection_is_named_and_misses_nothing() {
    simulate(few_seeds(), async |sim| {
        let database = Database::default();
        let journals = Journals::start(&sim, 1, database.config()).await;
        database.0.lock().is_down = true;
        journals.append("ann", "a b").await;
        journals.ask("ann", |reply| Message::KeepLast(0, reply)).await;
        journals.ask("ann", Message::Forget).await;
        journals.append("ann", "c").await;
        journals.program.restart(0).await;
        journals.program.wait(secs(70)).await;
        assert_mentions(problems(&journals.program), "the projection sql of account is 1 min behind");
        assert_mentions(problems(&journals.program), "connection refused");
        assert!((70..90).contains(&journals.metric("keyed/projection_lag_seconds")));

        database.0.lock().is_down = false;
        database.await_changes(&journals.program, "ann1:a ann2:b ann3:deleted ann4:c").await;
        assert_eq!((problems(&journals.program).len(), journals.metric("keyed/projection_lag_seconds")), (0, 0));
        journals.ask("ann", Message::Forget).await;
        database.await_changes(&journals.program, "ann5:deleted").await;
        assert_eq!(journals.program.total("bytes"), 0);
    });
}

#[test]
fn refused_item_holds_up_only_its_key() {
    simulate(few_seeds(), async |sim| {
        let database = Database::default();
        let journals = Journals::start(&sim, 1, database.config()).await;
        for key in ["a", "b", "c", "d"] {
            journals.append(key, "refused").await;
        }
        journals.program.wait(secs(70)).await;
        journals.append("a", "later").await;
        journals.append("zoe", "x").await;
        database.await_changes(&journals.program, "zoe1:x").await;
        assert_mentions(problems(&journals.program), r#"it fails on the key \"a\" from item 1 on"#);
    });
}

#[test]
fn restore_undoes_a_deletion() {
    simulate(few_seeds(), async |sim| {
        let database = Database::default();
        let mut journals = Journals::start(&sim, 1, database.config()).await;
        journals.append("ann", "a").await;
        let file = storage::back_up(&journals).await;
        journals.ask("ann", Message::Forget).await;
        database.await_changes(&journals.program, "ann1:a ann2:deleted").await;
        storage::restore(&mut journals, file, database.config()).await;
        database.await_changes(&journals.program, "ann2:restored ann1:a").await;
    });
}

#[test]
fn restore_undoes_streams_that_the_backup_lacks() {
    simulate(few_seeds(), async |sim| {
        let database = Database::default();
        let mut journals = Journals::start(&sim, 1, database.config()).await;
        let file = storage::back_up(&journals).await;
        journals.append("ann", "a").await;
        journals.append("bob", "b").await;
        database.await_changes(&journals.program, "ann1:a bob1:b").await;
        database.0.lock().is_down = true;
        storage::restore(&mut journals, file, database.config()).await;
        journals.program.wait(secs(70)).await;
        assert_mentions(problems(&journals.program), "it fails to undo what a restore took back");
        database.0.lock().is_down = false;
        database.await_changes(&journals.program, "ann0:restored bob0:restored").await;
        assert_eq!(problems(&journals.program).len(), 0);
    });
}

#[test]
fn projection_is_added_left_out_and_removed() {
    simulate(few_seeds(), async |sim| {
        let database = Database::default();
        let mut journals = Journals::start(&sim, 1, with_lines(1)).await;
        journals.append("ann", "a b").await;
        journals.append("bob", "c").await;
        journals.ask("ann", |reply| Message::KeepLast(1, reply)).await;
        journals.update(database.config()).await;
        database.await_changes(&journals.program, "ann2:b bob1:c").await;

        // As in a rollback.
        journals.update(with_lines(1)).await;
        journals.append("ann", "d").await;
        journals.ask("ann", Message::Forget).await;
        journals.program.wait(secs(75)).await;
        assert_mentions(problems(&journals.program), "StreamConfig::without_projection");
        journals.update(database.config()).await;
        database.await_changes(&journals.program, "ann3:d ann4:deleted").await;

        journals.update(with_lines(1)).await;
        journals.ask("bob", Message::Forget).await;
        journals.update(with_lines(1).stream(StreamConfig::<Line>::new().without_projection("sql"))).await;
        journals.program.wait(secs(75)).await;
        assert_eq!((problems(&journals.program).len(), journals.program.total("bytes")), (0, 0));
    });
}

/// Counts its attempts.
struct Unreliable(Arc<Mutex<u32>>);

impl Projection<Line> for Unreliable {
    type Error = Exit;

    async fn apply(&self, _: Vec<StreamChange<Line>>) -> Result<(), Exit> {
        *self.0.lock() += 1;
        let attempt = *self.0.lock();
        match attempt {
            1 => panic!("the first batch"),
            2 => std::future::pending().await,
            _ => Ok(()),
        }
    }

    async fn keys_after(&self, _: Option<String>) -> Result<Vec<String>, Exit> {
        Ok(Vec::new())
    }
}

#[test]
fn projection_that_panics_or_hangs_gets_its_batch_again() {
    simulate(few_seeds(), async |sim| {
        sim.expect_panics("the first batch");
        let attempts = Arc::new(Mutex::new(0));
        let config = with_lines(1).stream(StreamConfig::new().projection("sql", Unreliable(attempts.clone())));
        let journals = Journals::start(&sim, 1, config).await;
        journals.append("ann", "a").await;
        journals.program.wait(secs(70)).await;
        assert_eq!((*attempts.lock(), journals.metric("keyed/projection_lag_seconds")), (3, 0));
    });
}
