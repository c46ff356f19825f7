//! What the leader makes of the load balancers' reports.

use libprocess::http::Request;
use libprocess::prelude::*;
use libprocess::testing::{seeds, simulate};
use mesos_access::balancers::{CertificateStatus, MAX_ITEMS, REPORT_LIFETIME, REPORT_ROUTE, Report};

use super::kit::{Stage, flags};

async fn report(stage: &Stage, balancer: &str, certificates: Vec<CertificateStatus>) -> u16 {
    let request = Request::post(REPORT_ROUTE, &Report { balancer: balancer.to_owned(), certificates });
    stage.node.handle_request(Request { role: Some(Role::Operator), ..request }).await.status
}

#[test]
fn problem_is_shown_while_a_balancer_reports_it() {
    simulate(seeds(1), async |sim| {
        let stage = Stage::new(&sim, flags()).await;
        let metric = |name: &str| stage.node.metrics().snapshot().get(&format!("balancers/{name}")).copied();
        let messages = || Vec::from_iter(stage.node.conditions().list().into_iter().map(|condition| condition.message));
        let expires = Some(stage.node.clock().since_epoch().as_secs() + 1000);
        let good = CertificateStatus { name: "a.test".into(), expires, problem: None };
        let bad = CertificateStatus { name: "b.test".into(), expires: None, problem: Some("no DNS record".into()) };

        assert_eq!(report(&stage, "one", vec![good.clone(), bad.clone()]).await, 200);
        assert_eq!(report(&stage, "two", vec![bad.clone()]).await, 200);
        assert_eq!(report(&stage, "three", vec![bad; MAX_ITEMS + 1]).await, 409);
        sim.clock().advance(secs(2)).await;
        assert_eq!(messages(), ["b.test on the load balancer one: no DNS record"]);
        assert_eq!([metric("reporting"), metric("certificate_problems")], [Some(2.0), Some(1.0)]);
        assert!(metric("certificate_seconds_left").is_some_and(|left| (990.0..=1000.0).contains(&left)));

        // One balancer drops the domain, and the other one is taken out of service.
        sim.clock().advance(REPORT_LIFETIME / 2).await;
        assert_eq!(report(&stage, "one", vec![good]).await, 200);
        sim.clock().advance(REPORT_LIFETIME / 2).await;
        assert!(messages().is_empty());
        assert_eq!([metric("reporting"), metric("certificate_problems")], [Some(1.0), Some(0.0)]);

        sim.clock().advance(REPORT_LIFETIME).await;
        assert_eq!(metric("certificate_seconds_left"), None);
    });
}
