//! Does memory stay flat at full load, with restarts, for ten minutes?

use std::{
    collections::BTreeMap,
    time::{Duration, Instant},
};

use libprocess::prelude::*;

use super::{Plan, runtime::resident};
use crate::figure::Goal;

pub(super) fn plans(quick: bool) -> Vec<Plan> {
    let seconds: u64 = if quick { 40 } else { 600 };
    let plan = |name: &'static str, unit, part, goals: &[Goal]| Plan {
        name,
        unit,
        ours: vec!["soak".to_owned(), seconds.to_string()],
        part,
        peers: Vec::new(),
        higher: false,
        goals: goals.to_vec(),
        published: None,
    };
    // The numbers of a round: how far the mean of any tenth of the time went from that of the second tenth, in percent; what
    // was handled; restarts; the means from the second tenth on. The first tenth is warm-up.
    vec![
        plan("soak", "%", 0, &[Goal::AtMost(5.0)]),
        plan("soak_handled", "/s", 1, &[]),
        plan("soak_restarts", "", 2, &[]),
        plan("soak_memory_early", "MB", 3, &[]),
        plan("soak_memory_last", "MB", 11, &[]),
    ]
}

pub(super) async fn round(name: &str, n: u64) -> Option<Result<Vec<f64>, String>> {
    if name != "soak" {
        return None;
    }
    Some(soak(n).await)
}

/// Bounces messages (balls) until it sees a newer one of the same throw. A bad ball crashes it.
struct Player {
    handled: u64,
    /// The newest generation seen of each throw. Older balls are dropped, which bounds the messages in flight, so the
    /// workload itself cannot grow.
    newest: BTreeMap<Throw, u64>,
}

/// The index of the player that the balls were thrown for.
type Throw = usize;

/// The sender of a bad ball detects the crash by the dropped reply.
#[derive(Debug, Serialize, Deserialize, Wire)]
#[wire(name = "bench.ball", version = 1)]
enum Ball {
    Pass { back: Pid<Ball>, throw: Throw, time: u64, filling: Vec<u8> },
    Bad { _over: Reply<()> },
    Handled { reply: Reply<u64> },
}

impl Actor for Player {
    type Args = ();
    type Message = Ball;

    async fn start((): (), ctx: &mut Context<Self>) -> Result<Self, Exit> {
        ctx.accept_remote();
        Ok(Player { handled: 0, newest: BTreeMap::new() })
    }

    async fn handle(&mut self, ball: Ball, ctx: &mut Context<Self>) -> Result<(), Exit> {
        match ball {
            Ball::Pass { back, throw, time, filling } => {
                self.handled += 1;
                let newest = self.newest.entry(throw).or_default();
                *newest = time.max(*newest);
                if *newest == time {
                    // A restarting player drops the ball, and new ones are thrown. Wait for capacity instead of dropping, or
                    // the number in flight would depend on thread scheduling.
                    let _ = back.send(Ball::Pass { back: ctx.me(), throw, time, filling }).await;
                }
            }
            Ball::Bad { .. } => return Err(Exit::failed("a bad ball")),
            Ball::Handled { reply } => reply.send(self.handled),
        }
        Ok(())
    }
}

/// Players per node. They use about 90 MB, so the few MB that the allocator caches do not look like growth.
const PLAYERS: u64 = 768;

/// Balls that a player and its partner begin with, locally and over the network: too few to fill a mailbox or use up the
/// credit, so that the two never wait for each other.
const BALLS: [usize; 2] = [100, 10];

/// Frequent enough to detect a leak of one kilobyte per restart.
const BETWEEN_RESTARTS: Duration = Duration::from_millis(100);

const LONG: Duration = Duration::from_secs(60);

/// A player's partner. Half of the pairs are local and half are remote.
fn partner(at: Throw, players: usize) -> usize {
    let half = players / 2;
    if at.is_multiple_of(2) { at / half * half + (at + 1) % half } else { (at + half) % players }
}

/// Gives a player balls to play with its partner.
async fn throw(players: &[(Node, Pid<Ball>)], at: Throw, time: u64) -> Result<(), String> {
    let ((node, one), (their_node, partner)) = (&players[at], &players[partner(at, players.len())]);
    let address = format!("{}@{}", partner.address().name, their_node.address());
    let back = between_incarnations(async || node.connect::<Ball>(address.clone()).await).await?;
    for _ in 0..BALLS[at % 2] {
        between_incarnations(async || {
            one.send(Ball::Pass { back: back.clone(), throw: at, time, filling: vec![0; 400] }).await
        })
        .await?;
    }
    Ok(())
}

/// Retries while the name is unregistered: a restart takes a few milliseconds.
async fn between_incarnations<T, E: std::fmt::Display>(mut reach: impl AsyncFnMut() -> Result<T, E>) -> Result<T, String> {
    let mut tried = 0;
    loop {
        match reach().await {
            Err(_) if tried < 1_000 => tokio::time::sleep(Duration::from_millis(2)).await,
            reached => return reached.map_err(|error| error.to_string()),
        }
        tried += 1;
    }
}

/// Messages handled by a player's current incarnation, or by the next if it has exited.
async fn handled_by(player: &Pid<Ball>) -> Result<u64, String> {
    between_incarnations(async || player.ask(|reply| Ball::Handled { reply }, LONG).await).await
}

async fn soak(seconds: u64) -> Result<Vec<f64>, String> {
    let folder = tempfile::tempdir().map_err(|error| error.to_string())?;
    let key = folder.path().join("key");
    libprocess::keys::ClusterKey::generate().write(&key).map_err(|error| error.to_string())?;
    let key = key.display().to_string();
    let node = async || {
        let node = Node::builder().bind("127.0.0.1:0").cluster_key(&key).threads(1).on_idle(mesos_memory::give_back);
        node.start().await.map_err(|error| error.to_string())
    };
    let (here, there) = (node().await?, node().await?);
    let mut players = Vec::new();
    for node in [&here, &there] {
        let team = node.supervisor("team").intensity(u32::MAX, Duration::from_secs(1));
        let team = team.backoff(Duration::from_millis(1)..=Duration::from_millis(10)).start().await;
        let team = team.map_err(|error| error.to_string())?;
        for at in 0..PLAYERS {
            let player =
                team.child::<Player>(format!("player-{at}"), ()).start().await.map_err(|error| error.to_string())?;
            players.push((node.clone(), player));
        }
    }
    let begun = Instant::now();
    for at in 0..players.len() {
        throw(&players, at, 0).await?;
    }
    let mut memory: [Vec<f64>; 10] = Default::default();
    let (mut handled, mut restarts) = (0, 0_usize);
    while begun.elapsed() < Duration::from_secs(seconds) {
        tokio::time::sleep(BETWEEN_RESTARTS).await;
        // Restart the players in turn. A restart loses the player's balls, so it and its partners get new ones, which keeps
        // the load constant.
        let at = restarts * 7 % players.len();
        handled += handled_by(&players[at].1).await?;
        if players[at].1.ask(|reply| Ball::Bad { _over: reply }, LONG).await.is_ok() {
            return Err("a player lives on after a bad ball".into());
        }
        restarts += 1;
        // Wait for the next incarnation, or the new balls would be lost too.
        handled_by(&players[at].1).await?;
        for lost in (0..players.len()).filter(|lost| *lost == at || partner(*lost, players.len()) == at) {
            throw(&players, lost, restarts as u64).await?;
        }
        let tenth = (begun.elapsed().as_secs_f64() * 10.0 / seconds as f64) as usize;
        memory[tenth.min(9)].push(resident());
    }
    for (_, player) in &players {
        handled += handled_by(player).await?;
    }
    let means: Vec<f64> = memory.iter().map(|tenth| tenth.iter().sum::<f64>() / tenth.len() as f64).collect();
    if means.iter().any(|mean| mean.is_nan()) {
        return Err("the soak was too short to compare anything".into());
    }
    let away = means[2..].iter().map(|mean| (mean - means[1]).abs() / means[1] * 100.0).fold(0.0, f64::max);
    let figures = [away, handled as f64 / begun.elapsed().as_secs_f64(), restarts as f64];
    Ok(figures.into_iter().chain(means[1..].iter().map(|bytes| bytes / 1e6)).collect())
}
