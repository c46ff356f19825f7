//! Answers the autoscaler's requests for the load of an actor type.

use std::{collections::BTreeMap, fs, io, path::Path};

use libprocess::{Node, TypeStats, http::Request, os::blocking};
use mesos_protocol::messages::task_nodes::load::{REPLY_FILE, REQUEST_FILE, Sample};

/// Answers the request in the sandbox, if there is one.
pub(crate) async fn answer(node: &Node, sandbox: &Path) -> io::Result<()> {
    let request_file = sandbox.join(REQUEST_FILE);
    let Some(wanted) = blocking::run(move || take_request(&request_file)).await? else { return Ok(()) };
    let reply = serde_json::to_vec(&sample(node, &wanted).await?)?;
    let reply_file = sandbox.join(REPLY_FILE);
    blocking::run(move || fs::write(reply_file, reply)).await
}

fn take_request(file: &Path) -> io::Result<Option<String>> {
    let request = match fs::read_to_string(file) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
        read => read?,
    };
    // Without its line end, the request is still being written.
    let Some(wanted) = request.strip_suffix('\n') else { return Ok(None) };
    fs::remove_file(file)?;
    Ok(Some(wanted.to_owned()))
}

async fn sample(node: &Node, wanted: &str) -> io::Result<Sample> {
    let response = node.handle_request(Request::get("/inspect/types")).await;
    let mut listing: serde_json::Value = serde_json::from_slice(&response.body)?;
    let mut types: BTreeMap<String, TypeStats> = serde_json::from_value(listing["types"].take())?;
    types.retain(|name, _| is_named(name, wanted));
    let mut sum = TypeStats::default();
    for stats in types.values() {
        sum.add(stats);
    }
    Ok(Sample {
        uptime_seconds: node.clock().now().as_secs_f64(),
        has_type: !types.is_empty(),
        mailbox_length: sum.mailbox_length,
        oldest_age_seconds: sum.oldest_message_age_seconds,
        handler_seconds: sum.handler_seconds_total,
        restarts: sum.restarts_total,
    })
}

/// `wanted` may omit the type's modules and its parameters.
fn is_named(type_name: &str, wanted: &str) -> bool {
    let without_parameters = type_name.split_once('<').map_or(type_name, |(path, _)| path);
    [type_name, without_parameters]
        .iter()
        .any(|path| path.strip_suffix(wanted).is_some_and(|modules| modules.is_empty() || modules.ends_with("::")))
}

#[cfg(test)]
mod tests {
    use super::is_named;

    #[test]
    fn type_may_omit_modules_and_parameters() {
        let type_name = "shop::jobs::Worker<shop::Mail>";
        for wanted in ["Worker", "jobs::Worker", type_name] {
            assert!(is_named(type_name, wanted), "{wanted}");
        }
        for wanted in ["orker", "Mail", "jobs", "other::Worker"] {
            assert!(!is_named(type_name, wanted), "{wanted}");
        }
    }
}
