//! The life cycle of a program that is one node: start, serve, leave and drain.

use std::{env, path::PathBuf, process::ExitCode, time::Duration};

use libprocess::{
    keys::ClusterKey,
    logging::subscriber as logging,
    membership::Seed,
    os::{blocking, signals},
    prelude::*,
};
use mesos_node::{
    link::{self, JOIN_TIMEOUT, Link, Stage},
    ready::{self, sandbox},
};
use mesos_protocol::units::parse_duration;

use crate::{call_port, client::CACHE_TIME, load, reactor};

const DEFAULT_LOG_FILTER: &str = "info,libprocess=warn,actix_server=warn";

/// After leaving, a node keeps serving for this long, until its clients and peers have noticed.
const LINGER: Duration = CACHE_TIME.saturating_mul(3);

/// Outside a task, and after a supervisor has given up.
const DEFAULT_DRAIN_TIME: Duration = secs(5);

/// Runs a node as the whole program: [`node`], then `start`, which starts the actors, then [`serve`].
///
/// `start` may use tokio's sockets and timers, and `tokio::spawn`. Its tasks share one thread that runs no actors.
///
/// The exit status is 0 after a signal or [`Node::shut_down`], and 1 if `start` fails or a top-level supervisor gives up.
pub fn main(start: impl AsyncFnOnce(&Node) -> Result<(), Exit>) -> ExitCode {
    let outcome = blocking::wait(async {
        let node = node().await?;
        if let Err(why) = with_tokio(async || start(&node).await).await {
            node.shut_down(DEFAULT_DRAIN_TIME).await;
            return Err(why);
        }
        serve(&node).await
    });
    logging::flush();
    match outcome {
        Ok(()) => return ExitCode::SUCCESS,
        Err(Exit::Failed(why)) => eprintln!("error: {why}"),
        Err(why) => eprintln!("error: {why}"),
    }
    ExitCode::FAILURE
}

/// Poll it on one thread only.
async fn with_tokio(start: impl AsyncFnOnce() -> Result<(), Exit>) -> Result<(), Exit> {
    let runtime = reactor::start().map_err(|error| Exit::failed(format!("cannot start a thread for tokio: {error}")))?;
    let _entered = runtime.enter();
    start().await
}

/// Starts the program's node, with a log on stderr and a journal. Start the actors, and then call [`serve`].
///
/// In a task, the node has joined the task's group. Elsewhere it is alone on loopback. The journal is the directory `journal` in
/// the service's volume. An instance of a service without a volume has none, because each deploy would empty it. Any other task
/// has it in its sandbox, and a program outside a task in the working directory. A node with a `MESOS_NODE_NAME`,
/// such as a member of a gang, has `journal-NAME` instead. `MESOS_LOG_LEVEL` sets the log's filter.
///
/// # Errors
/// The task has no group, no master has answered for a minute, or the journal cannot be opened.
pub async fn node() -> Result<Node, Exit> {
    mesos_node::advice::install();
    let filter = env::var("MESOS_LOG_LEVEL").unwrap_or_else(|_| DEFAULT_LOG_FILTER.to_owned());
    logging::to_stderr(&filter.parse().map_err(|why| Exit::failed(format!("invalid MESOS_LOG_LEVEL: {why}")))?, false);
    let builder = || Node::builder().shut_down_on_failure(DEFAULT_DRAIN_TIME);
    let node = match link::start_node(builder(), Stage::Starting).await? {
        Some((node, link)) => {
            link.confirmed(JOIN_TIMEOUT).await?;
            if cfg!(debug_assertions) {
                tracing::warn!("this program is not optimised; for real workloads, build it with `cargo build --release`");
            }
            node
        }
        None if env::var_os("MESOS_SANDBOX").is_some() => {
            return Err(Exit::failed(
                "this task has no identity; set `actors: true` in its service, or give it the label mesos.group=NAME, \
                 as --group does in `mesos run` and `mesos batch submit`",
            ));
        }
        None => {
            let mut builder = builder().bind("127.0.0.1:0");
            // The user's key lets the `mesos` command inspect the node.
            if ClusterKey::resolve(None, true).is_err() {
                builder = builder.key(ClusterKey::generate());
            }
            let node = builder.seeds(Seed::NONE).start().await?;
            tracing::info!("running alone; inspect it with `mesos tree --context none --node {}`", node.address());
            node
        }
    };
    if let Some(directory) = journal_parent(|name| env::var_os(name).map(PathBuf::from)) {
        let journal = match link::own_name()? {
            Some(name) => format!("journal-{name}"),
            None => "journal".to_owned(),
        };
        node.open_journal(directory.join(journal)).await?;
    }
    Ok(node)
}

/// The directory that lasts as long as the program's work, if there is one.
fn journal_parent(variable: impl Fn(&str) -> Option<PathBuf>) -> Option<PathBuf> {
    match variable("SERVICE_DATA") {
        Some(volume) => Some(volume),
        // A stack's job has no index, and ends with its sandbox.
        None if variable("SERVICE_INDEX").is_some() => None,
        None => Some(sandbox()),
    }
}

/// Marks the node as ready, and serves until it shuts down or the process gets SIGTERM, SIGINT or SIGHUP.
///
/// After a signal the node leaves its group, and its actors handle their queued messages before they stop. A second signal stops
/// them at once.
///
/// # Errors
/// A top-level supervisor has given up, or the journal has failed.
pub async fn serve(node: &Node) -> Result<(), Exit> {
    let (running, signalled) = Reply::<()>::pair();
    let mut signalled = Some(signalled);
    let forced = node.clone();
    signals::watch(&signals::ENDING, move |_| {
        if signalled.take().is_none() {
            blocking::wait(forced.shut_down(Duration::ZERO));
        }
    })?;
    let serving = async {
        mark_ready(node).await?;
        node.wait_for_shutdown().await
    };
    if let Some(ended) = running.while_wanted(serving).await {
        return ended;
    }
    let grace_period = env::var("MESOS_EXECUTOR_SHUTDOWN_GRACE_PERIOD").ok().and_then(|text| parse_duration(&text).ok());
    // The node's timers stop with it, so a second signal must also end the wait.
    let stopping = stop(node, grace_period.map_or(DEFAULT_DRAIN_TIME, |grace_period| grace_period / 2));
    futures_util::future::select(Box::pin(stopping), Box::pin(node.wait_for_shutdown())).await;
    Ok(())
}

async fn mark_ready(node: &Node) -> Result<(), Exit> {
    let Some(link) = Link::of(node) else { return Ok(()) };
    call_port::open(node, &link)?;
    link.announce(Stage::Ready, node).await?;
    // An update stops an old copy once this one is ready, so clients must be able to find this one first. If no leader
    // confirms that, no update proceeds either.
    let _ = link.confirmed(JOIN_TIMEOUT).await;
    ready::report(node).await?;
    let sandbox = sandbox();
    let running = node.clone();
    node.spawn_future(async move {
        loop {
            running.sleep(ready::TOUCH_INTERVAL).await;
            if let Err(error) = load::answer(&running, &sandbox).await {
                tracing::warn!(%error, "cannot write the actors' load to the sandbox, so the service will not scale");
            }
        }
    });
    Ok(())
}

pub(crate) async fn stop(node: &Node, drain_time: Duration) {
    let link = Link::of(node);
    if let Some(link) = &link
        && link.announce(Stage::Leaving, node).await.is_ok()
    {
        let _ = link.confirmed(secs(1)).await;
    }
    if link.is_some() || node.members().len() > 1 {
        node.leave_cluster().await;
        node.sleep(LINGER).await;
    }
    node.drain_all_at_shutdown();
    node.shut_down(drain_time).await;
}

#[cfg(test)]
mod tests {
    use std::{io::Read, net::TcpStream};

    use tokio::{io::AsyncWriteExt, net::TcpListener};

    use libprocess::journal::JournalError;

    use super::*;

    #[test]
    fn instance_without_a_volume_has_no_journal_and_is_told_to_add_one() {
        let parent = |names: &[&str]| journal_parent(|name| names.contains(&name).then(|| PathBuf::from(name)));
        assert_eq!(parent(&["SERVICE_INDEX", "SERVICE_DATA"]), Some(PathBuf::from("SERVICE_DATA")));
        assert_eq!(parent(&["SERVICE_INDEX"]), None);
        assert_eq!(parent(&[]), Some(sandbox()));
        mesos_node::advice::install();
        assert!(JournalError::None.to_string().contains("add a `volume`"));
    }

    #[test]
    #[expect(clippy::disallowed_methods, reason = "users call it, and it must work")]
    fn server_that_the_closure_starts_outlives_it() {
        let mut address = None;
        let start = async || {
            let listener = TcpListener::bind("127.0.0.1:0").await?;
            address = Some(listener.local_addr()?);
            tokio::spawn(async move { listener.accept().await?.0.write_all(b"hello").await });
            Ok(())
        };
        blocking::wait(with_tokio(start)).unwrap();
        let mut text = String::new();
        TcpStream::connect(address.unwrap()).unwrap().read_to_string(&mut text).unwrap();
        assert_eq!(text, "hello");
    }
}
