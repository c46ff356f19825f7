//! Answers the autoscaler's requests for the load of an actor type.

use std::{fs, io, path::Path};

use libprocess::Node;
use mesos_protocol::messages::task_nodes::load::{REPLY_FILE, REQUEST_FILE, Sample};

/// Answers the request in the sandbox, if there is one. Blocks.
pub(crate) fn answer(node: &Node, sandbox: &Path) -> io::Result<()> {
    let request = match fs::read_to_string(sandbox.join(REQUEST_FILE)) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(()),
        read => read?,
    };
    // Without its line end, the request is still being written.
    let Some(wanted) = request.strip_suffix('\n') else { return Ok(()) };
    fs::remove_file(sandbox.join(REQUEST_FILE))?;
    fs::write(sandbox.join(REPLY_FILE), serde_json::to_vec(&sample(node, wanted))?)
}

fn sample(node: &Node, wanted: &str) -> Sample {
    let mut sample = Sample { uptime_seconds: node.clock().now().as_secs_f64(), ..Sample::default() };
    for actor in node.top().iter().filter(|actor| is_named(&actor.kind, wanted)) {
        sample.has_type = true;
        sample.mailbox_length += actor.queue as u64;
        sample.oldest_age_seconds = sample.oldest_age_seconds.max(actor.oldest_ms.unwrap_or(0) as f64 / 1000.0);
        sample.handler_seconds += actor.busy_ms as f64 / 1000.0;
        sample.restarts += u64::from(actor.restarts);
    }
    sample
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
