//! Path routing and `/help`: scenarios 48 and 49.

use super::*;

#[tokio::test]
async fn the_longest_route_serves_and_a_trailing_slash_is_ignored() {
    let node = Node::builder().threads(1).start().await.unwrap();
    site(&node, "site").await;
    assert_eq!(body(&node, "/site/a/b/c").await, (200, "/a/b|/c|nobody".into()));
    assert_eq!(body(&node, "/site/a/b/").await, (200, "/a/b||nobody".into()));
    assert_eq!(body(&node, "/site/a/").await, (200, "/a||nobody".into()));
    assert_eq!(body(&node, "/site/a/../b").await.0, 404);
}

#[tokio::test]
async fn a_path_that_nobody_serves_goes_below_the_delegate() {
    let node = Node::builder().threads(1).delegate("site").start().await.unwrap();
    site(&node, "site").await;
    assert_eq!(body(&node, "/a/b").await, (200, "/a/b||nobody".into()));
    assert_eq!(body(&node, "/").await, (200, "||nobody".into()));
    assert_eq!(body(&node, "/health").await, (200, "ok\n".into()), "what is served itself is no matter of the delegate's");
    node.install_firewall(vec![Arc::new(DisabledEndpoints::new(["/site/a"]))]);
    assert_eq!(body(&node, "/a").await.0, 403, "what is disabled stays so by its short name");
}

#[tokio::test]
async fn an_id_that_needs_escaping_is_reached_percent_encoded() {
    let node = Node::builder().bind("127.0.0.1:0").threads(1).start().await.unwrap();
    let (pid, calls) = site(&node, "a b/ü(1)").await;
    let address = listen(&node, AnonymousAccess::All);
    let answer = over_tcp(address, "GET /a%20b%2F%C3%BC(1)/a/x HTTP/1.1").await;
    assert!(answer.starts_with("HTTP/1.1 200") && answer.ends_with("/a|/x|nobody"), "{answer}");
    assert_eq!(calls.load(Ordering::Relaxed), 1);
    // The printed address parses back to the same name.
    let printed = pid.address().to_string();
    let parsed: Address = printed.parse().unwrap();
    assert_eq!(parsed.name.as_ref(), "a b/ü(1)");
    assert!(over_tcp(address, "GET /a%20b%2F%C3%BC(1)/%2E%2E/etc HTTP/1.1").await.starts_with("HTTP/1.1 404"));
    node.shut_down(secs(1)).await;
}

#[tokio::test]
async fn a_name_with_a_percent_sign_is_decoded_once() {
    let node = Node::builder().threads(1).start().await.unwrap();
    let address = listen(&node, AnonymousAccess::All);
    for (name, path) in [("100%", "/inspect/mailbox/100%25"), ("a%20b", "/inspect/mailbox/a%2520b")] {
        site(&node, name).await;
        let id = format!("\"id\":\"{name}\"");
        let answer = over_tcp(address, format!("GET {path} HTTP/1.1")).await;
        assert!(answer.starts_with("HTTP/1.1 200") && answer.contains(&id), "{answer}");
        // The form that a command-line client gets.
        let (status, text) = body(&node, path).await;
        assert!(status == 200 && text.contains(&id), "{text}");
    }
}

#[tokio::test]
async fn help_is_made_from_the_routes_as_markdown_html_and_json() {
    let node = Node::builder().threads(1).start().await.unwrap();
    let (pid, _) = site(&node, "site").await;
    node.set_authenticator("libprocess-readwrite", Basic::new("w", []));
    let (status, all) = body(&node, "/help").await;
    assert_eq!(status, 200);
    assert!(all.contains("> /site/a/b\nA page of the site.") && all.contains("> /inspect/trace\n"), "{all}");
    let one = body(&node, "/help/site/set").await.1;
    assert!(one.contains("### TL;DR; ###\nA page of the site.") && one.contains("Basic in the realm"), "{one}");
    let site_only = body(&node, "/help/site?format=json").await.1;
    let list: Vec<serde_json::Value> = serde_json::from_str(&site_only).unwrap();
    let paths: Vec<_> = list.iter().map(|endpoint| endpoint["path"].as_str().unwrap()).collect();
    assert_eq!(paths, ["/site", "/site/a", "/site/a/b", "/site/set"]);
    assert_eq!((list[3]["access"].as_str(), list[0]["access"].as_str()), (Some("write"), Some("read")));
    let mut browser = Request::get("/help");
    browser.headers.insert("accept".into(), "text/html,*/*".into());
    let page = node.handle_request(browser).await;
    assert!(page.content_type.starts_with("text/html"));
    assert!(String::from_utf8(page.body).unwrap().contains("<a href=\"/help/site/a\"><code>/site/a</code></a>"));
    assert_eq!(body(&node, "/help/nothing").await.0, 404);
    node.stop(&pid, secs(1)).await;
    assert_eq!(body(&node, "/help/site").await.0, 404, "help goes with its actor");
}
