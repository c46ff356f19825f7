//! The grant `balancer`: who reaches the load balancers' secrets and their lease.

use mesos_driver::state::{Error, StateError, Store};

use super::{callers::*, *};

const NAME: &str = "balancers:shop.test@0a1b2c3d";

#[test]
fn only_balancers_share_their_secrets_and_lease() {
    let site = Site::new(&[]);
    site.add_user("ada", &[json!({ "level": "administrator" })]);
    site.add_user("bob", &[member("*", "nobody"), json!({ "level": "viewer" })]);
    site.add_user("kim", &[json!({ "level": "framework" })]);
    for name in ["lb1", "lb2"] {
        site.add_user(name, &[json!({ "level": "balancer" })]);
    }
    let [first, second, bob, kim] = ["lb1", "lb2", "bob", "kim"].map(|name| site.enrolled("operator", name));
    let put = |value: &str| {
        Request::post("/master/balancers/secrets/put", &json!({ "name": NAME, "value": value, "if_absent": true }))
    };
    let read = || Request::post("/master/balancers/secrets/read", &json!({ "names": [NAME] }));
    let remove = || Request::post("/master/secrets/remove", &json!({ "name": NAME }));
    let store = |caller: &Operator, namespace: &str| Store::new(&caller.0, &site.master, namespace).unwrap();
    let acquire = |caller: &Operator| wait(store(caller, "mesos.balancers").try_acquire("test", Duration::from_secs(600)));

    assert_eq!(first.send(&site.master, put("first key")).0, 200);
    assert_eq!(second.send(&site.master, put("second key")).0, 200);
    assert!(second.send(&site.master, read()).1.contains("first key"));
    for other in [&bob, &kim] {
        for request in [read(), put("forged"), remove()] {
            let (status, body) = other.send(&site.master, request);
            assert!(status == 403 && body.contains("balancer`"), "{body}");
        }
        assert!(!other.send(&site.master, Request::get("/master/secrets")).1.contains(NAME));
        assert!(matches!(acquire(other), Err(Error::Rejected(StateError::Invalid(_)))));
    }
    let _lease = acquire(&first).unwrap();
    assert!(matches!(acquire(&second), Err(Error::Rejected(StateError::LeaseHeld { .. }))));

    // A balancer reads what a viewer reads, and changes nothing else.
    assert_eq!(first.send(&site.master, Request::get("/metrics/snapshot")).0, 200);
    assert!(wait(store(&first, "marathon").get("key")).is_err());
    let of_role = Request::post("/master/secrets/put", &json!({ "name": "eng/db", "value": "eA==" }));
    assert_eq!(first.send(&site.master, of_role).0, 403);

    // An administrator sees the name and can remove the secret, but HTTP never shows its value.
    let as_ada = |request| site.http(&site.master, None, as_user("ada", request));
    assert_eq!(as_ada(read()).0, 403);
    assert!(as_ada(Request::get("/master/secrets")).1.contains(NAME));
    assert_eq!(as_ada(remove()).0, 200);
    assert!(!second.send(&site.master, read()).1.contains("first key"));
}
