//! `mesos keys erase`: repeats each step of an erasure until it is done, and says what it waits for.

use std::time::Duration;

use clap::Args;
use libprocess::time::secs;
use serde_json::{Value, json};

use super::{KeyArgs, shown};
use crate::{
    commands::list,
    failure::Failure,
    keyed::data::{KeyedType, has_data, parse},
    output,
    remote::{Remote, escaped},
    table::printable,
};

const POLL_INTERVAL: Duration = secs(1);

#[derive(Args, Debug)]
pub(crate) struct EraseArgs {
    #[command(flatten)]
    pub(super) key: KeyArgs,
    /// Confirm that the data is to be deleted.
    #[arg(long, required = true)]
    destroy_data: bool,
    /// Fail once the erasure has waited this long for the same thing.
    #[arg(long, value_name = "SECONDS", default_value_t = 600)]
    stall_timeout: u32,
}

pub(super) async fn run(cluster: &Remote, keyed: &KeyedType<'_>, args: &EraseArgs, as_json: bool) -> Result<(), Failure> {
    let key = args.key.of.decode(&args.key.key_text)?;
    let query = format!("?key={}", escaped(&key));
    let timeout = secs(args.stall_timeout.into());
    // A damaged key cannot be described, and is erased all the same.
    if keyed.describe(&key, false).await.and_then(|text| parse(&text)).is_ok_and(|description| !has_data(&description)) {
        eprintln!("note: {} has no events, reminders or messages; erasing what is left of it, if it had any", shown(&key));
    }
    let deleted = complete(cluster, keyed, &format!("erase{query}"), timeout).await?;
    complete(cluster, keyed, &format!("rewrite{query}&index={}", deleted["index"]), timeout).await?;
    check_unused_volumes(keyed).await?;
    if as_json {
        return output::json(&json!({ "key": key, "action": "erase" }));
    }
    let actor = format!("{}/{}", args.key.of.name, shown(&key));
    output::line(format!(
        "erased {actor} from all replicas; backups, logs and other keys' copies of its messages are not erased"
    ))
}

/// No program runs on such a volume, so nothing can rewrite its files.
async fn check_unused_volumes(keyed: &KeyedType<'_>) -> Result<(), Failure> {
    let volumes = keyed.unused_volumes().await.map_err(|failure| incomplete(&failure.why))?;
    if volumes.is_empty() {
        return Ok(());
    }
    Err(Failure::new(printable(&format!(
        "the erasure is incomplete: the replicas no longer have the key, but the volumes of earlier instances may: {}; destroy \
         each with `mesos service volumes destroy ID`, and repeat this command",
        volumes.join(", ")
    ))))
}

/// Returns the step's last response.
async fn complete(cluster: &Remote, keyed: &KeyedType<'_>, step: &str, timeout: Duration) -> Result<Value, Failure> {
    let clock = cluster.node.clock();
    let mut shown_causes = String::new();
    let mut since = clock.now();
    loop {
        let response = keyed.post_repeatable(step).await.map_err(|failure| incomplete(&failure.why))?;
        let causes = Vec::from_iter(list(&response, "waiting_for").filter_map(Value::as_str)).join("; ");
        if causes.is_empty() {
            return Ok(response);
        }
        if causes != shown_causes {
            eprintln!("waiting: {}", printable(&causes));
            shown_causes = causes;
            since = clock.now();
        } else if clock.now() >= since + timeout {
            return Err(incomplete(&causes));
        }
        cluster.node.sleep(POLL_INTERVAL).await;
    }
}

fn incomplete(cause: &str) -> Failure {
    Failure::new(printable(&format!("the erasure is incomplete: {cause}; once that has changed, repeat this command")))
}
