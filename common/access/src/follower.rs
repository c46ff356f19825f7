//! The actor `access` on agents and frameworks: keeps the node's policy current, and has masters check passwords.
//!
//! It has one request waiting at the leader, which replies when the policy changes. Without a leader, the last policy stays.

#[cfg(test)]
mod tests;

use std::{
    io,
    net::SocketAddr,
    path::{Path, PathBuf},
    sync::Arc,
    time::Duration,
};

use libprocess::{backoff, http::Credential, os::checked_json, prelude::*};
use mesos_detector::Detector;
use serde_json::json;

use crate::{
    messages::{self, ACTOR, Request, Update, Version, Watched, watch_interval},
    passwords::Refusal,
    policy::Policy,
    security::Security,
};

/// The format of the stored policy.
const FORMAT: u32 = 1;

const RETRY: &str = "retry";
const RETRY_DELAY: Duration = millis(1000);
/// A node without a policy refuses some callers, so it starts with this delay and doubles it.
const FIRST_RETRY_DELAY: Duration = millis(50);
/// The delay before asking again after a policy that this release cannot read.
const UPGRADE_DELAY: Duration = secs(5);

#[derive(Serialize, Deserialize)]
struct Stored {
    format: u32,
    policy: Arc<Policy>,
}

/// Starts following the masters' policy, if the node has a [`Security`] gate. With `file`, the policy survives a restart.
/// The returned supervisor runs until it is stopped.
///
/// # Errors
/// The file is damaged or from a newer release.
pub async fn start(node: &Node, detector: Detector, file: Option<PathBuf>) -> Result<Option<Supervisor>, Exit> {
    let Some(security) = node.gate::<Security>() else { return Ok(None) };
    // The node is a master too, or has a follower already.
    if node.connect::<Request>(Address::new(ACTOR, node.address()).to_string()).await.is_ok() {
        return Ok(None);
    }
    if let Some(file) = &file {
        let advice = "delete it, and the node will get the policy from the masters";
        let stored = load(node, file).await.map_err(|why| Exit::failed(format!("{}: {why}; {advice}", file.display())))?;
        stored.into_iter().for_each(|policy| security.set_policy(policy));
    }
    let supervisor = node.supervisor("policy").intensity(100, secs(1)).backoff(millis(50)..=secs(5)).start().await?;
    supervisor.child::<Follower>(ACTOR, Args { security, detector, file }).start().await?;
    Ok(Some(supervisor))
}

/// Moves the node's follower to a new leader. By itself it would wait until the former one is lost, which takes most of a
/// minute in a large cluster.
pub fn leader_changed(node: &Node, leader: SocketAddr) {
    if let Some(follower) = node.find::<Message>(ACTOR) {
        let _ = follower.tell(Message::LeaderChanged(leader));
    }
}

async fn load(node: &Node, file: &Path) -> Result<Option<Policy>, String> {
    let bytes = match node.disk().read(file).await {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
        read => read.map_err(|error| error.to_string())?,
    };
    checked_json::verify(&bytes).map_err(|error| error.to_string())?;
    let stored: Stored = serde_json::from_slice(&bytes).map_err(|error| format!("it is damaged: {error}"))?;
    if stored.format != FORMAT {
        return Err(format!("it has format {}, which only a newer release of mesos can read", stored.format));
    }
    Ok(Some(Arc::unwrap_or_clone(stored.policy)))
}

#[derive(Clone)]
struct Args {
    security: Arc<Security>,
    detector: Detector,
    file: Option<PathBuf>,
}

#[derive(Debug)]
enum Message {
    SearchDue,
    /// The leader's actor, if the search has reached it.
    Found(Option<Pid<Request>>),
    LeaderChanged(SocketAddr),
    /// The reply to the request with this number.
    Watched(u64, Result<Watched, AskError>),
    /// From this node's gate.
    Local(Request),
    Stored(io::Result<()>),
}

struct Follower {
    args: Args,
    leader: Option<Pid<Request>>,
    known: Option<Version>,
    /// The number of the last request. Replies to earlier ones are ignored.
    watches: u64,
    retry_delay: Duration,
    /// The policy that the file should hold, while it does not.
    unstored: Option<Arc<Policy>>,
    storing: bool,
}

impl Actor for Follower {
    type Args = Args;
    type Message = Message;

    async fn start(args: Args, ctx: &mut Context<Self>) -> Result<Self, Exit> {
        ctx.port_for(&[], |_, request| Message::Local(request));
        ctx.after(Duration::ZERO, RETRY, Message::SearchDue);
        Ok(Follower {
            args,
            leader: None,
            known: None,
            watches: 0,
            retry_delay: FIRST_RETRY_DELAY,
            unstored: None,
            storing: false,
        })
    }

    async fn handle(&mut self, message: Message, ctx: &mut Context<Self>) -> Result<(), Exit> {
        match message {
            Message::SearchDue => ctx.pipe(search(ctx.node(), self.args.detector.clone()), Message::Found),
            // The agent has reported a leader during the search.
            Message::Found(_) if self.leader.is_some() => {}
            Message::Found(Some(leader)) => {
                self.leader = Some(leader);
                self.watch(ctx);
            }
            Message::LeaderChanged(leader) if self.leader.as_ref().is_some_and(|known| known.address().node == leader) => {}
            Message::LeaderChanged(leader) => {
                ctx.cancel(RETRY);
                self.leader = Some(ctx.node().pid(&Address::new(ACTOR, leader)));
                self.watch(ctx);
            }
            Message::Watched(number, _) if number != self.watches => {}
            Message::Watched(_, Ok(Watched::Changed(update))) => match serde_json::from_slice(&update) {
                Ok(update) => {
                    self.apply(update);
                    self.store(ctx);
                    self.watch(ctx);
                }
                Err(error) => {
                    tracing::error!(%error, "cannot read the masters' access policy; keeping the last one; upgrade this node");
                    self.leader = None;
                    ctx.after(UPGRADE_DELAY, RETRY, Message::SearchDue);
                }
            },
            Message::Watched(_, Ok(Watched::Unchanged)) => {
                self.store(ctx);
                self.watch(ctx);
            }
            Message::Watched(_, Ok(Watched::NotLeader) | Err(_)) | Message::Found(None) => self.retry(ctx),
            Message::Local(request) => self.relay(request, &ctx.node()),
            Message::Stored(outcome) => self.on_stored(outcome, ctx),
        }
        Ok(())
    }

    fn inspect(&self) -> Inspection {
        let policy = self.args.security.policy();
        Inspection(json!({
            "leader": self.leader.as_ref().map(|leader| leader.address().node),
            "loaded": self.args.security.has_policy(),
            "edits": self.known.map(|version| version.edits),
            "enforced": policy.enforced,
            "users": policy.users.len(),
        }))
    }
}

async fn search(node: Node, detector: Detector) -> Option<Pid<Request>> {
    let leader = detector.find_polling(&node, RETRY_DELAY).await.ok()?;
    node.connect(Address::new(ACTOR, leader).to_string()).await.ok()
}

impl Follower {
    fn watch(&mut self, ctx: &mut Context<Self>) {
        let (Some(leader), known) = (self.leader.clone(), self.known) else { return };
        // The request fails much sooner if the leader is lost.
        let timeout = 2 * watch_interval(usize::MAX);
        let watching = async move { leader.ask(|reply| Request::Watch { known, reply }, timeout).await };
        self.watches += 1;
        let number = self.watches;
        // The request must not inherit the deadline of the previous one.
        ctx.without_deadline(|ctx| ctx.pipe(watching, move |reply| Message::Watched(number, reply)));
    }

    fn retry(&mut self, ctx: &mut Context<Self>) {
        self.leader = None;
        let delay = self.retry_delay + ctx.random().duration(self.retry_delay);
        self.retry_delay = backoff::doubled(self.retry_delay, RETRY_DELAY);
        // In a large cluster, the agent reports the new leader. A node without a policy cannot wait for that.
        let least = self.known.map(|_| self.args.detector.search_delay(&ctx.node(), &ctx.random()));
        let delay = delay.max(least.unwrap_or_default());
        ctx.without_deadline(|ctx| ctx.after(delay, RETRY, Message::SearchDue));
    }

    fn apply(&mut self, Update { version, is_partial, mut policy }: Update) {
        self.retry_delay = RETRY_DELAY;
        let previous = self.args.security.policy();
        if is_partial {
            let changed = std::mem::replace(&mut policy.users, previous.users.clone());
            policy.users.extend(changed);
        }
        self.known = Some(version);
        let needs_file = !(policy.is_empty() && previous.is_empty());
        self.args.security.set_policy(policy);
        if needs_file {
            self.unstored = Some(self.args.security.policy());
        }
    }

    fn store(&mut self, ctx: &mut Context<Self>) {
        let Some(file) = self.args.file.as_ref().filter(|_| !self.storing) else { return };
        let Some(policy) = self.unstored.take() else { return };
        self.storing = true;
        let bytes = checked_json::encode(&Stored { format: FORMAT, policy }).unwrap_or_default();
        ctx.pipe(ctx.node().disk().write_atomic(file, bytes), Message::Stored);
    }

    fn on_stored(&mut self, outcome: io::Result<()>, ctx: &mut Context<Self>) {
        self.storing = false;
        match outcome {
            Ok(()) => self.store(ctx),
            Err(error) => {
                tracing::warn!(%error, "cannot store the access policy; retrying later");
                self.unstored = Some(self.args.security.policy());
            }
        }
    }

    /// The gate limits how many checks are in progress.
    fn relay(&self, request: Request, node: &Node) {
        let Request::CheckPassword { name, password, source, reply } = request else { return };
        let (Some(master), Ok(credential)) = (self.any_master(node), Credential::new(&name, &password.0)) else {
            return reply.send(Err(Refusal::Unavailable("no master is reachable".to_owned())));
        };
        let checking = messages::check_password(node.clone(), master, credential, source);
        node.spawn_future(async move { reply.send(checking.await) });
    }

    /// The search for a leader keeps the node connected to the masters that are up.
    fn any_master(&self, node: &Node) -> Option<SocketAddr> {
        let connected = || node.connections().into_iter().find(|peer| peer.linked && peer.role == Role::Master);
        self.leader.as_ref().map(|leader| leader.address().node).or_else(|| Some(connected()?.peer))
    }
}
