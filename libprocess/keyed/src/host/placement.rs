//! Which instances hold a partition.
//!
//! Partitions lie evenly on a circle, and instances at multiples of the golden ratio, which spreads any number of them well. A
//! partition prefers the nearest instances. So an instance that comes or goes moves only its own share, and all leaders agree
//! without a coordinator. Each type prefers another of those replicas as the leader, or all small types would run on instance 0.

use std::{collections::BTreeSet, net::IpAddr};

use libprocess::collections::Collect;

use super::peers::{Peer, Peers};
use crate::{
    config::REPLICAS,
    protocol::{Led, Member, Report},
};

const GOLDEN_RATIO: u32 = 0x9e37_79b9;

#[derive(Clone, Copy)]
struct Candidate<'a> {
    instance: u32,
    domain: &'a str,
    ip: IpAddr,
}

impl Candidate<'_> {
    fn of(peer: &Peer) -> Candidate<'_> {
        Candidate { instance: peer.report.instance, domain: &peer.report.domain, ip: peer.address.node.ip() }
    }
}

fn distance(partition: u32, partitions: u32, instance: u32) -> u32 {
    let position = partition * (u32::MAX / partitions);
    position.wrapping_sub(instance.wrapping_mul(GOLDEN_RATIO)).cast_signed().unsigned_abs()
}

/// The preferred leader of a partition among the first `instances`, whatever their domains and hosts.
pub(crate) fn nearest_instance(partition: u32, partitions: u32, instances: u32) -> u32 {
    (0..instances).min_by_key(|instance| distance(partition, partitions, *instance)).unwrap_or(0)
}

/// The instances that should hold a new partition, out of the first `instances`. Call it once those all answer.
pub(super) fn first_members(partition: u32, instances: u32, peers: &Peers) -> Vec<u32> {
    let candidates = peers.live().filter(|peer| peer.report.instance < instances).map(Candidate::of);
    choose(partition, peers.own().partitions, candidates.collect())
}

fn choose(partition: u32, partitions: u32, mut candidates: Vec<Candidate<'_>>) -> Vec<u32> {
    let mut chosen: Vec<Candidate<'_>> = Vec::new();
    for _ in 0..REPLICAS {
        let rank = |candidate: &Candidate<'_>| {
            let in_domain = chosen.iter().filter(|other| other.domain == candidate.domain).count();
            let on_host = chosen.iter().filter(|other| other.ip == candidate.ip).count();
            (in_domain, on_host, distance(partition, partitions, candidate.instance))
        };
        let Some(best) = candidates.iter().copied().min_by_key(rank) else { break };
        candidates.retain(|candidate| candidate.instance != best.instance);
        chosen.push(best);
    }
    chosen.iter().map(|candidate| candidate.instance).collect()
}

/// The instances that should hold a partition of a type, its preferred leader first.
pub(super) fn wanted(type_name: &str, partition: u32, members: &[Member], peers: &Peers) -> Vec<u32> {
    let mut replicas = replicas(partition, members, peers);
    let Report { partitions, instances, .. } = *peers.own();
    // With many partitions on many instances, the nearest ones are the most even choice.
    let is_uneven = instances <= REPLICAS || partitions < instances;
    if is_uneven {
        shift_leader(&mut replicas, crc32fast::hash(type_name.as_bytes()) as usize);
    }
    replicas
}

/// Puts the replica first that is `shift` places after the first one, in the cyclic order of the instances.
fn shift_leader(replicas: &mut [u32], shift: usize) {
    let Some(&nearest) = replicas.first() else { return };
    let mut cycle = Vec::from_iter(0..replicas.len());
    cycle.sort_by_key(|position| replicas[*position].wrapping_sub(nearest));
    replicas.swap(0, cycle[shift % cycle.len()]);
}

/// The nearest one is first. An instance that is down keeps its place.
fn replicas(partition: u32, members: &[Member], peers: &Peers) -> Vec<u32> {
    let partitions = peers.own().partitions;
    let voters: BTreeSet<u32> = members.iter().filter(|member| member.voter).map(|member| member.instance).collect_set();
    if voters.iter().any(|voter| peers.get(*voter).is_none() && !peers.is_removed(*voter)) {
        let mut unchanged = Vec::from_iter(voters);
        unchanged.sort_by_key(|instance| distance(partition, partitions, *instance));
        return unchanged;
    }
    let staying = peers.live().filter(|peer| !peer.report.is_leaving());
    let available = staying.filter(|peer| !peer.report.is_stopping || voters.contains(&peer.report.instance));
    choose(partition, partitions, available.map(Candidate::of).collect())
}

#[derive(Clone, Copy, Debug)]
pub(super) enum Step {
    Add(u32),
    Remove(u32),
}

/// The next change of members. A voter goes only when a full set of others is healthy.
pub(super) fn next_step(led: &Led, peers: &Peers) -> Option<Step> {
    let mut unwanted = led.replicas.iter().filter(|member| !led.wanted.contains(&member.instance));
    let votes = |instance| led.replicas.iter().any(|member| member.instance == instance && member.voter);
    if let Some(learner) = unwanted.clone().find(|member| !votes(member.instance)) {
        return Some(Step::Remove(learner.instance));
    }
    if let Some(missing) = led.wanted.iter().find(|instance| !led.has_member(**instance)) {
        return Some(Step::Add(*missing));
    }
    let required = peers.live().map(|peer| peer.report.instances).fold(REPLICAS, u32::min);
    if led.wanted.len() < required as usize || !led.wanted.iter().all(|instance| led.is_healthy(*instance)) {
        return None;
    }
    unwanted.next().map(|member| Step::Remove(member.instance))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn place(partitions: u32, domains: &[&str]) -> Vec<Vec<u32>> {
        let candidates =
            (0..).zip(domains).map(|(instance, domain)| Candidate { instance, domain, ip: [10, 0, 0, 1].into() });
        (0..partitions).map(|partition| choose(partition, partitions, candidates.clone().collect())).collect()
    }

    #[test]
    fn leaders_are_spread_and_only_the_new_instance_gains() {
        for count in 3..=16 {
            let before = place(64, &vec![""; count]);
            for instance in 0..count as u32 {
                let led = before.iter().filter(|replicas| replicas[0] == instance).count();
                assert!((32 / count..=96 / count).contains(&led), "{instance} of {count} leads {led}");
            }
            for (old, new) in before.iter().zip(place(64, &vec![""; count + 1])) {
                assert!(new.iter().all(|instance| old.contains(instance) || *instance == count as u32));
            }
        }
    }

    #[test]
    fn each_shift_permutes_the_leaders_of_three_instances() {
        for replicas in place(8, &[""; 3]) {
            for shift in 0..6 {
                let mut shifted = replicas.clone();
                shift_leader(&mut shifted, shift);
                assert_eq!(shifted[0], (replicas[0] + shift as u32) % 3);
                assert_eq!(BTreeSet::from_iter(shifted), BTreeSet::from([0, 1, 2]));
            }
        }
    }

    #[test]
    fn replicas_are_in_different_domains() {
        let domains = ["a", "a", "a", "b", "b", "c"];
        for replicas in place(16, &domains) {
            assert_eq!(BTreeSet::from_iter(replicas.iter().map(|instance| domains[*instance as usize])).len(), 3);
        }
    }
}
