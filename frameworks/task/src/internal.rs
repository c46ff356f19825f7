//! What only the other crates of this workspace may use. It can change in any release.

use libprocess::{Node, wire::expose_methods};

use crate::client::{Client, Error};

expose_methods! {
    pub trait ClientInternal for Client {
        fn through_masters(node: &Node, masters: &str) -> Result<Self, Error>;
    }
}
