//! The formats of the operator API for roles, quota, weights, reservations, volumes, drains and maintenance.
//! `master_actor/operator.rs` serves them.

pub(crate) mod calls;
pub(crate) mod endpoints;
pub(crate) mod reads;
pub(crate) mod schedulers;
pub(crate) mod trusted;

use libprocess::http::Response;

/// Why an operator's request had no effect.
#[derive(Clone, Debug, thiserror::Error)]
#[error("{why}")]
pub(crate) struct Refusal {
    status: u16,
    pub(crate) why: String,
}

impl Refusal {
    pub(crate) fn new(status: u16, why: impl Into<String>) -> Refusal {
        Refusal { status, why: why.into() }
    }
}

impl From<String> for Refusal {
    fn from(why: String) -> Refusal {
        Refusal::new(400, why)
    }
}

impl From<&str> for Refusal {
    fn from(why: &str) -> Refusal {
        Refusal::new(400, why)
    }
}

impl From<Refusal> for Response {
    fn from(refusal: Refusal) -> Response {
        Response::error(refusal.status, &refusal.why)
    }
}
