//! The calls for repositories. `dcos` sends only a URL, so here the scheduler downloads the packages.

use std::{
    collections::BTreeMap,
    io::{self, Read},
};

use mesos_download::http::{Client, Failure, retry};
use mesos_driver::access::Action;
use mesos_framework::prelude::*;
use serde::Deserialize;
use serde_json::{Value, json};

use super::{Answer, respond};
use crate::{Services, model::RepositoryRequest};

const MAX_DOWNLOAD_BYTES: u64 = 4 << 20;

#[derive(Deserialize)]
struct AddRequest {
    name: String,
    uri: String,
    index: Option<Value>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct DeleteRequest {
    name: String,
}

pub(super) fn list(services: &Services) -> Value {
    let all = services.catalogue.repositories().into_iter().map(|one| json!({ "name": one.name, "uri": one.origin }));
    json!({ "repositories": Vec::from_iter(all) })
}

pub(super) fn add(call: &Call<'_>) -> Result<Answer, ApiError> {
    call.approver.check_all(Action::Administer)?;
    let AddRequest { name, uri, index } = call.json()?;
    if index.is_some() {
        return Err(ApiError::bad_request("repositories take precedence in the order of their names; omit --index"));
    }
    let Some(rest) = uri.strip_prefix("http://").or(uri.strip_prefix("https://")) else {
        return Err(ApiError::bad_request("expected an http or https URL; `mesos package repo add` also reads files"));
    };
    if rest.split('/').next().is_some_and(|authority| authority.contains('@')) {
        return Err(ApiError::bad_request("every user can see a repository's URL, so it must have no password"));
    }
    let origin = uri.clone();
    Ok(Answer::later(
        move |node| node.offload(move || download(&uri)),
        move |downloaded, services, call, step| {
            let failed = |error: io::Error| ApiError::bad_request(format!("cannot read the repository: {error}"));
            let result = downloaded.flatten().map_err(failed).and_then(|text| {
                let files = BTreeMap::from([(origin.rsplit('/').next().unwrap_or_default().to_owned(), text)]);
                services.catalogue.put(&name, RepositoryRequest { origin, files }, step)
            });
            respond(call, result.map(|_| list(services)))
        },
    ))
}

fn download(url: &str) -> io::Result<String> {
    let client = Client::new(Some(secs(20)), None)?;
    let bytes = retry(|| {
        // The default method is GET.
        let response = client.send(client.request(Default::default(), url), "the download failed")?;
        if !response.status().is_success() {
            return Err(Failure::status("the server", &response));
        }
        let mut bytes = Vec::new();
        response.take(MAX_DOWNLOAD_BYTES + 1).read_to_end(&mut bytes)?;
        Ok(bytes)
    })?;
    if bytes.len() as u64 > MAX_DOWNLOAD_BYTES {
        return Err(io::Error::other("it is larger than 4 MiB; serve a file with only the packages that you need"));
    }
    mesos_driver::json::text(&bytes).map_err(io::Error::other)
}

pub(super) fn delete(services: &mut Services, call: &Call<'_>, step: &mut Step) -> Result<Value, ApiError> {
    call.approver.check_all(Action::Administer)?;
    let DeleteRequest { name } = call.json()?;
    if !services.catalogue.delete(&name, step) {
        return Err(ApiError::not_found(format!("no repository {name:.60?} was added")));
    }
    Ok(list(services))
}
