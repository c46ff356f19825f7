//! A balancer's requests to the leading master.

use std::time::Duration;

use libprocess::{Node, http::Request, time::secs};
use mesos_access::balancers::{BalancerSecret, NAMESPACE, PUT_ROUTE, Put, READ_ROUTE, REPORT_ROUTE, Read, Report, Values};
use mesos_detector::Detector;
use mesos_driver::state::Store;
use serde::Serialize;
use serde_json::json;

use super::{
    Domain, Error,
    records::{ATTEMPTS, Attempts, Names, Shared},
};

const TIMEOUT: Duration = secs(10);

#[derive(Clone)]
pub(super) struct Masters {
    node: Node,
    detector: Detector,
    pub(super) store: Store,
}

impl Masters {
    /// `masters` has the syntax of `--master`.
    pub(super) fn new(node: &Node, masters: &str) -> Result<Masters, Error> {
        let store = Store::new(node, masters, NAMESPACE)?.with_timeout(TIMEOUT);
        Ok(Masters { node: node.clone(), detector: Detector::new(masters)?, store })
    }

    async fn post(&self, path: &str, body: &impl Serialize) -> Result<Vec<u8>, Error> {
        let request = Request::post(path, body);
        let leader = self.detector.find(&self.node).await?;
        let response = self.node.fetch(leader, request, TIMEOUT).await;
        let response = response.map_err(|error| Error::Unreachable(error.to_string()))?;
        match response.status {
            200 => Ok(response.body),
            404 => Err(Error::OlderMaster),
            status => Err(Error::Refused { status, body: String::from_utf8_lossy(&response.body).trim().to_owned() }),
        }
    }

    pub(super) async fn read(&self, names: Vec<BalancerSecret>) -> Result<Values, Error> {
        let body = self.post(READ_ROUTE, &Read { names }).await?;
        // The error of serde could quote a key.
        serde_json::from_slice(&body).map_err(|_| Error::Unreachable("its reply is malformed".to_owned()))
    }

    pub(super) async fn shared(&self, names: &Names, domains: &[Domain]) -> Result<Shared, Error> {
        let wanted = domains.iter().map(|domain| names.certificate(domain)).chain([names.account()]).collect();
        Shared::decode(self.read(wanted).await?, names, domains)
    }

    pub(super) async fn put(&self, put: Put) -> Result<(), Error> {
        self.post(PUT_ROUTE, &put).await.map(drop)
    }

    pub(super) async fn remove(&self, name: &BalancerSecret) -> Result<(), Error> {
        self.post("/master/secrets/remove", &json!({ "name": name })).await.map(drop)
    }

    pub(super) async fn report(&self, report: &Report) -> Result<(), Error> {
        self.post(REPORT_ROUTE, report).await.map(drop)
    }

    /// A record that cannot be read is left out, so the next order replaces it.
    pub(super) async fn attempts(&self) -> Result<Attempts, Error> {
        let entries = self.store.list(ATTEMPTS).await?.into_iter();
        Ok(entries.filter_map(|entry| Some((entry.key, serde_json::from_slice(&entry.value).ok()?))).collect())
    }
}
