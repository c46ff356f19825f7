//! Prints the result of `--dry-run`.

use std::collections::BTreeMap;

use libprocess::http::Request;
use mesos_framework::preview::{InstanceEffect, Preview};
use serde_json::{Value, json};

use super::{fit, images};
use crate::{
    failure::Failure,
    output,
    plan::Consent,
    remote::Remote,
    rest::{Rest, TIMEOUT, json_of, typed},
    table::printable,
};

/// For each service. `--json` lists all.
const MAX_INSTANCES: usize = 20;

/// Asks Marathon or Chronos.
pub async fn request(rest: &Rest, path: &str, definition: &Value) -> Result<Preview, Failure> {
    let response = rest.send_within(&Request::post(path, definition), TIMEOUT).await?;
    rest.planned(json_of(&response).and_then(|reply| typed(&reply))).await
}

pub async fn print(cluster: &Remote, preview: &Preview, as_json: bool) -> Result<(), Failure> {
    let agents = cluster.agents().await;
    let has_image = preview.rollouts.iter().any(|rollout| rollout.image_containerizer.is_some());
    let images = match &agents {
        Ok(agents) if has_image => images::ask(cluster, agents).await,
        _ => BTreeMap::new(),
    };
    let fits = agents.map(|agents| fit::estimate(&agents, &images, &preview.rollouts));
    if let Err(failure) = &fits {
        eprintln!("warning: cannot tell whether the instances fit: {}", failure.why);
    }
    if as_json {
        let mut shown = json!(preview);
        shown["fit"] = json!(fits.ok());
        return output::json(&shown);
    }
    let mut lines = preview.diff.clone();
    if !lines.is_empty() {
        lines.push(String::new());
    }
    lines.push(if preview.steps.is_empty() { "Dry run: no changes" } else { "Dry run: this would" }.to_owned());
    for effect in preview.effects.effects() {
        let consent = match effect.consent() {
            Some(Consent::Yes) => " (needs --yes)",
            Some(Consent::DestroyData) => " (needs --destroy-data)",
            None => "",
        };
        lines.push(format!("  {}{consent}", effect.description));
    }
    for rollout in &preview.rollouts {
        for (effect, verb) in [(InstanceEffect::Restart, "restart"), (InstanceEffect::Stop, "stop")] {
            let affected: Vec<_> = rollout.instances.iter().filter(|instance| instance.effect == effect).collect();
            lines.extend(affected.iter().take(MAX_INSTANCES).map(|instance| format!("  {verb} {}", instance.name)));
            if affected.len() > MAX_INSTANCES {
                lines.push(format!("  {verb} {} more instances of {}", affected.len() - MAX_INSTANCES, rollout.name));
            }
        }
    }
    lines.extend(fits.iter().flatten().map(ToString::to_string));
    for line in &lines {
        output::line(printable(line))?;
    }
    Ok(())
}
