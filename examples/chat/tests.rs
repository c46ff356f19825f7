//! The chat in the simulator.

use std::{
    cell::{Cell, RefCell},
    collections::BTreeMap,
    sync::{Arc, Mutex},
};

use futures_util::future::{join, select};
use libprocess::{
    prelude::*,
    testing::{seeds, simulate},
};
use mesos_keyed::{Followed, Follower, Keys, Position, Projection, StreamChange, StreamConfig, testing::Program};

use crate::conversation::{CONVERSATIONS, Line, Message};

async fn say(keys: &Keys<Message>, key: &str, text: &str) {
    let request = |reply| Message::Say { text: text.to_owned(), reply };
    assert_eq!(keys.call(key, text, request, mins(1)).await, Ok(Ok(())));
}

async fn read_to_end(follower: &mut Follower<Line>) -> Vec<Line> {
    let mut lines = Vec::new();
    while !matches!(lines.last(), Some(Line::End { .. })) {
        match follower.next().await.unwrap() {
            Followed::Item(item) => lines.push(item.value),
            gap => panic!("{gap:?}"),
        }
    }
    lines
}

fn whole_turn(question: &str) -> Vec<Line> {
    let mut lines = vec![Line::Question(question.to_owned())];
    lines.extend(format!("You said: {question}").split(' ').map(|word| Line::Word(word.to_owned())));
    lines.push(Line::End { was_stopped: false });
    lines
}

#[derive(Clone, Default)]
struct Archive(Arc<Mutex<BTreeMap<String, BTreeMap<u64, Line>>>>);

impl Projection<Line> for Archive {
    type Error = Exit;

    async fn apply(&self, changes: Vec<StreamChange<Line>>) -> Result<(), Exit> {
        for change in changes {
            if let StreamChange::Appended { key, number, item } = change {
                self.0.lock().unwrap().entry(key).or_default().insert(number, item);
            }
        }
        Ok(())
    }

    async fn keys_after(&self, last: Option<String>) -> Result<Vec<String>, Exit> {
        Ok(self.0.lock().unwrap().keys().filter(|key| Some(*key) > last.as_ref()).cloned().collect())
    }
}

#[test]
fn answers_finish_under_faults_and_reach_the_projection() {
    simulate(seeds(5).quick(1).once(), async |sim| {
        let archive = Archive::default();
        let program = Program::start(&sim, async |node| {
            crate::start(node, StreamConfig::new().projection("archive", archive.clone())).await
        })
        .await;
        let keys = program.keys_of(CONVERSATIONS).await;
        let count = Cell::new(0);
        let seen = RefCell::new(BTreeMap::new());
        let converse = async || {
            let key = format!("user-{}", count.replace(count.get() + 1));
            let question = "a b c d e f g h i j k l m n o p";
            let mut follower = keys.follow(&key, Position::START);
            let (lines, ()) = join(read_to_end(&mut follower), say(&keys, &key, question)).await;
            assert_eq!(lines, whole_turn(question));
            seen.borrow_mut().insert(key, lines);
        };
        program.with_faults(converse).await;

        let archived = archive.0.lock().unwrap().clone();
        let archived = archived.into_iter().map(|(key, lines)| (key, Vec::from_iter(lines.into_values())));
        assert_eq!(BTreeMap::from_iter(archived), seen.into_inner());
    });
}

#[test]
fn stopped_answer_gets_no_further_word() {
    simulate(seeds(5).quick(1).once(), async |sim| {
        let program = Program::start(&sim, async |node| crate::start(node, StreamConfig::new()).await).await;
        let keys = program.keys_of(CONVERSATIONS).await;
        let long_question = "word ".repeat(20);
        say(&keys, "ann", &long_question).await;
        sim.test_node().sleep(millis(500)).await;
        keys.pid("ann").ask(Message::Stop, secs(5)).await.unwrap();
        say(&keys, "ann", "next").await;

        let mut follower = keys.follow("ann", Position::START);
        let stopped = read_to_end(&mut follower).await;
        assert!((3..12).contains(&stopped.len()), "{stopped:?}");
        assert_eq!(stopped.last(), Some(&Line::End { was_stopped: true }));
        assert_eq!(read_to_end(&mut follower).await, whole_turn("next"));
        let later = select(Box::pin(follower.next()), Box::pin(sim.test_node().sleep(secs(5)))).await;
        assert!(matches!(later, futures_util::future::Either::Right(_)));
    });
}
