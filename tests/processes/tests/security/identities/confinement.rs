//! What an enrolled node cannot do.

use std::fmt::Debug;

use libprocess::{Actor, Address, AskError, ConnectError, Context, Exit, Pid, Reply, Wire, http::Request, testing::Probe};
use mesos_driver::state::Store;
use mesos_protocol::{
    ids::{TaskId, Term},
    messages::{master_agent, master_scheduler, state},
    prelude::{AgentId, AgentInfo, ClusterId, FrameworkId, FrameworkInfo},
    task::TaskInfo,
};
use serde::{Deserialize, Serialize};

use super::*;

/// Stands for any message between the masters' replicas.
#[derive(Debug, Serialize, Deserialize, Wire)]
#[wire(name = "libprocess.raft", version = 1)]
struct Raft;

/// Sends one message, and passes the replies on.
struct Caller<Q, A>(std::sync::mpsc::Sender<A>, std::marker::PhantomData<Q>);

impl<Q: Wire + Debug + Clone + Sync, A: Wire + Debug> Actor for Caller<Q, A> {
    type Args = (Pid<Q>, Q, std::sync::mpsc::Sender<A>);
    type Message = A;

    async fn start((to, message, replies): Self::Args, ctx: &mut Context<Self>) -> Result<Self, Exit> {
        ctx.port(|_, reply: A| reply);
        to.tell(message).map_err(Exit::failed)?;
        Ok(Caller(replies, std::marker::PhantomData))
    }

    async fn handle(&mut self, reply: A, _: &mut Context<Self>) -> Result<(), Exit> {
        self.0.send(reply).map_err(Exit::failed)
    }
}

/// The first reply of the actor `master` to a message.
pub(super) fn call<Q: Wire + Debug + Clone + Sync, A: Wire + Debug>(
    node: &Node,
    name: &str,
    master: SocketAddr,
    message: Q,
) -> A {
    let (replies, reply) = std::sync::mpsc::channel();
    let args = (node.pid(&Address::new("master", master)), message, replies);
    wait(async { node.spawn::<Caller<Q, A>>(name.to_owned(), args).await }).unwrap();
    reply.recv_timeout(TIMEOUT).unwrap()
}

fn connect<M: Wire + Debug>(node: &Node, actor: &str, at: SocketAddr) -> Result<(), AskError> {
    match wait(node.connect::<M>(format!("{actor}@{at}"))) {
        Ok(_) => Ok(()),
        Err(ConnectError::Failed { cause, .. }) => Err(cause),
        Err(error) => panic!("{error}"),
    }
}

fn status(node: &Node, at: SocketAddr, request: Request) -> u16 {
    wait(node.fetch(at, request, TIMEOUT)).unwrap().status
}

#[test]
fn agent_cannot_vote() {
    let mut site = Site::new(3);
    let token = site.token("agent", "a");
    let agent = site.node(&token);
    let holder = Node::builder().bind("127.0.0.1:0").role(Role::Master).cluster_key(site.testbed.path("key"));
    let holder = Running::start(holder).unwrap();
    for &master in &site.addresses {
        assert_eq!(connect::<Raft>(&holder.0, "raft", master), Ok(()));
        assert_eq!(connect::<Raft>(&agent.0, "raft", master), Err(AskError::Refused));
    }

    // It is not admitted at the address of a master that is down, although it has that port.
    let leader: SocketAddr = site.admin(&["masters"])["leader"].as_str().unwrap().parse().unwrap();
    let follower = site.addresses.iter().position(|address| *address != leader).unwrap();
    kill(&mut site.masters[follower]);
    let in_its_place = site.builder(&token).bind(site.addresses[follower].to_string()).enrol_at(move || Ok(vec![leader]));
    let refusal = Running::start(in_its_place).err().unwrap().to_string();
    assert!(refusal.contains("address of a master"), "{refusal}");

    // Nor does a certificate help that it got before its address became a master's.
    assert_eq!(status(&agent.0, leader, Request::get("/health")), 200);
    assert_fails(&site.run(&["masters", "add", &agent.0.address().to_string(), "--cluster-key=key"]), "");
    site.wait("the leader refuses it", || connect::<Raft>(&agent.0, "http", leader) == Err(AskError::Refused));
    assert_eq!(entries(&site.admin(&["masters"]), "masters").len(), 3);
}

#[test]
fn agent_cannot_launch_tasks_or_read_state() {
    let (site, port) = (Site::new(1), ports::free());
    let (master, token) = (site.addresses[0], site.token("agent", "fleet"));
    let mut other = site.agent("other", port, &[&token, "--log-level=info,mesos_slave=debug"]);
    let (agent, framework) = (site.node(&token), site.node(&site.token("framework", "f")));
    for (node, expected) in [(&framework.0, Ok(())), (&agent.0, Err(AskError::Refused))] {
        assert_eq!(connect::<master_scheduler::ToMaster>(node, "master", master), expected);
        assert_eq!(connect::<state::Request>(node, state::ACTOR, master), expected);
    }
    wait(Store::new(&framework.0, &site.list, "f").unwrap().put("secret", "x")).unwrap();
    assert!(wait(Store::new(&agent.0, &site.list, "f").unwrap().get("secret")).is_err());

    let post = |path| Request::post(path, &serde_json::json!({ "type": "LAUNCH_CONTAINER", "principal": "f" }));
    for path in ["/api/v1", "/api/v1/scheduler", "/master/registry/backup", "/master/identities/revoke", "/inspect/state"] {
        assert_eq!(status(&agent.0, master, post(path)), 403, "{path}");
    }
    for path in ["/api/v1", "/files/read"] {
        assert_eq!(status(&agent.0, ([127, 0, 0, 1], port).into(), post(path)), 403, "{path}");
    }

    let id = AgentId::new(site.active_agent("other").unwrap()["id"].as_str().unwrap()).unwrap();
    let launch = master_agent::ToAgent::RunTask {
        term: Term(99),
        after_ping: 0,
        framework: Box::new(FrameworkInfo::named("f").id(FrameworkId::new("f").unwrap())),
        task: Box::new(TaskInfo::command("true").on(id, TaskId::new("t").unwrap())),
    };
    agent.0.pid(&Address::new("agent", ([127, 0, 0, 1], port).into())).tell(launch).unwrap();
    other.wait_for("not from the leading master", TIMEOUT);
}

#[derive(Debug, Serialize, Deserialize, Wire)]
#[wire(name = "test.vote", version = 1)]
struct Vote(Reply<bool>);

#[test]
fn agent_cannot_reply_in_place_of_another_node() {
    let site = Site::new(1);
    let holder = || Node::builder().bind("127.0.0.1:0").threads(1).cluster_key(site.testbed.path("key"));
    let [caller, voter, other] = [(); 3].map(|()| Running::start(holder()).unwrap());
    let agent = site.node(&site.token("agent", "a"));
    // The request goes to `first`, which forwards it to `second`, which replies.
    let is_answered = |name: &str, first: &Node, second: &Node, timeout| {
        wait(async {
            let mut at_first = Probe::<Vote>::with_port(first, name.to_owned()).await;
            let mut at_second = Probe::<Vote>::with_port(second, name.to_owned()).await;
            let relay = async {
                let vote = at_first.next(TIMEOUT).await;
                first.pid(&Address::new(name.to_owned(), second.address())).tell(vote).unwrap();
                if let Some(heard) = at_second.try_next(timeout).await {
                    heard.message.0.send(true);
                }
            };
            let to = caller.0.pid::<Vote>(&Address::new(name.to_owned(), first.address()));
            futures_util::future::join(to.ask(Vote, timeout), relay).await.0.is_ok()
        })
    };
    assert!(is_answered("holders", &voter.0, &other.0, TIMEOUT));
    assert!(!is_answered("replies", &voter.0, &agent.0, secs(2)));
    assert!(!is_answered("forwards", &agent.0, &voter.0, secs(2)));
}

#[test]
fn agent_cannot_pose_as_another_agent() {
    let (site, ports) = (Site::new(1), [ports::free(), ports::free()]);
    let (master, token) = (site.addresses[0], site.token("agent", "fleet"));
    let _agents = [site.agent("enrolled", ports[0], &[&token]), site.agent("holder", ports[1], &["--cluster-key=key"])];
    let state: Value = serde_json::from_str(&http::get(&site.list, "/master/state", TIMEOUT).unwrap().body).unwrap();
    let impostor = site.node(&token);
    for (name, port) in ["enrolled", "holder"].into_iter().zip(ports) {
        let before = site.active_agent(name).unwrap();
        let reregister = master_agent::ToMaster::Reregister {
            agent_id: AgentId::new(before["id"].as_str().unwrap()).unwrap(),
            cluster_id: ClusterId::new(state["cluster_id"].as_str().unwrap()).unwrap(),
            info: Box::new(AgentInfo::named(name).port(port).build()),
            version: "1.11.0".to_owned(),
            tasks: Vec::new(),
            frameworks: Vec::new(),
        };
        let reply: master_agent::ToAgent = call(&impostor.0, name, master, reregister);
        assert!(
            matches!(&reply, master_agent::ToAgent::Refused { reason, .. } if reason.contains("not issued")),
            "{reply:?}"
        );

        let refusal = Running::start(site.builder(&token).advertise(([127, 0, 0, 1], port).into())).err().unwrap();
        assert!(refusal.to_string().contains("but sends from"), "{refusal}");
        assert_eq!(site.active_agent(name).unwrap()["pid"], before["pid"]);
    }
}

#[test]
fn framework_keeps_to_its_principal() {
    let (site, port) = (Site::new(1), ports::free());
    let _agent = site.agent("a", port, &[&site.token("agent", "a")]);
    let (master, agent) = (site.addresses[0], SocketAddr::from(([127, 0, 0, 1], port)));
    let (owner, other) = (site.node(&site.token("framework", "owner")), site.node(&site.token("framework", "other")));
    let run = site.long_task(&site.token("framework", "owner"));
    let task = entries(&site.admin(&["tasks"]), "tasks")[0].clone();
    let (framework, task) = (task["framework_id"].as_str().unwrap(), task["id"].as_str().unwrap());

    let sandbox = format!("/frameworks/{framework}/executors/{task}/runs/latest");
    for path in [format!("/files/read?path={sandbox}/stdout&offset=0"), format!("/files/browse?path={sandbox}")] {
        let mut forged = Request::get(&path);
        forged.headers.insert(":peer-principal".to_owned(), "owner".to_owned());
        assert_eq!((status(&owner.0, agent, Request::get(&path)), status(&other.0, agent, forged)), (200, 403), "{path}");
    }
    for path in ["/files/debug", "/state"] {
        assert_eq!(status(&owner.0, agent, Request::get(path)), 403, "{path}");
    }

    let api =
        |kind: &str, body: Value| Request::post("/api/v1", &serde_json::json!({ "type": kind, kind.to_lowercase(): body }));
    let first_container = |node: &Running| {
        let response = wait(node.0.fetch(agent, api("GET_CONTAINERS", Value::Null), TIMEOUT)).unwrap();
        serde_json::from_slice::<Value>(&response.body).unwrap()["get_containers"]["containers"][0]["container_id"].clone()
    };
    let parent = first_container(&owner);
    assert!(first_container(&other).is_null());
    let session = |user: Option<&str>| {
        let id = serde_json::json!({ "value": "session", "parent": parent });
        api(
            "LAUNCH_NESTED_CONTAINER_SESSION",
            serde_json::json!({ "container_id": id, "command": { "value": "true", "user": user } }),
        )
    };
    let on_parent = |kind| api(kind, serde_json::json!({ "container_id": parent }));
    for request in [session(None), on_parent("ATTACH_CONTAINER_OUTPUT"), on_parent("WAIT_CONTAINER")] {
        assert_eq!(status(&other.0, agent, request), 403);
    }
    for request in [session(Some("root")), on_parent("KILL_CONTAINER"), api("GET_STATE", Value::Null)] {
        assert_eq!(status(&owner.0, agent, request), 403);
    }
    assert_eq!(wait(owner.0.fetch_stream(agent, session(None), TIMEOUT)).unwrap().status, 200);

    let stolen = FrameworkInfo::named("thief").user("nobody").id(FrameworkId::new(framework).unwrap());
    for (name, info) in [("named", stolen.clone().principal("owner")), ("unnamed", stolen)] {
        let subscribe = master_scheduler::ToMaster::Subscribe { info: Box::new(info), suppressed_roles: Vec::new() };
        let reply: master_scheduler::ToScheduler = call(&other.0, name, master, subscribe);
        assert!(
            matches!(&reply, master_scheduler::ToScheduler::Error { message, .. } if message.contains("principal")),
            "{reply:?}"
        );
    }
    site.finish(run);
}

#[test]
fn first_principal_owns_a_namespace() {
    let mut site = Site::new(1);
    let (owner, other) = (site.node(&site.token("framework", "owner")), site.node(&site.token("framework", "other")));
    let [owned, foreign] = [&owner, &other].map(|node| Store::new(&node.0, &site.list, "shared").unwrap());
    wait(owned.put("a", "1")).unwrap();
    kill(&mut site.masters[0]);
    site.masters[0] = site.start(&site.masters[0].words());
    let refusals =
        [wait(foreign.get("a")).err(), wait(foreign.put("a", "2")).err(), wait(foreign.try_acquire("x", secs(5))).err()];
    for refusal in refusals {
        assert!(refusal.as_ref().is_some_and(|error| error.to_string().contains("another principal")), "{refusal:?}");
    }
    assert_eq!(&*wait(owned.get("a")).unwrap().unwrap().value, b"1");

    site.admin(&["cluster", "disown", "shared"]);
    assert!(wait(foreign.list("")).unwrap_err().to_string().contains("--to other"));
    site.admin(&["cluster", "disown", "shared", "--to", "other"]);
    assert_eq!(wait(foreign.list("")).unwrap().len(), 1);
    assert!(wait(owned.get("a")).is_err());
}
