//! The actor `withdrawals`: keeps a copy of the masters' record of removed users and revoked access.
//!
//! Masters that were restored from a backup ask for the copy, so that a user who lost access after the backup does not regain it.

use std::{net::SocketAddr, path::PathBuf, time::Duration};

use libprocess::prelude::*;
use mesos_access::withdrawals::{Answer, MAX_HEADER_BYTES, Request, WATCH_INTERVAL, header};
use mesos_protocol::{ids::ClusterId, values::Blob};

pub(crate) const ACTOR: &str = "withdrawals";

const WATCH: &str = "watch";
const TIMEOUT: Duration = WATCH_INTERVAL.saturating_mul(2);
/// After a failure, as with a master of release 0.6.0. A new leader is asked at once.
const RETRY_DELAY: Duration = Duration::from_secs(60);

#[derive(Debug)]
pub(crate) enum Message {
    Registered(ClusterId, SocketAddr),
    WatchDue,
    /// The reply to the request with this number.
    Answered(u64, Result<Answer, AskError>),
}

pub(crate) struct Keeper {
    file: PathBuf,
    /// The agent's cluster and leader at its last registration.
    leader: Option<(ClusterId, Pid<Request>)>,
    /// The number of the last request. Replies to earlier ones are ignored.
    requests: u64,
}

/// Tells the node's keeper, if it has one.
pub(crate) fn on_registered(node: &Node, cluster_id: ClusterId, leader: SocketAddr) {
    if let Some(keeper) = node.find::<Message>(ACTOR) {
        let _ = keeper.tell(Message::Registered(cluster_id, leader));
    }
}

impl Actor for Keeper {
    type Args = PathBuf;
    type Message = Message;

    async fn start(file: PathBuf, _ctx: &mut Context<Self>) -> Result<Self, Exit> {
        Ok(Keeper { file, leader: None, requests: 0 })
    }

    async fn handle(&mut self, message: Message, ctx: &mut Context<Self>) -> Result<(), Exit> {
        let disk = ctx.node().disk();
        match message {
            Message::Registered(cluster_id, leader) => {
                self.leader = Some((cluster_id, ctx.node().pid(&Address::new(mesos_access::messages::ACTOR, leader))));
                // The former leader's reply no longer counts.
                self.requests += 1;
                watch_after(Duration::ZERO, ctx);
            }
            Message::WatchDue => {
                let start = disk.read_at(&self.file, 0, MAX_HEADER_BYTES).await.unwrap_or_default();
                let header = Blob::from(header(&start));
                self.ask(move |cluster_id, reply| Request::Watch { cluster_id, header, reply }, ctx);
            }
            Message::Answered(number, _) if number != self.requests => {}
            Message::Answered(_, Ok(Answer::Keep(delay))) => watch_after(delay, ctx),
            Message::Answered(_, Ok(Answer::Submit)) => match disk.read(&self.file).await {
                Ok(record) => self.ask(move |_, reply| Request::Submit { record: record.into(), reply }, ctx),
                Err(error) => {
                    tracing::warn!(%error, "cannot read the record of withdrawn access; retrying later");
                    watch_after(RETRY_DELAY, ctx);
                }
            },
            Message::Answered(_, Ok(Answer::Replace(record))) => {
                match disk.write_atomic(&self.file, record.to_vec()).await {
                    Ok(()) => watch_after(Duration::ZERO, ctx),
                    Err(error) => {
                        tracing::warn!(%error, "cannot store the record of withdrawn access; retrying later");
                        watch_after(RETRY_DELAY, ctx);
                    }
                }
            }
            Message::Answered(_, Err(_)) => watch_after(RETRY_DELAY, ctx),
        }
        Ok(())
    }
}

/// The next request must not inherit the deadline of the previous one.
fn watch_after(delay: Duration, ctx: &mut Context<Keeper>) {
    ctx.without_deadline(|ctx| ctx.after(delay, WATCH, Message::WatchDue));
}

impl Keeper {
    fn ask(&mut self, request: impl FnOnce(ClusterId, Reply<Answer>) -> Request + Send + 'static, ctx: &mut Context<Self>) {
        let Some((cluster_id, leader)) = self.leader.clone() else { return };
        self.requests += 1;
        let number = self.requests;
        let asking = async move { leader.ask(|reply| request(cluster_id, reply), TIMEOUT).await };
        ctx.without_deadline(|ctx| ctx.pipe(asking, move |answer| Message::Answered(number, answer)));
    }
}
