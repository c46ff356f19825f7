//! One conversation. Its state is only the answer in progress, because its history is in its stream.

use std::time::Duration;

use libprocess::{Durable, prelude::*};
use mesos_keyed::{Commit, CommitContext, KeyedName};

use crate::model;

pub(crate) const CONVERSATIONS: KeyedName<Message> = KeyedName::new("conversation");

/// The name of the pipe from the model, and of the reminder that goes with it.
const ANSWER: &str = "answer";
/// After a failover, an answer goes on within this time.
const WAKE_INTERVAL: Duration = secs(1);
const MAX_QUESTION_BYTES: usize = 60_000;

#[derive(Debug, Serialize, Deserialize, Wire)]
#[wire(name = "chat.message", version = 1)]
pub(crate) enum Message {
    /// Asks the model, and replies at once.
    Say {
        text: String,
        reply: Reply<Result<(), Refusal>>,
    },
    /// Ends the answer in progress, if there is one.
    Stop(Reply<()>),
    /// Deletes the conversation with all its lines.
    Clear(Reply<()>),
    /// These two are from the model.
    Word(String),
    Finished,
    /// A reminder. It starts the actor on a new leader, although nobody may be calling it.
    Wake,
}

#[derive(Debug, PartialEq, Serialize, Deserialize)]
pub(crate) enum Refusal {
    StillAnswering,
    TooLong,
}

/// An item of the stream.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, Wire)]
#[wire(name = "chat.line", version = 1)]
pub(crate) enum Line {
    Question(String),
    Word(String),
    End { was_stopped: bool },
}

#[derive(Debug, Serialize, Deserialize, Wire)]
#[wire(name = "chat.event", version = 1)]
pub(crate) enum Event {
    Asked(String),
    /// The stream has this many words of the answer.
    Answered(usize),
    Ended,
}

#[derive(Default)]
pub(crate) struct Conversation {
    /// The one that is being answered.
    question: Option<String>,
    words: usize,
}

impl Durable for Conversation {
    type Event = Event;

    fn apply(&mut self, event: &Event) {
        match event {
            Event::Asked(text) => self.question = Some(text.clone()),
            Event::Answered(words) => self.words = *words,
            Event::Ended => *self = Conversation::default(),
        }
    }

    fn compact(&self) -> Option<Vec<Event>> {
        match &self.question {
            Some(text) => Some(vec![Event::Asked(text.clone()), Event::Answered(self.words)]),
            None => Some(Vec::new()),
        }
    }
}

impl Actor for Conversation {
    type Args = ();
    type Message = Message;

    async fn start((): (), ctx: &mut Context<Self>) -> Result<Self, Exit> {
        let conversation = ctx.recover(Conversation::default()).await?;
        conversation.continue_answer(ctx);
        Ok(conversation)
    }

    async fn handle(&mut self, message: Message, ctx: &mut Context<Self>) -> Result<(), Exit> {
        match message {
            Message::Say { text, reply } if text.len() > MAX_QUESTION_BYTES => reply.send(Err(Refusal::TooLong)),
            Message::Say { reply, .. } if self.question.is_some() => reply.send(Err(Refusal::StillAnswering)),
            Message::Say { text, reply } => {
                let commit = Commit::new().event(Event::Asked(text.clone())).append(Line::Question(text));
                ctx.commit(self, commit.remind(ANSWER, WAKE_INTERVAL, Message::Wake).reply(reply, Ok(()))).await?;
                self.continue_answer(ctx);
            }
            Message::Word(word) => {
                // The count is stored with the word, so that a new leader neither repeats a word nor skips one.
                let commit = Commit::queued().event(Event::Answered(self.words + 1)).append(Line::Word(word));
                ctx.commit(self, commit).await?;
            }
            Message::Finished => ctx.commit(self, Self::end(Line::End { was_stopped: false })).await?,
            Message::Stop(reply) if self.question.is_none() => reply.send(()),
            Message::Stop(reply) => {
                // This also discards the words that are in the mailbox already.
                ctx.cancel(ANSWER);
                ctx.commit(self, Self::end(Line::End { was_stopped: true }).reply(reply, ())).await?;
            }
            Message::Clear(reply) => {
                ctx.cancel(ANSWER);
                ctx.commit(self, Commit::new().forget().reply(reply, ())).await?;
            }
            Message::Wake if self.question.is_none() => {}
            Message::Wake => ctx.commit(self, Commit::queued().remind(ANSWER, WAKE_INTERVAL, Message::Wake)).await?,
        }
        Ok(())
    }
}

impl Conversation {
    fn continue_answer(&self, ctx: &mut Context<Self>) {
        if let Some(question) = &self.question {
            let words = model::answer(ctx.node(), question, self.words);
            ctx.pipe_stream(ANSWER, words, Message::Word, Message::Finished);
        }
    }

    fn end(last_line: Line) -> Commit<Self> {
        Commit::new().event(Event::Ended).append(last_line).cancel_reminder(ANSWER)
    }
}
