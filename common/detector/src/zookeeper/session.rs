//! A ZooKeeper session, and the reads and writes of our nodes.

use std::{future::poll_fn, net::SocketAddr, pin::pin, time::Duration};

use async_io::Timer;
use futures_util::{FutureExt, future::select_ok};
use libprocess::{os::blocking, time::millis};
use serde_json::Value;
use zookeeper_client::{self as zk, Acl, Acls, Client, CreateMode, CreateOptions, Permission, Stat};

use super::{Members, Url};
use crate::{Endpoint, Error};

const LEADER_PREFIX: &str = "json.info_";
const REPLICAS: &str = "log_replicas";
const MEMBERS: &str = "log_replicas/members";
const MASTER_PREFIX: &str = "master_";

const CONNECT_TIMEOUT: Duration = millis(3000);

/// The head start of each server over the next one in the list.
const STAGGER: Duration = millis(100);

/// With credentials, everybody may read our nodes and only that user may change them, as in Apache Mesos.
static PROTECTED: [Acl; 2] =
    [Acl::new_const(Permission::READ, "world", "anyone"), Acl::new_const(Permission::ALL, "auth", "")];

/// A running master.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Registration {
    /// Its advertised address.
    pub address: SocketAddr,
    /// Whether it holds a Raft group.
    pub formed: bool,
}

/// A session with one server. It ends when its last clone is dropped. After an error, connect again.
#[derive(Clone, Debug)]
pub struct Session {
    client: Client,
    url: Url,
}

/// Runs the client library's task for a session on a thread of its own, apart from the actors' workers.
struct OwnThread;

impl spawns_core::Spawn for OwnThread {
    fn spawn(&self, task: spawns_core::Task) {
        let thread = std::thread::Builder::new().name("zookeeper".into());
        // Without a thread the task is dropped, which fails the session's requests.
        let _ = thread.spawn(move || blocking::wait(Box::into_pin(task.future)));
    }
}

async fn connect_to(server: &Endpoint, url: &Url, timeout: Duration) -> Result<Client, zk::Error> {
    let mut connector = Client::connector()
        .with_server_version(3, 4, 0)
        .with_session_timeout(timeout)
        .with_connection_timeout(CONNECT_TIMEOUT.min(timeout * 2 / 3))
        .with_fail_eagerly();
    if let Some(credentials) = &url.credentials {
        connector = connector.with_auth("digest", credentials.as_bytes());
    }
    let server = server.to_string();
    let mut connecting = pin!(connector.connect(&server));
    poll_fn(|cx| {
        let _spawner = spawns_core::enter(&OwnThread);
        connecting.as_mut().poll(cx)
    })
    .await
}

impl Session {
    /// Connects to whichever server answers first. ZooKeeper deletes the session's nodes `timeout` after its last contact.
    ///
    /// # Errors
    /// No server answers.
    pub async fn connect(url: &Url, timeout: Duration) -> Result<Session, Error> {
        let attempts = url
            .servers
            .iter()
            .zip(0..)
            .map(|(server, rank)| Timer::after(STAGGER * rank).then(move |_| connect_to(server, url, timeout)).boxed());
        match select_ok(attempts).await {
            Ok((client, _)) => Ok(Session { client, url: url.clone() }),
            Err(_) => Err(Error::ZooKeeper {
                url: url.to_string(),
                cause: "no server answers; check the address, and that a majority of the ensemble is running".to_owned(),
            }),
        }
    }

    /// The address in the `json.info_` node with the lowest sequence number.
    ///
    /// # Errors
    /// Here and below: the session has ended, ZooKeeper denies access, or a node cannot be decoded.
    pub async fn leader(&self) -> Result<Option<SocketAddr>, Error> {
        let Some(name) = self.children("", LEADER_PREFIX).await?.into_iter().next() else { return Ok(None) };
        let address = |bytes: &[u8]| {
            let info: Value = serde_json::from_slice(bytes).ok()?;
            let (ip, port) = (info["address"]["ip"].as_str()?, info["address"]["port"].as_u64()?);
            Some(SocketAddr::new(ip.parse().ok()?, port.try_into().ok()?))
        };
        Ok(self.read(&name).await?.and_then(|(bytes, _)| address(&bytes)))
    }

    /// Makes `info` the only `json.info_` node.
    pub async fn publish_leader(&self, info: &[u8]) -> Result<(), Error> {
        let (own, stale) = self.leader_nodes().await?;
        if own.is_empty() {
            self.create(LEADER_PREFIX, info, CreateMode::EphemeralSequential).await?;
        }
        self.delete(&stale).await
    }

    /// Deletes this session's `json.info_` node.
    pub async fn withdraw_leader(&self) -> Result<(), Error> {
        self.delete(&self.leader_nodes().await?.0).await
    }

    /// The published members.
    pub async fn members(&self) -> Result<Option<Members>, Error> {
        let members = self.read(MEMBERS).await?.map(|(bytes, _)| Members::decode(&bytes));
        members.transpose().map_err(|cause| Error::ZooKeeper { url: self.url.to_string(), cause })
    }

    /// Publishes the members unless some are published already. Of concurrent callers, one wins.
    pub async fn propose_members(&self, members: &Members) -> Result<(), Error> {
        self.create(MEMBERS, &encode(members), CreateMode::Persistent).await
    }

    /// Replaces the published members.
    pub async fn replace_members(&self, members: &Members) -> Result<(), Error> {
        self.optional(self.client.set_data(&self.path(MEMBERS), &encode(members), None).await).map(drop)
    }

    /// Lists this master as running, until the session ends.
    pub async fn register(&self, address: SocketAddr, formed: bool) -> Result<(), Error> {
        let name = format!("{REPLICAS}/{MASTER_PREFIX}{address}");
        let state: &[u8] = if formed { b"formed" } else { b"new" };
        match self.read(&name).await? {
            Some((bytes, stat)) if bytes == state && self.owns(&stat) => return Ok(()),
            Some((_, stat)) if self.owns(&stat) => {
                return self.optional(self.client.set_data(&self.path(&name), state, None).await).map(drop);
            }
            Some(_) => self.delete(std::slice::from_ref(&name)).await?,
            None => {}
        }
        self.create(&name, state, CreateMode::Ephemeral).await
    }

    /// The running masters, sorted by name.
    pub async fn registrations(&self) -> Result<Vec<Registration>, Error> {
        let mut masters = Vec::new();
        for name in self.children(REPLICAS, MASTER_PREFIX).await? {
            if let Ok(address) = name[MASTER_PREFIX.len()..].parse()
                && let Some((state, _)) = self.read(&format!("{REPLICAS}/{name}")).await?
            {
                masters.push(Registration { address, formed: state != b"new" });
            }
        }
        Ok(masters)
    }

    /// The `json.info_` nodes of this session, and those of others.
    async fn leader_nodes(&self) -> Result<(Vec<String>, Vec<String>), Error> {
        let (mut own, mut others) = (Vec::new(), Vec::new());
        for name in self.children("", LEADER_PREFIX).await? {
            match self.read(&name).await? {
                Some((_, stat)) if self.owns(&stat) => own.push(name),
                _ => others.push(name),
            }
        }
        Ok((own, others))
    }

    fn owns(&self, stat: &Stat) -> bool {
        stat.ephemeral_owner == self.client.session_id().0
    }

    fn path(&self, name: &str) -> String {
        if name.is_empty() { self.url.path.clone() } else { format!("{}/{name}", self.url.path) }
    }

    async fn read(&self, name: &str) -> Result<Option<(Vec<u8>, Stat)>, Error> {
        self.optional(self.client.get_data(&self.path(name)).await)
    }

    async fn children(&self, name: &str, prefix: &str) -> Result<Vec<String>, Error> {
        let mut children = self.optional(self.client.list_children(&self.path(name)).await)?.unwrap_or_default();
        children.retain(|child| child.starts_with(prefix));
        children.sort();
        children.truncate(crate::MAX_LEARNED);
        Ok(children)
    }

    /// Creates missing parents too. An existing node is left as it is.
    async fn create(&self, name: &str, bytes: &[u8], mode: CreateMode) -> Result<(), Error> {
        let parents = self.client.mkdir(&self.path(REPLICAS), &self.options(CreateMode::Persistent)).await;
        parents.map_err(|error| self.failed(&error))?;
        match self.client.create(&self.path(name), bytes, &self.options(mode)).await {
            Ok(_) | Err(zk::Error::NodeExists) => Ok(()),
            Err(error) => Err(self.failed(&error)),
        }
    }

    async fn delete(&self, names: &[String]) -> Result<(), Error> {
        for name in names {
            self.optional(self.client.delete(&self.path(name), None).await)?;
        }
        Ok(())
    }

    fn options(&self, mode: CreateMode) -> CreateOptions<'static> {
        mode.with_acls(if self.url.credentials.is_some() { Acls::new(&PROTECTED) } else { Acls::anyone_all() })
    }

    /// `None` for a missing node.
    fn optional<T>(&self, result: Result<T, zk::Error>) -> Result<Option<T>, Error> {
        match result {
            Ok(value) => Ok(Some(value)),
            Err(zk::Error::NoNode) => Ok(None),
            Err(error) => Err(self.failed(&error)),
        }
    }

    fn failed(&self, error: &zk::Error) -> Error {
        let cause = match error {
            zk::Error::NoAuth | zk::Error::AuthFailed => "access is denied; check USER:PASSWORD in the URL".to_owned(),
            error => error.to_string(),
        };
        Error::ZooKeeper { url: self.url.to_string(), cause }
    }
}

fn encode(members: &Members) -> Vec<u8> {
    serde_json::to_vec(members).expect("strings and numbers always encode")
}
