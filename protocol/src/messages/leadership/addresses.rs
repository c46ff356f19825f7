//! For nodes that cannot resolve the masters' names.

use super::*;

/// Asks a master what the names in [`Leadership::masters`] resolve to there. The next search for the leader repeats it.
#[derive(Debug, Serialize, Deserialize)]
pub struct ResolveMasters(pub Reply<Vec<SocketAddr>>);

impl Wire for ResolveMasters {
    const NAME: &'static str = "mesos.resolve_masters";
    const VERSION: u16 = 1;
}
