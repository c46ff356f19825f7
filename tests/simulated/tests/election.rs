//! The driver's leader election, request forwarding and deferred acknowledgements.

use futures_util::future::join;
use libprocess::{
    Node,
    http::{Request, Response, Writer, pipe},
    testing::{seeds, simulate},
};
use mesos_access::security::Security;
use mesos_driver::{
    Flags,
    leader::{Election, HttpCall, Leadership},
    prelude::*,
};
use mesos_kit::Cluster;
use serde_json::json;

/// Answers with a stream that names its node and the caller, and stays open. A DELETE makes it abdicate, and a
/// PUT makes it hang for a minute.
struct Streamer(Vec<Writer>);

impl Actor for Streamer {
    type Args = ((), Leadership);
    type Message = HttpCall;

    async fn start(_: Self::Args, _ctx: &mut Context<Self>) -> Result<Self, Exit> {
        Ok(Streamer(Vec::new()))
    }

    async fn handle(&mut self, HttpCall { request, reply, .. }: HttpCall, ctx: &mut Context<Self>) -> Result<(), Exit> {
        let (writer, reader) = pipe();
        writer.write(format!("{} {} {}", ctx.node().address(), request.rest, request.asker.unwrap_or_default())).await?;
        self.0.push(writer);
        reply.send(Response::stream("text/plain", reader));
        if request.method == "PUT" {
            ctx.node().sleep(mins(1)).await;
        }
        if request.method == "DELETE" { Err(Exit::Shutdown) } else { Ok(()) }
    }
}

#[test]
fn followers_forward_streams_and_take_over() {
    simulate(seeds(20).quick(2), async |sim| {
        let cluster = Cluster::new(&sim).start().await;
        let mut nodes = Vec::new();
        for address in ["10.0.2.1:80", "10.0.2.2:80"] {
            let node = sim.node(address).role(libprocess::Role::Framework).start().await;
            mesos_driver::join(&node, Flags::of_master(cluster.master_list())).await.unwrap();
            Election::new("streamer", "test").route("/api", "Streams.").start::<Streamer, _>(&node, ()).await.unwrap();
            nodes.push(node);
            sim.clock().advance(secs(2)).await;
        }
        let open = async |node: &Node, leader: &Node| {
            let stream = node
                .handle_request(Request { asker: Some("caller".into()), ..Request::get("/api/a") })
                .await
                .stream
                .unwrap();
            assert_eq!(stream.read().await.unwrap().unwrap(), format!("{} /a caller", leader.address()).as_bytes());
            stream
        };
        let stream = open(&nodes[1], &nodes[0]).await;
        assert_eq!(nodes[0].handle_request(Request::get("/election/forwarded")).await.status, 403);

        nodes[1].handle_request(Request { method: "DELETE".into(), ..Request::get("/api") }).await;
        assert!(stream.read().await.is_err(), "the stream ends with its leader");
        open(&nodes[0], &nodes[1]).await;

        sim.network().cut(&nodes[1]);
        sim.clock().advance(secs(13)).await;
        open(&nodes[0], &nodes[0]).await;
        assert_eq!(nodes[1].handle_request(Request::get("/api")).await.status, 503);
        assert_eq!(nodes[1].handle_request(Request::get("/ping")).await.body, b"pong");
    });
}

#[test]
fn stuck_leader_fails_its_probes() {
    simulate(seeds(5).quick(1), async |sim| {
        let cluster = Cluster::new(&sim).start().await;
        let node = sim.node("10.0.2.1:80").role(libprocess::Role::Framework).start().await;
        mesos_driver::join(&node, Flags::of_master(cluster.master_list())).await.unwrap();
        Election::new("streamer", "test").route("/api", "Streams.").start::<Streamer, _>(&node, ()).await.unwrap();
        node.handle_request(Request { method: "PUT".into(), ..Request::get("/api") }).await;
        for (pause, status) in [(15, 200), (10, 503), (40, 200)] {
            sim.clock().advance(secs(pause)).await;
            for path in ["/health", "/ready"] {
                assert_eq!(node.handle_request(Request::get(path)).await.status, status, "{path}");
            }
            let report = node.handle_request(Request::get(libprocess::waits::ROUTE)).await.body;
            assert_eq!(String::from_utf8_lossy(&report).contains("actor_stuck"), status == 503);
        }
    });
}

#[test]
fn request_before_the_policy_obeys_it() {
    for (has_users, status) in [(false, 200), (true, 401)] {
        simulate(seeds(20).quick(2), async move |sim| {
            let cluster = Cluster::new(&sim).start().await;
            if has_users {
                let operator = sim.node("10.0.8.1:1").role(libprocess::Role::Operator).start().await;
                let user = json!({ "name": "admin", "grants": [{ "level": "administrator" }] });
                let request = Request::post("/master/users/add", &user);
                assert_eq!(operator.fetch(cluster.master().address(), request, secs(30)).await.unwrap().status, 200);
            }
            // The first becomes the leader, and the second follows it.
            for address in ["10.0.2.1:80", "10.0.2.2:80"] {
                let node = sim.node(address).role(libprocess::Role::Framework).start().await;
                node.set_gate(Security::for_client());
                sim.network().cut(&node);
                mesos_driver::join(&node, Flags::of_master(cluster.master_list())).await.unwrap();
                Election::new("streamer", "test").route("/api", "Streams.").start::<Streamer, _>(&node, ()).await.unwrap();
                let reconnect = async {
                    sim.clock().advance(secs(1)).await;
                    sim.network().heal();
                };
                let (early, ()) = join(node.handle_request(Request::post("/api", &())), reconnect).await;
                assert_eq!(early.status, status, "{address}");
                assert_eq!(node.handle_request(Request::post("/api", &())).await.status, status, "{address}");
            }
        });
    }
}

/// Runs one task, and acknowledges only every second delivery.
struct Forgetful {
    driver: Driver,
    launched: bool,
    seen: Vec<&'static str>,
}

impl Actor for Forgetful {
    type Args = ();
    type Message = Event;

    async fn start((): (), ctx: &mut Context<Self>) -> Result<Self, Exit> {
        Ok(Forgetful {
            driver: Driver::subscribe(FrameworkInfo::named("forgetful"), ctx).await?,
            launched: false,
            seen: Vec::new(),
        })
    }

    async fn handle(&mut self, event: Event, _ctx: &mut Context<Self>) -> Result<(), Exit> {
        match event {
            Event::Offers(mut offers) if !std::mem::replace(&mut self.launched, true) => {
                self.driver.launch(offers.remove(0), [TaskInfo::command("true").cpus(1).mem(MiB(64))]);
            }
            Event::Update(update) => {
                let update = update.defer();
                self.seen.push(update.state.name());
                if self.seen.len().is_multiple_of(2) {
                    update.acknowledge();
                }
            }
            _ => {}
        }
        Ok(())
    }

    fn inspect(&self) -> Inspection {
        Inspection::of(&self.seen)
    }
}

#[test]
fn dropped_deferred_update_arrives_again() {
    simulate(seeds(10).quick(1), async |sim| {
        let mut cluster = Cluster::new(&sim).agents(1).start().await;
        let framework = cluster.run::<Forgetful>(()).await;
        sim.clock().advance(mins(1)).await;
        let twice = ["TASK_STARTING", "TASK_RUNNING", "TASK_FINISHED"].map(|state| [state; 2]).concat();
        assert_eq!(framework.node.inspect(&framework.pid, secs(1)).await.unwrap(), Inspection::of(&twice));
        assert_eq!(cluster.agent(0).unacknowledged().await, Some(0));
    });
}
