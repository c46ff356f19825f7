//! `mesos why service`.

use clap::Args;
use mesos_client::{failure::Failure, logs::excerpt, output, table::printable};
use mesos_framework::workloads::ROUTE_REASON;
use serde_json::json;

use super::{
    client::{Client, SchedulerFlags},
    views,
};

#[derive(Args, Debug)]
pub(crate) struct WhyArgs {
    /// A stack, or STACK.SERVICE.
    name: String,
    #[command(flatten)]
    scheduler: SchedulerFlags,
}

pub(crate) fn explain(args: &WhyArgs, as_json: bool) -> Result<(), Failure> {
    Client::with(&args.scheduler, async |client| {
        let mut stack = client.stack(args.name.split('.').next().unwrap_or_default()).await?;
        if args.name.contains('.') {
            stack.services = vec![client.find_service(&args.name).await?.1];
        }
        let mut reasons = Vec::from_iter(stack.failure.iter().map(|why| format!("the last update failed: {why}")));
        let mut failures = Vec::new();
        let mut excerpts = String::new();
        for service in &stack.services {
            reasons.extend(service.message.iter().map(|message| format!("{}: {message}", service.name)));
            if service.is_failing || stack.failure.is_some() {
                let failure = client.last_failure(&stack.name, &service.name).await;
                if service.message.is_none()
                    && let Some(excerpt::FailedTask { message: Some(message), .. }) = &failure
                {
                    reasons.push(format!("{}: a task has failed: {message}", service.name));
                }
                excerpts += &excerpt::of_failure(failure.as_ref());
                failures.extend(failure);
            }
        }
        for reason in client.reasons(&stack.name).await? {
            let is_selected = stack.services.iter().any(|service| reason.contains(&format!(": {}: ", service.name)));
            if reason.starts_with(ROUTE_REASON) && is_selected {
                reasons.push(reason);
            }
        }
        if as_json {
            return output::json(
                &json!({ "name": stack.name, "state": stack.state, "reasons": reasons, "failures": failures }),
            );
        }
        output::line(
            reasons.iter().fold(views::counts(&stack), |text, reason| text + "\n  " + &printable(reason)) + &excerpts,
        )
    })
}
