use libprocess_wire::{Address, AskError, Reply};

use super::*;
use crate::{
    Actor, Context, Exit, Wire,
    management::http::Request,
    network::keys::{ClusterKey, executor_credential},
    runtime::os::blocking::wait,
    time::secs,
};

#[derive(Debug, serde::Serialize, serde::Deserialize, Wire)]
#[wire(name = "test.who_am_i", version = 1)]
struct WhoAmI(Reply<Option<String>>);

/// Only the one with the name `executors` opens its port to that role.
struct Mirror;

impl Actor for Mirror {
    type Args = ();
    type Message = (Sender, WhoAmI);

    async fn start((): (), ctx: &mut Context<Self>) -> Result<Self, Exit> {
        match &**ctx.name() {
            "executors" => ctx.port_for(&[Role::Executor], |sender, message| (sender, message)),
            _ => ctx.port(|sender, message| (sender, message)),
        };
        Ok(Mirror)
    }

    async fn handle(&mut self, (sender, WhoAmI(reply)): Self::Message, _: &mut Context<Self>) -> Result<(), Exit> {
        reply.send(sender.executor.map(|name| name.to_string()));
        Ok(())
    }
}

fn start(builder: crate::Builder) -> Node {
    let node = wait(builder.bind("127.0.0.1:0").threads(1).start()).unwrap();
    for name in ["executors", "plain"] {
        wait(async { node.spawn::<Mirror>(name, ()).await }).unwrap();
    }
    node
}

fn daemon(key: &ClusterKey, role: Role) -> Node {
    start(Node::builder().key(key.clone()).role(role))
}

/// A node that accepts every task. The agent stands in for the master.
fn task(agent: &Node, group: &str) -> Node {
    let node = start(Node::builder().task(executor_credential(agent, "container").unwrap()));
    let claims = TaskClaims { group: group.to_owned(), reaches: Vec::new() };
    let issued = agent.issue_task_certificate("holder", &claims, node.task_key().unwrap(), secs(600)).unwrap().unwrap();
    assert_eq!(node.use_task_certificate(&issued).unwrap(), secs(600));
    node.trust_tasks();
    node.filter_peers(|_| Ok(()));
    node
}

fn accept_only(node: &Node, group: &'static str) {
    node.filter_peers(move |candidate| match candidate {
        Candidate::Task { claims, .. } if claims.group == group => Ok(()),
        _ => Err("another group".to_owned()),
    });
}

fn ask(from: &Node, actor: &'static str, to: &Node) -> Result<String, AskError> {
    wait(from.pid(&Address::new(actor, to.address())).ask(WhoAmI, secs(30))).map(Option::unwrap_or_default)
}

#[test]
fn filter_decides_between_tasks() {
    let agent = daemon(&ClusterKey::generate(), Role::Agent);
    let [server, peer, stranger] = ["ping", "ping", "other"].map(|group| task(&agent, group));
    accept_only(&server, "ping");
    assert_eq!(ask(&peer, "plain", &server).as_deref(), Ok("holder"));
    assert_eq!(ask(&stranger, "plain", &server), Err(AskError::Refused));
    assert_eq!(ask(&server, "plain", &stranger), Err(AskError::Refused));
    assert_eq!(wait(peer.fetch(server.address(), Request::get("/inspect/tree"), secs(30))).unwrap().status, 403);

    let foreign = task(&daemon(&ClusterKey::generate(), Role::Agent), "ping");
    assert_eq!(ask(&foreign, "plain", &server), Err(AskError::Refused));

    accept_only(&server, "none");
    server.recheck_peers();
    assert_eq!(ask(&server, "plain", &peer), Err(AskError::Refused));
}

#[test]
fn daemons_refuse_tasks_unless_they_opt_in() {
    let key = ClusterKey::generate();
    let [agent, other_agent, master, scheduler] =
        [Role::Agent, Role::Agent, Role::Master, Role::Framework].map(|role| daemon(&key, role));
    let task = task(&agent, "ping");
    assert_eq!(ask(&task, "executors", &agent).as_deref(), Ok("container"));
    assert_eq!(ask(&task, "executors", &other_agent), Err(AskError::Refused));
    assert_eq!(ask(&task, "executors", &master), Err(AskError::Refused));

    accept_only(&scheduler, "ping");
    assert_eq!(ask(&task, "executors", &scheduler).as_deref(), Ok("holder"));
    assert_eq!(ask(&task, "plain", &scheduler), Err(AskError::Refused));
    assert_eq!(ask(&scheduler, "plain", &task).as_deref(), Ok(""));
}

/// Release 0.3.0 requires the first word of the name to be a role.
#[test]
fn certificate_names_no_role_and_grants_no_enrolment() {
    let claims = TaskClaims { group: "ping".to_owned(), reaches: vec!["db".to_owned(), "cache".to_owned()] };
    let key = PublicKey::of_node(&[1; 32]).unwrap();
    let grant = Grant::for_task(&ClusterKey::generate(), "operator", &claims, &key, secs(1 << 30), secs(60)).unwrap();
    let certificate = Certificate::parse(&grant.certificate).unwrap();
    assert_eq!(Role::from_word(certificate.common_name.split(' ').next().unwrap()), None);
    assert_eq!((certificate.granted_role(), certificate.task), (None, Some(claims)));
}
