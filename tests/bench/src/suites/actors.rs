//! Users' own actors on three agents. This program also plays the copies, with the actors of `mesos new actors`.

#[path = "../../../../examples/ping"]
mod ping {
    pub(super) mod counter;
    pub(super) mod pinger;
}

use std::{env, fs, io::Read, net::SocketAddr, path::Path, process::Command, thread::sleep, time::Instant};

use libprocess::{http, keys::ClusterKey, os::blocking::wait, prelude::*};
use mesos_conformance::ports;
use mesos_task::Client;
use nix::{
    sys::signal::{Signal, kill},
    unistd,
};
use serde_json::{Value, json};

use super::ha::daemons::{Cluster, Outcome, Process, wait_for};
use crate::figure::{Figure, Goal, median};

const COPIES: usize = 3;
const PROGRAM_BYTES: u64 = 30_000_000;

pub(super) fn figures(quick: bool, only: &str) -> Outcome<Vec<Figure>> {
    let (rounds, tasks) = if quick { (1, 30) } else { (5, 200) };
    let site = Site::start()?;
    let mut figures = Vec::new();
    if "actors_up".starts_with(only) {
        let (ours, installed) = in_turns(rounds, || site.time_up(Source::Upload), || site.time_up(Source::Installed))?;
        figures.push(Figure::new("actors_up", ours, "s").beside("installed", installed).goal(Goal::AtMost(installed + 1.0)));
    }
    if "member_out".starts_with(only) {
        let (ours, gossip) = in_turns(rounds, || site.time_kill(), || site.time_kill_with_gossip())?;
        figures.push(Figure::new("member_out", ours, "s").beside("gossip alone", gossip).goal(Goal::WithinPeer(0.25)));
    }
    if "identity_cost".starts_with(only) {
        let command = format!("'{}' actors --round start_node", env::current_exe()?.display());
        let with = || site.launch_rate(tasks, &["--group=rate", &format!("exec {command}")]);
        let without = || site.launch_rate(tasks, &[&format!("unset MESOS_SANDBOX; exec {command}")]);
        let (with, without) = in_turns(rounds, with, without)?;
        figures.push(Figure::new("identity_cost", with, "tasks/s").beside("without", without).goal(Goal::TimesPeer(0.8)));
    }
    Ok(figures)
}

/// The medians of two measurements that take turns.
fn in_turns(rounds: usize, ours: impl Fn() -> Outcome<f64>, other: impl Fn() -> Outcome<f64>) -> Outcome<(f64, f64)> {
    let pairs = (0..rounds).map(|_| Ok((ours()?, other()?))).collect::<Outcome<Vec<_>>>()?;
    let (ours, other) = pairs.into_iter().unzip();
    Ok((median(ours), median(other)))
}

async fn start_ping(node: &Node) -> Result<(), Exit> {
    let supervisor = node.supervisor("top").start().await?;
    supervisor.child::<ping::counter::Counter>("counter", ()).start().await?;
    supervisor.child::<ping::pinger::Pinger>("pinger", ()).start().await?;
    Ok(())
}

/// The programs that the tasks, and the copies outside the cluster, run.
pub(super) fn round(words: &[String]) -> Option<Result<Vec<f64>, String>> {
    let outcome = match super::words(words)[..] {
        ["start_node"] => wait(mesos_task::node()).map(drop),
        ["ping_in_task"] => wait(async {
            let node = mesos_task::node().await?;
            start_ping(&node).await?;
            mesos_task::serve(&node).await
        }),
        ["ping_with_gossip", address, seed] => wait(async {
            let node = Node::builder().bind(address).seeds([seed.parse::<std::net::SocketAddr>()?]).start().await?;
            start_ping(&node).await?;
            node.wait_for_shutdown().await
        }),
        _ => return None,
    };
    Some(outcome.map(|()| Vec::new()).map_err(|why| why.to_string()))
}

#[derive(Clone, Copy, PartialEq)]
enum Source {
    Upload,
    Installed,
}

struct Site {
    _daemons: Vec<Process>,
    cluster: Cluster,
    client: Client,
}

impl Site {
    fn start() -> Outcome<Site> {
        let cluster = Cluster::start(1)?;
        let mut daemons = vec![cluster.spawn("start services", &["--port=0", "--master", cluster.list()])?];
        for number in 0..COPIES {
            let own = [format!("--port={}", ports::free()), format!("--work_dir=agent{number}")];
            let resources = "--resources=cpus:8;mem:16384";
            let flags = ["--ip=127.0.0.1", "--no-keep_tasks", resources, "--master", cluster.list(), &own[0], &own[1]];
            daemons.push(cluster.spawn("agent", &flags)?);
        }
        let key = ClusterKey::load(cluster.path("key"))?;
        let node = wait(Node::builder().bind("127.0.0.1:0").role(Role::Operator).key(key).start())?;
        let site = Site { client: Client::through_masters(&node, cluster.list())?, _daemons: daemons, cluster };
        wait_for("the agents", || (site.cluster.master_metric("slaves_active")? == COPIES as f64).then_some(()))?;
        wait_for("the scheduler", || site.mesos("service list", &[]).ok())?;
        // A new leader makes clients wait for unknown names, and they would poll too slowly for a measurement.
        sleep(secs(15));
        Ok(site)
    }

    fn mesos(&self, command: &str, arguments: &[&str]) -> Outcome<()> {
        self.cluster.spawn(command, &[&["--master", self.cluster.list()], arguments].concat())?.succeed()
    }

    fn write_stack(&self, source: Source) -> Outcome<()> {
        let program = self.cluster.path("ping");
        write_program(&program)?;
        let (upload, program) = match source {
            Source::Upload => (vec!["ping"], Path::new("./ping")),
            Source::Installed => (Vec::new(), program.as_path()),
        };
        let pids = self.cluster.path("pid-");
        let command =
            format!("echo $$ >'{}'$SERVICE_INDEX; exec '{}' actors --round ping_in_task", pids.display(), program.display());
        let node = json!({ "upload": upload, "command": command, "actors": true, "instances": "every_agent" });
        Ok(fs::write(self.cluster.path("ping.yaml"), json!({ "name": "ping", "services": { "node": node } }).to_string())?)
    }

    fn nodes(&self, name: &str) -> Vec<SocketAddr> {
        let Ok(counter) = wait(self.client.actor::<ping::counter::Request>(&format!("{name}/counter"))) else {
            return Vec::new();
        };
        wait(counter.pids()).iter().map(|pid| pid.address().node).collect()
    }

    /// Waits until each copy has had an answer from the others.
    fn await_answers(&self, nodes: impl Fn() -> Vec<SocketAddr>) -> Outcome<Vec<SocketAddr>> {
        let has_all = |node: &&SocketAddr| {
            let pinger = self.client.node().pid(&Address::new("pinger", **node));
            wait(pinger.ask(ping::pinger::GetPeers, secs(1))).is_ok_and(|peers| peers.len() == COPIES - 1)
        };
        wait_for("the copies", || Some(nodes()).filter(|nodes| nodes.iter().filter(has_all).count() == COPIES))
    }

    fn up(&self) -> Outcome<Vec<SocketAddr>> {
        self.mesos("service up", &["ping.yaml", "--detach"])?;
        self.await_answers(|| self.nodes("ping"))
    }

    fn down(&self) -> Outcome<()> {
        self.mesos("service down", &["ping", "--wait"])
    }

    fn time_up(&self, source: Source) -> Outcome<f64> {
        self.write_stack(source)?;
        let begun = Instant::now();
        self.up()?;
        let seconds = begun.elapsed().as_secs_f64();
        self.down()?;
        Ok(seconds)
    }

    fn time_kill(&self) -> Outcome<f64> {
        self.write_stack(Source::Installed)?;
        let nodes = self.up()?;
        let victim = *self.nodes("ping.node-0").first().ok_or("ping.node-0 has ended")?;
        let seconds = self.time_removal(fs::read_to_string(self.cluster.path("pid-0"))?.trim().parse()?, victim, &nodes)?;
        self.down()?;
        Ok(seconds)
    }

    fn time_kill_with_gossip(&self) -> Outcome<f64> {
        let nodes = Vec::from_iter((0..COPIES).map(|_| SocketAddr::from(([127, 0, 0, 1], ports::free()))));
        let start = |address: &SocketAddr| {
            let mut command = Command::new(env::current_exe()?);
            command.args(["actors", "--round", "ping_with_gossip", &address.to_string(), &nodes[0].to_string()]);
            Process::spawn(command.env("MESOS_CLUSTER_KEY", self.cluster.path("key")))
        };
        let copies = nodes.iter().map(start).collect::<Outcome<Vec<_>>>()?;
        self.await_answers(|| nodes.clone())?;
        self.time_removal(copies[0].id(), nodes[0], &nodes)
    }

    fn time_removal(&self, process: u32, victim: SocketAddr, nodes: &[SocketAddr]) -> Outcome<f64> {
        // The copies start to monitor each other with their next round of gossip.
        sleep(secs(2));
        let begun = Instant::now();
        kill(unistd::Pid::from_raw(process.cast_signed()), Signal::SIGKILL)?;
        for node in nodes.iter().filter(|node| **node != victim) {
            wait_for("the removal", || {
                let response =
                    wait(self.client.node().fetch(*node, http::Request::get("/inspect/cluster"), secs(1))).ok()?;
                let cluster: Value = serde_json::from_slice(&response.body).ok()?;
                cluster["members"].as_array()?.iter().all(|member| member["node"] != json!(victim)).then_some(())
            })?;
        }
        Ok(begun.elapsed().as_secs_f64())
    }

    fn launch_rate(&self, tasks: u32, arguments: &[&str]) -> Outcome<f64> {
        let begun = Instant::now();
        self.mesos(&format!("run --instances={tasks} --mem=128"), arguments)?;
        Ok(f64::from(tasks) / begun.elapsed().as_secs_f64())
    }
}

/// This program, with random bytes after it, so that no master or agent has the file yet.
fn write_program(path: &Path) -> Outcome<()> {
    let _ = fs::remove_file(path);
    let padding = PROGRAM_BYTES.saturating_sub(fs::copy(env::current_exe()?, path)?).max(16);
    let mut file = fs::File::options().append(true).open(path)?;
    std::io::copy(&mut fs::File::open("/dev/urandom")?.take(padding), &mut file)?;
    Ok(file.sync_all()?)
}
