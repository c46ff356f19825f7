//! Stands for a language model. A real one would be an HTTP client that streams its response.

use std::time::Duration;

use futures_util::{Stream, StreamExt, stream};
use libprocess::prelude::*;

const WORD_TIME: Duration = millis(100);

/// The words of the answer to `question`, without the first `skipped` ones.
pub(crate) fn answer(node: Node, question: &str, skipped: usize) -> impl Stream<Item = String> + use<> {
    let text = format!("You said: {question}");
    let words = Vec::from_iter(text.split_whitespace().skip(skipped).map(str::to_owned));
    stream::iter(words).then(move |word| {
        let node = node.clone();
        async move {
            node.sleep(WORD_TIME).await;
            word
        }
    })
}
