//! The agent: offers the resources of a machine and runs tasks on it.
//!
//! ```text
//!  agent node (one_for_all): checkpoint, status_updates, containers, gc, usage, agent, agent-conditions, task-nodes
//!
//!              doors   ┌────────────────────────────┐ Launch, Destroy     ┌───────────────┐
//!   master ───────────▶│ agent                      │────────────────────▶│ containerizer │─▶ container(id)
//!   executors ────────▶│  register, run_task, kill, │◀─ launched, ended ──│               │
//!                      │  executors, updates        │                     └───────────────┘
//!                      │  state.rs: what it knows   │ Update, Acknowledge ┌────────────────┐
//!                      │                            │────────────────────▶│ status_updates │
//!                      └────────────────────────────┘◀─ Send, Delivered ──└────────────────┘
//! ```
//!
//! | Question | File |
//! |---|---|
//! | When does it register, and with what? | `agent/register.rs` |
//! | What is checked before a task starts? | `agent/run_task.rs` |
//! | When does an executor get its tasks? | `agent/delivery.rs` |
//! | Who may call the executor API? | `agent/executor_api.rs` |
//! | Which tasks may use free memory? | `agent/free_memory.rs` |
//! | What are tasks told whose executor ends? | `agent/containers.rs` |
//! | How are status updates retried? | `status_updates/streams.rs` |
//! | What is stored, and when? | `checkpoint.rs`, `agent/commit.rs` |
//! | Where are the values of secrets? | `agent/secrets.rs` |
//! | What happens after a restart? | `agent/recover.rs` |
//! | How does a task's actor node reach the master? | `task_nodes.rs` |
//! | How is usage measured and reported? | `usage.rs`, `agent/accounts.rs` |
//! | How does the master learn of a bad disk or clock? | `conditions.rs` |
//! | How do removals of users outlast a restore of the masters? | `withdrawals.rs` |
//! | How are logs archived? | `archive.rs` |
//! | How does a launch wait for hooks? | `agent/hooks.rs` |
//! | What does the agent offer? | `resources.rs` |
//! | How are idle resources lent and taken back? | `lending.rs` |
//! | What does an executor find in its environment? | `environment.rs` |
//!
//! Invariants: no message handler waits for another actor. Each task starts at most once and gets exactly one terminal update,
//! which is kept until its framework acknowledges it. When one of these actors fails, all restart and recover as after a
//! crash. The actors below `containers` restart by themselves, and no task notices.

mod agent;
mod api;
mod archive;
mod checkpoint;
mod conditions;
mod config;
mod credential;
mod default_container;
mod environment;
mod flags;
mod gc;
mod lending;
mod metrics;
mod modules;
mod ownership;
mod reservations;
mod resources;
mod sampler;
mod snapshot;
mod state;
mod status_updates;
mod task_nodes;
mod usage;
mod withdrawals;

use std::{sync::Arc, time::Duration};

use futures_util::future::BoxFuture;
use libprocess::prelude::*;
use mesos_containerizer::{Launcher, Machine, actors};
use mesos_detector::Detector;
use mesos_protocol::agent::{AgentCapability, AgentInfo};

pub use config::Config;
pub use flags::Flags;
pub use flags::Planted;
pub use status_updates::{RETRY_FIRST, RETRY_MAX};

/// The last access policy, in the work directory.
const POLICY_FILE: &str = "access-policy.json";

/// Timeout for containers to terminate when the agent stops.
const CONTAINERS_END_WITHIN: Duration = Duration::from_secs(10);

/// Starts an agent on a node. The returned supervisor restarts the agent's actors with a backoff.
///
/// If the launcher keeps containers, the agent stores its state in the node's journal and
/// recovers its id and tasks. With `--recover=cleanup`, it kills those tasks and shuts the node down.
///
/// # Errors
/// Invalid flags, an unusable work directory, stored state that cannot be recovered, or a second agent on the node.
pub async fn start(node: &Node, config: Config, launcher: Arc<dyn Launcher>) -> Result<Supervisor, Exit> {
    start_boxed(node, config, launcher).await
}

/// An `async fn` is compiled in the crate that awaits it. Through this function, the agent's actors are compiled in this crate,
/// which release builds optimise.
#[inline(never)]
fn start_boxed(node: &Node, config: Config, launcher: Arc<dyn Launcher>) -> BoxFuture<'_, Result<Supervisor, Exit>> {
    Box::pin(start_actors(node, config, launcher))
}

async fn start_actors(node: &Node, config: Config, launcher: Arc<dyn Launcher>) -> Result<Supervisor, Exit> {
    let config = Arc::new(config);
    let flags = &config.flags;
    let (master, work_dir) = flags.check().map_err(Exit::failed)?;
    config.check_lending().map_err(Exit::failed)?;
    let detector = Detector::new(&master).map_err(Exit::failed)?;
    let host = launcher.open(work_dir.clone()).await?;
    if let Some(why) = host.system.why_unlimited() {
        if config.lending.estimates() {
            let cause =
                format!("--resource_estimator=usage needs cgroups to protect regular tasks, but the agent has none: {why}");
            return Err(Exit::failed(cause));
        }
        tracing::info!("this agent's memory limits are not enforced: {why}");
    }
    let archive = archive::Archive::open(node, &config, &host, &work_dir).await?;
    let machine = host.system.machine().await?;
    let name = match flags.hostname_lookup {
        true => host.system.name_of(node.address().ip()).await.or(machine.hostname.clone()),
        false => None,
    };
    let info = Arc::new(describe(node, &config, &machine, host.system.gpus(), name)?);
    metrics::report_containers(node, &host.containers);
    let sampler = sampler::Sampler::new(node.clone(), host.containers.clone());
    let durable = host.actors.keeps_containers();
    if durable {
        checkpoint::open_journal(node, &work_dir, config.recovery.strict).await?;
    }
    // A node without a cluster key is in the simulator, or has no authenticated callers.
    if !node.cluster_key_ids().is_empty() {
        node.set_gate(mesos_access::security::Security::default());
    }
    mesos_access::follower::start(node, detector.clone(), durable.then(|| work_dir.join(POLICY_FILE))).await?;
    let registration = conditions::Registration::default();
    // Before the containers, so that the isolators stop after them.
    let hooks = modules::start(node, &config, &host.actors, &work_dir, registration.clone()).await?;
    // The backoff keeps the restart rate below the intensity, so a shortage of resources never ends the agent.
    let supervisor = node.supervisor("slave").strategy(Strategy::OneForAll).intensity(100, mins(1));
    let supervisor = supervisor.backoff(millis(50)..=secs(10)).start().await?;
    let started = async {
        let checkpoint = match durable {
            true => Some(supervisor.child::<checkpoint::Checkpoint>("checkpoint", ()).shutdown(secs(1)).start().await?),
            false => None,
        };
        let status_updates =
            supervisor.child::<status_updates::StatusUpdates>("status_updates", flags.planted).start().await?;
        let containerizer = actors::start(supervisor.supervisor("containers"), "", &host.actors).await?;
        let gc = gc::GarbageCollector { sandboxes: host.sandboxes.clone(), flags: config.gc };
        // Before the agent, whose recovery may wait for disk space.
        supervisor.child::<gc::GarbageCollector>("gc", gc).start().await?;
        if let Some(archive) = archive.clone() {
            archive.start(&supervisor).await?;
        }
        let file = durable.then(|| work_dir.join(usage::FILE));
        let args = usage::Args { sampler: sampler.clone(), file, report_interval: config.usage.usage_report_interval };
        let usage = usage::start(&supervisor, args).await?;
        if durable && node.gate::<mesos_access::security::Security>().is_some() {
            let file = work_dir.join(mesos_access::withdrawals::FILE);
            supervisor.child::<withdrawals::Keeper>(withdrawals::ACTOR, file).start().await?;
        }
        let (config, boot_id) = (config.clone(), host.system.boot_id());
        let lending = config.lending.clone();
        let args = agent::Args {
            config,
            detector,
            work_dir: work_dir.clone(),
            registration: registration.clone(),
            info,
            boot_id,
            host,
            containerizer,
            status_updates,
            checkpoint,
            archive,
            sampler: sampler.clone(),
            usage,
            hooks,
        };
        let agent = supervisor.child::<agent::Agent>("agent", args).start().await?;
        // The agent of `mesos run` is the only one, so its task should fail rather than wait for another.
        if durable {
            let launch_timeout = flags.executor_registration_timeout;
            let args = conditions::Args { agent: agent.clone(), registration, work_dir, launch_timeout };
            supervisor.child::<conditions::Watcher>(conditions::ACTOR, args).pinned().start().await?;
        }
        node.conditions().serve_ready();
        lending::start(&supervisor, &lending, agent.clone(), sampler.clone()).await?;
        supervisor.child::<task_nodes::Relay>(mesos_protocol::messages::task_nodes::ACTOR, agent).start().await
    };
    if let Err(why) = started.await {
        node.stop(&supervisor.pid(), CONTAINERS_END_WITHIN).await;
        node.stop(&node.untyped(&Address::new(modules::SUPERVISOR, node.address())), CONTAINERS_END_WITHIN).await;
        return Err(why.into());
    }
    if config.recovery.recover == config::Recover::Cleanup {
        let agent = node.clone();
        node.spawn_future(async move {
            wind_down(&agent).await;
            agent.shut_down(CONTAINERS_END_WITHIN).await;
        });
    }
    Ok(supervisor)
}

/// Shuts down all executors of the node's agent, each with its grace period, and rejects new tasks. Resolves once they have
/// terminated, or immediately if the node has no agent. The agent keeps running to report the tasks, so shut down the node
/// afterwards.
pub async fn wind_down(node: &Node) {
    let Some(agent) = node.find::<agent::Message>("agent") else { return };
    let (done, wound_down) = Reply::pair();
    if agent.send(agent::Message::WindDown(done)).await.is_ok() {
        // An agent that failed meanwhile has no executors either.
        let _over = wound_down.await;
    }
}

/// Builds the agent's description. `name` is the host name.
fn describe(
    node: &Node,
    config: &Config,
    machine: &Machine,
    gpus: Option<usize>,
    name: Option<String>,
) -> Result<AgentInfo, Exit> {
    let flags = &config.flags;
    let mut resources = resources::offered(machine, flags.resources.as_deref(), &flags.default_role)?;
    if let Some(found) = gpus {
        resources::add_gpus(&mut resources, found, flags.resources.as_deref(), &flags.default_role).map_err(Exit::failed)?;
    }
    let address = node.address();
    let hostname = flags.hostname.clone().or(name).unwrap_or_else(|| address.ip().to_string());
    let capabilities =
        AgentCapability::ALL.iter().copied().filter(|capability| *capability != AgentCapability::ResourceProvider);
    let info = AgentInfo::named(hostname).capabilities(capabilities).port(address.port()).resources(resources);
    let info = info.attributes(flags.attributes.clone().unwrap_or_default()).build();
    Ok(AgentInfo { domain: config.domain.clone(), ..info })
}
