//! Without the feature `zookeeper`, a `zk://` URL is understood but refused.

mod url;

use std::net::SocketAddr;

pub use self::url::Url;
use crate::Error;

pub(crate) fn masters(url: &Url) -> Result<Vec<SocketAddr>, Error> {
    let cause = "this program was built without the feature zookeeper; list the masters' addresses, or remove \
                 `default-features = false` from its Cargo.toml";
    Err(Error::ZooKeeper { url: url.to_string(), cause: cause.to_owned() })
}
