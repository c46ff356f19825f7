//! Control of actors and log levels, which only operators may use.

use super::*;
use crate::{
    runtime::logging,
    testing::{seeds, simulate},
};

#[test]
fn an_operator_suspends_resumes_and_stops_an_actor_and_each_act_is_noted() {
    simulate(seeds(10), async |sim| {
        let node = sim.node("10.0.0.1:5050").role(Role::Master).start().await;
        let (pid, calls) = site(&node, "site").await;
        let far = async |path: &str| {
            let request = Request { method: "POST".into(), ..Request::get(path) };
            sim.test_node().fetch(node.address(), request, secs(5)).await.unwrap().status
        };
        assert_eq!(far("/operate/suspend/site").await, 200);
        let waiting = node.fetch(node.address(), Request::get("/site/a"), secs(5));
        let held = async {
            sim.settle().await;
            assert_eq!(calls.load(Ordering::Relaxed), 0, "it stands still");
            assert!(node.list_actors().iter().any(|actor| actor.id == "site" && actor.suspended));
            assert_eq!(far("/operate/resume/site").await, 200);
        };
        let (answer, ()) = futures_util::future::join(waiting, held).await;
        assert_eq!((answer.unwrap().status, calls.load(Ordering::Relaxed)), (200, 1));
        assert_eq!(far("/operate/stop/site").await, 200);
        assert_eq!(node.wait_for_exit(&pid).await, Exit::NoSuchActor);
        assert_eq!(far("/operate/stop/site").await, 404);
        let acts = node.audit_log();
        let noted: Vec<_> = acts.iter().map(|act| (act.who.as_str(), act.act.as_str(), act.to.as_str())).collect();
        let who = "operator at 10.255.255.254:1";
        assert_eq!(noted, [(who, "suspend", "site"), (who, "resume", "site"), (who, "stop", "site")]);
    });
}

#[test]
fn actors_that_their_node_needs_are_neither_suspended_nor_stopped() {
    simulate(seeds(5), async |sim| {
        let node = sim.node("10.0.0.1:5050").role(Role::Master).start().await;
        node.open_journal("journal").await.unwrap();
        let far = async |act: &str, name: &str| {
            let request = Request { method: "POST".into(), ..Request::get(&format!("/operate/{act}/{name}")) };
            sim.test_node().fetch(node.address(), request, secs(5)).await.unwrap()
        };
        let needed = [("http", "the actor http serves operator requests"), ("journal", "durable actors write through")];
        for (name, expected) in needed {
            for act in ["suspend", "stop"] {
                let refused = far(act, name).await;
                let why = String::from_utf8_lossy(&refused.body);
                assert!(refused.status == 409 && why.starts_with(expected), "{act}: {why}");
            }
            assert_eq!(far("resume", name).await.status, 200);
        }
        assert_eq!(node.audit_log().len(), 2, "what was refused is no act");
    });
}

#[test]
fn nobody_but_an_operator_acts_on_actors() {
    const ACTS: [&str; 4] = ["suspend/site", "resume/site", "stop/site", "loglevel/site?level=trace"];
    let post = |act: &str| Request { method: "POST".into(), ..Request::get(&format!("/operate/{act}")) };
    simulate(seeds(5), async |sim| {
        let node = sim.node("10.0.0.1:5050").role(Role::Master).start().await;
        site(&node, "site").await;
        for role in Role::ALL.into_iter().filter(|role| !matches!(role, Role::Operator | Role::Executor)) {
            let other = sim.node(&format!("10.0.0.9:{}", 6000 + role as u16)).role(role).start().await;
            for act in ACTS {
                let answer = other.fetch(node.address(), post(act), secs(5)).await.map(|response| response.status);
                assert!(matches!(answer, Ok(403) | Err(_)), "{act} by {role}: {answer:?}");
            }
        }
        let agent = sim.node("10.0.0.9:7000").role(Role::Agent).start().await;
        node.set_authenticator("libprocess-readwrite", Basic::new("w", [("ann".to_owned(), "secret".to_owned())]));
        for act in ACTS {
            // A request cannot set its own role, and plain HTTP authenticates none.
            let forged = Request { role: Some(Role::Operator), ..post(act) };
            assert_eq!(agent.fetch(node.address(), forged, secs(5)).await.unwrap().status, 403, "{act}");
            assert_eq!(node.core.clone().serve(post(act), AnonymousAccess::Nothing).await.status, 403, "{act}");
            assert_eq!(node.core.clone().serve(post(act), AnonymousAccess::Read).await.status, 403, "{act}");
            // Neither a local caller nor a password gets the operator role.
            assert_eq!(node.handle_request(post(act)).await.status, 403, "{act}");
            let mut known = post(act);
            known.headers.insert("authorization".into(), "Basic YW5uOnNlY3JldA==".into());
            assert_eq!(node.handle_request(known).await.status, 403, "{act}");
        }
        assert_eq!(node.audit_log(), []);
        let by_get = sim.test_node().fetch(node.address(), Request::get("/operate/stop/site"), secs(5)).await;
        assert_eq!(by_get.unwrap().status, 405);
        assert!(node.list_actors().iter().any(|actor| actor.id == "site" && !actor.suspended));
    });
}

#[test]
fn the_log_level_is_raised_for_a_time_that_begins_anew_with_each_raise() {
    // Only one seed, because log levels are process-wide.
    simulate(seeds(1), async |sim| {
        let node = sim.node("10.0.0.1:5050").start().await;
        site(&node, "loud").await;
        let post = async |path: &str| {
            let request = Request { method: "POST".into(), role: Some(Role::Operator), ..Request::get(path) };
            node.handle_request(request).await.status
        };
        assert_eq!(body(&node, "/logging/toggle").await, (200, "default\n".into()));
        assert_eq!(body(&node, "/logging/toggle?level=warn&duration=1secs").await.0, 400, "it is not lowered");
        assert_eq!(body(&node, "/logging/toggle?level=debug").await.0, 400, "for how long?");
        assert_eq!(body(&node, "/logging/toggle?level=loud&duration=1secs").await.0, 400);
        assert_eq!(post("/operate/loglevel/loud?level=shout").await, 400);
        let raise = async || {
            let all = body(&node, "/logging/toggle?level=debug&duration=10mins").await;
            assert_eq!(all, (200, "debug for 600s\n".into()));
            assert_eq!(post("/operate/loglevel/loud?level=trace&duration=10mins").await, 200);
        };
        let raised = (Some(tracing::Level::DEBUG), Some(tracing::Level::TRACE));
        let levels = || (logging::level(), logging::actor_level("loud"));
        raise().await;
        assert_eq!(levels(), raised);
        assert!(logging::wants(&tracing::Level::DEBUG));
        assert!(!logging::wants(&tracing::Level::TRACE), "only while that actor has its turn");
        sim.clock().advance(mins(9)).await;
        raise().await;
        sim.clock().advance(mins(9)).await;
        assert_eq!(levels(), raised, "the end of the first time is none of the second");
        sim.clock().advance(mins(2)).await;
        assert_eq!(levels(), (None, None));
        assert_eq!(node.audit_log().len(), 4);
    });
}
