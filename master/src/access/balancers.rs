//! `/master/balancers`: the secrets that load balancers share, and their reports on certificates.

pub(super) mod reports;

use futures_util::future::BoxFuture;
use libprocess::Role;
use libprocess::http::{Request, Response};
use mesos_access::acl::Action;
use mesos_access::balancers::{MAX_ITEMS, NAMESPACE, Put, Read, Report, StoredName, Values};
use mesos_access::policy::Grant;
use mesos_access::secrets::MAX_VALUE_BYTES;
use mesos_access::security::audit;
use mesos_access::{Approver, Denied};

use super::{Services, body};

type Served = BoxFuture<'static, Result<Response, Response>>;

/// Checks that the caller may act as a load balancer.
pub(crate) fn authorize(approver: &Approver) -> Result<(), Denied> {
    if approver.user().is_some_and(|user| user.is_balancer()) {
        return approver.acls_only().check(Action::AccessFrameworkState, NAMESPACE);
    }
    if approver.check_grants(Action::Administer, NAMESPACE).is_err() {
        return Err(approver.missing_grant("using the load balancers' certificates", &Grant::Balancer));
    }
    approver.check_all(Action::Administer)
}

/// Private keys travel only over QUIC, which is always encrypted.
fn admit(services: &Services, request: &Request) -> Result<(), Response> {
    if request.role != Some(Role::Operator) {
        return Err(Response::error(403, "only `mesos lb` may use this route, with the cluster key or a join token"));
    }
    Ok(authorize(&Approver::of(&services.node, request))?)
}

pub(super) fn read(services: Services, request: Request) -> Served {
    Box::pin(async move {
        admit(&services, &request)?;
        let Read { names } = body(&request)?;
        if names.len() > MAX_ITEMS {
            return Err(Response::error(400, &format!("one request can read at most {MAX_ITEMS} secrets")));
        }
        services.vault.prepare().await;
        let mut reply = Values::default();
        for name in services.replica.read(|state| state.access.secrets.of_balancers()) {
            if !names.contains(&name) {
                reply.others.push(name);
                continue;
            }
            let value = services.vault.reveal_stored(&StoredName::OfBalancers(name.clone()));
            let value = value.map_err(|why| Response::error(409, &why))?;
            reply.values.insert(name, String::from_utf8_lossy(&value).into_owned());
        }
        Ok(Response::json(&reply))
    })
}

pub(super) fn put(services: Services, request: Request) -> Served {
    Box::pin(async move {
        admit(&services, &request)?;
        let Put { name, value, if_absent } = body(&request)?;
        if value.is_empty() || value.len() > MAX_VALUE_BYTES {
            return Err(Response::error(400, &format!("a secret must have 1 to {MAX_VALUE_BYTES} bytes")));
        }
        audit(&request, "storing a secret", &name);
        let name = StoredName::OfBalancers(name);
        if if_absent {
            services.vault.create(name, value.as_bytes()).await?;
        } else {
            services.vault.put(name, value.as_bytes()).await?;
        }
        Ok(Response::json(&serde_json::json!({})))
    })
}

pub(super) fn report(services: Services, request: Request) -> Served {
    Box::pin(async move {
        admit(&services, &request)?;
        let report: Report = body(&request)?;
        let recorded = services.balancer_reports.lock().record(report, services.node.clock().now());
        recorded.map_err(|error| Response::error(409, &error.to_string()))?;
        Ok(Response::json(&serde_json::json!({})))
    })
}
