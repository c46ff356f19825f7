//! Users of the cluster's policy, as callers over HTTP and QUIC.

use libprocess::identity::JoinToken;

use super::*;

/// Each user's password is `password`.
const AUTHORIZATIONS: [(&str, &str); 7] = [
    ("ada", "Basic YWRhOnBhc3N3b3Jk"),
    ("bob", "Basic Ym9iOnBhc3N3b3Jk"),
    ("dep", "Basic ZGVwOnBhc3N3b3Jk"),
    ("kim", "Basic a2ltOnBhc3N3b3Jk"),
    ("nil", "Basic bmlsOnBhc3N3b3Jk"),
    ("vic", "Basic dmljOnBhc3N3b3Jk"),
    ("zed", "Basic emVkOnBhc3N3b3Jk"),
];

pub(super) fn authorization(name: &str) -> Option<&'static str> {
    AUTHORIZATIONS.iter().find(|(known, _)| *known == name).map(|(_, header)| *header)
}

/// Adds a user's name and password to an HTTP request.
pub(super) fn as_user(name: &str, mut request: Request) -> Request {
    request.headers.extend(authorization(name).map(|header| ("authorization".to_owned(), header.to_owned())));
    request
}

pub(super) fn member(role: &str, run_as: &str) -> Value {
    json!({ "level": "member", "role": role, "run_as": [run_as] })
}

impl Site {
    /// Changes the policy as a holder of the cluster key. `change` is `add`, `remove`, `grant` or `revoke`.
    pub(super) fn edit_user(&self, change: &str, body: Value) {
        let (operator, mut response) = (self.operator(None), (0, String::new()));
        self.testbed.eventually(TIMEOUT, || {
            response = operator.send(&self.master, Request::post(&format!("/master/users/{change}"), &body));
            response.0 != 503
        });
        assert_eq!(response.0, 200, "{}", response.1);
    }

    /// The first user must be an administrator.
    pub(super) fn add_user(&self, name: &str, grants: &[Value]) {
        self.edit_user("add", json!({ "name": name, "password": "password", "grants": grants }));
    }

    pub(super) fn token(&self, role: &str, principal: &str) -> String {
        let ended =
            self.testbed.start_with_key(&["cluster", "token", "--role", role, "--principal", principal]).wait(TIMEOUT);
        assert_eq!(ended.status, 0, "{}", ended.stderr);
        ended.stdout.trim().to_owned()
    }

    pub(super) fn call_token(&self, user: &str, stack: &str) -> String {
        let request = Request::post("/master/auth/token", &json!({ "name": stack, "lifetime_seconds": 3600 }));
        let (status, body) = self.http(&self.master, None, as_user(user, request));
        assert_eq!(status, 200, "{body}");
        serde_json::from_str::<Value>(&body).unwrap()["token"].as_str().unwrap().to_owned()
    }

    /// A node that has enrolled with a join token.
    pub(super) fn enrolled(&self, role: &str, principal: &str) -> Operator {
        let token: JoinToken = self.token(role, principal).parse().unwrap();
        let master: SocketAddr = self.master.parse().unwrap();
        let builder = Node::builder().bind("127.0.0.1:0").threads(1).role(token.role());
        Operator(wait(builder.join_token(token).enrol_at(move || Ok(vec![master])).start()).unwrap())
    }

    /// Starts a command that has a join token instead of the cluster key.
    pub(super) fn start_with_token(&self, token: &str, command: &str, flags: &[&str]) -> Program {
        self.testbed.start(&[&[command, "--master", &self.master, "--join_token", token], flags].concat())
    }

    /// Waits until a daemon has received the change after which it answers a user's request with `status`.
    #[track_caller]
    pub(super) fn await_status(&self, daemon: &str, name: &str, path: &str, status: u16) {
        let send = || self.http(daemon, None, as_user(name, Request::get(path)));
        assert!(self.testbed.eventually(TIMEOUT, || send().0 == status), "{path} at {daemon} as {name}: {:?}", send());
    }
}
