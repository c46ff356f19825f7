//! What the keyed types of one node share, and the actor `keyed`, through which they find it.

use std::{
    collections::{BTreeMap, BTreeSet},
    net::SocketAddr,
    path::Path,
    sync::Arc,
};

use libprocess::{
    http::{Access, Request, Response},
    prelude::*,
};
use parking_lot::Mutex;
use serde_json::json;

use crate::{
    SiteConfig,
    backup::{
        self, BackupPart,
        depot::{self, Depot},
    },
    budget::Budget,
    config::check_range,
    data_versions::{DELETED, DataVersions, ITEMS, PARTITIONS},
    formats::Versions,
    http,
    keyed::KeyedType,
    keys::Gateway,
    metrics,
    needs::Needs,
    pacing::Pacing,
    removed::{self, DeleteTypeError, Keeper},
    state::Command,
};

const NAME: &str = "keyed";
/// Of the actors with that name. A type's own group has only one dot.
const GROUP: &str = "keyed.site.nodes";

/// A node's part in a program with keyed actors. Cheap to clone.
#[derive(Clone)]
pub struct Site {
    pub(crate) node: Node,
    pub(crate) config: Arc<Mutex<SiteConfig>>,
    pub(crate) budget: Arc<Budget>,
    pub(crate) pacing: Arc<Pacing>,
    /// By the names that the program uses.
    pub(crate) started: Arc<Mutex<BTreeMap<String, Started>>>,
    pub(crate) backups: Arc<depot::Sessions>,
    /// The stored names of the types whose data was deleted.
    pub(crate) deleted_types: Arc<Mutex<BTreeSet<String>>>,
    /// The stored names of the types that have data here, and that the program has not started so far.
    pub(crate) unstarted_types: Arc<Mutex<BTreeSet<String>>>,
}

#[derive(Clone)]
pub(crate) struct Started {
    pub(crate) keyed: Arc<KeyedType>,
    pub(crate) gateway: Arc<Gateway>,
}

impl Site {
    /// Call it once on each node, before [`Keyed::start`](crate::Keyed::start). The nodes must
    /// [join one cluster](Node::join).
    pub async fn open(node: &Node, config: SiteConfig) -> Result<Site, Exit> {
        config.validate()?;
        let instances = config.instances;
        let budget = Arc::new(Budget::new(node, &config));
        let unstarted_types = removed::types_with_data(&*node.disk(), &config.directory).await;
        let site = Site {
            node: node.clone(),
            config: Arc::new(config.into()),
            budget,
            pacing: Arc::default(),
            started: Arc::default(),
            backups: Arc::default(),
            deleted_types: Arc::default(),
            unstarted_types: Arc::new(unstarted_types.into()),
        };
        site.resize(instances)?;
        let supervisor = node.supervisor("keyed.supervisor").start().await?;
        // The other instances ask the keeper as soon as the site's actor has joined its group.
        supervisor.child::<Keeper>(removed::NAME, site.clone()).start().await?;
        supervisor.child::<SiteActor>(NAME, site.clone()).start().await?;
        supervisor.child::<Depot>(depot::NAME, site.clone()).start().await?;
        metrics::register(node, &site);
        Ok(site)
    }

    /// The site that was opened on this node.
    pub async fn of(node: &Node) -> Result<Site, Exit> {
        let Some(actor) = node.find::<Message>(NAME) else {
            return Err(Exit::failed(
                "this node is not set up for keyed actors; start the program with mesos_keyed::main, or call Site::open",
            ));
        };
        let (reply, site) = Reply::pair();
        actor.send(Message::Get(reply)).await?;
        Ok(site.await?)
    }

    /// Changes the number of instances. Tell every node. One whose index is no longer below it gives its replicas away.
    pub fn resize(&self, instances: u32) -> Result<(), Exit> {
        check_range("instances", instances, 1..=64)?;
        self.config.lock().instances = instances;
        Ok(())
    }

    /// The number of replicas on this node. An instance that is leaving may stop when it has none.
    pub fn replicas(&self) -> usize {
        self.types().iter().map(|keyed| keyed.overview.lock().replicas).sum()
    }

    /// `None` if every partition has a leader, and the replicas on this node have caught up. Stop an instance only while
    /// that holds on all others.
    pub fn waiting_for(&self) -> Option<String> {
        let types = self.types();
        if let Some(rename) = types.iter().find_map(|keyed| keyed.check_is_no_rename().err()) {
            return Some(rename.to_string());
        }
        let most_live = types.iter().map(|keyed| keyed.overview.lock().live).max()?;
        types.iter().find_map(|keyed| {
            let overview = keyed.overview.lock();
            // A type that only some instances run is being added or removed by an update, which it must not hold up.
            if overview.lacks_leader() && overview.live < most_live {
                return None;
            }
            Some(format!("{}: {}", keyed.public_name, overview.waiting_for.as_ref()?))
        })
    }

    /// Writes the state of all types to an empty directory, as it is at one instant. Calls go on, apart from a pause of at
    /// most 400 ms.
    ///
    /// It also has the data of types that the program no longer starts.
    ///
    /// To restore it, start instance 0 with a copy of that directory, and all others with empty ones.
    pub async fn back_up(&self, directory: &Path) -> Result<(), Exit> {
        self.back_up_part(&format!("{:016x}", self.node.random().bits()), 0, 1, directory).await
    }

    /// Like [`Site::back_up`], for a state that is too large for one node. Call it on `parts` instances within two minutes, with
    /// the same new `backup_id`, and on each with another `part` from 0 on. Each writes the partitions that it leads. The backup
    /// is whole only if all calls succeed.
    ///
    /// To restore it, start each instance with a copy of at least one part in its directory, so that each part is on some instance.
    pub async fn back_up_part(&self, backup_id: &str, part: u32, parts: u32, directory: &Path) -> Result<(), Exit> {
        check_range("parts", parts, 1..=64)?;
        check_range("part", part, 0..=parts - 1)?;
        let part = BackupPart { backup: backup_id.to_owned(), number: part, count: parts };
        Ok(backup::write(self, &part, directory).await?)
    }

    /// Fails if this program could not restore the backup in `directory`, because that is damaged, has events or messages
    /// that the program cannot read, or has a type that seems to be renamed. It also takes one part. Call it before you empty the instances' directories.
    pub async fn check_backup(&self, directory: &Path) -> Result<(), Exit> {
        Ok(backup::check(self, directory).await?)
    }

    /// Deletes the data of a type that no instance starts any more, on all instances. Each logs the request. Backups keep
    /// their copies.
    ///
    /// A later type needs another [stored name](crate::Config::stored_as).
    pub async fn delete_type(&self, name: &str) -> Result<(), DeleteTypeError> {
        removed::delete(self, name, "the program").await
    }

    /// Call it once the program has started all its types. Fails if one seems to be renamed without `stored_as`.
    #[doc(hidden)]
    pub fn check_new_types(&self) -> Result<(), Exit> {
        for keyed in self.types() {
            keyed.check_is_no_rename().map_err(Exit::failed)?;
        }
        Ok(())
    }

    /// What each instance should have if there were this many.
    #[doc(hidden)]
    pub fn needs(&self, instances: u32) -> Needs {
        Needs::of(&self.started.lock(), instances)
    }

    /// The newest versions that this program reads.
    #[doc(hidden)]
    pub fn readable_versions(&self) -> DataVersions {
        self.data_versions(Command::VERSION, |keyed| (keyed.types.versions(), keyed.types.item_version()))
    }

    /// The newest versions that this node has stored.
    #[doc(hidden)]
    pub fn stored_versions(&self) -> DataVersions {
        let has_moved = self.types().iter().any(|keyed| keyed.overview.lock().has_moved);
        let mut versions = self.data_versions(if has_moved { Command::VERSION } else { 1 }, |keyed| {
            let overview = keyed.overview.lock();
            (overview.stored, overview.stored_item)
        });
        versions.extend(self.deleted_types.lock().iter().map(|name| (format!("{name} events"), DELETED)));
        versions
    }

    fn data_versions(&self, partitions: u16, of_type: fn(&KeyedType) -> (Versions, Option<u16>)) -> DataVersions {
        let mut versions = DataVersions::from([(PARTITIONS.to_owned(), partitions)]);
        for keyed in self.types() {
            let (Versions { event, message }, item) = of_type(&keyed);
            versions.insert(format!("{} events", keyed.name), event);
            versions.insert(format!("{} reminders", keyed.name), message);
            versions.extend(item.map(|version| (format!("{}{ITEMS}", keyed.name), version)));
        }
        versions
    }

    /// The addresses of the instances that this node knows of, with its own.
    pub(crate) fn peer_nodes(&self) -> BTreeSet<SocketAddr> {
        let mut nodes = BTreeSet::from_iter(self.node.group_pids(GROUP).iter().map(|pid| pid.address().node));
        nodes.insert(self.node.address());
        // Gossip can take seconds to spread a group.
        for keyed in self.types() {
            nodes.extend(keyed.overview.lock().nodes.iter().copied());
        }
        nodes
    }

    pub(crate) fn types(&self) -> Vec<Arc<KeyedType>> {
        self.started.lock().values().map(|started| started.keyed.clone()).collect()
    }
}

#[derive(Debug)]
enum Message {
    Get(Reply<Site>),
    Http(Request, Reply<Response>),
    Served,
}

struct SiteActor(Site);

impl Actor for SiteActor {
    type Args = Site;
    type Message = Message;

    async fn start(site: Site, ctx: &mut Context<Self>) -> Result<Self, Exit> {
        ctx.route(http::READ_ROUTE, Access::Read, http::READ_HELP, Message::Http);
        ctx.route(http::WRITE_ROUTE, Access::Write, http::WRITE_HELP, Message::Http);
        ctx.join_group(GROUP).await?;
        Ok(SiteActor(site))
    }

    async fn handle(&mut self, message: Message, ctx: &mut Context<Self>) -> Result<(), Exit> {
        match message {
            Message::Get(reply) => reply.send(self.0.clone()),
            // The routers' limits bound these.
            Message::Http(request, reply) => {
                let response = http::serve(self.0.clone(), request);
                ctx.pipe(async move { reply.send(response.await.unwrap_or_else(|refusal| refusal)) }, |()| Message::Served);
            }
            Message::Served => {}
        }
        Ok(())
    }

    fn inspect(&self) -> Inspection {
        let types: Vec<_> = self.0.types().iter().map(|keyed| keyed.describe()).collect();
        let config = self.0.config.lock();
        let usage = self.0.budget.usage();
        let volume = json!({ "used_bytes": usage.used, "capacity_bytes": usage.limit() });
        Inspection(json!({ "instance": config.instance, "instances": config.instances, "volume": volume, "types": types }))
    }
}
