//! `mesos service credentials`. It reads the values from an instance's sandbox, so the agent decides who gets them.

use std::collections::BTreeMap;

use clap::Args;
use mesos_client::{failure::Failure, logs, output, table::printable, tail};
use serde_json::json;

use super::client::{Client, SchedulerFlags};
use crate::model::Credential;

#[derive(Args, Debug)]
pub(crate) struct CredentialsArgs {
    /// STACK.SERVICE, or a stack with one service.
    service: String,
    /// Print only this value, such as password or ca.
    item: Option<String>,
    #[command(flatten)]
    scheduler: SchedulerFlags,
}

pub(super) fn print(args: &CredentialsArgs, as_json: bool) -> Result<(), Failure> {
    let mut values = Client::with(&args.scheduler, async |client| read(client, &args.service).await)?;
    if let Some(item) = &args.item {
        if !values.contains_key(item) {
            let known = Vec::from_iter(values.into_keys()).join(", ");
            return Err(Failure::new(printable(&format!("{} has no {item}; use one of {known}", args.service))));
        }
        values.retain(|key, _| key == item);
    }
    if as_json {
        return output::json(&json!(values));
    }
    for (key, value) in values {
        let text = match &args.item {
            Some(_) => value,
            None if value.contains('\n') => format!("{key}:\n{value}"),
            None => format!("{key}: {value}"),
        };
        for line in text.lines() {
            output::line(printable(line))?;
        }
    }
    Ok(())
}

async fn read(client: &Client, name: &str) -> Result<BTreeMap<String, String>, Failure> {
    let (_, service, _) = client.find_service(name).await?;
    if service.credentials.is_empty() {
        if !service.warnings.is_empty() {
            let warnings = service.warnings.join(". ");
            return Err(Failure::new(printable(&format!(
                "the stored revision of {name} has neither auth nor tls. {warnings}"
            ))));
        }
        return Err(Failure::new(format!(
            "{name} has neither auth nor tls; clients need only `mesos service endpoints {name}`"
        )));
    }
    let ready = Vec::from_iter(service.instances.iter().filter(|instance| instance.state == "ready"));
    let endpoints = Vec::from_iter(ready.iter().filter_map(|instance| instance.address.clone())).join(",");
    let mut failure = Failure::new(format!("{name} has no ready instance; see `mesos service ps {name}`"));
    // An instance counts as ready for a while after its agent has died.
    for task in ready.iter().filter_map(|instance| instance.task.as_ref()).take(3) {
        match read_from(client, task.as_str(), &service.credentials).await {
            Ok(mut values) => {
                values.entry("endpoints".to_owned()).or_insert(endpoints);
                return Ok(values);
            }
            Err(error) => failure = error,
        }
    }
    Err(failure)
}

async fn read_from(
    client: &Client,
    task: &str,
    credentials: &BTreeMap<String, Credential>,
) -> Result<BTreeMap<String, String>, Failure> {
    let cluster = client.cluster();
    let task = logs::find(cluster, task, None).await?;
    let mut values = BTreeMap::new();
    for (key, credential) in credentials {
        let value = match credential {
            Credential::Text(text) => text.clone(),
            Credential::File(file) => {
                let (agent, path) = logs::locate(cluster, &task, file).await?;
                String::from_utf8_lossy(&cluster.get(agent, &tail::piece(&path, 0)).await?.body).into_owned()
            }
        };
        values.insert(key.clone(), value);
    }
    Ok(values)
}
