//! Serves the requests about a key's stored data. Each runs as a future, so that no read of the disk holds the owner up.

use std::sync::Arc;

use futures_util::{FutureExt, future::BoxFuture};
use libprocess::{codec, prelude::*};

use super::{Answer, Caller, Message, Owner, Tenure, receipts::Repeatable};
use crate::{
    protocol::{Control, Scan, Verdict, actor_name},
    state::{Outcome, rows},
};

/// Each may hold all data of a key.
const MAX_IN_PROGRESS: usize = 16;

type Encoding = BoxFuture<'static, Result<Vec<u8>, AskError>>;

fn encode<T: Serialize>(result: Result<T, String>) -> Result<Vec<u8>, AskError> {
    codec::encode(&result).map_err(|_| AskError::TooLarge)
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
        if self.handover.is_some() {
            return;
        }
        if self.controls >= MAX_IN_PROGRESS {
            return reply.finish(Err(AskError::Full));
        }
        let tenure = self.tenure.clone();
        let result: Encoding = match control {
            Control::RetryParked => {
                let was_parked = self.retry_parked(&key, ctx);
                self.after_next_round(was_parked, ctx)
            }
            Control::DropParked => {
                let was_parked = self.drop_parked(&key, caller, ctx);
                self.after_next_round(was_parked, ctx)
            }
            Control::DropAll => {
                let has_messages = self.drop_all(&key, caller, ctx);
                self.after_next_round(has_messages, ctx)
            }
            Control::Delete => tenure.delete(key, caller.to_owned(), ctx.me().pin()).boxed(),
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
        if self.is_loading {
            return reply.send(Err("it is starting".to_owned()));
        }
        let page = self.scan(range);
        ctx.pipe(async move { reply.send(page.await) }, move |()| Message::Served);
    }

    /// Like an actor's reply, this one waits for a later round, which also stores a removal.
    fn after_next_round(&mut self, was_found: bool, ctx: &mut Context<Self>) -> Encoding {
        let (reply, answer) = Reply::pair();
        let caller = Caller { reply: Some(reply), is_delivered: true, charge: None };
        self.release(Answer { caller, result: encode(Ok(was_found)), delivered_in: self.rounds.started }, ctx);
        answer.map(|result| result.map(serde_bytes::ByteBuf::into_vec)).boxed()
    }
}

impl Tenure {
    /// The error `NoSuchActor` makes the router repeat the request at the next owner.
    async fn delete(self: Arc<Self>, key: Arc<str>, caller: String, owner: Pid<Message>) -> Result<Vec<u8>, AskError> {
        match self.read(vec![rows::history(&key), rows::index(&key)]).await {
            Ok(values) if values.iter().all(Option::is_none) => return encode(Ok(false)),
            Ok(_) => {}
            Err(error) => return encode::<bool>(Err(format!("cannot read the key: {error}"))),
        }
        tracing::info!(target: "audit", caller, actor = ?actor_name(&self.keyed.name, &key), "delete a key");
        let (reply, outcome) = Reply::pair();
        owner.send(Message::Delete(key, reply)).await.map_err(|_| AskError::NoSuchActor)?;
        match outcome.await.map_err(|_| AskError::NoSuchActor)? {
            Outcome::Done => encode(Ok(true)),
            _ => encode::<bool>(Err("the key's stored data is damaged; restore a backup".to_owned())),
        }
    }
}
