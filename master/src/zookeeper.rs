//! The actor `zookeeper`: finds the other masters in ZooKeeper, and publishes the group and its leader there.
//!
//! Each round compares ZooKeeper with the Raft status and repairs the difference, so a wiped ZooKeeper, an expired session
//! and a change of leader need no handling of their own. Nothing here can depose a leader.

use std::{net::SocketAddr, pin::pin, time::Duration};

use futures_util::future::select;
use libprocess::prelude::*;
use libprocess_raft::Status;
use mesos_detector::zookeeper::{Members, Registration, Session, Url};
use mesos_protocol::ids::ClusterId;
use mesos_protocol::master::MasterInfo;

use crate::replicated::Replica;

const INTERVAL: Duration = secs(1);

/// The first rounds of a master without a group are more frequent.
const FORMING_INTERVAL: Duration = millis(200);

/// `--zk` and the flags that go with it.
#[derive(Clone, Debug)]
pub(crate) struct Settings {
    pub(crate) url: Url,
    pub(crate) session_timeout: Duration,
    /// `None` if `--masters` forms the group, and ZooKeeper only publishes it.
    pub(crate) quorum: Option<usize>,
    pub(crate) hostname: Option<String>,
    pub(crate) domain: Option<mesos_protocol::agent::Domain>,
}

#[derive(Debug)]
pub(crate) enum Message {
    Due,
    Synced(Option<Session>, Result<Option<SocketAddr>, String>),
    Added(SocketAddr, Result<(), libprocess_raft::Error>),
}

pub(crate) struct ZooKeeper {
    round: Round,
    session: Option<Session>,
    /// The last logged problem.
    problem: Option<String>,
    adding: Option<SocketAddr>,
    /// The last logged failure to add a master.
    refusal: Option<String>,
}

impl Actor for ZooKeeper {
    type Args = (Settings, Replica, Option<ClusterId>);
    type Message = Message;

    async fn start((settings, replica, recovered_cluster): Self::Args, ctx: &mut Context<Self>) -> Result<Self, Exit> {
        ctx.pipe(std::future::ready(()), |()| Message::Due);
        let round = Round { settings, replica, address: ctx.node().address(), recovered_cluster };
        Ok(ZooKeeper { round, session: None, problem: None, adding: None, refusal: None })
    }

    async fn handle(&mut self, message: Message, ctx: &mut Context<Self>) -> Result<(), Exit> {
        match message {
            Message::Due => {
                ctx.pipe(self.round.clone().run(self.session.take()), |(session, result)| Message::Synced(session, result));
            }
            Message::Synced(session, result) => {
                self.session = session;
                self.report(result.as_ref().err());
                if let (Ok(Some(master)), None) = (result, self.adding) {
                    self.adding = Some(master);
                    let (node, replica) = (ctx.node(), self.round.replica.clone());
                    let adding = async move {
                        crate::access::log::check_joining(&node, &replica, &master.to_string()).await?;
                        replica.add(&master.to_string()).await
                    };
                    ctx.pipe(adding, move |added| Message::Added(master, added));
                }
                self.schedule(ctx);
            }
            Message::Added(master, result) => {
                self.adding = None;
                let refusal = result.err().map(|error| format!("cannot add the master {master}, still trying: {error}"));
                refusal.iter().filter(|_| refusal != self.refusal).for_each(|refusal| tracing::warn!("{refusal}"));
                self.refusal = refusal;
            }
        }
        Ok(())
    }

    fn inspect(&self) -> Inspection {
        let url = self.round.settings.url.to_string();
        Inspection(serde_json::json!({ "url": url, "problem": self.problem, "adding": self.adding }))
    }
}

impl ZooKeeper {
    fn report(&mut self, problem: Option<&String>) {
        match problem {
            _ if problem == self.problem.as_ref() => return,
            Some(problem) => tracing::warn!("{problem}; still trying"),
            None => tracing::info!("registered in {}", self.round.settings.url),
        }
        self.problem = problem.cloned();
    }

    /// The next round starts after the interval, or as soon as the leadership changes.
    fn schedule(&self, ctx: &mut Context<Self>) {
        let (replica, status) = (self.round.replica.clone(), self.round.replica.status());
        let settled = self.session.is_none() || (status.formed && self.round.cluster_id().is_some());
        let (node, interval) = (ctx.node(), if settled { INTERVAL } else { FORMING_INTERVAL });
        let due = async move {
            let (pause, changed) = (pin!(node.sleep(interval)), pin!(replica.leadership_changed(&status)));
            select(pause, changed).await;
        };
        ctx.pipe(due, |()| Message::Due);
    }
}

#[derive(Clone)]
struct Round {
    settings: Settings,
    replica: Replica,
    address: SocketAddr,
    /// The cluster whose restored or recovered state this master starts from.
    recovered_cluster: Option<ClusterId>,
}

/// The outcome of a round in which ZooKeeper worked: a master to add, or what this master is waiting for.
type Outcome = Result<Option<SocketAddr>, String>;

impl Round {
    async fn run(self, session: Option<Session>) -> (Option<Session>, Outcome) {
        let synced = async {
            let session = match session {
                Some(session) => session,
                None => Session::connect(&self.settings.url, self.settings.session_timeout).await?,
            };
            self.sync(&session).await.map(|outcome| (Some(session), outcome))
        };
        synced.await.unwrap_or_else(|error| (None, Err(error.to_string())))
    }

    fn cluster_id(&self) -> Option<String> {
        self.replica.read(|state| Some(state.registry.as_ref()?.cluster_id.to_string()))
    }

    async fn sync(&self, session: &Session) -> Result<Outcome, mesos_detector::Error> {
        session.register(self.address, self.replica.status().formed).await?;
        let (published, running) = (session.members().await?, session.registrations().await?);
        let status = self.replica.status();
        if !status.formed {
            return self.form(session, published, &running).await;
        }
        let own = Members::new(self.cluster_id(), status.members.iter().map(|member| member.address.clone()).collect());
        match published {
            None if own.masters.is_empty() => {}
            None => session.propose_members(&own).await?,
            Some(other) if !own.masters.is_empty() && !same_group(&own, &other) => {
                session.withdraw_leader().await?;
                return Ok(Err(format!(
                    "{} belongs to another cluster, whose masters are {}; to join it, move this master's work directory \
                     away; to replace it, stop those masters and delete the node log_replicas/members",
                    self.settings.url,
                    other.masters.join(", ")
                )));
            }
            Some(outdated) => match own.cluster_id.as_deref().filter(|_| status.leading) {
                None => session.withdraw_leader().await?,
                Some(cluster_id) => {
                    if outdated != own {
                        session.replace_members(&own).await?;
                    }
                    session.publish_leader(&self.master_info(cluster_id, &status)).await?;
                    return Ok(Ok(self.newcomer(&own, &running)));
                }
            },
        }
        Ok(Ok(None))
    }

    /// Gives a blank replica its peers. The first master to see a quorum of blank ones decides who they are.
    async fn form(
        &self,
        session: &Session,
        published: Option<Members>,
        running: &[Registration],
    ) -> Result<Outcome, mesos_detector::Error> {
        let (Some(quorum), url) = (self.settings.quorum, &self.settings.url) else { return Ok(Ok(None)) };
        let all_blank = running.iter().all(|master| !master.formed);
        let recovered = self.recovered_cluster.as_ref().map(ClusterId::to_string);
        // The published members of a recovered cluster are the ones that were lost.
        let are_lost = |members: &Members| members.cluster_id == recovered;
        // A lost master's registration outlives it until its session expires, so the new list may have named it.
        let is_running = |address: &String| running.iter().any(|master| master.address.to_string() == *address);
        let are_outdated = |members: &Members| members.cluster_id.is_none() && !members.masters.iter().all(is_running);
        let replace =
            all_blank && recovered.is_some() && published.as_ref().is_some_and(|old| are_lost(old) || are_outdated(old));
        if let Some(Members { masters, .. }) = published.filter(|_| !replace) {
            let is_full = masters.len() >= max_masters(quorum) && !masters.contains(&self.address.to_string());
            let full = format!(
                "{url} lists {}, which is all that --quorum={quorum} allows; raise --quorum on every master, run `mesos \
                 masters remove`, or delete the node log_replicas/members if those masters are gone",
                masters.join(", ")
            );
            self.replica.discovered(masters);
            return Ok(if is_full { Err(full) } else { Ok(None) });
        }
        if running.len() < quorum {
            return Ok(Err(format!(
                "{} of the {quorum} masters that --quorum needs are registered in {url}",
                running.len()
            )));
        }
        // A master that holds a group is about to publish it.
        if all_blank {
            let first = running.iter().take(max_masters(quorum)).map(|master| master.address.to_string());
            let members = Members::new(None, first.collect());
            if replace {
                session.replace_members(&members).await?;
            } else {
                session.propose_members(&members).await?;
            }
        }
        Ok(Ok(None))
    }

    /// A blank master for which the group has a seat. One that was removed still holds the group, and is not added again.
    fn newcomer(&self, own: &Members, running: &[Registration]) -> Option<SocketAddr> {
        self.settings.quorum.filter(|quorum| own.masters.len() < max_masters(*quorum))?;
        let is_new = |master: &&Registration| !master.formed && !own.masters.contains(&master.address.to_string());
        running.iter().find(is_new).map(|master| master.address)
    }

    fn master_info(&self, cluster_id: &str, status: &Status) -> Vec<u8> {
        let info = mesos_v1::MasterInfo::from(&MasterInfo {
            id: format!("{cluster_id}-{}", status.term),
            address: self.address,
            hostname: Some(self.settings.hostname.clone().unwrap_or_else(|| self.address.ip().to_string())),
            version: mesos_http::daemon::API_VERSION.to_owned(),
            domain: self.settings.domain.clone(),
        });
        mesos_v1::json::encode(&info)
    }
}

fn max_masters(quorum: usize) -> usize {
    quorum.saturating_mul(2) - 1
}

/// Masters that moved keep their cluster id, and a cluster that was set up afresh keeps its addresses.
fn same_group(own: &Members, published: &Members) -> bool {
    (own.cluster_id.is_some() && own.cluster_id == published.cluster_id)
        || own.masters.iter().any(|master| published.masters.contains(master))
}
