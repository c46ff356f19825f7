//! Shows all data of one key as JSON. It is built as text, since a tree of many small events would take much more memory.

use std::{collections::BTreeMap, sync::Arc, time::Duration};

use libprocess::prelude::*;
use libprocess_raft::table::ScanLimit;
use serde_json::{Value, json};

use super::{Message, Owner, Tenure, control::ControlError, inbox::QueueView, queue::PAGE};
use crate::{
    budget::SMALL_BYTES,
    config::Limits,
    errors::{Damage, ReadError},
    keyed::KeyedType,
    protocol::actor_name,
    state::{
        events_of,
        mail::{self, Incoming, OutboxKey, Outgoing},
        rows::{self, IndexEntry, Reminder},
        stream::{self, Head},
    },
};

const STATE_TIMEOUT: Duration = secs(2);
/// As many messages as an inbox holds without backlogs.
const INBOX_SHOWN: ScanLimit =
    ScanLimit { rows: Limits::DEFAULT.inbox.rows as usize, bytes: Limits::DEFAULT.inbox.bytes as usize };

/// Adds a member whose value is JSON text to an object that has others.
fn with_member(object: String, name: &str, value: &str) -> String {
    format!("{},\"{name}\":{value}}}", object.strip_suffix('}').unwrap_or(&object))
}

fn array(elements: Vec<String>) -> String {
    format!("[{}]", elements.join(","))
}

impl Owner {
    pub(super) fn describe(
        &self,
        key: Arc<str>,
        with_state: bool,
        is_brief: bool,
        ctx: &Context<Self>,
    ) -> impl Future<Output = Result<String, ControlError>> + use<> {
        let tenure = self.tenure.clone();
        let owner = ctx.me().pin();
        let was_awake = self.actors.contains_key(&key);
        let is_parked = self.parked_keys.contains(&key);
        let queue = self.inbox.view(&key);
        let outbox_rows = self.outbox.rows_from(&key);
        let outbox_problem = self.outbox.problem_of(&key, ctx.clock().now());
        let inbox_problem = self.explain_parked(&key).or_else(|| self.inbox.blockage.clone());
        // An export has only what is stored.
        let last_failure = if with_state || is_brief { self.failures.describe(&key) } else { None };
        let reminder_failures = self.reminders.failures_of(&key);
        async move {
            let events = tenure.describe_events(&key).await?;
            let mut head = json!({ "key": key });
            if with_state {
                // Waking a key without events could create some.
                let state = if is_parked {
                    Err("the key is parked; see `mesos status`")
                } else if was_awake || events.iter().any(|text| !text.is_empty()) {
                    state_of(&key, &owner).await
                } else {
                    Ok(Value::Null)
                };
                head["was_awake"] = was_awake.into();
                head["state_error"] = json!(state.as_ref().err());
                head["state"] = state.unwrap_or_default();
            }
            if tenure.keyed.types.item.is_some() {
                let stream = tenure.read_stream_row::<Head>(stream::head_row(&key)).await?;
                head["stream"] =
                    json!(stream.map(|stream| json!({ "length": stream.len(), "last_number": stream.end() - 1 })));
            }
            if let Some(failure) = last_failure {
                head["last_failure"] = failure;
            }
            if let Some(problem) = outbox_problem {
                head["outbox_problem"] = problem.into();
            }
            if let Some(problem) = inbox_problem {
                head["inbox_problem"] = problem.into();
            }
            let length = queue.len;
            let (inbox, has_reached_limit) = tenure.describe_inbox(queue, if is_brief { PAGE } else { INBOX_SHOWN }).await?;
            if has_reached_limit && length > inbox.len() as u64 {
                head["inbox_length"] = length.into();
            }
            let mut text = with_member(head.to_string(), "events", &array(events));
            text = with_member(text, "reminders", &array(tenure.describe_reminders(&key, reminder_failures).await?));
            text = with_member(text, "inbox", &array(inbox));
            Ok(with_member(text, "outbox", &array(tenure.describe_outbox(outbox_rows).await?)))
        }
    }

    /// Wakes the actor if it sleeps.
    pub(super) fn inspect_actor(&mut self, key: &Arc<str>, reply: Reply<Inspection>, ctx: &mut Context<Self>) {
        if self.handover.is_some() {
            return reply.refuse(AskError::NoSuchActor);
        }
        let (inspection, responder) = match self.activate(key, ctx) {
            Ok(activation) => (reply.while_wanted(activation.actor.inspect()), activation.responder.clone()),
            Err(cause) => return reply.refuse(cause),
        };
        let forward = async move {
            match inspection.await {
                Some(Ok(inspection)) if responder.current().gate.wait().await.is_ok() => reply.send(inspection),
                _ => reply.refuse(AskError::HandlerFailed),
            }
        };
        ctx.pipe(forward, |()| Message::Served);
    }
}

async fn state_of(key: &Arc<str>, owner: &Pid<Message>) -> Result<Value, &'static str> {
    match owner.ask(|reply| Message::Inspect(key.clone(), reply), STATE_TIMEOUT).await {
        Ok(Inspection(state)) => Ok(state),
        Err(AskError::TimedOut) => Err("the actor is busy in a handler, or waits for its commits"),
        Err(_) => Err("the actor is stopping, or cannot start; see the program's log"),
    }
}

impl Tenure {
    /// The rows that still exist, with their values.
    async fn read_existing(&self, rows: Vec<Vec<u8>>) -> Result<Vec<(Vec<u8>, Vec<u8>)>, ControlError> {
        let values = self.read(rows.clone()).await.map_err(ReadError::from)?;
        Ok(rows.into_iter().zip(values).filter_map(|(row, value)| Some((row, value?))).collect())
    }

    /// Megabytes of JSON take too long to make on a thread that runs actors.
    async fn render(
        &self,
        rows: Vec<(Vec<u8>, Vec<u8>)>,
        describe: impl Fn(&KeyedType, &[u8], &[u8]) -> Result<String, Damage> + Send + 'static,
    ) -> Result<Vec<String>, ControlError> {
        let is_small = rows.iter().map(|(_, value)| value.len()).sum::<usize>() <= SMALL_BYTES;
        let keyed = self.keyed.clone();
        let work = move || rows.iter().map(|(row, value)| Ok(describe(&keyed, row, value)?)).collect();
        if is_small { work() } else { self.node.offload(work).await.map_err(|_| ControlError::Interrupted)? }
    }

    /// All events are in one row, so the result has at most one text, in which commas separate them.
    async fn describe_events(&self, key: &str) -> Result<Vec<String>, ControlError> {
        let describe = |keyed: &KeyedType, _: &[u8], history: &[u8]| {
            let events = events_of(history).ok_or(Damage::Events)?;
            Ok(Vec::from_iter(events.iter().map(|(version, bytes)| keyed.factory.event_as_json(*version, bytes))).join(","))
        };
        self.render(self.read_existing(vec![rows::history(key)]).await?, describe).await
    }

    async fn describe_reminders(&self, key: &str, failures: BTreeMap<Arc<str>, u32>) -> Result<Vec<String>, ControlError> {
        let index = self.read_existing(vec![rows::index(key)]).await?.pop().map(|(_, value)| value);
        let rows = IndexEntry::decode_all(index.as_deref())?.iter().map(|entry| entry.row_key(key)).collect();
        let describe = move |keyed: &KeyedType, row: &[u8], value: &[u8]| {
            let Reminder { name, due_ms, message, stamp, .. } = Reminder::decode(row, value)?;
            let mut head = json!({ "name": name, "due_ms": due_ms });
            if let Some(stamp) = stamp {
                head["id"] = stamp.id_text().into();
            }
            if let Some(failures) = failures.get(&name) {
                head["failures"] = (*failures).into();
            }
            Ok(with_member(head.to_string(), "message", &keyed.factory.message_as_json(&message)))
        };
        self.render(self.read_existing(rows).await?, describe).await
    }

    /// The first messages, and whether they have reached the limit.
    async fn describe_inbox(&self, queue: QueueView, limit: ScanLimit) -> Result<(Vec<String>, bool), ControlError> {
        let limit = ScanLimit { rows: limit.rows.min(queue.len as usize), ..limit };
        let (rows, has_reached_limit) = self.scan_up_to(queue.rows.clone(), limit).await?;
        let describe = move |keyed: &KeyedType, row: &[u8], value: &[u8]| {
            let Incoming { from, stamp, message } = mail::decode(value)?;
            let (_, serial) = mail::decode_inbox_row(row)?;
            let failing = queue.failing.iter().find(|entry| entry.serial == serial);
            let failures = failing.map_or(0, |entry| entry.failed_attempts());
            let is_parked = failing.is_some_and(|entry| entry.is_parked());
            let mut head = json!({ "from": from, "id": stamp.id_text(), "failures": failures, "is_parked": is_parked });
            if queue.held.contains(&serial) {
                head["is_held"] = true.into();
            }
            Ok(with_member(head.to_string(), "message", &keyed.factory.message_as_json(&message)))
        };
        Ok((self.render(Vec::from_iter(rows), describe).await?, has_reached_limit))
    }

    async fn describe_outbox(&self, rows: Vec<Vec<u8>>) -> Result<Vec<String>, ControlError> {
        let describe = |keyed: &KeyedType, row: &[u8], value: &[u8]| {
            let OutboxKey { type_name, key, .. } = OutboxKey::decode(row)?;
            let Outgoing { stamp, message, .. } = mail::decode(value)?;
            let head = json!({ "to": actor_name(type_name, key), "id": stamp.id_text() });
            let message = match keyed.sibling(type_name) {
                Some(target) => target.factory.message_as_json(&message),
                None => crate::json::undecoded(&message.bytes, "this program does not start the receiver's type"),
            };
            Ok(with_member(head.to_string(), "message", &message))
        };
        self.render(self.read_existing(rows).await?, describe).await
    }
}
