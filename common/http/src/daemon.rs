//! Operator calls that concern the process, which masters and agents answer alike.

use std::time::Duration;

use libprocess::http::{Request, Response};
use libprocess::{Node, logging};
use mesos_v1 as v1;
use serde_json::json;

use crate::acl::{Action, Approver};
use crate::legacy;

/// The level of the Mesos API. Clients choose features by it, so every `version` in a response has this value.
pub const API_VERSION: &str = "1.11.0";

/// How long GET_METRICS waits for slow metrics at most.
const METRICS_TIMEOUT: Duration = Duration::from_secs(10);

/// GET_VERSION, and the first members of `/state`. Builds record no date or user, but clients expect the fields.
pub fn version() -> v1::VersionInfo {
    v1::VersionInfo {
        version: Some(API_VERSION.to_owned()),
        build_date: Some("1970-01-01 00:00:00".to_owned()),
        build_time: Some(0.0),
        build_user: Some(String::new()),
        ..Default::default()
    }
}

/// Makes `/version` report the API level, this release, and what decides whether the host can run a program.
pub fn serve_version(node: &Node) {
    let own = json!({ "product_version": env!("CARGO_PKG_VERSION"), "architecture": std::env::consts::ARCH, "glibc": host_glibc() });
    node.set_version(&legacy::merge(legacy::message(&version()), own));
}

#[allow(unsafe_code, reason = "gnu_get_libc_version has no safe wrapper")]
fn host_glibc() -> Option<&'static str> {
    cfg_select! {
        all(target_env = "gnu", not(target_feature = "crt-static")) => {
            // SAFETY: it returns a static string.
            unsafe { std::ffi::CStr::from_ptr(libc::gnu_get_libc_version()) }.to_str().ok()
        }
        _ => None,
    }
}

/// Refuses a restricted local user with 403.
pub fn require_full_access(request: &Request, action: &str) -> Result<(), Response> {
    request.restricted_user().map_or(Ok(()), |user| Err(user.refuse(action)))
}

/// GET_FLAGS. Like `/flags`, it is closed to restricted local users.
pub fn flags(node: &Node, request: &Request) -> Result<Vec<v1::Flag>, Response> {
    require_full_access(request, "read the flags")?;
    Approver::of(node, request).check_all(Action::ViewFlags)?;
    Ok(node.flags().into_iter().map(|(name, value)| v1::Flag { name: Some(name), value: Some(value) }).collect())
}

/// GET_METRICS follows the ACL of `/metrics/snapshot`.
pub fn authorize_metrics(node: &Node, request: &Request) -> Result<(), Response> {
    Ok(Approver::of(node, request).check(Action::GetEndpoints, "/metrics/snapshot")?)
}

/// GET_METRICS.
pub async fn metrics(node: &Node, timeout: Option<v1::DurationInfo>) -> Vec<v1::Metric> {
    let timeout = duration(timeout).map_or(METRICS_TIMEOUT, |timeout| timeout.min(METRICS_TIMEOUT));
    let values = node.metrics().snapshot_until(node.sleep(timeout)).await;
    values.into_iter().map(|(name, value)| v1::Metric { name: Some(name), value: Some(value) }).collect()
}

/// GET_LOGGING_LEVEL: 1 while the level is raised to debug, 2 for trace, otherwise 0.
pub fn logging_level() -> u32 {
    match logging::level().map(|level| level.as_str()) {
        Some("DEBUG") => 1,
        Some("TRACE") => 2,
        _ => 0,
    }
}

/// SET_LOGGING_LEVEL, including the check for write access.
pub async fn set_logging_level(
    node: &Node,
    mut request: Request,
    level: Option<u32>,
    time: Option<v1::DurationInfo>,
) -> Result<Response, Response> {
    node.require_write(&mut request).await?;
    require_full_access(&request, "set the logging level")?;
    let time = duration(time).filter(|time| !time.is_zero());
    let millis = time.ok_or_else(|| crate::invalid("'set_logging_level.duration' must be positive"))?.as_millis().max(1);
    request.headers.insert(mesos_access::security::SET_LOGGING_LEVEL.to_owned(), String::new());
    let toggle = Request::get(&format!("/logging/toggle?level={}&duration={millis}ms", level.unwrap_or(0)));
    let response = node.handle_request(Request { path: toggle.path, query: toggle.query, ..request }).await;
    if response.is_success() { Ok(crate::empty(200)) } else { Err(response) }
}

fn duration(info: Option<v1::DurationInfo>) -> Option<Duration> {
    Some(Duration::from_nanos(u64::try_from(info?.nanoseconds?).unwrap_or(0)))
}
