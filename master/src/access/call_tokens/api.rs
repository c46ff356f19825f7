//! `/master/auth/token` and `/master/auth/tokens`: issues, lists and revokes call tokens.

use futures_util::future::BoxFuture;
use libprocess::http::{Request, Response};
use libprocess::{Node, time::secs};
use mesos_access::acl::Action;
use mesos_access::call_tokens::{self, CallToken};
use mesos_access::security::{Security, audit};
use mesos_access::{Approver, Caller};
use mesos_protocol::messages::state::Write;
use mesos_protocol::messages::task_nodes::MAX_NAME_BYTES;
use mesos_protocol::roles::Role;
use serde::Deserialize;
use serde_json::{Value, json};

use super::{PREFIX, Record, prefix_of, record, records};
use crate::access::{Services, auth, body, stacks::KEYS_PER_COMMIT, withdrawals};

type Served = BoxFuture<'static, Result<Response, Response>>;

const MAX_DAYS: u64 = 3650;

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Issue {
    /// The stable name of the nodes.
    name: String,
    lifetime_seconds: u64,
    /// The default is the caller.
    user: Option<String>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Revoke {
    /// An id, or the token itself.
    id: String,
}

fn invalid(why: &str) -> Response {
    Response::error(400, why)
}

/// The stack need not exist yet, since the user's rights are checked at each call.
pub(in crate::access) fn issue(services: Services, request: Request) -> Served {
    Box::pin(async move {
        let Issue { name, lifetime_seconds, user } = body(&request)?;
        let node = &services.node;
        if name.is_empty() || name.len() > MAX_NAME_BYTES || name.rsplit(':').next().is_some_and(|last| last.contains('/')) {
            return Err(invalid("name a stack, as in shop or eng:shop, or one of its services, as in shop.node"));
        }
        if !(1..=MAX_DAYS * 86_400).contains(&lifetime_seconds) {
            return Err(invalid(&format!("a token's lifetime must be between 1 second and {MAX_DAYS} days")));
        }
        let caller = Caller::of(&request);
        if user.is_some() && user.as_deref() != caller.name() {
            Approver::of(node, &request).check_all(Action::Administer)?;
        }
        let principal = user.or(caller.name().map(str::to_owned));
        let is_enforced = Security::of(node).policy().enforced;

        let mut writer = services.token_writer.lock().await;
        let issued = node.clock().since_epoch();
        let mut token = CallToken { id: None, principal, name, issued, expires: issued + secs(lifetime_seconds) };
        let new_id = format!("{:016x}", node.random().below(u64::MAX));
        // In one read, so that a new password or a removal either refuses this request or ends the record.
        let writes = services.replica.read(|state| {
            auth::check_not_revoked(state, &request)?;
            if is_enforced && token.principal.as_deref().is_none_or(|name| state.access.users.get(name).is_none()) {
                return Err(invalid("a token has the rights of a user; name one of `mesos user list` with --as"));
            }
            Ok(record(state, &mut token, new_id))
        })?;
        let text = token.sign(node).ok_or_else(|| invalid("the cluster runs with --insecure, so calls need no token"))?;
        writer.commit(writes).await?;

        let user = token.principal.as_deref().unwrap_or("anyone");
        let id = token.id.as_deref().unwrap_or_default();
        audit(&request, "issuing a call token", format_args!("{} as {user}, with the id {id}", token.name));
        Ok(Response::json(&json!({ "token": text, "id": id, "expires": token.expires.as_secs() })))
    })
}

/// The valid records that the caller may see and revoke.
fn visible(Services { node, replica, .. }: &Services, request: &Request) -> Vec<Record> {
    let prefix = match Approver::of(node, request).check_all(Action::Administer) {
        Ok(()) => PREFIX.to_owned(),
        Err(_) => prefix_of(Caller::of(request).name()),
    };
    let now = node.clock().since_epoch();
    replica.read(|state| records(state, &prefix).filter(|record| record.is_valid(state, now)).collect())
}

fn describe(Record { id, user, name, count, issued, expires, .. }: &Record) -> Value {
    let date = |seconds: &u64| jiff::Timestamp::from_second(*seconds as i64).unwrap_or_default().to_string();
    json!({ "id": id, "user": user, "name": name, "count": count, "issued": date(issued), "expires": date(expires) })
}

pub(in crate::access) fn list(services: Services, request: Request) -> Served {
    Box::pin(async move {
        if !request.rest.is_empty() {
            return Err(crate::http::redirect::unserved(&request));
        }
        mesos_http::require_method(&request, &["GET"])?;
        let mut records = visible(&services, &request);
        records.sort_by_key(|record| record.issued);
        Ok(Response::json(&json!({ "tokens": Vec::from_iter(records.iter().map(describe)) })))
    })
}

pub(in crate::access) fn revoke(services: Services, request: Request) -> Served {
    Box::pin(async move {
        let Revoke { id } = body(&request)?;
        let id = if id.starts_with(call_tokens::PREFIX) { id_in(&services.node, &id)? } else { id };
        let mut writer = services.token_writer.lock().await;
        let Some(record) = visible(&services, &request).into_iter().find(|record| record.id == id) else {
            let why = format!("there is no valid token {id:.40} that you may revoke; `mesos auth tokens` lists them");
            return Err(Response::error(404, &why));
        };
        audit(&request, "revoking a call token", &record.id);
        writer.commit(vec![Write::delete(record.key())]).await?;
        withdrawals::remember(&services, vec![record.withdrawal(services.node.clock().since_epoch())]).await;
        Ok(Response::json(&describe(&record)))
    })
}

/// Revokes the tokens that open a stack, so that they do not open a later one with its name.
pub(in crate::access) async fn revoke_of_stack(
    services: &Services,
    request: &Request,
    role: &Role,
    stack: &str,
) -> Result<(), Response> {
    let approver = Approver::of(&services.node, request);
    let is_for_role = |record: &Record| {
        let user = approver.for_principal(record.user.as_deref());
        // A name without a role may stand for another role's nodes, whose tokens a member must not end.
        let may_be_for_others = user.serves_all_roles() && !record.name.as_ref().is_some_and(|name| name.contains(':'));
        user.allows(Action::RegisterFrameworks, role.as_str()) && (approver.serves_all_roles() || !may_be_for_others)
    };
    let mut writer = services.token_writer.lock().await;
    let named =
        services.replica.read(|state| Vec::from_iter(records(state, PREFIX).filter(|one| one.names_stack(role, stack))));
    let revoked = Vec::from_iter(named.into_iter().filter(is_for_role));
    let now = services.node.clock().since_epoch();
    for batch in revoked.chunks(KEYS_PER_COMMIT) {
        let writes = Vec::from_iter(batch.iter().map(|record| Write::delete(record.key())));
        let withdrawn = Vec::from_iter(batch.iter().map(|record| record.withdrawal(now)));
        writer.commit(writes).await?;
        withdrawals::remember(services, withdrawn).await;
    }
    Ok(())
}

fn id_in(node: &Node, text: &str) -> Result<String, Response> {
    let principal = call_tokens::verify(node, text).map_err(|why| invalid(&why))?;
    CallToken::of(&principal).and_then(|token| token.id).ok_or_else(|| {
        invalid(
            "this token is from release 0.5.0, and has no id; to revoke it, set a new password for its user, or rotate the \
             cluster key",
        )
    })
}
