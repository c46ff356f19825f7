//! The master: tracks the agents, frameworks, offers and tasks of a cluster.
//!
//! ```text
//!  control (one_for_one), on every master
//!  ├─ raft          replicates the registry and framework state
//!  ├─ conditions    /ready; watches this master's disk, clock and central actors
//!  ├─ fencing       stops this master if the cluster was recovered without it
//!  ├─ admin         /master/masters, /master/registry/backup
//!  ├─ handover      passes the leadership on when most agents cannot reach the leader
//!  ├─ files         /files
//!  ├─ uploads       /master/uploads; stores users' files, and serves them to agents
//!  ├─ zookeeper     with --zk: finds the other masters and publishes the leader
//!  ├─ access        /master/users, /master/auth, /master/secrets; publishes the access policy and checks passwords
//!  ├─ identities    /master/identities; enforces revocations
//!  ├─ modules       with --hooks: keeps their programs running
//!  └─ leadership    leader discovery and redirects
//!     └─ leader (rest_for_one), only while this master leads
//!        ├─ registrar   commits registry changes
//!        ├─ master      talks to agents and schedulers
//!        ├─ schedulers  /api/v1/scheduler; has one child per event stream
//!        ├─ events      has one actor per operator event stream
//!        ├─ views       /api/v1, /state, /tasks, ...
//!        ├─ task-nodes  certificates, groups and stable names for the actor nodes of tasks
//!        ├─ allocator   decides on offers
//!        ├─ state       serves framework state
//!        ├─ usage       /master/usage; stores what the agents report
//!        └─ backups     writes periodic backups
//! ```
//!
//! | Question | File |
//! |---|---|
//! | Where are offers rescinded? | `master/offers.rs` |
//! | What is checked on ACCEPT? | `master/accept.rs`, `validation.rs` |
//! | How does a launch wait for hooks? | `master/hooks.rs` |
//! | How do reservations and volumes reach an agent? | `master/reservations.rs`, `master/operations.rs` |
//! | What does an operator's call do? | `master_actor/operator.rs`, `master/policy.rs` |
//! | Who may use a framework id, or a state namespace? | `master/ownership.rs`, `framework_state/owners.rs` |
//! | What survives a failover? | `replicated.rs` |
//! | How is a registry migrated, restored or recovered? | `work_dir.rs`, `fencing.rs`, `master/terms.rs` |
//! | When is an agent unreachable? | `master/pings.rs`, `master/removals.rs` |
//! | When is an agent excluded from offers? | `master/health.rs` |
//! | What happens to the tasks of an agent that returns? | `master/returns.rs` |
//! | What happens to an agent of another cluster? | `master/foreign.rs` |
//! | How do removals of users outlast a restore? | `access/withdrawals.rs` |
//! | How is the allocator kept up to date? | `allocator/facts.rs`, `master/recover.rs` |
//!
//! Invariants:
//! - `master.rs` decides without actors, clocks or files; `master_actor.rs` applies its effects.
//! - No handler waits for another actor, so any mailbox capacity works. Only a starting master waits for the registrar.
//! - An agent's offered, used and free resources add up to its total. Nothing is offered twice, even if the allocator restarts.
//! - A task that was reported as terminal stays so. If it still runs, it is killed and holds its resources until it exits.
//! - The registry and the agents' reports override the master's memory.

mod access;
mod allocator;
mod backups;
mod conditions;
mod config;
mod fencing;
mod flags;
mod framework_state;
mod gateway;
mod handover;
mod http;
mod identities;
mod key_check;
mod leadership;
mod master;
mod master_actor;
mod metrics;
mod operator;
mod registrar;
mod replicated;
mod scheduler_api;
mod state;
mod task_nodes;
mod uploads;
mod usage;
mod validation;
mod view;
mod work_dir;
mod zookeeper;

use libprocess::prelude::*;
use libprocess_raft::{Replica, StateMachine};
use mesos_module::{Hooks, Modules};

pub use access::secrets::keep_retired_key;
pub use config::Config;
pub use flags::{Flags, RegistryKind};
pub use work_dir::{BackupSummary, RecoverySummary, check_backup, check_recovery, recover, restore};

pub use flags::Planted;
pub use gateway::GatewayFlags;
use work_dir::WorkDir;
pub use work_dir::holds_state;

/// Starts a master on a node. A single master leads when this returns; a member of a group does not wait for an election.
/// The returned supervisor exits when restarts no longer help.
///
/// # Errors
/// Conflicting flags, an unreadable work directory, or an actor name that is taken.
pub async fn start(node: &Node, config: Config) -> Result<Supervisor, Exit> {
    config.check().map_err(Exit::failed)?;
    if let Some(path) = config.policy.whitelist() {
        allocator::whitelist::read(node.clone(), path).await.map_err(Exit::failed)?;
    }
    let control = node.supervisor("control").backoff(millis(100)..=secs(5)).start().await?;
    if let Err(error) = start_children(node, &control, config).await {
        node.stop(&control.pid(), secs(5)).await;
        return Err(error);
    }
    Ok(control)
}

async fn start_children(node: &Node, control: &Supervisor, config: Config) -> Result<(), Exit> {
    let flags = config.flags.clone();
    if let Some(work_dir) = &flags.work_dir {
        key_check::verify(node, work_dir).await?;
    }
    let work_dir = flags.work_dir.clone().map(|path| WorkDir::new(node, path));
    let mut raft = config.raft().on_network_thread().trust_commands().compare_states();
    let mut recovered_cluster = None;
    if let Some(work_dir) = &work_dir {
        raft = raft.directory(work_dir.raft());
        if let Some(mut seed) = work_dir.seed(config.has_peers()).await? {
            access::withdrawals::merge::into_seed(node, work_dir, &mut seed).await;
            raft = raft.seed(seed.snapshot().map_err(Exit::failed)?);
            recovered_cluster = seed.recovery.and(seed.registry).map(|registry| registry.cluster_id);
        }
        work_dir.refuse_if_superseded().await?;
    }
    let backups = config.backups().map_err(Exit::failed)?;
    if let Some(settings) = &backups {
        settings.prepare(node).await?;
    }
    node.set_gate(mesos_access::security::Security::default());
    if config.policy.is_initialised {
        mesos_access::security::Security::of(node).require_users();
    }
    let replica = Replica::start(node, control, "raft", raft).await;
    if let Err(error) = &replica {
        conditions::announce_failure(node, &config.peers().unwrap_or_default(), error).await;
    }
    let replica = replica?;
    let members = conditions::MemberConditions::default();
    let args = conditions::Args { replica: replica.clone(), work_dir: flags.work_dir.clone(), members: members.clone() };
    // An actor that blocks its thread must not stop the one that watches it.
    let watcher = control.child::<conditions::Watcher>(mesos_protocol::messages::conditions::ACTOR, args).pinned();
    watcher.start().await.map_err(start_failure)?;
    // Before the other routes, which the policy guards.
    let enforcing_agents = access::agents::EnforcingAgents::new(node.address());
    let args = access::Args {
        replica: replica.clone(),
        root_submissions: flags.root_submissions,
        withdrawals_file: work_dir.as_ref().map(WorkDir::withdrawals),
        enforcing_agents: enforcing_agents.clone(),
    };
    control.child::<access::Server>(mesos_access::messages::ACTOR, args).start().await.map_err(start_failure)?;
    if let Some(work_dir) = work_dir.clone() {
        let started = node.clock().since_epoch();
        let args = fencing::Args { replica: replica.clone(), work_dir, control: control.clone(), started };
        control.child::<fencing::Fencing>(fencing::ACTOR, args).start().await.map_err(start_failure)?;
    }
    // Encoding a backup blocks its thread.
    control
        .child::<http::admin::Admin>("admin", (replica.clone(), members))
        .blocking()
        .start()
        .await
        .map_err(start_failure)?;
    control.child::<handover::Handover>(handover::ACTOR, replica.clone()).start().await.map_err(start_failure)?;
    control.child::<http::files::Files>("files", ()).start().await.map_err(start_failure)?;
    let args = (config.uploads.settings(flags.work_dir.as_deref()), replica.clone());
    control.child::<uploads::Server>(mesos_protocol::uploads::ACTOR, args).spread().start().await.map_err(start_failure)?;
    if let Some(settings) = config.zookeeper().map_err(Exit::failed)? {
        control
            .child::<zookeeper::ZooKeeper>("zookeeper", (settings, replica.clone(), recovered_cluster))
            .start()
            .await
            .map_err(start_failure)?;
    }
    if !node.cluster_key_ids().is_empty() {
        control.child::<identities::Server>("identities", replica.clone()).start().await.map_err(start_failure)?;
    }
    node.set_gateway(gateway::MasterGateway { flags: config.gateway.clone(), replica: replica.clone() });
    http::paths::add_aliases(node);
    http::ui::serve_pages(node, replica.clone());
    mesos_http::daemon::serve_version(node);
    let args = leadership::Args {
        hooks: start_hooks(node, control, &config, replica.clone()).await?,
        max_subscribers: config.max_subscribers(),
        flags,
        policy: config.policy.clone(),
        replica,
        work_dir,
        backups,
        enforcing_agents,
    };
    let leadership = control.child::<leadership::Leadership>(mesos_protocol::messages::leadership::ACTOR, args);
    let leadership = leadership.start().await.map_err(start_failure)?;
    if config.has_peers() || config.policy.is_initialised {
        return Ok(());
    }
    let (reply, ready) = Reply::pair();
    leadership.send(leadership::Message::AwaitReady(reply)).await?;
    ready.await?
}

/// Every master runs them, so that they are ready when it takes over.
async fn start_hooks(
    node: &Node,
    control: &Supervisor,
    config: &Config,
    replica: replicated::Replica,
) -> Result<Option<Hooks>, Exit> {
    let hooks = config.modules.hooks().map_err(Exit::failed)?;
    let leader = std::sync::Arc::new(move || replica.status().leader);
    match Modules::new(node, control.supervisor("modules"), &config.modules, &Vec::from_iter(&hooks), leader).await? {
        Some(modules) => Hooks::start(&modules, hooks).await,
        None => Ok(None),
    }
}

/// Unwraps the actor's own reason.
fn start_failure(error: SpawnError) -> Exit {
    match error {
        SpawnError::Failed(exit) => exit,
        other => Exit::failed(other),
    }
}

#[cfg(test)]
mod tests;
