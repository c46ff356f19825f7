//! The master's own types can be traced, so that it logs no warning about them.

use libprocess::WireType;

fn assert_traced(wire: &WireType) {
    assert!(!wire.layout().unwrap().text().contains("(unknown)"), "{}", wire.name());
}

#[test]
fn types_have_a_layout() {
    assert_traced(WireType::of::<crate::replicated::Command>());
    assert_traced(WireType::of::<crate::conditions::Request>());
    assert_traced(WireType::of::<mesos_protocol::messages::conditions::Report>());
    assert_traced(WireType::of::<mesos_protocol::messages::conditions::Unlimited>());
    assert_traced(WireType::of::<crate::fencing::Request>());
    assert_traced(WireType::of::<crate::handover::Probe>());
    assert_traced(WireType::of::<mesos_access::messages::Request>());
    assert_traced(WireType::of::<mesos_access::withdrawals::Request>());
    assert_traced(WireType::of::<mesos_access::secrets::messages::ToAgent>());
}
