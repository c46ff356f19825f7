use libprocess::identity::tasks::TaskClaims;
use mesos_protocol::messages::task_nodes::Version;

use super::*;

fn address(port: u16) -> SocketAddr {
    ([10, 0, 0, 1], port).into()
}

/// The changes at second 100. A node's id is its port.
fn changes(added: &[u16], ended: &[u16]) -> Roster {
    let added = added.iter().map(|port| (port.to_string(), Some(Member { gossip: address(*port), stage: Stage::Ready })));
    Roster {
        version: Version { epoch: 1, changes: 1 },
        as_of: secs(100),
        settings: None,
        members: added.chain(ended.iter().map(|port| (port.to_string(), None))).collect(),
        reaches: vec!["db".to_owned()],
        scheduler: None,
        certificate: None,
    }
}

fn whole(ports: &[u16], is_complete: bool) -> Roster {
    let principals = Some(["alice".to_owned()].into());
    let settings = Settings { group: "ping".to_owned(), principals, is_complete, ..Settings::default() };
    Roster { settings: Some(settings), ..changes(ports, &[]) }
}

fn group_of(ports: &[u16]) -> Group {
    let mut group = Group::default();
    group.apply(whole(ports, true));
    group
}

fn admits_peer(group: &Group, id: &str, issued: u64) -> bool {
    let claims = TaskClaims { group: "ping".to_owned(), reaches: Vec::new() };
    group.admit(Candidate::Task { claims: &claims, id, issued: secs(issued) }, address(5051)).is_ok()
}

#[test]
fn unlisted_peer_is_admitted_only_if_newer_than_the_roster() {
    let group = group_of(&[1]);
    assert!(admits_peer(&group, "1", 50));
    assert!(admits_peer(&group, "2", 100));
    assert!(!admits_peer(&group, "2", 99));
}

#[test]
fn ended_peer_is_refused_until_it_is_listed_again() {
    let mut group = group_of(&[1, 2]);
    assert_eq!(group.apply(changes(&[], &[2])), [address(2)]);
    assert!(!admits_peer(&group, "2", 100));
    group.apply(changes(&[2], &[]));
    assert!(admits_peer(&group, "2", 100));
}

#[test]
fn new_leader_drops_nobody_until_it_knows_all_nodes() {
    let mut group = group_of(&[1, 2, 3]);
    assert_eq!(group.apply(whole(&[1], false)), []);
    assert!(admits_peer(&group, "3", 50));
    assert_eq!(group.apply(whole(&[1, 2], true)), [address(3)]);
}

#[test]
fn other_groups_need_a_dependency() {
    let admits = |group: &str, reaches: &str| {
        let claims = TaskClaims { group: group.to_owned(), reaches: vec![reaches.to_owned()] };
        group_of(&[1]).admit(Candidate::Task { claims: &claims, id: "1", issued: secs(100) }, address(5051)).is_ok()
    };
    assert!(admits("db", "other"));
    assert!(admits("web", "ping"));
    assert!(!admits("web", "db"));
}

#[test]
fn only_members_and_the_own_agent_connect() {
    let admits = |role, principal, port| {
        let candidate = Candidate::Enrolled { address: address(port), role, principal, is_login: false };
        group_of(&[1]).admit(candidate, address(5051)).is_ok()
    };
    assert!(admits(Role::Framework, "alice", 9));
    assert!(!admits(Role::Operator, "bob", 9));
    assert!(admits(Role::Agent, "agents", 5051));
    assert!(!admits(Role::Agent, "alice", 5052));
}

#[test]
fn seeds_form_a_ring() {
    assert_eq!(group_of(&[1, 2, 3, 4, 5]).seeds(address(4)), [5, 1, 2].map(address));
}

fn with_related(mut roster: Roster, ids: &[&str]) -> Roster {
    roster.reaches.push(LISTS_RELATED.to_owned());
    roster.members.extend(ids.iter().map(|id| ((*id).to_owned(), Some(Member::RELATED))));
    roster
}

fn admits_related(group: &Group, id: &str, issued: u64) -> bool {
    let claims = TaskClaims { group: "db".to_owned(), reaches: Vec::new() };
    group.admit(Candidate::Task { claims: &claims, id, issued: secs(issued) }, address(5051)).is_ok()
}

#[test]
fn ended_node_of_another_group_is_refused() {
    let mut group = Group::default();
    group.apply(with_related(whole(&[1], true), &["7"]));
    assert!(admits_related(&group, "7", 50));
    assert!(!admits_related(&group, "8", 50), "it ended before this node started");
    assert!(admits_related(&group, "9", 100), "it is newer than the roster");

    assert_eq!(group.apply(with_related(changes(&[], &[7]), &[])), []);
    assert!(!admits_related(&group, "7", 100));
    group.apply(with_related(changes(&[], &[]), &["7"]));
    assert!(admits_related(&group, "7", 50));
}

#[test]
fn other_groups_stay_connected_while_the_masters_are_upgraded() {
    let mut group = Group::default();
    group.apply(with_related(whole(&[1], true), &["7"]));
    group.apply(whole(&[1], true));
    assert!(admits_related(&group, "7", 50));
    group.apply(with_related(whole(&[1], false), &[]));
    assert!(admits_related(&group, "7", 50));
    group.apply(with_related(whole(&[1], true), &[]));
    assert!(!admits_related(&group, "7", 50));
}
