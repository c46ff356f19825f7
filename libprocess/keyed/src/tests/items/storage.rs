//! Streams in changed programs, backups and imports.

use std::path::Path;

use super::*;
use crate::tests::storage::put;

async fn authors(journals: &Journals) -> Vec<String> {
    let page = journals.keys.read_stream::<SignedLine>("ann", Position::START, 100, secs(30)).await.unwrap();
    page.items.into_iter().map(|item| item.value.author).collect()
}

#[test]
fn items_are_converted_through_an_update() {
    simulate(few_seeds(), async |sim| {
        let mut journals = Journals::start(&sim, 3, with_lines(1)).await;
        let mut old_follower = journals.keys.follow("ann", Position::START);
        journals.append("ann", "a").await;
        assert_eq!(authors(&journals).await, ["unknown"]);

        journals.program.release.set(release::<SignedLine>());
        journals.program.config = with_lines(1).stream(StreamConfig::<SignedLine>::new());
        let program = &journals.program;
        program.restart(0).await;
        program.restart(1).await;
        // A new instance leads, and must write what the old one reads.
        program.stop(2).await;
        journals.append("ann", "b").await;
        program.start(2).await.unwrap();
        program.ready().await;
        program.wait(secs(2)).await;
        journals.append("ann", "c").await;
        assert_eq!(authors(&journals).await, ["unknown", "unknown", "ann"]);
        assert_eq!(journals.drain(&mut old_follower).await, "a b c");
        assert_eq!(program.site(0).stored_versions()["account stream items"], 2);

        program.stop(0).await;
        journals.program.release.set(release::<Line>());
        journals.program.config = with_lines(1);
        assert_mentions(journals.program.start(0).await, "in a stream: test.line version 2 is stored");
        journals.program.config = Config::new().partitions(1);
        assert_mentions(journals.program.start(0).await, "start the type with Config::stream");
    });
}

pub(super) async fn restore(journals: &mut Journals, file: Vec<u8>, config: Config) {
    journals.program.wipe_all().await;
    put(&journals.program.node(0), "/data/account/backup/0".into(), file).await;
    journals.program.config = config;
    journals.program.start_all().await;
    // The client's routes to the old instances expire.
    journals.program.wait(secs(2)).await;
}

pub(super) async fn back_up(journals: &Journals) -> Vec<u8> {
    journals.program.site(0).back_up(Path::new("/backup")).await.unwrap();
    journals.program.node(0).disk().read(Path::new("/backup/account/backup/0")).await.unwrap()
}

#[test]
fn restore_resets_only_the_followers_that_are_ahead() {
    simulate(few_seeds(), async |sim| {
        let mut journals = Journals::start(&sim, 1, with_lines(1)).await;
        journals.append("ann", "a b").await;
        let file = back_up(&journals).await;
        let mut behind = journals.keys.follow("ann", Position::after(2));
        journals.append("ann", "lost").await;
        let mut ahead = journals.keys.follow("ann", Position::after(3));

        restore(&mut journals, file, with_lines(3)).await;
        journals.append("ann", "c d").await;
        assert_eq!(journals.drain(&mut behind).await, "c d");
        assert_eq!(journals.drain(&mut ahead).await, "Reset a b c d");
        let items = journals.read("ann", Position::last(3), 9).await.items;
        assert!(items.len() == 3 && items[0].number == 2 && items[1].number > 3, "{items:?}");
    });
}

/// The backup has a pending projection, a trimmed stream and a forgotten one.
#[test]
fn format_1_opens() {
    simulate(seeds(1).once(), async |sim| {
        let database = projections::Database::default();
        let config = database.config();
        let mut journals = Journals::start(&sim, 1, config.clone()).await;
        let file = include_bytes!("../../../fixtures/streams-1.backup").to_vec();
        restore(&mut journals, file, config).await;
        assert_eq!(journals.shown("ann", Position::START).await, "2:b 3:c");
        assert_eq!(journals.shown("bob", Position::START).await, "");
        journals.program.until("the pending changes", || database.0.lock().changes.len() == 6).await;
        assert_eq!(database.0.lock().changes[5], "bob2:deleted");
        journals.ask("ann", Message::Forget).await;
        journals.program.wait(secs(5)).await;
        assert_eq!(journals.program.total("bytes"), 0);
    });
}

#[test]
fn import_keeps_numbers_and_can_be_repeated() {
    simulate(few_seeds(), async |sim| {
        let journals = Journals::start(&sim, 1, with_lines(1)).await;
        let import = async |action: &str, line: &str| {
            operate(&journals.program, &format!("{action}?key=ann"), line).await.map(|response| response["found"] == true)
        };
        let first = r#"{"key":"ann","offset":0,"items":[{"number":7,"item":"a"},{"number":8,"item":"b"}]}"#;
        let second = r#"{"key":"ann","offset":2,"items":[{"number":20,"item":"c"}]}"#;
        assert_mentions(import("import", second).await, "import all its lines");
        for has_changed in [true, false] {
            assert_eq!(import("import", first).await, Ok(has_changed));
            assert_eq!(import("import", second).await, Ok(has_changed));
        }
        assert_eq!(import("replace", r#"{"events":[null],"reminders":[]}"#).await, Ok(true));
        assert_eq!(journals.shown("ann", Position::START).await, "7:a 8:b 20:c");
        assert_mentions(journals.keys.export("", None, secs(5)).await.unwrap().lines, r#"\"length\":3"#);

        let other = first.replace("\"b\"", "\"x\"");
        assert!(operate(&journals.program, "check-items", &other).await.is_ok());
        assert_mentions(
            operate(&journals.program, "check-items", &first.replace("\"b\"", "5")).await,
            "item 2 does not fit",
        );
        assert_eq!(journals.shown("ann", Position::START).await, "7:a 8:b 20:c");
        assert_mentions(import("import", &other).await, "--destroy-data");
        assert_mentions(import("replace", &first.replace("\"b\"", "5")).await, "item 2 does not fit");
        assert_eq!(import("replace", &other).await, Ok(true));
        assert_eq!(journals.shown("ann", Position::START).await, "21:a 22:x");
    });
}
