//! Generates a stack's passwords and certificate authority into the secret store. The scheduler keeps none of them.

use std::collections::BTreeMap;

use base64::{Engine, prelude::BASE64_STANDARD};
use libprocess::{Node, http::Request};
use mesos_driver::access::SecretName;
use mesos_framework::{http::Answer, prelude::*};
use rcgen::{BasicConstraints, CertificateParams, DnType, IsCa, KeyPair, KeyUsagePurpose, PKCS_ECDSA_P256_SHA256};
use ring::rand::{self, SystemRandom};
use serde_json::{Value, json};

use super::up::{up, up_observed};
use crate::{
    Services,
    model::{Credential, Plan, UpRequest},
    revision::{Revision, Spec},
    stack::Security,
};

/// Applies a request once the secrets of its revision exist, and passes the result to `respond`.
pub(crate) fn create_and_apply(
    services: &mut Services,
    call: &Call<'_>,
    request: UpRequest,
    step: &mut Step,
    respond: impl FnOnce(&Call<'_>, Result<Plan, ApiError>) -> Answer<Services> + Send + 'static,
) -> Answer<Services> {
    services.before_commit(step);
    let mut stack = String::new();
    let mut secrets = BTreeMap::new();
    let trial = UpRequest { dry_run: true, ..request.clone() };
    let planned = up_observed(services, call, trial, step, |deployment, next| {
        deployment.name().clone_into(&mut stack);
        secrets = of(next);
    });
    if request.dry_run || planned.is_err() {
        return respond(call, planned);
    }
    if secrets.is_empty() {
        return respond(call, up(services, call, request, step));
    }
    Answer::later(
        move |node| async move { create(&node, &stack, secrets).await },
        move |created, services: &mut Services, call, step| {
            services.before_commit(step);
            respond(call, created.and_then(|()| up(services, call, request, step)))
        },
    )
}

/// The names of the secrets that are generated for a revision, by variable.
fn of(revision: &Revision) -> BTreeMap<String, String> {
    let generated = revision.services.values().find_map(|spec| Some(spec.security.as_ref()?.secrets(&spec.stack)));
    let mut generated = generated.unwrap_or_default();
    if let Some(name) = revision.services.values().find_map(|spec| named_authority(spec)) {
        generated.insert(Security::AUTHORITY.to_owned(), name.clone());
    }
    generated
}

/// A stack may read the secrets of the roles above its own, but its author may not create them.
fn named_authority(spec: &Spec) -> Option<&String> {
    let variable = spec.security.as_ref()?.authority.as_ref()?;
    let name = spec.service.secrets.get(variable)?;
    let secret: SecretName = name.parse().ok()?;
    (*secret.role() == spec.stack.role).then_some(name)
}

/// Creates those that do not exist, which then go with the stack's data. Refuses a password that the tasks would refuse.
async fn create(node: &Node, stack: &str, secrets: BTreeMap<String, String>) -> Result<(), ApiError> {
    for (variable, name) in secrets {
        let failed = |status, why: String| ApiError::new(status, format!("cannot create the secret {name}: {why:.500}"));
        let value =
            if variable == Security::AUTHORITY { authority(&name).map_err(|error| error.to_string()) } else { password() };
        let value = BASE64_STANDARD.encode(value.map_err(|why| failed(500, why))?);
        let mut request = Request::post("/master/secrets/put", &json!({ "name": name, "value": value, "if_absent": true }));
        request.query.insert("stack".to_owned(), stack.to_owned());
        let response = mesos_driver::call_master(node, request, secs(10)).await;
        let response = response.map_err(|error| failed(502, format!("{error}; try again")))?;
        if !response.is_success() {
            return Err(failed(409, String::from_utf8_lossy(&response.body).into_owned()));
        }
        let reply: Value = serde_json::from_slice(&response.body).unwrap_or_default();
        if variable != Security::AUTHORITY && reply["is_plain"] == false {
            return Err(ApiError::bad_request(format!(
                "the password in the secret {name} goes into configuration files, so it may have only letters, digits and ._-; \
                 replace it with `mesos secret put {name}`, or run `mesos secret remove {name}` to get a generated one"
            )));
        }
    }
    Ok(())
}

fn password() -> Result<String, String> {
    let random = rand::generate::<[u8; 16]>(&SystemRandom::new()).map_err(|_| "the system has no random numbers")?;
    Ok(format!("{:032x}", u128::from_le_bytes(random.expose())))
}

/// A key and its certificate, in PEM.
fn authority(name: &str) -> Result<String, rcgen::Error> {
    let key = KeyPair::generate_for(&PKCS_ECDSA_P256_SHA256)?;
    let mut parameters = CertificateParams::default();
    parameters.distinguished_name.push(DnType::CommonName, format!("{name:.64}"));
    parameters.is_ca = IsCa::Ca(BasicConstraints::Constrained(0));
    parameters.key_usages = vec![KeyUsagePurpose::KeyCertSign, KeyUsagePurpose::CrlSign];
    Ok(key.serialize_pem() + &parameters.self_signed(&key)?.pem())
}

pub(super) fn credentials(spec: &Spec) -> BTreeMap<String, Credential> {
    let mut credentials = BTreeMap::new();
    let Some(security) = &spec.security else { return credentials };
    let file = |name: &str| Credential::File(format!("{}/{name}", Security::DIRECTORY));
    if security.auth.get() {
        for (key, value) in &security.client {
            credentials
                .insert(key.clone(), value.0.strip_prefix('$').map_or_else(|| Credential::Text(value.0.clone()), file));
        }
    }
    if security.tls.get() {
        credentials.insert("ca".to_owned(), file("ca.pem"));
    }
    credentials
}
