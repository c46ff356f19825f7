//! Quota validation, and the offers that a new quota rescinds.

use super::kit::*;
use crate::{Error, QuotaConfig};

fn refusal(cluster: &Cluster, quotas: &[(&str, QuotaConfig)], forced: bool) -> Option<String> {
    let quotas: Vec<_> = quotas.iter().map(|(path, quota)| (role(path), quota.clone())).collect();
    cluster.allocator.check_quotas(&quotas, forced).err().map(|error| error.to_string())
}

#[test]
fn quotas_that_cannot_be_are_refused_even_if_forced() {
    let mut cluster = Cluster::new();
    for (path, quota, sentence) in [
        ("a/b", quota("cpus:1", ""), "quota for the nested role a/b"),
        ("a", quota("cpus:10000000000000", ""), "cpus:10000000000000 of role a exceeds the maximum of cpus:1000000000000"),
        ("a", quota("", "mem:1099511627777"), "mem:1099511627777 of role a exceeds the maximum of mem:1099511627776"),
        ("a", quota("cpus:2", "cpus:1"), "role a would be guaranteed cpus:2 and limited to cpus:1"),
    ] {
        let refused = refusal(&cluster, &[(path, quota.clone())], true).unwrap();
        assert!(refused.contains(sentence), "{refused}");
        assert_eq!(cluster.allocator.update_quota(&role(path), &quota).unwrap_err().to_string(), refused);
    }
    assert!(cluster.allocator.roles().is_empty());
}

#[test]
fn a_limit_below_what_is_used_must_be_forced() {
    let mut cluster = Cluster::new();
    cluster.agent("agent1", "cpus(a):2;cpus:6");
    cluster.framework_using("fw1", "a/b", &[("agent1", "cpus:3")]);
    cluster.framework("fw2", &["a"]);
    assert_eq!(cluster.run().len(), 1, "what is only offered does not count");
    assert_eq!(refusal(&cluster, &[("a", quota("", "cpus:5"))], false), None);
    let refused = refusal(&cluster, &[("b", quota("", "cpus:1")), ("a", quota("", "cpus:4.5"))], false).unwrap();
    assert!(refused.contains("role a would be limited to cpus:4.5, but cpus:5 is reserved or allocated to it"), "{refused}");
    assert_eq!(refusal(&cluster, &[("a", quota("", "cpus:4.5"))], true), None);
}

#[test]
fn guarantees_above_the_capacity_of_all_agents_must_be_forced() {
    let mut cluster = Cluster::new();
    cluster.agent("agent1", "cpus:4");
    cluster.agent_with("agent2", res("cpus:4") + &mesos_protocol::resources::Resource::cpus(8).revocable(true).into());
    cluster.quota("a", "cpus:3", "");
    cluster.quota("b", "cpus:3", "");
    assert_eq!(refusal(&cluster, &[("c", quota("cpus:2", ""))], false), None);
    let refused = refusal(&cluster, &[("c", quota("cpus:3", ""))], false).unwrap();
    assert!(
        refused.contains("with the guarantee of role c, cpus:9 would be guaranteed, but all agents together have cpus:8")
    );
    assert_eq!(refusal(&cluster, &[("c", quota("cpus:3", ""))], true), None);
    assert_eq!(refusal(&cluster, &[("c", quota("cpus:3", "")), ("a", quota("cpus:2", ""))], false), None, "a gives way");
    let quotas = [(role("c"), quota("gpus:1", ""))];
    assert!(matches!(cluster.allocator.check_quotas(&quotas, false), Err(Error::GuaranteesAboveCapacity { .. })));
}

/// Offers as short texts: `fw1@agent1 cpus:2`.
fn against(cluster: &Cluster, paths: &[&str]) -> Vec<String> {
    let paths: Vec<_> = paths.iter().map(|path| role(path)).collect();
    let offers = cluster.allocator.offers_against_quota(&paths);
    assert!(offers.iter().all(|offer| offer.is_offered));
    offers.iter().map(|offer| format!("{}@{} {}", offer.framework, offer.agent, offer.quantities)).collect()
}

#[test]
fn offers_beyond_new_limits_and_those_that_a_guarantee_needs_are_taken_back() {
    let mut cluster = Cluster::new();
    for (id, path) in [("fw1", "a"), ("fw2", "b")] {
        for number in 1..=2 {
            cluster.agent(&format!("{id}-{number}"), "cpus:2;mem:64");
        }
        cluster.framework(id, &[path]);
        assert_eq!(cluster.run().len(), 2);
        cluster.allocator.suppress(&fw(id), &Default::default()).unwrap();
    }
    assert!(against(&cluster, &["a", "b", "none"]).is_empty());
    cluster.quota("a", "", "cpus:3");
    assert_eq!(against(&cluster, &["a"]).len(), 1, "one offer less is within the limit");
    cluster.quota("a", "", "");
    cluster.quota("c", "cpus:1;mem:64", "");
    assert_eq!(against(&cluster, &["c"]).len(), 1, "one offer has all that is guaranteed");
    cluster.quota("c", "cpus:7", "");
    assert_eq!(against(&cluster, &["c"]).len(), 4);
    cluster.quota("a", "", "cpus:2");
    cluster.quota("c", "cpus:2", "");
    let both = against(&cluster, &["a", "c"]);
    assert!(both.len() == 1 && both[0].starts_with("fw1@"), "what a had too much is enough for c: {both:?}");
}
