//! A process with emulated agents. It reads one [`Load`] per line, and replies to each line with its [`Counts`].

use std::{
    collections::BTreeMap,
    io::{BufRead, BufReader, Write},
    net::Ipv4Addr,
    process::{Child, ChildStdout, Command, Stdio},
    sync::{
        Arc, OnceLock,
        atomic::{AtomicBool, AtomicUsize, Ordering::Relaxed},
        mpsc,
    },
    time::{Duration, Instant},
};

use libprocess::{SharedThread, keys::ClusterKey, metrics::Counter, os::blocking::wait, prelude::*};
use mesos_access::{follower, security::Security};
use mesos_detector::Detector;
use mesos_protocol::framework::FrameworkInfo;
use parking_lot::Mutex;
use tokio::sync::Semaphore;

use super::agent::{Agent, Message};
use crate::suites::ha::daemons::{Cluster, Outcome};

pub(super) const ROUND: &str = "fleet";

/// A prime, so that stepping by it visits every agent, in an order that caches cannot follow.
const STRIDE: usize = 1_000_003;

/// The most nodes that are started but have no registered agent. With more, handshakes would time out and be repeated.
const STARTING_MAX: u64 = 32;

/// More would exceed the credit of the shared connections.
const SHARED_SEARCHES_MAX: usize = 512;

/// How tasks exit. The frameworks replace each one.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub(super) enum Load {
    None,
    /// This many per second.
    Paced(f64),
    /// This many at once, and then one for each task that starts.
    Window(usize),
    /// This many at once.
    Burst(usize),
}

#[derive(Clone, Copy, Debug, Default, Serialize, Deserialize)]
pub(super) struct Counts {
    pub(super) registrations: u64,
    pub(super) disconnections: u64,
    /// Tasks whose TASK_RUNNING was acknowledged.
    pub(super) started: u64,
    pub(super) finished: u64,
    /// Kills, refusals and shutdowns, of which a correct master sends none.
    pub(super) faults: u64,
}

/// What the agents of one process share.
pub(super) struct Shared {
    pub(super) detector: Detector,
    /// Limits the concurrent searches for the leader.
    pub(super) searches: Semaphore,
    pub(super) registrations: Counter,
    pub(super) disconnections: Counter,
    pub(super) finished: Counter,
    pub(super) faults: Counter,
    pub(super) usage_interval: Option<Duration>,
    started: Counter,
    agents: OnceLock<Vec<Pid<Message>>>,
    next: AtomicUsize,
    has_window: AtomicBool,
    frameworks: Mutex<BTreeMap<String, Arc<FrameworkInfo>>>,
}

impl Shared {
    pub(super) fn intern(&self, info: FrameworkInfo) -> Arc<FrameworkInfo> {
        self.frameworks.lock().entry(info.name.clone()).or_insert_with(|| Arc::new(info)).clone()
    }

    pub(super) fn on_started(&self) {
        self.started.increment();
        if self.has_window.load(Relaxed) {
            self.finish_next();
        }
    }

    /// Makes a task exit on the next agent.
    pub(super) fn finish_next(&self) {
        let Some(agents) = self.agents.get() else { return };
        let agent = &agents[self.next.fetch_add(1, Relaxed) % agents.len() * STRIDE % agents.len()];
        if agent.tell(Message::FinishOne).is_err() {
            self.faults.increment();
        }
    }

    fn counts(&self) -> Counts {
        Counts {
            registrations: self.registrations.value(),
            disconnections: self.disconnections.value(),
            started: self.started.value(),
            finished: self.finished.value(),
            faults: self.faults.value(),
        }
    }
}

/// What one process emulates.
#[derive(Clone, Copy, Serialize, Deserialize)]
pub(super) struct Shape {
    /// The loopback address of its nodes.
    pub(super) ip: Ipv4Addr,
    pub(super) agents: usize,
    /// If each agent has its own, they all run on one thread. Otherwise each node has a thread.
    pub(super) nodes: usize,
    pub(super) follows_policy: bool,
    /// How often each agent reports usage.
    pub(super) usage_interval: Option<Duration>,
}

/// Starts the nodes and their agents.
fn start(masters: &str, key: &ClusterKey, shape: Shape) -> Outcome<(Arc<Shared>, Vec<Node>)> {
    let is_separate = shape.nodes == shape.agents;
    if is_separate {
        // Huge pages would back each node's unused receive buffers. The first call keeps the allocator from enabling them.
        libprocess::os::process::allow_huge_pages(true);
        nix::sys::prctl::set_thp_disable(true)?;
    }
    let shared = Arc::new(Shared {
        detector: Detector::new(masters)?,
        searches: Semaphore::new(if is_separate { shape.agents } else { SHARED_SEARCHES_MAX }),
        registrations: Counter::default(),
        disconnections: Counter::default(),
        finished: Counter::default(),
        faults: Counter::default(),
        usage_interval: shape.usage_interval,
        started: Counter::default(),
        agents: OnceLock::new(),
        next: AtomicUsize::new(0),
        has_window: AtomicBool::new(false),
        frameworks: Mutex::default(),
    });
    let thread = SharedThread::start()?;
    let (mut nodes, mut turns, mut pids) = (Vec::new(), Vec::new(), Vec::new());
    for n in 0..shape.agents {
        if n < shape.nodes {
            let begun = Instant::now();
            while n as u64 >= shared.registrations.value() + STARTING_MAX {
                if begun.elapsed() > secs(90) {
                    return Err("the agents do not register".into());
                }
                std::thread::sleep(millis(5));
            }
            let builder = Node::builder().bind(format!("{}:0", shape.ip)).role(Role::Agent).key(key.clone());
            nodes.push(wait(if is_separate { builder.shared_thread(&thread) } else { builder.minimal() }.start())?);
            turns.push(Arc::new(Semaphore::new(1)));
        }
        let (node, hostname) = (&nodes[n % shape.nodes], format!("agent-{}-{n}", shape.ip));
        // Leaders send their invitations to the name of a real agent.
        let name = if is_separate { "agent".to_owned() } else { hostname.clone() };
        let args = (hostname, shared.clone(), turns[n % shape.nodes].clone(), n < shape.nodes);
        pids.push(wait(node.spawn::<Agent>(name, args).into_future())?);
        if shape.follows_policy && n < shape.nodes {
            node.set_gate(Security::default());
            wait(follower::start(node, shared.detector.clone(), None)).map_err(|why| why.to_string())?;
        }
    }
    shared.agents.get_or_init(|| pids);
    Ok((shared, nodes))
}

/// The process's main function. The words are the masters, the key file and the [`Shape`] in JSON.
pub(super) fn serve(words: &[String]) -> Outcome<()> {
    let [masters, key, shape] = words else { return Err("a fleet takes three arguments".into()) };
    libprocess::os::limits::raise_open_files()?;
    // Each node would reread a key that came from a file.
    let key = ClusterKey::from_text(&ClusterKey::load(key)?.to_text()).ok_or("the key is malformed")?;
    let (shared, _nodes) = start(masters, &key, serde_json::from_str(shape)?)?;

    let (sender, lines) = mpsc::sync_channel(1);
    std::thread::spawn(move || std::io::stdin().lines().map_while(Result::ok).try_for_each(|line| sender.send(line)));
    let (mut rate, mut since, mut done) = (0.0, Instant::now(), 0);
    loop {
        match lines.recv_timeout(if rate > 0.0 { millis(1) } else { mins(60) }) {
            Err(mpsc::RecvTimeoutError::Disconnected) => return Ok(()),
            Err(mpsc::RecvTimeoutError::Timeout) => {}
            Ok(line) => {
                if let Some(load) = serde_json::from_str(&line)? {
                    (rate, since, done) = (0.0, Instant::now(), 0);
                    shared.has_window.store(matches!(load, Load::Window(_)), Relaxed);
                    match load {
                        Load::None => {}
                        Load::Paced(per_second) => rate = per_second,
                        Load::Window(tasks) | Load::Burst(tasks) => (0..tasks).for_each(|_| shared.finish_next()),
                    }
                }
                println!("{}", serde_json::to_string(&shared.counts())?);
            }
        }
        let due = (since.elapsed().as_secs_f64() * rate) as u64;
        (done..due).for_each(|_| shared.finish_next());
        done = due;
    }
}

/// The benchmark's handle of such a process.
pub(super) struct Fleet {
    child: Child,
    replies: BufReader<ChildStdout>,
}

impl Fleet {
    pub(super) fn start(cluster: &Cluster, shape: Shape) -> Outcome<Fleet> {
        let mut command = Command::new(std::env::current_exe()?);
        command.args(["scale", "--round", ROUND, cluster.list()]).arg(cluster.path("key"));
        command.arg(serde_json::to_string(&shape)?);
        let mut child = command.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn()?;
        let replies = BufReader::new(child.stdout.take().ok_or("a fleet has no output")?);
        Ok(Fleet { child, replies })
    }

    /// With `None`, the load stays as it is.
    pub(super) fn request(&mut self, load: Option<Load>) -> Outcome<Counts> {
        let input = self.child.stdin.as_mut().ok_or("a fleet has no input")?;
        input.write_all(format!("{}\n", serde_json::to_string(&load)?).as_bytes())?;
        let mut line = String::new();
        self.replies.read_line(&mut line)?;
        serde_json::from_str(&line).map_err(|_| "a process with emulated agents has exited".into())
    }
}

impl Drop for Fleet {
    fn drop(&mut self) {
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}
