//! Renewal, revocation and key rotation.

use libprocess::{AskError, conditions::Kind, http::Request};

use super::*;

#[test]
fn certificate_is_renewed_after_the_token_has_expired() {
    let key = ClusterKey::generate();
    let holder = |role| Node::builder().bind("127.0.0.1:0").threads(1).role(role).key(key.clone());
    let master = Running::start(holder(Role::Master).certificate_lifetime(secs(9))).unwrap();
    let (token, at) = (JoinToken::issue(&key, Role::Operator, "ada", secs(5), None).unwrap(), master.0.address());
    let node = Running::start(Node::builder().bind("127.0.0.1:0").join_token(token).enrol_at(move || Ok(vec![at]))).unwrap();
    wait(node.0.sleep(secs(11)));
    // A new connection needs a valid certificate.
    let peer = Running::start(holder(Role::Agent)).unwrap();
    assert_eq!(wait(node.0.fetch(peer.0.address(), Request::get("/flags"), TIMEOUT)).unwrap().status, 200);
}

#[test]
fn status_names_an_agent_whose_certificate_has_expired() {
    let (site, port) = (Site::new(1), ports::free());
    let key = ClusterKey::load(site.testbed.path("key")).unwrap();
    let issuer = Node::builder().bind("127.0.0.1:0").threads(1).role(Role::Master).key(key).certificate_lifetime(secs(6));
    let issuer = Running::start(issuer).unwrap();
    let (token, at) = (site.token("agent", "rack"), issuer.0.address());
    let address = format!("127.0.0.1:{port}");
    let builder = site.builder(&token).bind(address.as_str()).enrol_at(move || Ok(vec![at]));
    let node = Running::start(builder.identity_dir(site.testbed.path("a/identity"))).unwrap();
    let obstacle = site.testbed.path("a/identity/identity.new");
    site.wait("no write is in progress", || std::fs::create_dir(&obstacle).is_ok());
    site.wait("a failed write warns", || node.0.conditions().has(Kind::CertificateExpiring));
    std::fs::remove_dir(obstacle).unwrap();
    site.wait("the certificate is stored", || node.0.conditions().list().is_empty());
    drop(issuer);
    site.wait("the node warns", || node.0.conditions().has(Kind::CertificateExpiring));
    assert!(node.0.conditions().is_healthy());
    wait(node.0.sleep(secs(3)));
    drop(node);

    assert_fails(&site.run(&["agent", &format!("--port={port}"), "--work_dir=a"]), "certificate has expired");
    let status = || site.ok(&["status", "--cluster-key=key"]);
    site.wait("status names it", || status().contains(&format!("refusing {address} for an expired certificate")));
    let _agent = site.agent("a", port, &[&site.token("agent", "rack")]);
    site.wait("the warning ends", || !status().contains("expired"));
}

#[test]
fn master_refuses_a_damaged_cluster_key() {
    let testbed = Testbed::default();
    ClusterKey::from_text(&"01".repeat(32)).unwrap().write(testbed.path("key")).unwrap();
    let port = format!("--port={}", ports::free());
    let start = || testbed.launch(testbed.command(&["master", &port, "--work_dir=m", "--cluster-key=key"]));
    let mut master = start();
    assert!(testbed.eventually(TIMEOUT, || testbed.path("m/key-fingerprint").exists()));
    kill(&mut master);
    fs::write(testbed.path("key"), format!("05{}", "01".repeat(31))).unwrap();
    assert_fails(&start().wait(TIMEOUT), "change character 2 of its first line to `1`");
}

#[test]
fn revocation_reaches_all_nodes_and_survives_failover() {
    let (mut site, port, revoked_port) = (Site::new(3), ports::free(), ports::free());
    let _holder = site.agent("holder", port, &["--cluster-key=key"]);
    let mut agent = site.agent("a", revoked_port, &[&site.token("agent", "rack")]);
    let token = site.token("operator", "ada");
    let operator = site.node(&token);
    let read = |at| wait(operator.0.fetch(at, Request::get("/flags"), TIMEOUT)).map(|response| response.status);
    let nodes = [site.addresses.clone(), vec![([127, 0, 0, 1], port).into()]].concat();
    nodes.iter().for_each(|at| assert_eq!(read(*at), Ok(200)));

    assert_eq!(entries(&site.admin(&["cluster", "revoke", "rack"]), "disconnected").len(), 1);
    site.admin(&["cluster", "revoke", "ada"]);
    site.wait("the agent is disconnected", || site.active_agent("a").is_none());
    agent.wait_for("was revoked", TIMEOUT);
    nodes.iter().for_each(|at| site.wait("the operator is refused", || read(*at) == Err(AskError::Refused)));

    let leader = site.admin(&["masters"])["leader"].as_str().unwrap().parse().unwrap();
    kill(&mut site.masters[site.addresses.iter().position(|address| *address == leader).unwrap()]);
    site.wait("another master leads", || site.run(&["agents", "--cluster-key=key"]).status == 0);
    assert_fails(&site.run(&["agents", &token]), "ada was revoked");

    // A later token for the same principal is valid, and the agent keeps its id.
    kill(&mut agent);
    let agent = site.agent("a", revoked_port, &[&site.token("agent", "rack")]);
    assert!(agent.stderr().contains("new=false"), "{}", agent.stderr());
}

#[test]
fn key_rotates_while_a_task_runs() {
    let (site, ports) = (Site::new(3), [ports::free(), ports::free()]);
    let token = site.token("agent", "fleet");
    kill(&mut site.agent("away", ports[1], &[&token]));
    let mut agent = site.agent("a", ports[0], &[&token]);
    let run = site.long_task(&site.token("framework", "batch"));
    let _holder = site.agent("holder", ports::free(), &["--cluster-key=key"]);
    let old_token = site.token("operator", "ada");
    fs::copy(site.testbed.path("key"), site.testbed.path("old-key")).unwrap();
    let operator = site.node(&old_token);
    let term = site.admin(&["masters"])["raft_term"].clone();

    // Waits until all masters have these many keys, and every connected node has a certificate from the signing key.
    let step = |step: &str, keys: usize, first: &dyn Fn(&Value) -> bool| {
        site.ok(&["cluster", "rotate-key", step, "key"]);
        let mut signing = Value::Null;
        site.wait(step, || {
            let ended = site.run(&["cluster", "status", "--json", "--cluster-key=key"]);
            let status: Value = serde_json::from_str(&ended.stdout).unwrap_or_else(|_| panic!("{ended:?}"));
            for at in &site.addresses {
                assert_eq!(wait(operator.0.fetch(*at, Request::get("/flags"), TIMEOUT)).unwrap().status, 200);
            }
            signing = status["keys"][0].clone();
            first(&signing)
                && entries(&status, "keys").len() == keys
                && entries(&status, "masters").iter().all(|master| master["keys"] == status["keys"])
                && entries(&status, "nodes").iter().all(|node| node["cluster_key"] == signing)
        });
        signing
    };
    let old = step("prepare", 2, &|_| true);
    let new = step("switch", 2, &|key| *key != old);
    site.ok(&["agents", &old_token]);
    let _away = site.agent("away", ports[1], &[]);
    step("finish", 1, &|key| *key == new);

    assert_fails(&site.run(&["agents", &old_token]), "replaced key");
    assert_fails(&site.run(&["agents", "--cluster-key=old-key"]), "refused");
    assert!(["a", "away", "holder"].iter().all(|name| site.active_agent(name).is_some()));
    assert!(!agent.stderr().contains("node lost"), "{}", agent.stderr());
    assert_eq!(site.admin(&["masters"])["raft_term"], term);
    // The executor was started under the old key.
    kill(&mut agent);
    let _agent = site.agent("a", ports[0], &[]);
    site.finish(run);
}
