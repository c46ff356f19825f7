//! The master's own types can be traced, so that it logs no warning about them.

use libprocess::WireType;
use libprocess::wire::internal::WireTypeInternal;

fn assert_traced(wire: &WireType) {
    assert!(!wire.layout().unwrap().text().contains("(unknown)"), "{}", wire.name());
}

#[test]
fn types_have_a_layout() {
    assert_traced(WireType::of::<crate::replicated::Command>());
    assert_traced(WireType::of::<crate::conditions::Request>());
    assert_traced(WireType::of::<mesos_protocol::internal::conditions::Report>());
    assert_traced(WireType::of::<mesos_protocol::internal::conditions::Unlimited>());
    assert_traced(WireType::of::<crate::fencing::Request>());
    assert_traced(WireType::of::<crate::handover::Probe>());
    assert_traced(WireType::of::<mesos_access::messages::Request>());
    assert_traced(WireType::of::<mesos_access::internal::withdrawals::Request>());
    assert_traced(WireType::of::<mesos_access::internal::messages::ToAgent>());
}
