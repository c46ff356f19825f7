//! The master's own types can be traced, so that it logs no warning about them.

use libprocess::WireType;

#[test]
fn types_have_a_layout() {
    WireType::of::<crate::replicated::Command>().layout().unwrap();
    WireType::of::<crate::fencing::Request>().layout().unwrap();
    WireType::of::<mesos_access::messages::Request>().layout().unwrap();
    WireType::of::<mesos_access::secrets::messages::ToAgent>().layout().unwrap();
}
