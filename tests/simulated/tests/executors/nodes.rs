//! The actor nodes of tasks: groups, stable names and their clients. Simulated nodes have no certificates.

use std::sync::{
    Arc,
    atomic::{AtomicU32, Ordering::Relaxed},
};

use libprocess::{Address, Node, Reply, Role, Wire, http};
use mesos_node::link::{Link, Stage};
use mesos_protocol::messages::task_nodes::{ACTOR, Caller, Origin, Refusal, Request, ToMaster};
use mesos_task::Client;

use super::*;

#[derive(Debug, serde::Serialize, serde::Deserialize, Wire)]
#[wire(name = "test.who", version = 1)]
struct Who(Reply<String>);

/// Replies slowly with the name of its task.
struct Echo(String);

impl Actor for Echo {
    type Args = String;
    type Message = Who;

    async fn start(task: String, ctx: &mut Context<Self>) -> Result<Self, Exit> {
        ctx.accept_remote();
        Ok(Echo(task))
    }

    async fn handle(&mut self, Who(reply): Who, ctx: &mut Context<Self>) -> Result<(), Exit> {
        ctx.node().sleep(millis(10)).await;
        reply.send(self.0.clone());
        Ok(())
    }
}

fn in_group(task: &str, group: &str) -> TaskDraft {
    command(task, FOREVER).label("mesos.group", group)
}

impl Scene {
    /// Launches a task, and starts a node that speaks for its container.
    async fn link(&self, task: &str, draft: TaskDraft) -> (Node, Link) {
        self.launch([draft]).await;
        let container = self.reaches(task, Running).await.container_status.unwrap().container_id.unwrap();
        let address = format!("10.9.0.1:{}", 31000 + self.log().updates.len());
        let node = self.cluster.sim().node(&address).start().await;
        let link = Link::start(&node, self.cluster.agent(0).node.address(), container, Stage::Starting).await.unwrap();
        (node, link)
    }

    async fn copy(&self, task: &str, draft: TaskDraft) -> Node {
        let (node, link) = self.link(task, draft).await;
        node.spawn::<Echo>("echo", task.to_owned()).await.unwrap();
        link.announce(Stage::Ready, &node).await.unwrap();
        link.confirmed(secs(30)).await.unwrap();
        node
    }

    async fn client(&self) -> Client {
        let node = self.cluster.sim().node("10.9.1.1:9000").start().await;
        Client::through_masters(&node, self.cluster.master_list()).unwrap()
    }
}

async fn pair(sim: &Sim) -> (Scene, Node, Node) {
    let scene = Scene::start(sim).await;
    let one = scene.copy("one", in_group("one", "shop.web")).await;
    let two = scene.copy("two", in_group("two", "shop.web")).await;
    scene.sleep(3).await;
    assert_eq!((one.members().len(), two.members().len()), (2, 2));
    (scene, one, two)
}

#[test]
fn ended_task_is_out_before_gossip_notices() {
    simulate(seeds(20).quick(2), async |sim| {
        let (scene, one, two) = pair(&sim).await;
        sim.crash(&two);
        scene.driver().kill(&id("two"));
        scene.reaches("two", Killed).await;
        scene.sleep(2).await;
        assert_eq!(one.members().len(), 1);
    });
}

/// The number of nodes of other groups whose certificates this node accepts.
async fn related_nodes(node: &Node) -> u64 {
    let keeper = node.untyped(&Address::new("mesos-group", node.address()));
    node.inspect(&keeper, secs(1)).await.unwrap().0["related_nodes"].as_u64().unwrap()
}

#[test]
fn related_groups_drop_an_ended_task() {
    simulate(seeds(10).quick(2), async |sim| {
        let (mut scene, one, _two) = pair(&sim).await;
        let front = scene.copy("front", in_group("front", "site").label("mesos.group.reaches", "shop")).await;
        let unrelated = scene.copy("unrelated", in_group("unrelated", "site")).await;
        let counts = async || [related_nodes(&one).await, related_nodes(&front).await, related_nodes(&unrelated).await];
        scene.sleep(2).await;
        assert_eq!(counts().await, [1, 2, 0]);

        scene.driver().kill(&id("two"));
        scene.reaches("two", Killed).await;
        scene.sleep(2).await;
        assert_eq!(counts().await, [1, 1, 0]);

        scene.cluster.kill_master();
        scene.cluster.restart_master().await;
        for _ in 0..90 {
            scene.sleep(1).await;
            assert_eq!(counts().await, [1, 1, 0]);
        }

        scene.driver().kill(&id("front"));
        scene.reaches("front", Killed).await;
        scene.sleep(2).await;
        assert_eq!(related_nodes(&one).await, 0);
    });
}

#[test]
fn group_and_client_outlive_master_and_agent() {
    simulate(seeds(20).quick(2), async |sim| {
        let (mut scene, one, _two) = pair(&sim).await;
        let echo = scene.client().await.actor::<Who>("shop.web/echo").await.unwrap();
        scene.cluster.kill_master();
        for second in 0..100 {
            match second {
                5 => scene.restart_agent(5).await,
                10 => scene.cluster.restart_master().await,
                _ => scene.sleep(1).await,
            }
            echo.ask(Who, secs(2)).await.unwrap();
            assert_eq!(one.members().len(), 2, "at second {second}");
        }
        scene.copy("three", in_group("three", "shop.web")).await;
        scene.sleep(3).await;
        assert_eq!((one.members().len(), echo.pids().await.len()), (3, 3));
    });
}

#[test]
fn new_client_waits_for_the_nodes_to_register_with_a_new_leader() {
    simulate(seeds(20).quick(2), async |sim| {
        let (mut scene, ..) = pair(&sim).await;
        scene.cluster.kill_master();
        scene.cluster.restart_master().await;
        let echo = scene.client().await.actor::<Who>("two/echo").await.unwrap();
        assert_eq!(echo.ask(Who, secs(5)).await.unwrap(), "two");
    });
}

#[test]
fn requests_avoid_a_killed_copy_that_is_still_listed() {
    simulate(seeds(20).quick(2), async |sim| {
        let (scene, one, _two) = pair(&sim).await;
        let client = scene.client().await;
        let (any, first) = (client.actor("shop/echo").await.unwrap(), client.actor("one/echo").await.unwrap());
        first.ask(Who, secs(5)).await.unwrap();
        sim.kill(&one);
        sim.clock().advance(secs(2)).await;
        for _ in 0..4 {
            assert_eq!(any.ask(Who, secs(5)).await.unwrap(), "two");
        }
        assert!(matches!(first.ask(Who, secs(1)).await, Err(mesos_task::Error::NotDelivered(_))));
    });
}

#[test]
fn stopping_copy_fails_no_request() {
    simulate(seeds(20).quick(2), async |sim| {
        let (scene, one, _two) = pair(&sim).await;
        let client = scene.client().await;
        let echo = client.actor::<Who>("shop/echo").await.unwrap();
        // These take longer than the copy lingers.
        let pid = client.actor::<Who>("one/echo").await.unwrap().pid(secs(1)).await.unwrap();
        let queued = futures_util::future::join_all((0..250).map(|_| pid.ask(Who, secs(10))));
        let asking = async {
            for _ in 0..200 {
                echo.ask(Who, secs(10)).await.unwrap();
            }
        };
        let (queued, ..) = futures_util::future::join3(queued, asking, mesos_task::testing::stop(&one)).await;
        assert!(queued.iter().all(Result::is_ok), "{queued:?}");
        assert_eq!(echo.pids().await.len(), 1);
    });
}

/// Counts each request, and then passes its reply to an actor that is gone.
struct Forwarder {
    gone: Pid<Who>,
    handled: Arc<AtomicU32>,
}

#[derive(Debug, serde::Serialize, serde::Deserialize, Wire)]
#[wire(name = "test.forward", version = 1)]
enum Forward {
    Tell(Reply<String>),
    Refuse(Reply<String>),
    Reply(Reply<String>),
}

impl Actor for Forwarder {
    type Args = (Pid<Who>, Arc<AtomicU32>);
    type Message = Forward;

    async fn start((gone, handled): Self::Args, ctx: &mut Context<Self>) -> Result<Self, Exit> {
        ctx.accept_remote();
        Ok(Forwarder { gone, handled })
    }

    async fn handle(&mut self, message: Forward, _: &mut Context<Self>) -> Result<(), Exit> {
        self.handled.fetch_add(1, Relaxed);
        match message {
            Forward::Tell(reply) => drop(self.gone.tell(Who(reply))),
            Forward::Refuse(reply) => reply.refuse(self.gone.ask(Who, secs(1)).await.unwrap_err()),
            Forward::Reply(reply) => reply.send("here".to_owned()),
        }
        Ok(())
    }
}

#[test]
fn request_whose_reply_is_passed_to_a_missing_actor_is_handled_once() {
    simulate(seeds(5).quick(1), async |sim| {
        let node = sim.node("10.0.0.1:5050").start().await;
        let other = sim.node("10.0.0.2:5050").start().await;
        let handled = Arc::<AtomicU32>::default();
        let args = (node.pid::<Who>(&Address::new("gone", other.address())), handled.clone());
        node.spawn::<Forwarder>("forwarder", args).await.unwrap();
        let forwarder = Client::of(&node).actor::<Forward>("shop/forwarder").await.unwrap();
        for result in [forwarder.ask(Forward::Tell, secs(5)).await, forwarder.ask(Forward::Refuse, secs(5)).await] {
            assert!(matches!(result, Err(mesos_task::Error::Failed { .. })), "{result:?}");
        }
        assert_eq!(handled.load(Relaxed), 2);
    });
}

#[test]
fn client_tells_a_restarted_actor_from_a_nested_error() {
    simulate(seeds(5).quick(1), async |sim| {
        let scene = Scene::start(&sim).await;
        let node = scene.copy("one", in_group("one", "shop.web")).await;
        let handled = Arc::<AtomicU32>::default();
        let args = (node.pid::<Who>(&Address::new("gone", node.address())), handled.clone());
        let forwarder = scene.client().await.actor::<Forward>("shop/forwarder").await.unwrap();
        for _ in 0..2 {
            let pid = node.spawn::<Forwarder>("forwarder", args.clone()).await.unwrap();
            let result = forwarder.ask(Forward::Refuse, secs(5)).await;
            assert!(matches!(result, Err(mesos_task::Error::Failed { .. })), "{result:?}");
            assert_eq!(forwarder.ask(Forward::Reply, secs(5)).await.unwrap(), "here");
            node.stop(&pid, secs(1)).await;
        }
        assert_eq!(handled.load(Relaxed), 4);
    });
}

/// Keeps each request until its caller has left, and then counts it.
struct Listener(Arc<AtomicU32>);

#[derive(Debug, serde::Serialize, serde::Deserialize, Wire)]
#[wire(name = "test.listen", version = 1)]
enum Listen {
    Wait(Reply<()>),
}

impl Actor for Listener {
    type Args = Arc<AtomicU32>;
    type Message = Listen;

    async fn start(left: Arc<AtomicU32>, _: &mut Context<Self>) -> Result<Self, Exit> {
        Ok(Listener(left))
    }

    async fn handle(&mut self, Listen::Wait(reply): Listen, _: &mut Context<Self>) -> Result<(), Exit> {
        reply.unwanted().await;
        self.0.fetch_add(1, Relaxed);
        Ok(())
    }
}

#[test]
fn call_through_the_master_ends_with_its_client() {
    simulate(seeds(5).quick(1), async |sim| {
        let scene = Scene::start(&sim).await;
        let node = scene.copy("one", in_group("one", "shop.web")).await;
        let left = Arc::<AtomicU32>::default();
        node.spawn::<Listener>("listener", left.clone()).await.unwrap();
        node.accept_json::<Listen>("listener").unwrap();
        // A real node knows its agent by the certificate.
        node.admit_key_holders("/call", Role::Agent);
        let request = http::Request::post("/call/shop/listener/Wait?timeout=25", &serde_json::json!({}));
        let response = sim.test_node().within(secs(2), scene.cluster.master().handle_request(request)).await;
        assert!(response.is_none(), "{response:?}");
        scene.sleep(2).await;
        assert_eq!(left.load(Relaxed), 1);
    });
}

#[test]
fn names_resolve_to_ready_nodes_of_reachable_groups() {
    simulate(seeds(4).quick(1), async |sim| {
        let (scene, one, _two) = pair(&sim).await;
        scene.link("starting", in_group("starting", "shop.web")).await.1.confirmed(secs(30)).await.unwrap();
        let front = scene.copy("front", in_group("front", "site").label("mesos.group.reaches", "shop")).await;
        let count = async |from: &Node, name: &str| Some(Client::of(from).actor::<Who>(name).await.ok()?.pids().await.len());
        assert_eq!(count(&front, "shop.web/echo").await, Some(2));
        assert_eq!(count(&front, "*:two/echo").await, Some(1));
        assert_eq!(count(&front, "eng:two/echo").await, None);
        assert_eq!(count(&one, "site/echo").await, None);

        front.join([one.address()]).unwrap();
        scene.sleep(10).await;
        assert_eq!((front.members().len(), one.members().len()), (1, 3));
    });
}

#[test]
fn master_serves_only_the_agent_of_an_active_task_with_a_group() {
    simulate(seeds(4).quick(1), async |sim| {
        let (mut scene, ..) = pair(&sim).await;
        let (_, link) = scene.link("plain", command("plain", FOREVER)).await;
        assert!(link.confirmed(secs(5)).await.unwrap_err().to_string().contains("no such active task"));

        let offer = scene.offer().await;
        let other = scene.cluster.add_agent().await;
        let ask_from = async |agent: &Node| {
            let (agent_id, framework_id) = (offer.agent_id.clone(), offer.framework_id.clone());
            let origin = Origin { agent_id, framework_id, executor_id: ExecutorId::new("one").unwrap() };
            let caller = Caller { origin, key: [1; 32], address: agent.address() };
            let master = agent.pid(&Address::new(ACTOR, scene.cluster.master().address()));
            master.ask(|reply| ToMaster::Relayed { caller, request: Request::Token, reply }, secs(5)).await.unwrap()
        };
        let own = &scene.cluster.agent(0).node;
        assert!(format!("{:?}", ask_from(own).await.unwrap()).contains("may not run a framework"));
        assert!(matches!(ask_from(&other.node).await, Err(Refusal::Denied(_))));
        scene.driver().kill(&id("one"));
        scene.reaches("one", Killed).await;
        assert!(matches!(ask_from(own).await, Err(Refusal::Denied(_))));
    });
}

#[test]
fn labels_that_give_no_identity_are_refused() {
    simulate(seeds(1), async |sim| {
        let scene = Scene::start(&sim).await;
        scene.launch([in_group("a", "two words"), command("b", FOREVER).label("mesos.group.reaches", "db")]).await;
        scene.launch_group([in_group("c", "pod")]).await;
        for (task, cause) in [("a", "not the name of a group"), ("b", "names no group"), ("c", "the group of its executor")]
        {
            assert!(scene.reaches(task, Error).await.message.unwrap().contains(cause));
        }
    });
}

#[test]
fn task_group_is_in_the_group_of_its_executor() {
    simulate(seeds(10).quick(2), async |sim| {
        let mut scene = Scene::start(&sim).await;
        let one = scene.copy("one", in_group("one", "shop.web")).await;
        let mut executor = default_executor();
        executor.labels = executor.labels.with("mesos.group", "shop.pod");
        scene.driver().launch_group(scene.offer().await, executor, [in_group("member", "shop.pod")]);
        let nested = scene.reaches("member", Running).await.container_status.unwrap().container_id.unwrap();
        let node = sim.node("10.9.0.2:31000").start().await;
        node.spawn::<Echo>("echo", "member".to_owned()).await.unwrap();
        let agent = scene.cluster.agent(0).node.address();
        let link = Link::start(&node, agent, nested.parent().unwrap(), Stage::Ready).await.unwrap();
        link.confirmed(secs(30)).await.unwrap();

        scene.cluster.kill_master();
        scene.cluster.restart_master().await;
        scene.sleep(90).await;
        assert_eq!(one.members().len(), 2);
        let echo = scene.client().await.actor::<Who>("shop.pod/echo").await.unwrap();
        assert_eq!(echo.ask(Who, secs(5)).await.unwrap(), "member");

        scene.driver().kill(&id("member"));
        scene.reaches("member", Killed).await;
        scene.sleep(10).await;
        assert!(link.announce(Stage::Ready, &node).await.is_ok());
        assert!(link.confirmed(secs(5)).await.is_err());
    });
}
