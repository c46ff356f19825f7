//! Groups that reach each other, with real certificates. The nodes run in the test, so they outlive their tasks.

use libprocess::keys::ExecutorCredential;
use mesos_node::link::{Link, Stage};
use mesos_protocol::ids::ContainerId;

use super::*;

#[derive(Debug, serde::Serialize, serde::Deserialize, libprocess::Wire)]
#[wire(name = "test.related.ping", version = 1)]
struct Ping(Reply<()>);

struct Echo;

impl Actor for Echo {
    type Args = ();
    type Message = Ping;

    async fn start((): (), ctx: &mut Context<Self>) -> Result<Self, Exit> {
        ctx.accept_remote();
        Ok(Echo)
    }

    async fn handle(&mut self, Ping(reply): Ping, _: &mut Context<Self>) -> Result<(), Exit> {
        reply.send(());
        Ok(())
    }
}

fn node_of_app(cluster: &Local, name: &str, labels: &Value) -> Node {
    let path = cluster.testbed.path(name);
    let command = format!("printf %s $MESOS_NODE_CREDENTIAL >new; mv new {}; exec sleep 1000", path.display());
    let app = json!({ "id": name, "cmd": command, "cpus": 0.1, "labels": labels });
    fs::write(cluster.testbed.path("app.json"), app.to_string()).unwrap();
    cluster.expect("app deploy app.json", 0, &[]);
    assert!(cluster.testbed.eventually(TIMEOUT, || path.exists()));

    let credential = ExecutorCredential::from_text(&fs::read_to_string(path).unwrap()).unwrap();
    let container_id = ContainerId::new(credential.executor().rsplit(' ').next().unwrap()).unwrap();
    let agent = credential.node();
    wait(async {
        let node = Node::builder().bind("127.0.0.1:0").threads(1).task(credential).start().await.unwrap();
        node.spawn::<Echo>("echo", ()).await.unwrap();
        let link = Link::start(&node, agent, container_id, Stage::Ready).await.unwrap();
        link.confirmed(TIMEOUT).await.unwrap();
        node
    })
}

#[test]
fn another_group_disconnects_an_ended_task() {
    let cluster = Local::start(1, &["--with=marathon", "--marathon_port=0"]);
    let db = node_of_app(&cluster, "db", &json!({ "mesos.group": "db" }));
    let labels = json!({ "mesos.group": "web", "mesos.group.reaches": "db" });
    let [ending, staying] = ["ending", "staying"].map(|name| node_of_app(&cluster, name, &labels));
    let ask = |node: &Node| wait(node.pid(&Address::new("echo", db.address())).ask(Ping, TIMEOUT));
    assert_eq!(ask(&ending), Ok(()));

    cluster.expect("app remove /ending", 0, &[]);
    assert!(cluster.testbed.eventually(TIMEOUT, || ask(&ending) == Err(AskError::Refused)));
    assert_eq!(ask(&staying), Ok(()));
    for node in [db, ending, staying] {
        wait(node.shut_down(secs(1)));
    }
}
