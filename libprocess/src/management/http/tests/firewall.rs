//! Firewall rules: scenario 54.

use super::*;

#[tokio::test]
async fn a_disabled_endpoint_gives_403_without_its_handler_and_only_by_its_exact_path() {
    let node = Node::builder().threads(1).start().await.unwrap();
    let (_, calls) = site(&node, "site").await;
    node.install_firewall(vec![Arc::new(DisabledEndpoints::new(["/site/a", "/site/*"]))]);
    assert_eq!(body(&node, "/site/a").await, (403, "Endpoint '/site/a' is disabled\n".into()));
    assert_eq!(body(&node, "/site/a/").await.0, 403, "a trailing slash is no way round");
    assert_eq!(calls.load(Ordering::Relaxed), 0);
    assert_eq!(body(&node, "/site/a/b").await.0, 200, "a prefix does not match");
    assert_eq!(body(&node, "/site/c").await.0, 200, "a wildcard does not match");
    node.install_firewall(Vec::new());
    assert_eq!(body(&node, "/site/a").await.0, 200);
}

#[tokio::test]
async fn a_longer_path_is_no_way_round_a_disabled_endpoint_of_the_node() {
    let node = Node::builder().threads(1).start().await.unwrap();
    site(&node, "site").await;
    node.install_firewall(vec![Arc::new(DisabledEndpoints::new(["/flags", "/inspect/tree", "/metrics/snapshot"]))]);
    for path in ["/flags", "/inspect/tree", "/metrics/snapshot"] {
        assert_eq!(body(&node, path).await.0, 403);
        assert_eq!(body(&node, &format!("{path}/x")).await.0, 404, "nothing is below {path}");
    }
    for path in ["/inspect/mailbox/site", "/inspect/state/site", "/help/site/a"] {
        assert_eq!(body(&node, path).await.0, 200, "{path} names what is asked for");
    }
}

/// Rejects every request that changes state.
struct LooksOnly;

impl FirewallRule for LooksOnly {
    fn objects(&self, request: &Request) -> Option<Response> {
        (request.method != "GET").then(|| Response::error(405, "look, and touch nothing"))
    }
}

#[tokio::test]
async fn the_first_rule_of_the_firewall_that_objects_answers_also_one_of_ones_own() {
    let node = Node::builder().threads(1).start().await.unwrap();
    let (_, calls) = site(&node, "site").await;
    let own: Arc<dyn FirewallRule> = Arc::new(LooksOnly);
    let disabled: Arc<dyn FirewallRule> = Arc::new(DisabledEndpoints::new(["/site/a"]));
    let status = async |method: &str, path: &str| {
        let request = Request { method: method.to_owned(), ..Request::get(path) };
        node.handle_request(request).await.status
    };
    node.install_firewall(vec![own.clone(), disabled.clone()]);
    assert_eq!((status("POST", "/site/a").await, status("GET", "/site/a").await), (405, 403));
    node.install_firewall(vec![disabled, own]);
    assert_eq!((status("POST", "/site/a").await, status("POST", "/site/a/b").await), (403, 405));
    assert_eq!(calls.load(Ordering::Relaxed), 0, "it reached the actor all the same");
    assert_eq!(status("GET", "/site/a/b").await, 200, "nobody objects to that");
}
