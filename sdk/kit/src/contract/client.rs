//! The framework's user: submits work, waits for it and cancels it, through whichever instance responds.

use std::{net::SocketAddr, time::Duration};

use libprocess::{
    http::Request,
    testing::Sim,
    time::{millis, secs},
};
use parking_lot::Mutex;
use serde_json::Value;

use super::{Subject, observer::Observed};

/// The first never ends, so that a task which the framework forgets is still there at the end.
const COMMANDS: [&str; 3] = ["sleep 999999", "sleep 1", "sleep 2"];
const REQUEST_TIMEOUT: Duration = secs(5);
const POLL_INTERVAL: Duration = millis(500);

/// Paces a polling loop.
pub(super) struct Wait<'a> {
    sim: &'a Sim,
    deadline: Duration,
}

impl Wait<'_> {
    pub(super) fn new(sim: &Sim, timeout: Duration) -> Wait<'_> {
        Wait { sim, deadline: sim.clock().now() + timeout }
    }

    /// Sleeps until the next attempt. After the deadline, it fails the run with this message.
    pub(super) async fn or_fail(&self, message: impl FnOnce() -> String) {
        assert!(self.sim.clock().now() < self.deadline, "{}", message());
        self.sim.test_node().sleep(POLL_INTERVAL).await;
    }
}

pub(super) struct Client<'a, S> {
    pub(super) subject: &'a S,
    pub(super) sim: &'a Sim,
    pub(super) instances: Vec<SocketAddr>,
    pub(super) observed: &'a Mutex<Observed>,
}

struct Answer {
    status: u16,
    body: Value,
    was_repeated: bool,
}

impl<S: Subject> Client<'_, S> {
    /// Returns the receipts.
    pub(super) async fn submit_all(&self) -> Vec<Value> {
        let mut receipts = Vec::new();
        for (n, command) in COMMANDS.into_iter().enumerate() {
            if let Some(declaration) = self.subject.declare(n) {
                let Answer { status, body, .. } = self.call(|| declaration.clone()).await;
                assert!((200..300).contains(&status), "the declaration of piece {n} was refused: {status} {body}");
            }
            let Answer { status, body, was_repeated } = self.call(|| self.subject.submit(n, command)).await;
            let is_accepted = (200..300).contains(&status) || (self.subject.is_repetition(status) && was_repeated);
            assert!(is_accepted, "the submission of piece {n} was refused: {status} {body}");
            self.observed.lock().on_response();
            receipts.push(body);
        }
        receipts
    }

    /// Waits until the short pieces are done. Every piece must be known meanwhile.
    pub(super) async fn wait_until_done(&self, receipts: &[Value]) {
        let wait = Wait::new(self.sim, S::TIMEOUT);
        for (n, receipt) in receipts.iter().enumerate().rev() {
            loop {
                let Answer { status, body, .. } = self.call(|| self.subject.show(n, receipt)).await;
                assert!(status != 404, "an acknowledged request is lost: piece {n} is unknown: {body}");
                assert!((200..300).contains(&status), "the request to show piece {n} was refused: {status} {body}");
                if n == 0 || self.subject.is_done(&body) {
                    break;
                }
                wait.or_fail(|| format!("accepted work does not finish: piece {n} is {body}")).await;
            }
        }
    }

    pub(super) async fn cancel_all(&self, receipts: &[Value]) {
        for (n, receipt) in receipts.iter().enumerate() {
            let Answer { status, body, was_repeated } = self.call(|| self.subject.cancel(n, receipt)).await;
            let may_be_refused = n > 0 || was_repeated;
            assert!(status < 300 || may_be_refused, "the cancellation of piece {n} was refused: {status} {body}");
            self.observed.lock().on_response();
        }
    }

    async fn call(&self, request: impl Fn() -> Request) -> Answer {
        let wait = Wait::new(self.sim, S::TIMEOUT);
        let mut was_repeated = false;
        loop {
            let instance = self.instances[self.sim.random().below(self.instances.len() as u64) as usize];
            let failure = match self.sim.test_node().fetch(instance, request(), REQUEST_TIMEOUT).await {
                Ok(response) if response.status < 500 => {
                    let body = serde_json::from_slice(&response.body).unwrap_or_default();
                    return Answer { status: response.status, body, was_repeated };
                }
                Ok(response) => format!("{} {}", response.status, String::from_utf8_lossy(&response.body)),
                Err(error) => error.to_string(),
            };
            was_repeated = true;
            wait.or_fail(|| format!("the framework does not serve {}: {failure}", request().path)).await;
        }
    }
}
