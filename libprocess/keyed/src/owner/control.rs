//! Serves the requests about a key's stored data. Each runs as a future, so that no read of the disk holds the owner up.

use std::{collections::BTreeSet, sync::Arc};

use futures_util::{FutureExt, future::BoxFuture};
use libprocess::{codec, prelude::*};

use super::{Answer, Caller, Message, Owner, PendingWrite, Tenure, import::ImportError, receipts::Repeatable};
use crate::{
    errors::{Damage, ReadError, StoreError},
    protocol::{Control, Scan, Verdict, actor_name},
    state::{Change, batch::Operation, rows, stream},
};

/// Each may hold all data of a key.
const MAX_IN_PROGRESS: usize = 16;

type Encoding = BoxFuture<'static, Result<Vec<u8>, AskError>>;

/// Why a request about stored data has failed. Its caller gets the text.
#[derive(Debug, thiserror::Error)]
pub(super) enum ControlError {
    /// The router repeats the request at the next owner.
    #[error("the partition is moving")]
    Moving,
    #[error("the work was interrupted; try again")]
    Interrupted,
    #[error("cannot read the key: {0}")]
    Unread(#[from] ReadError),
    #[error(transparent)]
    Refused(#[from] StoreError),
    #[error(transparent)]
    Import(#[from] ImportError),
    /// With the cause in that partition's words.
    #[error("cannot list partition {0}: {1}")]
    Unlisted(u32, String),
}

impl From<Damage> for ControlError {
    fn from(damage: Damage) -> ControlError {
        ReadError::from(damage).into()
    }
}

pub(super) fn encode<T: Serialize>(result: Result<T, ControlError>) -> Result<Vec<u8>, AskError> {
    match result {
        Err(ControlError::Moving) => Err(AskError::NoSuchActor),
        result => codec::encode(&result.map_err(|error| error.to_string())).map_err(|_| AskError::TooLarge),
    }
}

impl Owner {
    pub(super) fn control(
        &mut self,
        key: Arc<str>,
        control: Control,
        caller: &str,
        reply: Repeatable,
        ctx: &mut Context<Self>,
    ) {
        let shows_outbox = matches!(control, Control::Describe { .. });
        if self.handover.is_some() || (shows_outbox && !self.outbox.is_loaded()) {
            return;
        }
        if self.controls >= MAX_IN_PROGRESS {
            return reply.finish(Err(AskError::Full));
        }
        let tenure = self.tenure.clone();
        let result: Encoding = match control {
            Control::RetryParked => {
                let has_failed = self.retry(BTreeSet::from([key]), ctx) > 0;
                self.after_next_round(has_failed, ctx)
            }
            Control::RetryAll => {
                let count = self.retry(self.failing_keys(), ctx);
                self.after_next_round(count, ctx)
            }
            Control::DropParked => {
                let was_parked = self.drop_failing(&key, caller, ctx);
                self.after_next_round(was_parked, ctx)
            }
            Control::DropAll => {
                let has_messages = self.drop_all(&key, caller, ctx);
                self.after_next_round(has_messages, ctx)
            }
            Control::Delete => tenure.delete(key, caller.to_owned(), ctx.me().pin()).map(encode).boxed(),
            Control::Erase => {
                self.drop_all(&key, caller, ctx);
                tenure.clear(key, caller.to_owned(), ctx.me().pin()).map(encode).boxed()
            }
            Control::Import { line, overwrite } => {
                tenure.import(key, line, overwrite, caller.to_owned(), ctx.me().pin()).map(encode).boxed()
            }
            Control::Describe { with_state, is_brief } => self.describe(key, with_state, is_brief, ctx).map(encode).boxed(),
            Control::List(range) => tenure.list(range).map(encode).boxed(),
        };
        self.controls += 1;
        let result = reply.while_wanted(result);
        ctx.pipe(async move { reply.finish(result.await.map(|bytes| Verdict::Reply(bytes.into()))) }, |()| {
            Message::Controlled
        });
    }

    /// Each of these belongs to a [`Control::List`], which another owner has counted.
    pub(super) fn serve_scan(&mut self, Scan(range, reply): Scan, ctx: &mut Context<Self>) {
        if self.is_loading || !self.outbox.is_loaded() {
            return reply.send(Err("it is starting".to_owned()));
        }
        let page = self.scan(range);
        ctx.pipe(async move { reply.send(page.await.map_err(|error| error.to_string())) }, move |()| Message::Served);
    }

    /// Like an actor's reply, this one waits for a later round, which also stores a removal.
    fn after_next_round(&mut self, value: impl Serialize, ctx: &mut Context<Self>) -> Encoding {
        let (reply, answer) = Reply::pair();
        let caller = Caller { reply: Some(reply), node: None, is_delivered: true, charge: None };
        self.release(Answer { caller, result: encode(Ok(value)).map(Into::into), delivered_in: self.rounds.started }, ctx);
        answer.map(|result| result.map(serde_bytes::ByteBuf::into_vec)).boxed()
    }
}

impl Tenure {
    async fn delete(self: Arc<Self>, key: Arc<str>, caller: String, owner: Pid<Message>) -> Result<bool, ControlError> {
        let values = self
            .read(vec![rows::history(&key), rows::index(&key), stream::head_row(&key)])
            .await
            .map_err(ReadError::from)?;
        if values.iter().all(Option::is_none) {
            return Ok(false);
        }
        tracing::info!(target: "audit", caller, actor = ?actor_name(&self.keyed.public_name, &key), "delete a key");
        let operation = Operation::Change { key: key.clone(), change: Change::Forget, effects: None };
        self.overwrite(key, PendingWrite::own(operation), &owner).await?;
        Ok(true)
    }

    /// Stops the key's actor, and then writes. With its new data, a parked key may run again.
    pub(super) async fn overwrite(
        &self,
        key: Arc<str>,
        write: PendingWrite,
        owner: &Pid<Message>,
    ) -> Result<(), ControlError> {
        self.submit(write, |write| Message::Overwrite(key.clone(), write), owner).await?;
        self.keyed.unpark(&self.node, &key);
        Ok(())
    }

    /// Sends a write to the owner, and waits until it is stored.
    pub(super) async fn submit(
        &self,
        write: PendingWrite,
        message: impl FnOnce(PendingWrite) -> Message,
        owner: &Pid<Message>,
    ) -> Result<(), ControlError> {
        let (reply, outcome) = Reply::pair();
        let write = PendingWrite { reply: Some(reply), ..write };
        owner.send(message(write)).await.map_err(|_| ControlError::Moving)?;
        self.check_outcome(outcome.await.map_err(|_| ControlError::Moving)?)?;
        Ok(())
    }
}
