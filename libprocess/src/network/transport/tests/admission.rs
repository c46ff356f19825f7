//! Peer authentication and port authorisation.

use libprocess_wire::Token;

use super::*;
use crate::{
    network::transport::{
        frame::{Control, Decoder, Goodbye, Hello, Purpose, VERSIONS},
        handshake::{read_control, write_control},
    },
    runtime::engine::Job,
    testing::{seeds, simulate},
};

#[tokio::test]
async fn nodes_of_two_clusters_do_not_talk() {
    let (a, b) = (node_with(&ClusterKey::generate()).await, node_with(&ClusterKey::generate()).await);
    b.spawn::<Notebook>("notebook", ()).await.unwrap();
    assert_eq!(cause(a.connect::<Word>(at("notebook", &b)).await), AskError::Refused);
    assert!(
        until(&b, HANG_TIMEOUT, || metric(&b, "transport/peers_refused") + metric(&a, "transport/peers_refused") > 0.0)
            .await
    );
    end(&[&a, &b]).await;
}

/// The reply of `there` when `node` presents its own certificate but claims the address `called`.
async fn greeted(node: &Node, called: SocketAddr, there: &Node) -> Control {
    let (incarnation, to, carrier) = (node.core.incarnation, there.address(), node.core.transport().unwrap().carrier());
    let (versions, purpose) = (VERSIONS, Purpose::Carry);
    let hello = Hello { versions, node: called, life: incarnation, to, link: 1, last: 0, association: 1, known: 0, purpose };
    let (reply, answer) = Reply::pair();
    Job::start(&carrier.worker().clone(), async move {
        let link = carrier.dial(to).await.unwrap();
        write_control(&link, &Control::Hello(hello)).await.unwrap();
        reply.send(read_control(&link, &mut Decoder::default()).await.unwrap());
    });
    answer.await.unwrap()
}

#[tokio::test]
async fn a_node_that_calls_itself_by_the_address_of_another_is_refused_and_never_taken_for_it() {
    let key = ClusterKey::generate();
    let (node, other, there) = (node_with(&key).await, node_with(&key).await, node_with(&key).await);
    let refused = greeted(&node, other.address(), &there).await;
    assert_eq!(refused, Control::Goodbye { why: Goodbye::Identity, node: there.address() });
    // A message's sender is determined by its connection.
    assert_eq!(there.connections(), [], "there is none with the other one");
    assert!(matches!(greeted(&node, node.address(), &there).await, Control::Hello(_)), "its certificate is valid");
    end(&[&node, &other, &there]).await;
}

#[tokio::test]
async fn insecure_nodes_talk_among_themselves_and_never_join_a_keyed_one() {
    let open = || Node::builder().bind("127.0.0.1:0").insecure(true).role(Role::Master).threads(1).start();
    let (a, b) = (open().await.unwrap(), open().await.unwrap());
    assert_eq!(a.role(), Role::Anyone, "no peer is authenticated");
    let there = notebook(&b, &a).await;
    assert_eq!(notes(&there).await, [0; 0]);
    let keyed = node_with(&ClusterKey::generate()).await;
    keyed.spawn::<Notebook>("notebook", ()).await.unwrap();
    assert_eq!(cause(a.connect::<Word>(at("notebook", &keyed)).await), AskError::Refused);
    assert_eq!(cause(keyed.connect::<Word>(at("notebook", &b)).await), AskError::Refused);
    end(&[&a, &b, &keyed]).await;
}

/// Admits one role, and answers an empty echo request with the caller's identity.
struct Guarded;

impl Actor for Guarded {
    type Args = Role;
    type Message = Word;

    async fn start(admitted: Role, ctx: &mut Context<Self>) -> Result<Self, Exit> {
        ctx.port_for(&[admitted], |sender, word: Word| match word {
            Word::Echo { text, reply } if text.is_empty() => {
                let text = format!("{} {}", sender.role, sender.executor.as_deref().unwrap_or("nobody"));
                Word::Echo { text, reply }
            }
            word => word,
        });
        Ok(Guarded)
    }

    async fn handle(&mut self, word: Word, _ctx: &mut Context<Self>) -> Result<(), Exit> {
        if let Word::Echo { text, reply } = word {
            reply.send(text);
        }
        Ok(())
    }
}

#[tokio::test]
async fn a_port_admits_the_roles_it_names() {
    let key = ClusterKey::generate();
    let with = |role| Node::builder().bind("127.0.0.1:0").key(key.clone()).role(role).threads(1).start();
    let (agent, master, framework) = (with(Role::Agent), with(Role::Master), with(Role::Framework));
    let (agent, master, framework) = (agent.await.unwrap(), master.await.unwrap(), framework.await.unwrap());
    agent.spawn::<Guarded>("guarded", Role::Master).await.unwrap();
    let from_master = master.connect::<Word>(at("guarded", &agent)).await.unwrap();
    assert_eq!(from_master.ask(|reply| Word::Echo { text: "m".into(), reply }, HANG_TIMEOUT).await.as_deref(), Ok("m"));
    assert_eq!(cause(framework.connect::<Word>(at("guarded", &agent)).await), AskError::Refused);
    let uninvited = framework.pid::<Word>(&at("guarded", &agent).parse().unwrap());
    assert_eq!(uninvited.ask(|reply| Word::Notes { reply }, HANG_TIMEOUT).await, Err(AskError::Refused));
    end(&[&agent, &master, &framework]).await;
}

#[tokio::test]
async fn an_executor_reaches_the_ports_for_executors_of_its_own_agent_only() {
    let key = ClusterKey::generate();
    let with = |role| Node::builder().bind("127.0.0.1:0").key(key.clone()).role(role).threads(1).start();
    let (agent, other, master) = (with(Role::Agent), with(Role::Agent), with(Role::Master));
    let (agent, other, master) = (agent.await.unwrap(), other.await.unwrap(), master.await.unwrap());
    for node in [&agent, &other] {
        node.spawn::<Guarded>("agent", Role::Executor).await.unwrap();
        node.spawn::<Notebook>("notebook", ()).await.unwrap();
    }
    let credential = keys::executor_credential(&agent, "e1/run-1").unwrap();
    let credential = ExecutorCredential::from_bytes(&credential.to_bytes().unwrap()).unwrap();
    assert_eq!((credential.node(), credential.executor()), (agent.address(), "e1/run-1"));
    let executor = Node::builder().bind("127.0.0.1:0").executor(credential.clone()).threads(1).start().await.unwrap();
    assert_eq!(executor.role(), Role::Executor);
    let reached = executor.connect::<Word>(at("agent", &agent)).await.unwrap();
    let role = reached.ask(|reply| Word::Echo { text: String::new(), reply }, HANG_TIMEOUT).await;
    assert_eq!(role.as_deref(), Ok("executor e1/run-1"), "as the certificate says");
    assert_eq!(cause(executor.connect::<Word>(at("notebook", &agent)).await), AskError::Refused, "a door for others");
    assert_eq!(cause(executor.connect::<Word>(at("agent", &other)).await), AskError::Refused, "another agent");
    assert_eq!(cause(executor.connect::<Word>(at("agent", &master)).await), AskError::Refused, "a master");
    // Only its agent can reach the executor, over the same link.
    executor.spawn::<Notebook>("notebook", ()).await.unwrap();
    let back = agent.connect::<Word>(at("notebook", &executor)).await.unwrap();
    assert_eq!(notes(&back).await, [0; 0]);
    assert_eq!(cause(master.connect::<Word>(at("notebook", &executor)).await), AskError::Refused);
    assert!(!format!("{credential:?}").contains("certificate"));
    end(&[&executor, &agent, &other, &master]).await;
}

/// Blocks its thread for as long as a message says.
struct Blocker;

impl Actor for Blocker {
    type Args = ();
    type Message = Duration;

    async fn start((): (), _ctx: &mut Context<Self>) -> Result<Self, Exit> {
        Ok(Blocker)
    }

    #[allow(clippy::disallowed_methods, reason = "it stands in for a busy machine")]
    async fn handle(&mut self, time: Duration, _ctx: &mut Context<Self>) -> Result<(), Exit> {
        std::thread::sleep(time);
        Ok(())
    }
}

#[tokio::test]
async fn slow_executor_without_tcp_is_not_lost() {
    let agent = Node::builder().bind("127.0.0.1:0").key(ClusterKey::generate()).role(Role::Agent).start().await.unwrap();
    let credential = keys::executor_credential(&agent, "e1/run-1").unwrap();
    let socket = std::net::UdpSocket::bind("127.0.0.1:0").unwrap();
    let executor = Node::builder().socket(socket).executor(credential).minimal().start().await.unwrap();
    executor.spawn::<Notebook>("notebook", ()).await.unwrap();
    let blocker = executor.spawn::<Blocker>("blocker", ()).await.unwrap();

    agent.spawn::<Guarded>("agent", Role::Executor).await.unwrap();
    executor.connect::<Word>(at("agent", &agent)).await.unwrap();
    let notebook = agent.connect::<Word>(at("notebook", &executor)).await.unwrap();
    // Longer than the pause between two TCP probes.
    blocker.tell(Duration::from_millis(1300)).unwrap();
    assert_eq!(notes(&notebook).await, [0; 0]);
    end(&[&executor, &agent]).await;
}

/// Links itself to others, and fails at its first message.
struct Linked;

impl Actor for Linked {
    type Args = Vec<Pid>;
    type Message = ();

    async fn start(others: Vec<Pid>, ctx: &mut Context<Self>) -> Result<Self, Exit> {
        others.iter().for_each(|other| ctx.link(other));
        Ok(Linked)
    }

    async fn handle(&mut self, (): (), _ctx: &mut Context<Self>) -> Result<(), Exit> {
        Err(Exit::failed("on purpose"))
    }
}

#[test]
fn whoever_links_itself_to_the_actors_of_another_node_and_fails_takes_along_only_who_opened_a_port_for_it() {
    simulate(seeds(20), async |sim| {
        let master = sim.node("10.0.0.1:5050").role(Role::Master).start().await;
        let framework = sim.node("10.0.0.2:1").role(Role::Framework).start().await;
        master.open_journal("journal").await.unwrap();
        master.join(crate::cluster::membership::Seed::NONE).unwrap();
        master.spawn::<Notebook>("open to all", ()).await.unwrap();
        master.spawn::<Guarded>("open to masters", Role::Master).await.unwrap();
        let _shut = Probe::<u64>::new(&master, "shut").await;
        sim.settle().await;
        let names = ["http", "journal", "members", "membership", "open to masters", "shut", "open to all"];
        let incarnations = || names.map(|name| master.core.registry.get(name).map(|slot| slot.counter()));
        let before = incarnations();
        assert!(before.iter().all(Option::is_some), "{before:?}");
        let others = names.map(|name| framework.untyped(&Address::new(name, master.address())));
        let linked = framework.spawn::<Linked>("linked", others.to_vec()).await.unwrap();
        sim.clock().advance(secs(1)).await;
        linked.tell(()).unwrap();
        sim.clock().advance(secs(1)).await;
        let (after, last) = (incarnations(), names.len() - 1);
        assert_eq!((&after[..last], after[last]), (&before[..last], None));
    });
}

#[test]
fn an_actor_without_a_port_for_executors_links_itself_to_one_of_theirs_both_ways() {
    for executor_ends in [true, false] {
        simulate(seeds(20), async |sim| {
            let agent = sim.node("10.0.0.1:5051").role(Role::Agent).start().await;
            let executor = sim.node("10.0.0.1:40000").role(Role::Executor).start().await;
            agent.spawn::<Guarded>("guarded", Role::Executor).await.unwrap();
            executor.connect::<Word>(at("guarded", &agent)).await.unwrap();
            let there = executor.spawn::<Notebook>("notebook", ()).await.unwrap();
            let others = vec![agent.untyped(&Address::new("notebook", executor.address()))];
            let here = agent.spawn::<Linked>("linked", others).await.unwrap();
            sim.clock().advance(secs(1)).await;
            assert!(executor.find::<Word>("notebook").is_some() && agent.find::<()>("linked").is_some());
            if executor_ends {
                executor.kill(&there);
            } else {
                agent.kill(&here);
            }
            sim.clock().advance(secs(1)).await;
            assert!(executor.find::<Word>("notebook").is_none() && agent.find::<()>("linked").is_none());
        });
    }
}

#[tokio::test]
async fn certificates_are_renewed_while_nodes_run() {
    let (key, short) = (ClusterKey::generate(), secs(3));
    let with = |valid| Node::builder().bind("127.0.0.1:0").key(key.clone()).threads(1).certificate_lifetime(valid).start();
    let (a, b) = (with(short).await.unwrap(), with(short).await.unwrap());
    let there = notebook(&b, &a).await;
    there.send(Word::Note(1)).await.unwrap();
    // By the second renewal the first certificates have expired.
    for node in [&a, &b] {
        assert!(until(node, HANG_TIMEOUT, || metric(node, "transport/certificates_renewed") >= 2.0).await);
    }
    assert_eq!(notes(&there).await, [1], "connections that stand are not touched");
    a.core.transport().unwrap().break_links();
    there.send(Word::Note(2)).await.unwrap();
    assert_eq!(notes(&there).await, [1, 2], "both show valid ones to each other");
    let c = with(short).await.unwrap();
    let from_c = c.connect::<Word>(at("notebook", &b)).await.unwrap();
    assert_eq!(notes(&from_c).await, [1, 2], "and to a node that comes later");
    end(&[&a, &b, &c]).await;
}

#[tokio::test]
async fn an_executor_renews_its_certificate_through_its_agent() {
    let (key, short) = (ClusterKey::generate(), secs(3));
    let with = |role| Node::builder().bind("127.0.0.1:0").key(key.clone()).role(role).threads(1).certificate_lifetime(short);
    let agent = with(Role::Agent).start().await.unwrap();
    agent.spawn::<Guarded>("agent", Role::Executor).await.unwrap();
    let credential = keys::executor_credential(&agent, "e1/run-1").unwrap();
    let executor = Node::builder().bind("127.0.0.1:0").executor(credential.clone()).threads(1).start().await.unwrap();
    let reached = executor.connect::<Word>(at("agent", &agent)).await.unwrap();
    let who = || reached.ask(|reply| Word::Echo { text: String::new(), reply }, HANG_TIMEOUT);
    assert_eq!(who().await.as_deref(), Ok("executor e1/run-1"));
    // By the second renewal the initial certificate has expired.
    assert!(until(&executor, HANG_TIMEOUT, || metric(&executor, "transport/certificates_renewed") >= 2.0).await);
    executor.core.transport().unwrap().break_links();
    reached.send(Word::Nothing).await.unwrap();
    assert_eq!(who().await.as_deref(), Ok("executor e1/run-1"), "with the renewed one, over a new link");
    let late = Node::builder().bind("127.0.0.1:0").executor(credential).threads(1).start().await.unwrap();
    assert_eq!(cause(late.connect::<Word>(at("agent", &agent)).await), AskError::Refused, "with the one that ran out");
    end(&[&executor, &late, &agent]).await;
}

#[tokio::test]
async fn without_a_key_no_other_machine_is_let_in_and_the_refusal_says_what_to_do() {
    if std::env::var_os(keys::KEY_VARIABLE).is_some() || Path::new(keys::KEY_FILE).exists() {
        // This test needs a machine without a system-wide cluster key.
        return;
    }
    let loopback: SocketAddr = "127.0.0.1:0".parse().unwrap();
    let refused = Node::builder().bind("0.0.0.0:0").advertise(loopback).start().await.unwrap_err().to_string();
    for word in ["ClusterKey::generate", "Builder::key", "Builder::insecure"] {
        assert!(refused.contains(word), "{refused}");
    }
}

#[test]
fn an_executor_that_took_the_port_of_a_master_is_not_taken_for_it() {
    simulate(seeds(20), async |sim| {
        let at_port = |port: u16, role| sim.node(&format!("10.0.0.1:{port}")).role(role).start();
        let (agent, master) = (at_port(5051, Role::Agent).await, at_port(5050, Role::Master).await);
        agent.spawn::<Guarded>("guarded", Role::Executor).await.unwrap();
        let there = notebook(&master, &agent).await;
        // The agent has never connected to this address.
        let unknown = agent.pid::<Word>(&"notebook@10.0.0.1:5052".parse().unwrap());
        assert_eq!(unknown.ask(|reply| Word::Notes { reply }, secs(1)).await, Err(AskError::TimedOut));
        sim.kill(&master);
        sim.clock().advance(secs(1)).await;
        for (port, pid) in [(5050, &there), (5052, &unknown)] {
            let executor = at_port(port, Role::Executor).await;
            executor.spawn::<Notebook>("notebook", ()).await.unwrap();
            assert_eq!(pid.ask(|reply| Word::Notes { reply }, secs(5)).await, Err(AskError::Refused));
            assert_eq!(cause(executor.connect::<Word>(at("guarded", &agent)).await), AskError::Refused);
            sim.kill(&executor);
        }
        let executor = at_port(40_000, Role::Executor).await;
        assert!(executor.connect::<Word>(at("guarded", &agent)).await.is_ok(), "at a port of its own");
        let master = at_port(5050, Role::Master).await;
        master.spawn::<Notebook>("notebook", ()).await.unwrap();
        assert_eq!(notes(&there).await, [0; 0]);
    });
}

#[test]
fn an_executor_may_come_from_a_port_that_others_used_before() {
    simulate(seeds(20), async |sim| {
        let agent = sim.node("10.0.0.1:5051").role(Role::Agent).start().await;
        agent.spawn::<Guarded>("guarded", Role::Executor).await.unwrap();
        agent.spawn::<Notebook>("notebook", ()).await.unwrap();
        let tool = sim.node("10.0.0.1:40000").role(Role::Operator).start().await;
        let there = tool.connect::<Word>(at("notebook", &agent)).await.unwrap();
        assert_eq!(notes(&there).await, [0; 0]);
        tool.shut_down(secs(1)).await;
        sim.clock().advance(secs(1)).await;
        let executor = sim.node("10.0.0.1:40000").role(Role::Executor).start().await;
        assert!(executor.connect::<Word>(at("guarded", &agent)).await.is_ok());
    });
}

/// Encodes like a [`Word`], but with an arbitrary reply token.
#[derive(Debug, Serialize, Deserialize)]
enum Forged {
    Note(u64),
    Bytes(Vec<u8>),
    Echo {
        text: String,
        reply: Token,
    },
    /// Makes the type untraceable, so that it is not refused for its layout.
    Untraceable(serde_json::Value),
}

impl Wire for Forged {
    const NAME: &'static str = Word::NAME;
    const VERSION: u16 = Word::VERSION;
}

#[test]
fn an_executor_asks_in_no_other_name_and_may_pass_on_what_it_was_asked() {
    simulate(seeds(20), async |sim| {
        let agent = sim.node("10.0.0.1:5051").role(Role::Agent).start().await;
        let master = sim.node("10.0.0.2:5050").role(Role::Master).start().await;
        let executor = sim.node("10.0.0.1:40000").role(Role::Executor).start().await;
        agent.spawn::<Guarded>("guarded", Role::Executor).await.unwrap();
        executor.spawn::<Notebook>("notebook", ()).await.unwrap();
        let there = notebook(&master, &agent).await;
        let waiting = there.ask(|reply| Word::Wait { reply }, secs(5));
        let forges = async {
            let guarded = executor.connect::<Forged>(at("guarded", &agent)).await.unwrap();
            for id in 0..20 {
                let reply = Token { node: agent.address(), life: agent.incarnation(), id };
                guarded.send(Forged::Echo { text: "forged".into(), reply }).await.unwrap();
            }
        };
        let (waited, ()) = futures_util::future::join(waiting, forges).await;
        assert_eq!(waited, Err(AskError::TimedOut), "nobody but the master answers what that was asked");
        assert_eq!(agent.dead_letters().total(), 20);
        let to = agent.connect::<Word>(at("guarded", &agent)).await.unwrap();
        let asked = agent.connect::<Word>(at("notebook", &executor)).await.unwrap();
        let answer = asked.ask(|reply| Word::Forward { to, reply }, secs(5)).await;
        assert_eq!(answer.as_deref(), Ok("forwarded"));
    });
}
