//! Names the workloads whose uploads are missing. A master's condition cannot, because users of every role can read it.

use std::collections::BTreeMap;

use libprocess::conditions::Kind;
use serde_json::{Value, json};

use super::MAX_ROWS;
use crate::{commands::list, remote::Remote};

const ADVICE: &str = "deploy or submit it again from its files, or remove it; or copy `uploads/` from an old work directory \
    to the leading master's";

/// `group` is the reply to `/master/masters`.
pub(super) async fn rows(cluster: &Remote, group: &Value) -> Vec<Value> {
    let mut conditions = list(group, "masters").flat_map(|master| list(master, "conditions"));
    if !conditions.any(|condition| condition["kind"] == Kind::UploadsMissing.name()) {
        return Vec::new();
    }
    // The master's own row reports the problem, even if this fails.
    let stored = cluster.json(cluster.master, "/master/uploads").await.unwrap_or_default();
    missing_by_workload(&stored)
}

fn missing_by_workload(stored: &Value) -> Vec<Value> {
    let mut counts = BTreeMap::<&str, usize>::new();
    for upload in list(stored, "uploads").filter(|upload| upload["missing"] == true) {
        for workload in list(upload, "needed_by").filter_map(Value::as_str) {
            *counts.entry(workload).or_default() += 1;
        }
    }
    let rows = counts.into_iter().take(MAX_ROWS).map(|(workload, count)| {
        let message = format!("the leading master lacks {count} of its files; {ADVICE}");
        json!({ "kind": "upload", "name": workload, "state": "missing", "message": message })
    });
    rows.collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_only_workloads_with_missing_files() {
        let stored = json!({ "uploads": [
            { "missing": true, "needed_by": ["services/shop"] },
            { "missing": true, "needed_by": [] },
            { "missing": false, "needed_by": ["services/blog"] },
        ] });
        let rows = missing_by_workload(&stored);
        assert_eq!(Vec::from_iter(rows.iter().map(|row| &row["name"])), ["services/shop"]);
    }
}
