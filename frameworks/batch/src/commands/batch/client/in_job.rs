//! Reaches the scheduler from inside a job, with the job's token.

use std::time::Duration;

use libprocess::{
    Node,
    http::{Request, Response},
    os::blocking,
    time::millis,
};
use mesos_client::failure::Failure;
use mesos_executors::batch::calls::{self, Call, CallError};

const RETRY_DELAY: Duration = millis(250);

pub(super) struct InJob {
    /// Only for its clock and its random numbers.
    pub(super) node: Node,
    token: String,
}

impl InJob {
    pub(super) async fn open(token: &str) -> Result<InJob, Failure> {
        Ok(InJob { node: Node::builder().start().await.map_err(Failure::new)?, token: token.to_owned() })
    }

    /// Repeats a request for up to `timeout` while no leader answers.
    pub(super) async fn send_within(&self, request: &Request, timeout: Duration) -> Result<Response, Failure> {
        let deadline = self.node.clock().now() + timeout;
        loop {
            let token = self.token.clone();
            let Request { method, path, query, body, .. } = request.clone();
            let call = Call { method, path, query, body: body.into() };
            let is_last = self.node.clock().now() >= deadline;
            match blocking::run(move || Ok(calls::send(&token, &call))).await.map_err(Failure::new)? {
                Ok(answer) if answer.status != 503 || is_last => {
                    return Ok(Response { status: answer.status, body: answer.body.to_vec(), ..Response::text("") });
                }
                Err(error) if is_last || matches!(error, CallError::InvalidToken) => return Err(Failure::new(error)),
                _ => self.node.sleep(RETRY_DELAY).await,
            }
        }
    }
}
