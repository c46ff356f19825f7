//! Errors of the REST API, in Marathon's JSON shapes.

use std::{collections::BTreeMap, fmt::Display};

use libprocess::{collections::Collect, http::Response};
use mesos_driver::{access::Denied, json};
use serde_json::{Value, json};

/// Messages by JSON path.
pub(crate) type Details = BTreeMap<String, Vec<String>>;

pub(crate) type Result<T, E = Error> = std::result::Result<T, E>;

#[derive(Debug, thiserror::Error)]
pub(crate) enum Error {
    #[error("{1}")]
    Status(u16, String),
    #[error("Invalid JSON")]
    Json(#[from] json::Error),
    #[error("Object is not valid")]
    Invalid(Details),
    #[error(
        "App is locked by one or more deployments. Override with the option '?force=true'. \
         View details at '/v2/deployments/<DEPLOYMENT_ID>'."
    )]
    Locked(Vec<String>),
}

impl Error {
    pub(crate) fn invalid(path: impl Into<String>, message: impl Display) -> Error {
        Error::Invalid(Details::from([(path.into(), vec![message.to_string()])]))
    }

    pub(crate) fn not_found(kind: &str, id: impl Display) -> Error {
        Error::Status(404, format!("{}{} '{id}' does not exist", kind[..1].to_uppercase(), &kind[1..]))
    }

    pub(crate) fn no_version(kind: &str, id: impl Display, version: impl Display) -> Error {
        Error::Status(404, format!("{} in version {version}", Error::not_found(kind, id)))
    }

    pub(crate) fn unavailable(cause: impl Display) -> Error {
        Error::Status(503, format!("Marathon could not complete the request: {cause}; retry shortly"))
    }

    /// Prefixes the JSON paths, for an error in a nested object.
    pub(crate) fn within(self, prefix: &str) -> Error {
        let join = |path: String| format!("{prefix}{}", path.trim_end_matches('/'));
        match self {
            Error::Invalid(details) => {
                Error::Invalid(details.into_iter().map(|(path, all)| (join(path), all)).collect_map())
            }
            Error::Json(json::Error::Value { path, message }) => json::Error::at(join(path), message).into(),
            other => other,
        }
    }
}

impl From<Denied> for Error {
    fn from(denied: Denied) -> Error {
        Error::Status(403, denied.to_string())
    }
}

impl From<Error> for Response {
    fn from(error: Error) -> Response {
        let mut body = json!({ "message": error.to_string() });
        let detail = |(path, errors): (String, Vec<String>)| json!({ "path": path, "errors": errors });
        let (status, member): (u16, Option<(&str, Value)>) = match error {
            Error::Status(status, _) => (status, None),
            Error::Json(json::Error::Value { path, message }) => {
                (400, Some(("details", json!([detail((path, vec![message]))]))))
            }
            Error::Json(json::Error::Syntax(cause)) => (400, Some(("details", cause.into()))),
            Error::Json(other) => (400, Some(("details", other.to_string().into()))),
            Error::Invalid(details) => (422, Some(("details", details.into_iter().map(detail).collect()))),
            Error::Locked(ids) => (409, Some(("deployments", ids.iter().map(|id| json!({ "id": id })).collect()))),
        };
        if let Some((name, value)) = member {
            body[name] = value;
        }
        Response { status, ..Response::json(&body) }
    }
}
