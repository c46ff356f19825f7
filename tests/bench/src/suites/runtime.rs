//! How fast and how small are actors in one process?

use std::{
    io::{BufRead, BufReader, Read, Write},
    process::{Child, ChildStdout, Command, Stdio},
    time::{Duration, Instant},
};

use libprocess::{keys::ClusterKey, prelude::*};
use tempfile::TempDir;

use super::{Plan, WITHIN};
use crate::figure::{Goal, median};

/// Display name, and name for the program of the peers. All mailboxes hold as many messages as ours where they can.
const PEERS: [(&str, &str); 3] = [("actix", "actix"), ("ractor (unbounded)", "ractor"), ("kameo", "kameo")];
const LONG: Duration = Duration::from_secs(600);

pub(super) fn plans(quick: bool) -> Vec<Plan> {
    let scale = if quick { 1 } else { 5 };
    let plan = |name: &'static str, unit, (round, part): (&str, usize), n: u64, peers: bool, goals: &[Goal]| {
        let words = vec![round.to_owned(), n.to_string()];
        let peer = |(name, peer): (&'static str, &str)| (name, [vec![peer.to_owned()], words.clone()].concat());
        let peers = if peers { PEERS.map(peer).into() } else { Vec::new() };
        Plan { name, unit, ours: words, part, peers, higher: unit == "/s", goals: goals.to_vec(), published: None }
    };
    use Goal::{AtLeast, AtMost, TimesPeer};
    let (tells, asks, across) = (1_000_000 * scale, 100_000 * scale, 10_000 * scale);
    vec![
        plan("tell_1to1", "/s", ("tell_1to1", 0), tells, true, &[AtLeast(12e6), TimesPeer(2.5)]),
        plan("tell_same", "/s", ("tell_same", 0), tells, true, &[AtLeast(15e6), TimesPeer(1.0)]),
        plan("tell_8to1", "/s", ("tell_8to1", 0), tells, false, &[AtLeast(12e6)]),
        plan("ask_p50", "ns", ("ask", 0), asks, true, &[AtMost(500.0)]),
        plan("ask_p99", "ns", ("ask", 1), asks, true, &[AtMost(5_000.0)]),
        plan("ask_p50_across", "ns", ("ask_across", 0), across, true, &[]),
        plan("ask_p99_across", "ns", ("ask_across", 1), across, true, &[]),
        plan("idle_actor", "B", ("million", 0), 1_000_000, false, &[AtMost(640.0)]),
        plan("spawn", "/s", ("million", 1), 1_000_000, false, &[AtLeast(0.8e6)]),
        plan("million", "MB", ("million", 2), 1_000_000, false, &[AtMost(700.0)]),
        plan("million_time", "s", ("million", 3), 1_000_000, false, &[AtMost(5.0)]),
        plan("million_rest", "% of peak", ("million", 4), 1_000_000, false, &[AtMost(10.0)]),
        Plan {
            peers: vec![("nobody looks", [WITHIN, "1"].map(str::to_owned).into())],
            higher: true,
            ours: ["seen", &scale.to_string()].map(str::to_owned).into(),
            ..plan("inspect_cost", "/s", ("", 0), 0, false, &[TimesPeer(0.97)])
        },
    ]
}

pub(super) async fn round(name: &str, numbers: &[u64]) -> Option<Result<Vec<f64>, String>> {
    let n = numbers.first().copied().unwrap_or(1);
    Some(match name {
        "seen" => seen(n).await,
        "million" => million(n).await,
        "spawn_each" => spawn_each(n).await,
        "tell_1to1" => tell(n, 1, true).await,
        "tell_same" => tell(n, 1, false).await,
        "tell_8to1" => tell(n, 8, true).await,
        "ask" => ask(n, false).await,
        "ask_across" => ask(n, true).await,
        _ => return None,
    })
}

/// The message of all contestants: an enum of 32 bytes.
#[derive(Debug)]
enum Message {
    Add { n: u64, _more: [u64; 2] },
    Total { reply: Reply<u64> },
}

/// Receives and adds up.
struct Receiver {
    total: u64,
}

impl Actor for Receiver {
    type Args = ();
    type Message = Message;

    async fn start((): (), _ctx: &mut Context<Self>) -> Result<Self, Exit> {
        Ok(Receiver { total: 0 })
    }

    async fn handle(&mut self, message: Message, _ctx: &mut Context<Self>) -> Result<(), Exit> {
        match message {
            Message::Add { n, .. } => self.total += n,
            Message::Total { reply } => reply.send(self.total),
        }
        Ok(())
    }
}

#[derive(Debug)]
enum Drive {
    /// Sends `count` messages, then replies.
    Tell { to: Pid<Message>, count: u64, done: Reply<()> },
    /// Makes `count` requests, and replies with their latencies.
    Ask { whom: Pid<Message>, count: u64, done: Reply<Vec<u64>> },
}

/// Sends or asks from inside an actor.
struct Driver;

impl Actor for Driver {
    type Args = ();
    type Message = Drive;

    async fn start((): (), _ctx: &mut Context<Self>) -> Result<Self, Exit> {
        Ok(Driver)
    }

    async fn handle(&mut self, message: Drive, _ctx: &mut Context<Self>) -> Result<(), Exit> {
        match message {
            Drive::Tell { to, count, done } => {
                for n in 0..count {
                    to.send(Message::Add { n, _more: [n; 2] }).await?;
                }
                done.send(());
            }
            Drive::Ask { whom, count, done } => {
                let mut times = Vec::with_capacity(count as usize);
                for _ in 0..count {
                    let begun = Instant::now();
                    whom.ask(|reply| Message::Total { reply }, LONG).await?;
                    times.push(begun.elapsed().as_nanos() as u64);
                }
                done.send(times);
            }
        }
        Ok(())
    }
}

/// A node configured like a user's: an address (so it serves HTTP and is reachable), a cluster key and a journal. Also
/// returns the journal's directory, which must outlive the node, and the receiver, which with `across` runs on a different
/// thread from the next actor.
async fn scene(across: bool) -> Result<(TempDir, Node, Pid<Message>), String> {
    let folder = tempfile::tempdir().map_err(|error| error.to_string())?;
    assert_eq!(size_of::<Message>(), 32, "all contestants send messages of 32 bytes");
    let node = Node::builder().threads(2).on_idle(mesos_memory::give_back);
    let node = node.bind("127.0.0.1:0").key(ClusterKey::generate()).start().await.map_err(|error| error.to_string())?;
    // Before the journal, which takes the next of the two threads as well.
    let receiver = node.spawn::<Receiver>("receiver", ());
    let receiver = if across { receiver.spread() } else { receiver };
    let receiver = receiver.await.map_err(|error| error.to_string())?;
    node.open_journal(folder.path()).await.map_err(|error| error.to_string())?;
    Ok((folder, node, receiver))
}

async fn tell(n: u64, senders: u64, across: bool) -> Result<Vec<f64>, String> {
    let (_folder, node, receiver) = scene(across).await?;
    let mut drivers = Vec::new();
    for at in 0..senders {
        drivers.push(node.spawn::<Driver>(format!("driver-{at}"), ()).await.map_err(|error| error.to_string())?);
    }
    let begun = Instant::now();
    let mut waits = Vec::new();
    for driver in &drivers {
        let to = receiver.clone();
        waits.push(driver.ask(|done| Drive::Tell { to, count: n / senders, done }, LONG));
    }
    for wait in waits {
        wait.await.map_err(|error| error.to_string())?;
    }
    // `ask` does not wait for capacity, and the last messages may fill the mailbox.
    let (reply, total) = Reply::pair();
    receiver.send(Message::Total { reply }).await.map_err(|error| error.to_string())?;
    let total = total.await.map_err(|error| error.to_string())?;
    let elapsed = begun.elapsed();
    let each = n / senders;
    assert_eq!(total, senders * (each * (each - 1) / 2), "a message was lost");
    Ok(vec![(each * senders) as f64 / elapsed.as_secs_f64()])
}

/// The median and p99 latency in ns.
async fn ask(n: u64, across: bool) -> Result<Vec<f64>, String> {
    let (_folder, node, whom) = scene(across).await?;
    let driver = node.spawn::<Driver>("driver", ()).await.map_err(|error| error.to_string())?;
    let times = driver.ask(|done| Drive::Ask { whom, count: n, done }, LONG).await;
    let mut times = times.map_err(|error| error.to_string())?;
    times.sort_unstable();
    Ok([0.50, 0.99].map(|q| times[((times.len() - 1) as f64 * q) as usize] as f64).into())
}

/// Bytes of memory that this process holds.
pub(super) fn resident() -> f64 {
    mesos_memory::resident().map_or(f64::NAN, |pages| pages as f64 * 4096.0)
}

/// The most bytes of memory that this process ever held.
fn peak_resident() -> Result<f64, String> {
    let status = std::fs::read_to_string("/proc/self/status").map_err(|error| error.to_string())?;
    let line = status.lines().find_map(|line| line.strip_prefix("VmHWM:"));
    let kib = line.and_then(|line| line.trim().strip_suffix(" kB")?.parse::<f64>().ok());
    kib.map(|kib| kib * 1024.0).ok_or_else(|| "/proc/self/status does not say VmHWM".to_owned())
}

/// Starts its children under a supervisor, from inside an actor.
struct Parent;

#[derive(Debug)]
struct Populate {
    count: u64,
    done: Reply<Supervisor>,
}

impl Actor for Parent {
    type Args = ();
    type Message = Populate;

    async fn start((): (), _ctx: &mut Context<Self>) -> Result<Self, Exit> {
        Ok(Parent)
    }

    async fn handle(&mut self, Populate { count, done }: Populate, ctx: &mut Context<Self>) -> Result<(), Exit> {
        let supervisor = ctx.supervisor("many").start().await?;
        let names = (0..count).map(|n| (format!("actor-{n}").into(), ()));
        supervisor.children::<Receiver>(names).await?;
        done.send(supervisor);
        Ok(())
    }
}

/// Starts children one at a time, and waits for each.
struct SequentialParent;

impl Actor for SequentialParent {
    type Args = ();
    type Message = Populate;

    async fn start((): (), _ctx: &mut Context<Self>) -> Result<Self, Exit> {
        Ok(SequentialParent)
    }

    async fn handle(&mut self, Populate { count, done }: Populate, ctx: &mut Context<Self>) -> Result<(), Exit> {
        let supervisor = ctx.supervisor("many").start().await?;
        for n in 0..count {
            supervisor.child::<Receiver>(format!("actor-{n}"), ()).start().await?;
        }
        done.send(supervisor);
        Ok(())
    }
}

/// Actors started per second.
async fn spawn_each(n: u64) -> Result<Vec<f64>, String> {
    let (_folder, node, _) = scene(false).await?;
    let parent = node.spawn::<SequentialParent>("parent", ()).await.map_err(|error| error.to_string())?;
    let begun = Instant::now();
    parent.ask(|done| Populate { count: n, done }, LONG).await.map_err(|error| error.to_string())?;
    Ok(vec![n as f64 / begun.elapsed().as_secs_f64()])
}

/// Bytes per idle actor, actors started per second, megabytes at the peak, seconds to start a million actors, tell each one
/// something and stop them all, and what of the peak is still held afterwards, in percent: after five seconds, or as soon as
/// it is a tenth.
async fn million(n: u64) -> Result<Vec<f64>, String> {
    let (_folder, node, _) = scene(false).await?;
    let parent = node.spawn::<Parent>("parent", ()).await.map_err(|error| error.to_string())?;
    let (before, begun) = (resident(), Instant::now());
    let supervisor = parent.ask(|done| Populate { count: n, done }, LONG).await.map_err(|error| error.to_string())?;
    let started = n as f64 / begun.elapsed().as_secs_f64();
    let idle = (resident() - before) / n as f64;
    assert!(node.actors() as u64 > n, "not all actors live");
    let mut last = None;
    for at in 0..n {
        let actor = node.find::<Message>(&format!("actor-{at}")).ok_or("an actor is missing")?;
        actor.tell(Message::Add { n: 1, _more: [1; 2] }).map_err(|error| error.to_string())?;
        last = Some(actor);
    }
    let last = last.ok_or("there are no actors")?;
    let total = last.ask(|reply| Message::Total { reply }, LONG).await.map_err(|error| error.to_string())?;
    assert_eq!(total, 1);
    drop(last);
    node.stop(&supervisor.pid(), LONG).await;
    drop(supervisor);
    let elapsed = begun.elapsed();
    // The peak of the whole run, since shutdown may use more than the steady state.
    let peak = peak_resident()?;
    assert!(node.actors() < 100, "{} actors still live", node.actors());
    // This thread is not a worker of the node, so it must release the memory of its messages itself.
    mesos_memory::give_back();
    // The end of this process is no part of what is measured.
    std::mem::forget(node.clone());
    let rest = || (resident() - before).max(0.0) / peak * 100.0;
    for _ in 0..50 {
        if rest() <= 10.0 {
            break;
        }
        tokio::time::sleep(Duration::from_millis(100)).await;
    }
    Ok(vec![idle, started, peak / 1e6, elapsed.as_secs_f64(), rest()])
}

/// The length of one period, in which another process inspects the node once or not at all.
const SIGHT: Duration = Duration::from_millis(250);

/// Messages per second on one thread during inspection, and the ratio without inspection. Adjacent periods are compared,
/// because the variance between processes, and over seconds, exceeds the effect.
async fn seen(scale: u64) -> Result<Vec<f64>, String> {
    let (_folder, node, receiver) = scene(false).await?;
    let driver = node.spawn::<Driver>("driver", ()).await.map_err(|error| error.to_string())?;
    let mut looker = Looker::start(&node.address().to_string())?;
    let tell = async || {
        let (to, count) = (receiver.clone(), 1_000_000);
        let told = driver.ask(|done| Drive::Tell { to, count, done }, LONG).await;
        told.map(|()| count).map_err(|error| error.to_string())
    };
    // Warm up both actors before measuring.
    tell().await?;
    looker.ask()?;
    looker.has_looked()?;
    let mut rates = [Vec::new(), Vec::new()];
    for looked_at in [true, false, false, true].repeat(2 * usize::try_from(scale).unwrap_or(1)) {
        let (mut sent, begun) = (0, Instant::now());
        if looked_at {
            looker.ask()?;
        }
        while begun.elapsed() < SIGHT {
            sent += tell().await?;
        }
        if looked_at {
            looker.has_looked()?;
        }
        rates[usize::from(!looked_at)].push(sent as f64 / begun.elapsed().as_secs_f64());
    }
    let [seen, unseen] = rates;
    let times = unseen.iter().zip(&seen).map(|(unseen, seen)| unseen / seen).collect();
    Ok(vec![median(seen), median(times)])
}

/// Another process that reads tree, top and a mailbox when it is asked to.
struct Looker {
    child: Child,
    says: BufReader<ChildStdout>,
}

impl Looker {
    fn start(address: &str) -> Result<Looker, String> {
        let program = std::env::current_exe().map_err(|error| error.to_string())?;
        let mut child = Command::new(program)
            .args(["runtime", "--round", "look", address])
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .spawn()
            .map_err(|error| error.to_string())?;
        let output = child.stdout.take().ok_or("the looker has no output")?;
        Ok(Looker { child, says: BufReader::new(output) })
    }

    fn ask(&mut self) -> Result<(), String> {
        let input = self.child.stdin.as_mut().ok_or("the looker has no input")?;
        input.write_all(b"look\n").map_err(|error| error.to_string())
    }

    fn has_looked(&mut self) -> Result<(), String> {
        let mut line = String::new();
        self.says.read_line(&mut line).map_err(|error| error.to_string())?;
        if line == "looked\n" { Ok(()) } else { Err(format!("the looker says {line:?}")) }
    }
}

impl Drop for Looker {
    fn drop(&mut self) {
        // It ends with its input.
        drop(self.child.stdin.take());
        let _ = self.child.wait();
    }
}

/// Inspects the node once per input line, and returns the count.
pub(super) fn look(address: &str) -> Result<f64, String> {
    let mut looks = 0.0;
    for line in std::io::stdin().lines() {
        line.map_err(|error| error.to_string())?;
        for path in ["/inspect/tree", "/inspect/top", "/inspect/mailbox/receiver"] {
            let body = get(address, path).map_err(|error| format!("{path}: {error}"))?;
            if !body.starts_with("HTTP/1.1 200") {
                return Err(format!("{path}: {}", body.lines().next().unwrap_or("no answer")));
            }
        }
        println!("looked");
        looks += 1.0;
    }
    Ok(looks)
}

fn get(address: &str, path: &str) -> std::io::Result<String> {
    let mut stream = std::net::TcpStream::connect(address)?;
    write!(stream, "GET {path} HTTP/1.1\r\nHost: {address}\r\nConnection: close\r\n\r\n")?;
    let mut body = Vec::new();
    stream.read_to_end(&mut body)?;
    Ok(String::from_utf8_lossy(&body).into_owned())
}
