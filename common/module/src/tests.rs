//! Modules are built separately from the daemons, so their protocols must not change.

use libprocess::testing::pin_layout;

use crate::{Problem, daemon::host::Register, hook, isolator};

fn file(name: &str) -> String {
    format!("{}/tests/layouts/{name}.layout", env!("CARGO_MANIFEST_DIR"))
}

#[test]
fn protocols_keep_their_layouts() {
    pin_layout::<hook::Request>(file("hook"));
    pin_layout::<isolator::Request>(file("isolator"));
    pin_layout::<Register>(file("register"));
    pin_layout::<Problem>(file("problem"));
}
