//! A typed client for the services scheduler. Its requests outlast a restart of the scheduler and an election of a master.

use std::time::Duration;

use clap::Args;
use libprocess::{
    http::{Request, Response},
    os::blocking,
};
use mesos_client::{
    deploy::states::StateFilter,
    failure::Failure,
    logs::excerpt::FailedTask,
    plan::{self, ApplyError, Plan, unreachable::OnAgent},
    remote::{Remote, RemoteFlags, escaped},
    rest::{LONG_TIMEOUT, Rest, TIMEOUT, advise},
};
use serde::{Serialize, de::DeserializeOwned};
use serde_json::{Value, json};

use super::views;
use crate::model::{InstanceView, ServiceView, StackView, VolumeView};

#[derive(Args, Clone, Debug)]
#[group(id = "services_scheduler")]
pub struct SchedulerFlags {
    /// The services scheduler's instances, separated by commas, or any one of them [default: ask the master].
    #[arg(long, value_name = "HOST:PORT")]
    pub(super) services: Option<String>,
    #[command(flatten)]
    pub remote: RemoteFlags,
}

/// A connection to the services scheduler. Paths are relative to `/v1/`.
pub struct Client(Rest);

impl Client {
    /// Runs `act` with a client.
    pub fn with<T>(flags: &SchedulerFlags, act: impl AsyncFnOnce(&Client) -> Result<T, Failure>) -> Result<T, Failure> {
        blocking::wait(async {
            let client =
                Client(Rest::open("services", "services", flags.services.as_deref(), crate::PORT, &flags.remote).await?);
            client.0.run(act(&client)).await
        })
    }

    /// The connection to the masters.
    pub fn cluster(&self) -> &Remote {
        &self.0.cluster
    }

    pub(super) fn rest(&self) -> &Rest {
        &self.0
    }

    /// The volumes that the scheduler lists, and that pass the test.
    pub(super) async fn volumes(&self, is_meant: impl Fn(&VolumeView) -> bool) -> Result<Vec<OnAgent>, Failure> {
        let volumes = self.list::<VolumeView>("volumes").await?.into_iter().filter(is_meant);
        Ok(volumes.map(|volume| OnAgent { id: volume.id, agent: volume.agent.to_string() }).collect())
    }

    pub(crate) async fn get<T: DeserializeOwned>(&self, path: &str) -> Result<T, Failure> {
        self.0.read(&format!("/v1/{path}")).await
    }

    /// Like [`get`](Self::get), but waits minutes for a scheduler to return.
    pub(super) async fn poll<T: DeserializeOwned>(&self, path: &str) -> Result<T, Failure> {
        let response = self.0.send_within(&Request::get(&format!("/v1/{path}")), LONG_TIMEOUT).await;
        self.0.decode(&response.map_err(|failure| advise(&failure, "The change goes on once the scheduler is back"))?)
    }

    /// Reads a response whose only member is a list.
    pub(crate) async fn list<T: DeserializeOwned>(&self, path: &str) -> Result<Vec<T>, Failure> {
        let lists: std::collections::BTreeMap<String, Vec<T>> = self.get(path).await?;
        Ok(lists.into_values().flatten().collect())
    }

    pub(super) async fn text(&self, path: &str) -> Result<String, Failure> {
        let response = self.0.send_within(&Request::get(&format!("/v1/{path}")), TIMEOUT).await?;
        if !response.is_success() {
            self.0.decode::<Value>(&response)?;
        }
        Ok(String::from_utf8_lossy(&response.body).into_owned())
    }

    /// Sends a request that is not safe to repeat.
    pub(crate) async fn send_once<T: DeserializeOwned>(
        &self,
        method: &str,
        path: &str,
        body: &impl Serialize,
    ) -> Result<T, Failure> {
        let request = Request { method: method.to_owned(), ..Request::post(&format!("/v1/{path}"), body) };
        self.0.decode(&self.attempt(&request).await?)
    }

    /// Asks what a change would do. The path is absolute.
    pub(super) async fn plan<T: DeserializeOwned>(&self, path: &str, body: &impl Serialize) -> Result<T, Failure> {
        let response = self.0.send_within(&Request::post(path, body), TIMEOUT).await?;
        self.0.planned(self.0.decode(&response)).await
    }

    /// Posts a change that applies only if its plan still holds. The path is absolute.
    pub(super) async fn apply<T: DeserializeOwned>(
        &self,
        path: &str,
        body: &impl Serialize,
        plan: &Plan,
    ) -> Result<T, ApplyError> {
        let separator = if path.contains('?') { '&' } else { '?' };
        let request = Request::post(&format!("{path}{separator}{}", plan::if_plan(plan)), body);
        Ok(self.0.decode(&plan::accepted(self.attempt(&request).await?)?)?)
    }

    async fn attempt(&self, request: &Request) -> Result<Response, Failure> {
        // Waits for a leader, so that the one attempt is likely to reach it.
        self.get::<Value>("repositories").await?;
        let advice = "The request may have been applied; check with `mesos service list`";
        self.0.send_within(request, Duration::ZERO).await.map_err(|failure| advise(&failure, advice))
    }

    /// Posts a request that is safe to repeat.
    pub(super) async fn send_repeatable<T: DeserializeOwned>(
        &self,
        path: &str,
        body: &impl Serialize,
    ) -> Result<T, Failure> {
        self.0.decode(&self.0.send_within(&Request::post(&format!("/v1/{path}"), body), TIMEOUT).await?)
    }

    /// Calls the DC/OS package API, once.
    pub(crate) async fn call_package_api<T: DeserializeOwned>(&self, call: &str, body: &Value) -> Result<T, Failure> {
        self.0.decode(&self.0.send_within(&Request::post(&format!("/package/{call}"), body), Duration::ZERO).await?)
    }

    pub(crate) async fn stacks(&self) -> Result<Vec<StackView>, Failure> {
        self.list("stacks").await
    }

    pub async fn stack(&self, name: &str) -> Result<StackView, Failure> {
        self.get(&format!("stacks/{}", escaped(name))).await
    }

    /// What `mesos status` says of a stack.
    pub(super) async fn reasons(&self, stack: &str) -> Result<Vec<String>, Failure> {
        let path = format!("{}?name={}", mesos_client::workloads::ROUTE, escaped(stack));
        let page: mesos_client::workloads::Page = self.0.read(&path).await?;
        Ok(page.rows.into_iter().flat_map(|view| view.reasons).collect())
    }

    pub(super) async fn last_failure(&self, stack: &str, service: &str) -> Option<FailedTask> {
        self.get(&format!("stacks/{stack}/services/{service}/failure")).await.unwrap_or_default()
    }

    pub(crate) async fn stacks_in(&self, filter: &StateFilter) -> Result<Vec<StackView>, Failure> {
        let mut stacks = self.stacks().await?;
        stacks.retain(|stack| filter.matches(&views::plain(&json!(stack.state))));
        Ok(stacks)
    }

    pub(super) async fn instances(&self, pattern: &str) -> Result<Vec<InstanceView>, Failure> {
        self.list(&format!("instances?pattern={}", escaped(pattern))).await
    }

    /// Resolves `STACK`, `STACK.SERVICE` or `STACK.SERVICE-INDEX` to the stack, the service and the index.
    pub(super) async fn find_service(&self, name: &str) -> Result<(String, ServiceView, Option<u32>), Failure> {
        let (stack, wanted) = name.split_once('.').map_or((name, None), |(stack, rest)| (stack, Some(rest)));
        let StackView { name: stack, services, .. } = self.stack(stack).await?;
        let named = |name: &str| services.iter().find(|service| service.name == name);
        let found = match wanted {
            None if services.len() == 1 => Some((&services[0], None)),
            None => None,
            Some(wanted) => named(wanted).map(|service| (service, None)).or_else(|| {
                let (service, index) = wanted.rsplit_once('-')?;
                Some((named(service)?, Some(index.parse().ok()?)))
            }),
        };
        let Some((service, index)) = found else {
            let names = Vec::from_iter(services.iter().map(|service| format!("{stack}.{}", service.name)));
            return Err(Failure::new(format!("{name} does not name one service; use one of {}", names.join(", "))));
        };
        Ok((stack, service.clone(), index))
    }
}
