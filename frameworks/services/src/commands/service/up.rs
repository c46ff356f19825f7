//! Takes a stack to another revision: a file, a package, other options, or an earlier revision.

use clap::Args;
use libprocess::collections::Collect;
use mesos_client::{
    changes::{self, Report},
    deploy::preview,
    failure::Failure,
    output,
    plan::{self, ApplyError, Operation, Progress},
    remote::escaped,
    table::printable,
    upload::{self, LocalFile},
};
use mesos_protocol::roles::Role;
use serde_json::{Value, json};

use super::{ChangeFlags, client::Client, views, wait::Rollout};
use crate::model::{Options, Plan, RollbackRequest, UpRequest};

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
    pub(crate) async fn submit(&self, client: &Client, request: &UpRequest, as_json: bool) -> Result<(), Failure> {
        self.submit_with_uploads(client, request, &[], as_json).await
    }

    pub(super) async fn submit_with_uploads(
        &self,
        client: &Client,
        request: &UpRequest,
        uploads: &[LocalFile],
        as_json: bool,
    ) -> Result<(), Failure> {
        if !request.dry_run {
            return self.switch(client, Target::Request { request, uploads, upload_role: None }, as_json).await;
        }
        let plan: Plan = client.plan(CHECKED_ROUTE, request).await?;
        print_warnings(&plan);
        preview::print(client.cluster(), &plan.preview.unwrap_or_default(), as_json).await
    }

    pub(super) async fn roll_back(
        &self,
        client: &Client,
        stack: &str,
        to: Option<u64>,
        as_json: bool,
    ) -> Result<(), Failure> {
        let from = client.stack(stack).await?.revision;
        self.switch(client, Target::Earlier { stack, from, to }, as_json).await
    }

    async fn switch(&self, client: &Client, target: Target<'_>, as_json: bool) -> Result<(), Failure> {
        let has_notes = matches!(target, Target::Request { request, .. } if request.only_new);
        let mut switch = Switch { client, target, as_json, applied: None, rollout: Rollout::default() };
        self.run(client, &mut switch).await?;
        let mut plan = switch.applied.expect("the change was applied");
        plan.notes.take_if(|_| !has_notes);
        if let Some(view) = &switch.rollout.view {
            for service in &view.services {
                for warning in &service.warnings {
                    eprintln!("warning: {}: {}", service.name, printable(warning));
                }
            }
            if !as_json {
                output::line(views::summary(view))?;
            }
        }
        match &plan.notes {
            _ if as_json => output::json(&json!(plan)),
            Some(notes) => views::paragraph(notes),
            None => Ok(()),
        }
    }
}

/// With this query, the scheduler first asks some agents whether they can get the programs.
const CHECKED_ROUTE: &str = "/v1/stacks?check_programs=true";

enum Target<'a> {
    /// The scheduler chooses the role of the uploads.
    Request {
        request: &'a UpRequest,
        uploads: &'a [LocalFile],
        upload_role: Option<Role>,
    },
    Earlier {
        stack: &'a str,
        from: u64,
        to: Option<u64>,
    },
}

struct Switch<'a> {
    client: &'a Client,
    target: Target<'a>,
    as_json: bool,
    applied: Option<Plan>,
    rollout: Rollout,
}

impl Operation for Switch<'_> {
    async fn plan(&mut self) -> Result<plan::Plan, Failure> {
        let planned: Plan = match &mut self.target {
            Target::Request { request, upload_role, .. } => {
                let planned: Plan =
                    self.client.plan("/v1/stacks", &UpRequest { dry_run: true, ..(*request).clone() }).await?;
                upload_role.clone_from(&planned.upload_role);
                planned
            }
            Target::Earlier { stack, to, .. } => {
                self.client.plan(&rollback_route(stack), &RollbackRequest { revision: *to, dry_run: true }).await?
            }
        };
        Ok(planned.effects)
    }

    async fn apply(&mut self, effects: &plan::Plan) -> Result<(), ApplyError> {
        let plan: Plan = match &self.target {
            Target::Request { request, uploads, upload_role } => {
                if let Some(role) = upload_role
                    && !uploads.is_empty()
                {
                    upload::send(self.client.cluster(), role, uploads).await?;
                }
                self.client.apply(CHECKED_ROUTE, request, effects).await?
            }
            Target::Earlier { stack, from, to } => {
                let request = RollbackRequest { revision: *to, dry_run: false };
                let plan: Plan = self.client.apply(&rollback_route(stack), &request, effects).await?;
                Report::new(self.as_json).line(if plan.revision == *from {
                    changes::nothing(format_args!("{stack} has revision {from} already"))
                } else {
                    format!("rolling {stack} back from revision {from} to {}", plan.revision)
                })?;
                plan
            }
        };
        if !self.as_json {
            print_changes(&plan)?;
        }
        print_warnings(&plan);
        self.rollout = Rollout::of_revision(&plan.stack, plan.revision);
        self.applied = Some(plan);
        Ok(())
    }

    async fn progress(&mut self) -> Result<Progress, Failure> {
        self.rollout.progress(self.client).await
    }
}

fn rollback_route(stack: &str) -> String {
    format!("/v1/stacks/{}/rollback", escaped(stack))
}

fn print_changes(plan: &Plan) -> Result<(), Failure> {
    let ending = if plan.changes.is_empty() { " no changes" } else { "" };
    output::line(format!("{}, revision {}:{ending}", plan.stack, plan.revision))?;
    for change in &plan.changes {
        output::line(format!("  {}", printable(change)))?;
    }
    Ok(())
}

fn print_warnings(plan: &Plan) {
    for warning in &plan.warnings {
        eprintln!("warning: {}", printable(warning));
    }
}
