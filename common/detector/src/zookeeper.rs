//! Discovery of masters through ZooKeeper. ZooKeeper elects nobody: Raft does, and its leader publishes the result.
//!
//! | Node below the URL's path | Kind | Contents |
//! |---|---|---|
//! | `json.info_<sequence>` | ephemeral | The leader's `MasterInfo`, as Apache Mesos writes it |
//! | `log_replicas/members` | persistent | [`Members`] |
//! | `log_replicas/master_<ip:port>` | ephemeral | `new`, or `formed` if that master holds a Raft group |

mod session;
mod url;

use std::{
    net::SocketAddr,
    time::{Duration, Instant},
};

use libprocess::{os::blocking, time::secs};
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};

use crate::Error;
pub use session::{Registration, Session};
pub use url::Url;

/// How long a lookup is reused. Searches repeat many times a second, and each session costs ZooKeeper two transactions.
const REUSE: Duration = secs(1);

/// The masters of the group that uses a path.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Members {
    version: u32,
    /// `None` until the group has elected its first leader.
    pub cluster_id: Option<String>,
    /// Each master as `host:port`.
    pub masters: Vec<String>,
}

impl Members {
    const VERSION: u32 = 1;

    /// Creates a member list.
    pub fn new(cluster_id: Option<String>, masters: Vec<String>) -> Members {
        Members { version: Members::VERSION, cluster_id, masters }
    }

    fn decode(bytes: &[u8]) -> Result<Members, String> {
        match serde_json::from_slice::<Members>(bytes) {
            Ok(members) if members.version == Members::VERSION => Ok(members),
            Ok(members) => Err(format!("log_replicas/members has version {}; upgrade this program", members.version)),
            Err(error) => Err(format!("log_replicas/members is damaged ({error}); delete that node")),
        }
    }
}

/// The published leader and then the other masters. Blocks.
#[allow(clippy::disallowed_methods, reason = "ZooKeeper is never simulated")]
pub(crate) fn masters(url: &Url) -> Result<Vec<SocketAddr>, Error> {
    type Lookup = (Url, Instant, Result<Vec<SocketAddr>, Error>);
    static LAST: Mutex<Option<Lookup>> = Mutex::new(None);
    let mut last = LAST.lock();
    if let Some((_, _, result)) = last.as_ref().filter(|(known, at, _)| known == url && at.elapsed() < REUSE) {
        return result.clone();
    }
    let result = blocking::wait(read_masters(url));
    *last = Some((url.clone(), Instant::now(), result.clone()));
    result
}

async fn read_masters(url: &Url) -> Result<Vec<SocketAddr>, Error> {
    let session = Session::connect(url, secs(4)).await?;
    let mut masters = Vec::from_iter(session.leader().await?);
    for master in session.members().await?.iter().flat_map(|members| &members.masters).take(crate::MAX_LEARNED) {
        let addresses = master.parse().and_then(|endpoint: crate::Endpoint| endpoint.resolve());
        masters.extend(addresses.unwrap_or_default());
    }
    if masters.is_empty() { Err(Error::NotPublished(url.to_string())) } else { Ok(masters) }
}
