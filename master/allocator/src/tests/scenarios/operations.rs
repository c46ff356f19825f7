//! Operations, shared and revocable resources, totals.

use mesos_protocol::container::Volume;
use mesos_protocol::resources::{DiskInfo, Reservation, Resource, Resources};
use mesos_protocol::values::MiB;

use super::super::kit::*;
use crate::{Capabilities, Options, Subscription};

fn reserved_disk(size: u64) -> Resource {
    Resource::disk_space(MiB(size)).push_reservation(Reservation::dynamic(role("role1"))).unwrap()
}

fn volume(size: u64) -> Resource {
    reserved_disk(size).with_disk(DiskInfo::persistent("v", None, Volume::at("v"))).unwrap()
}

fn able(path: &str) -> Subscription {
    let mut subscription = Subscription::to([role(path)]);
    subscription.capabilities =
        Capabilities { shared_resources: true, revocable_resources: true, ..Capabilities::default() };
    subscription
}

fn revocable(cpus: u32) -> Resources {
    Resources::from(Resource::cpus(cpus).revocable(true))
}

#[test]
fn a_created_volume_is_offered_instead_of_its_disk() {
    let mut cluster = Cluster::new();
    cluster.framework("fw1", &["role1"]);
    cluster.agent_with("agent1", res("cpus:1;mem:64").with(reserved_disk(100)));
    let offers = cluster.run();
    crate::tests::kit::convert_total(
        &mut cluster.allocator,
        &agent("agent1"),
        &reserved_disk(100).into(),
        &volume(100).into(),
    )
    .unwrap();
    cluster.give_back(&offers[0], None);
    let mut now_offered = res("cpus:1;mem:64").with(volume(100));
    now_offered.allocate(&role("role1"));
    assert_eq!(cluster.batch()[0].resources, now_offered);
}

#[test]
fn what_a_conversion_removes_is_gone_from_the_agent() {
    let mut cluster = Cluster::new();
    cluster.framework("fw1", &["role1"]);
    cluster.agent("agent1", "cpus:1;mem:64;disk:100");
    let offers = cluster.run();
    crate::tests::kit::convert_total(&mut cluster.allocator, &agent("agent1"), &res("disk:100"), &Resources::none())
        .unwrap();
    cluster.give_back(&offers[0], None);
    assert_eq!(told(&cluster.batch()), ["fw1 role1 agent1 cpus:1; mem:64"]);
}

#[test]
fn an_operators_reservation_is_offered() {
    let mut cluster = Cluster::new();
    cluster.framework("fw1", &["role1"]);
    cluster.agent("agent1", "cpus:2;mem:1024");
    let offers = cluster.run();
    cluster.give_back(&offers[0], None);
    let reserved = res("cpus:2").push_reservation(&Reservation::dynamic(role("role1"))).unwrap();
    crate::tests::kit::convert_total(&mut cluster.allocator, &agent("agent1"), &res("cpus:2"), &reserved).unwrap();
    cluster.check();
    assert_eq!(told(&cluster.batch()), ["fw1 role1 agent1 cpus(reservations: [(DYNAMIC,role1)]):2; mem:1024"]);
}

#[test]
fn a_shared_volume_is_offered_while_others_use_it() {
    let mut cluster = Cluster::new();
    cluster.subscribed("fw1", &able("role1"));
    let shared = volume(100).shared(true).unwrap();
    cluster.agent_with("agent1", res("cpus:1;mem:64").with(shared.clone()));
    let first = cluster.run();
    assert_eq!(first.len(), 1);
    cluster.framework("fw2", &["role1"]);
    assert!(cluster.run().is_empty(), "a framework without the capability does not see it");
    cluster.subscribed("fw3", &able("role1"));
    let mut subscription = able("role1");
    subscription.minimums.insert(role("role1"), crate::Minimum::none());
    cluster.allocator.update_framework(&fw("fw3"), &subscription).unwrap();
    let second = cluster.run();
    assert_eq!(who(&second), ["fw3@agent1"]);
    assert_eq!(second[0].resources.copies_of(&shared.allocated(role("role1"))), 1);
    assert_eq!(second[0].resources.len(), 1);
}

#[test]
fn oversubscription_is_offered_as_it_grows_and_not_when_it_shrinks() {
    let mut cluster = Cluster::new();
    cluster.subscribed("fw1", &able("role1"));
    cluster.agent_with("agent1", revocable(10));
    assert_eq!(told(&cluster.run()), ["fw1 role1 agent1 cpus{REV}:10"]);
    cluster.total("agent1", revocable(12));
    assert_eq!(told(&cluster.run()), ["fw1 role1 agent1 cpus{REV}:2"]);
    cluster.total("agent1", revocable(5));
    assert!(cluster.run().is_empty());
    assert!(cluster.batch().is_empty());
}

#[test]
fn revocable_resources_need_the_capability() {
    let mut cluster = Cluster::new();
    cluster.framework("fw1", &["role1"]);
    cluster.agent_with("agent1", res("cpus:1;mem:64") + &revocable(4));
    assert_eq!(told(&cluster.run()), ["fw1 role1 agent1 cpus:1; mem:64"]);
    assert!(cluster.batch().is_empty());
}

#[test]
fn revocable_and_regular_resources_come_in_one_offer() {
    let mut cluster = Cluster::new();
    cluster.subscribed("fw1", &able("role1"));
    cluster.agent_with("agent1", res("cpus:4") + &revocable(10));
    let offers = cluster.run();
    let mut part = res("cpus:2") + &revocable(6);
    part.allocate(&role("role1"));
    cluster.recover(&offers[0], &part, None);
    let offers = cluster.batch();
    assert_eq!((offers.len(), &offers[0].resources), (1, &part));
}

#[test]
fn a_changed_total_is_offered_up_to_what_is_free() {
    let mut cluster = Cluster::new();
    cluster.framework("fw1", &["role1"]);
    cluster.agent("agent1", "cpus:4;mem:1024");
    let first = cluster.run();
    cluster.total("agent1", res("cpus:6;mem:1536"));
    let second = cluster.run();
    assert_eq!(told(&second), ["fw1 role1 agent1 cpus:2; mem:512"]);
    cluster.total("agent1", res("cpus:2;mem:256"));
    assert!(cluster.run().is_empty());
    cluster.give_back(&second[0], None);
    assert!(cluster.batch().is_empty(), "more is still held than there is");
    cluster.give_back(&first[0], None);
    assert_eq!(told(&cluster.batch()), ["fw1 role1 agent1 cpus:2; mem:256"]);
}

#[test]
fn what_a_provider_brings_counts_in_the_shares_of_its_users() {
    let mut cluster = Cluster::new();
    cluster.framework("fw1", &["role1"]);
    cluster.framework("fw2", &["role2"]);
    cluster.agent("agent1", "cpus:2;mem:64");
    cluster.rest("agent1");
    let used = [(fw("fw1"), held("disk:50", "role1"))];
    cluster.allocator.add_resource_provider(&agent("agent1"), &res("disk:100"), used).unwrap();
    cluster.check();
    assert_eq!(cluster.share("role1"), 0.5);
    cluster.agent("agent2", "cpus:1;mem:64");
    assert_eq!(who(&cluster.run()), ["fw2@agent2"]);
}

#[test]
fn agents_with_gpus_are_kept_for_frameworks_that_know_them() {
    for (filter, expected) in [(true, 0), (false, 1)] {
        let mut cluster = Cluster::with(Options { filter_gpu_resources: filter, ..Options::default() });
        cluster.framework("fw1", &["role1"]);
        cluster.agent("agent1", "cpus:2;mem:64;gpus:1");
        assert_eq!(cluster.run().len(), expected);
        let mut subscription = Subscription::to([role("role2")]);
        subscription.capabilities = Capabilities { gpu_resources: true, ..Capabilities::default() };
        cluster.subscribed("fw2", &subscription);
        assert_eq!(cluster.run().len(), 1 - expected);
    }
}
