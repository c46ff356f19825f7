//! How a framework's daemon that runs in a task joins the cluster.
//!
//! A task certificate opens no port of a master. So the daemon keeps its ordinary node, and a second, small one gets it a
//! short-lived join token.

use libprocess::prelude::*;
use mesos_protocol::messages::task_nodes::{Request, Response};

use crate::link::{self, JOIN_TIMEOUT, Link, Stage};

/// What the master tells a daemon in a task.
pub struct Enrolment {
    /// In the syntax of `--master`.
    pub masters: String,
    /// The ids of the cluster keys. There are none if the cluster runs with `--insecure`.
    pub key_ids: Vec<String>,
    /// A join token, or why the task gets none.
    pub token: Result<String, String>,
    /// The second node. Shut it down, unless the daemon gossips with its group.
    pub node: Node,
    link: Link,
}

impl Enrolment {
    /// Makes the daemon's node gossip with the other daemons of the group. The master then supplies its seeds.
    ///
    /// # Errors
    /// The second node has shut down.
    pub async fn join_group(&self, daemon: &Node) -> Result<(), Exit> {
        self.link.announce(Stage::Ready, daemon).await
    }
}

/// Returns `None` outside a task that has a group.
///
/// # Errors
/// The agent or the master cannot be reached.
pub async fn enrol() -> Result<Option<Enrolment>, Exit> {
    let Some((node, link)) = link::start_node(Node::builder().minimal(), Stage::Enrolling).await? else { return Ok(None) };
    link.confirmed(JOIN_TIMEOUT).await?;
    let Response::Token { masters, key_ids, token } = link.ask(Request::Token, JOIN_TIMEOUT).await? else {
        return Err(Exit::failed("the master sent no join token"));
    };
    Ok(Some(Enrolment { masters: masters.join(","), key_ids, token: token.map(|token| token.0), node, link }))
}
