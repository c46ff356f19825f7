//! Typed tasks keep the contract, also through an upgrade that changes their result's type.

use libprocess::{codec, http::Request, prelude::*};
use mesos_kit::{
    Cluster,
    contract::{self, Subject},
};
use serde_json::Value;

use super::program::{self, Action, Build, Script};

struct Scripts;

impl Subject for Scripts {
    const HAS_UPGRADE: bool = true;

    fn prepare(&self, cluster: &Cluster) {
        program::install(cluster);
    }

    async fn start(&self, node: &Node, masters: &str) -> Result<Pid, Exit> {
        Build::First.start(node, masters).await
    }

    async fn start_upgraded(&self, node: &Node, masters: &str) -> Result<Pid, Exit> {
        Build::Converting.start(node, masters).await
    }

    /// The first piece never ends.
    fn submit(&self, n: usize, _command: &str) -> Request {
        let action = if n == 0 { Action::Idle } else { Action::Sleep(secs(2)) };
        let body = codec::encode(&Script { actions: vec![Action::Checkpoint, action], ..Script::default() }).unwrap();
        Request { method: "PUT".to_owned(), body, ..self.show(n, &Value::Null) }
    }

    fn show(&self, n: usize, _receipt: &Value) -> Request {
        Request::get(&format!("/jobs/{n}"))
    }

    fn is_done(&self, row: &Value) -> bool {
        row["endings"].as_array().is_some_and(|endings| endings.len() == 1 && endings[0]["Stored"]["failed"] == 0)
    }

    fn cancel(&self, n: usize, receipt: &Value) -> Request {
        Request { method: "DELETE".to_owned(), ..self.show(n, receipt) }
    }
}

#[test]
fn typed_tasks_keep_the_contract() {
    contract::check(&Scripts);
}
