//! The error responses of calls.

use libprocess_wire::AskError;
use serde::{Deserialize, Serialize};

use crate::management::http::Response;

/// Why a call has no reply. It is the body of the response.
#[derive(Debug, Serialize, Deserialize)]
pub struct Failure {
    #[serde(skip)]
    pub status: u16,
    pub message: String,
    pub may_have_been_handled: bool,
}

impl Failure {
    pub fn not_handled(status: u16, message: impl Into<String>) -> Failure {
        Failure { status, message: message.into(), may_have_been_handled: false }
    }

    pub fn maybe_handled(status: u16, message: impl Into<String>) -> Failure {
        Failure { status, message: message.into(), may_have_been_handled: true }
    }

    /// No handler has got the message.
    pub fn not_sent(cause: AskError) -> Failure {
        match cause {
            AskError::Full => Failure::not_handled(
                429,
                "the actor is overloaded: its mailbox is full, too many calls wait, or it pushes back; retry later",
            ),
            AskError::NoSuchActor => Failure::not_handled(503, "the actor is not running; retry later"),
            AskError::TooLarge => Failure::not_handled(413, "the message is too large; split it"),
            cause => Failure::not_handled(500, cause.to_string()),
        }
    }

    /// The mailbox has taken the message. From then on no error proves that it was not handled, since a handler can give any.
    pub(super) fn no_reply(cause: AskError) -> Failure {
        match cause {
            AskError::Full | AskError::NoSuchActor => {
                Failure::maybe_handled(502, format!("the call was accepted, and then failed: {cause}"))
            }
            AskError::TimedOut => Failure::maybe_handled(504, "the actor did not reply within the timeout"),
            AskError::ConnectionLost => Failure::maybe_handled(502, "the connection to the actor's node is lost"),
            cause => Failure::maybe_handled(500, format!("{cause}; see the program's log")),
        }
    }

    /// Reads an error response. One that is only text comes from before the call's route, or from a relay.
    pub fn from_response(response: &Response) -> Failure {
        let status = response.status;
        if let Ok(failure) = serde_json::from_slice(&response.body) {
            return Failure { status: if status < 400 { 502 } else { status }, ..failure };
        }
        let text = String::from_utf8_lossy(&response.body).trim().to_owned();
        match status {
            404 => {
                let fix = "call accept_json in the program";
                Failure::not_handled(404, format!("no actor here accepts JSON ({text}); {fix}"))
            }
            400..500 => Failure::not_handled(status, text),
            _ => Failure::maybe_handled(status.max(500), text),
        }
    }
}

impl From<Failure> for Response {
    fn from(failure: Failure) -> Response {
        let mut response = Response { status: failure.status, ..Response::json(&failure) };
        if matches!(failure.status, 429 | 503) {
            response.headers.insert("retry-after".to_owned(), "1".to_owned());
        }
        response
    }
}
