//! Call tokens through their life, and requests whose caller loses access before their body arrives.

use std::{
    io::{Read, Write},
    sync::atomic::{AtomicBool, Ordering},
    thread,
};

use mesos_conformance::http;

use super::{callers::*, *};

impl Site {
    /// No stack runs, so a valid token gets as far as the search for one.
    fn accepts(&self, token: &str) -> bool {
        let mut request = Request::post("/call/shop/cart/Total", &json!({}));
        request.headers.insert("authorization".to_owned(), format!("Bearer {token}"));
        let mut response = (0, String::new());
        self.testbed.eventually(TIMEOUT, || {
            response = self.http(&self.master, None, request.clone());
            response.0 == 401 || response.1.contains("no actor node")
        });
        assert!(response.0 == 401 || response.1.contains("no actor node"), "{response:?}");
        response.0 != 401
    }

    fn set_password(&self, user: &str, password: &str) {
        let request = Request::post("/master/auth/password", &json!({ "name": user, "password": password }));
        let (status, body) = self.operator(None).send(&self.master, request);
        assert_eq!(status, 200, "{body}");
    }

    /// Sends a POST with the user's password, and its body only after `meanwhile`. Returns the response.
    fn post_slowly(&self, user: &str, path: &str, body: &Value, meanwhile: impl FnOnce()) -> String {
        let body = body.to_string();
        let mut stream = http::connect(&self.master, TIMEOUT).unwrap();
        let head = format!("Host: localhost\r\nConnection: close\r\nAuthorization: {}", authorization(user).unwrap());
        write!(stream, "POST {path} HTTP/1.1\r\n{head}\r\nContent-Length: {}\r\n\r\n", body.len()).unwrap();
        // This later request shares the check of the password, so the first one has been admitted when it returns.
        self.await_status(&self.master, user, "/master/auth/whoami", 200);
        meanwhile();
        stream.write_all(body.as_bytes()).unwrap();
        let mut response = String::new();
        stream.read_to_string(&mut response).unwrap();
        response
    }
}

fn site_with_users() -> Site {
    let site = Site::new(&[]);
    site.add_user("ada", &[json!({ "level": "administrator" })]);
    site.add_user("bob", &[member("eng", "nobody")]);
    site
}

#[test]
fn late_body_needs_access_that_still_holds() {
    let site = site_with_users();
    let issue = json!({ "name": "shop", "lifetime_seconds": 3600 });
    let response = site.post_slowly("bob", "/master/auth/token", &issue, || ());
    assert!(response.starts_with("HTTP/1.1 200"), "{response}");
    let response = site.post_slowly("bob", "/master/auth/token", &issue, || site.set_password("bob", "another one"));
    assert!(response.starts_with("HTTP/1.1 401"), "{response}");

    let administrator = [json!({ "level": "administrator" })];
    let spare = json!({ "name": "spare", "password": "password", "grants": administrator });
    let demote = || site.edit_user("revoke", json!({ "name": "kim", "grants": administrator }));
    let remove = || site.edit_user("remove", json!({ "name": "zed" }));
    for (user, change) in [("kim", &demote as &dyn Fn()), ("zed", &remove)] {
        site.add_user(user, &administrator);
        let response = site.post_slowly(user, "/master/users/add", &spare, change);
        assert!(response.starts_with("HTTP/1.1 403"), "{user}: {response}");
    }
    let users = site.http(&site.master, None, as_user("ada", Request::get("/master/users"))).1;
    assert!(users.contains("kim") && !users.contains("spare"), "{users}");
}

#[test]
fn no_token_outlives_the_password_that_got_it() {
    let site = site_with_users();
    let issue = Request::post("/master/auth/token", &json!({ "name": "shop", "lifetime_seconds": 3600 }));
    let has_token = AtomicBool::new(false);
    let ask_until_refused = || {
        let mut tokens = Vec::new();
        while let (200, body) = site.http(&site.master, None, as_user("bob", issue.clone())) {
            tokens.push(serde_json::from_str::<Value>(&body).unwrap()["token"].as_str().unwrap().to_owned());
            has_token.store(true, Ordering::Relaxed);
        }
        tokens
    };
    let tokens = thread::scope(|scope| {
        let loops = [(); 4].map(|()| scope.spawn(ask_until_refused));
        assert!(site.testbed.eventually(TIMEOUT, || has_token.load(Ordering::Relaxed)));
        site.set_password("bob", "another one");
        loops.map(|thread| thread.join().unwrap()).concat()
    });
    assert_eq!(tokens.iter().filter(|token| site.accepts(token)).count(), 0, "of {}", tokens.len());
}

#[test]
fn users_list_and_revoke_only_their_own_tokens() {
    let site = site_with_users();
    let [of_ada, of_bob] = ["ada", "bob"].map(|user| site.call_token(user, "shop"));
    let owners = |user| {
        let listed = site.http(&site.master, None, as_user(user, Request::get("/master/auth/tokens"))).1;
        ["ada", "bob"].map(|owner| listed.contains(&format!("\"{owner}\"")))
    };
    assert_eq!([owners("ada"), owners("bob")], [[true, true], [false, true]]);
    let revoke = |user, token: &str| {
        let request = Request::post("/master/auth/tokens/revoke", &json!({ "id": token }));
        site.http(&site.master, None, as_user(user, request)).0
    };
    assert_eq!([revoke("bob", &of_ada), revoke("ada", &of_bob)], [404, 200]);
    assert_eq!([site.accepts(&of_ada), site.accepts(&of_bob)], [true, false]);
    assert_eq!(owners("ada"), [true, false]);
}

#[test]
fn tokens_without_users_follow_restarts_and_restores() {
    let testbed = testbed();
    let port = ports::free();
    let start = |testbed: &Testbed, work_dir: &str| {
        let mut master = testbed.start_with_key(&["master", &format!("--port={port}"), "--work_dir", work_dir]);
        master.wait_for("master at", TIMEOUT);
        master
    };
    let daemon = start(&testbed, "first");
    let mut site = Site { master: format!("127.0.0.1:{port}"), client: Client::start().unwrap(), daemon, testbed };
    let mesos = |site: &Site, line: &str| {
        let words = Vec::from_iter(line.split(' ').chain(["--master", &site.master]));
        let ended = site.testbed.start_with_key(&words).wait(TIMEOUT);
        assert_eq!(ended.status, 0, "{line}: {ended:?}");
        ended.stdout.trim().to_owned()
    };
    let kept = mesos(&site, "auth token shop");
    let revoked = mesos(&site, "auth token shop.node");
    let listed = mesos(&site, "auth tokens");
    let id = listed.lines().find(|line| line.contains("shop.node")).unwrap().split(' ').next().unwrap();
    assert_eq!(mesos(&site, &format!("auth revoke {id}")), format!("revoked {id}, for shop.node"));
    let revoked_later = mesos(&site, "auth token shop");
    mesos(&site, "registry backup saved");
    let late = mesos(&site, "auth token shop");
    mesos(&site, &format!("auth revoke {revoked_later}"));
    let record = || std::fs::read_to_string(site.testbed.path("first/withdrawn-access")).unwrap_or_default();
    assert!(site.testbed.eventually(TIMEOUT, || record().matches("call_token").count() == 2));

    for (work_dir, keeps_late) in [("first", true), ("restored", false)] {
        site.daemon.signal(nix::sys::signal::Signal::SIGKILL);
        site.daemon.wait_until("it has ended", TIMEOUT, |master| !master.runs());
        if work_dir == "restored" {
            std::fs::rename(site.testbed.path("first"), site.testbed.path("restored.old")).unwrap();
            assert_eq!(site.testbed.run(&["registry", "restore", "saved", "--work_dir", work_dir], TIMEOUT).status, 0);
        }
        site.daemon = start(&site.testbed, work_dir);
        let listed = mesos(&site, "auth tokens");
        assert_eq!(listed.matches("shop").count(), 1 + usize::from(keeps_late), "{listed}");
        let accepted = [&kept, &revoked, &revoked_later, &late].map(|token| site.accepts(token));
        assert_eq!(accepted, [true, false, false, keeps_late]);
    }
}
