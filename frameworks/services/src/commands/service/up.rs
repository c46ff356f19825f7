//! Sends a stack or a package to the scheduler, and reports what that changes.

use clap::Args;
use libprocess::internal::collections::Collect;
use mesos_client::{deploy::preview, failure::Failure, output, table::printable};
use serde_json::{Value, json};

use super::{
    ChangeFlags,
    client::Client,
    views,
    wait::{self, WaitFlags},
};
use crate::model::{Options, Plan, UpRequest};

#[derive(Args, Debug)]
pub(crate) struct NameFlags {
    /// Name of the stack [default: the name in the file].
    #[arg(long, value_name = "STACK")]
    name: Option<String>,
    /// Role of a new stack's resources [default: the file's, your only role, or the scheduler's].
    #[arg(long, value_name = "ROLE")]
    role: Option<String>,
    /// Unix user of a new stack's tasks [default: the file's, your only one, or the scheduler's].
    #[arg(long, value_name = "NAME")]
    user: Option<String>,
}

#[derive(Args, Debug)]
pub(crate) struct OptionFlags {
    /// Set an option, or with NAME.KEY an entry of a map. Options keep their values in later updates. Repeatable.
    #[arg(long, value_name = "NAME=VALUE", value_parser = parse_assignment)]
    set: Vec<(String, String)>,
    /// Restore an option's default, or remove an entry of a map. Repeatable.
    #[arg(long, value_name = "NAME")]
    unset: Vec<String>,
}

fn parse_assignment(text: &str) -> Result<(String, String), &'static str> {
    let (name, value) = text.split_once('=').ok_or("expected NAME=VALUE")?;
    Ok((name.to_owned(), value.to_owned()))
}

impl OptionFlags {
    pub(crate) fn options(&self) -> Options {
        let unset = self.unset.iter().map(|name| (name.clone(), Value::Null));
        unset.chain(self.set.iter().map(|(name, value)| (name.clone(), value.as_str().into()))).collect_map()
    }
}

impl NameFlags {
    pub(crate) fn request(&self, options: &OptionFlags) -> UpRequest {
        let NameFlags { name, role, user } = self;
        UpRequest {
            name: name.clone(),
            role: role.clone(),
            user: user.clone(),
            options: options.options(),
            ..UpRequest::default()
        }
    }
}

impl ChangeFlags {
    pub(crate) fn follows_rollout(&self) -> bool {
        self.wait.follows_rollout()
    }

    pub(crate) fn waits(&self) -> bool {
        self.wait.is_set()
    }

    pub(crate) async fn submit(&self, client: &Client, request: &UpRequest, as_json: bool) -> Result<(), Failure> {
        submit(client, request, &self.wait, as_json).await
    }
}

pub(super) async fn submit(client: &Client, request: &UpRequest, wait: &WaitFlags, as_json: bool) -> Result<(), Failure> {
    let mut plan: Plan = client.send_once("POST", "stacks?check_programs=true", request).await?;
    if let Some(planned) = &plan.preview {
        return preview::print(client.cluster(), planned, as_json).await;
    }
    plan.notes.take_if(|_| !request.only_new);
    report(client, &plan, wait, as_json).await
}

pub(super) async fn report(client: &Client, plan: &Plan, wait: &WaitFlags, as_json: bool) -> Result<(), Failure> {
    if !as_json {
        let ending = if plan.changes.is_empty() { " no changes" } else { "" };
        output::line(format!("{}, revision {}:{ending}", plan.stack, plan.revision))?;
        for change in &plan.changes {
            output::line(format!("  {}", printable(change)))?;
        }
    }
    for warning in &plan.warnings {
        eprintln!("warning: {}", printable(warning));
    }
    // A script must not miss a failed migration.
    if wait.follows_rollout() || (plan.runs_release && !wait.detach) {
        let view = wait::until_ready(client, &plan.stack, Some(plan.revision), wait).await?;
        for service in &view.services {
            for warning in &service.warnings {
                eprintln!("warning: {}: {}", service.name, printable(warning));
            }
        }
        if !as_json {
            output::line(views::summary(&view))?;
        }
    }
    if as_json {
        return output::json(&json!(plan));
    }
    if let Some(notes) = &plan.notes {
        views::paragraph(notes)?;
    }
    Ok(())
}
