//! The file of `--whitelist`.

use std::collections::BTreeSet;
use std::path::PathBuf;

use libprocess::{Node, collections::Collect};

/// Reads one host name per line.
pub(crate) async fn read(node: Node, path: PathBuf) -> Result<BTreeSet<String>, String> {
    let bytes = node.disk().read(&path).await.map_err(|error| format!("--whitelist: {error}"))?;
    let text = String::from_utf8_lossy(&bytes);
    Ok(text.trim_start_matches('\u{feff}').lines().map(|line| line.trim().to_owned()).collect_set())
}
