mod properties;

use mesos_protocol::{prelude::*, resources::Reservation, values::Labels};

use super::*;

fn resources(text: &str) -> Resources {
    text.parse().unwrap()
}

fn at(hostname: &str, attributes: &str) -> Location {
    let ids = (OfferId::new("o").unwrap(), FrameworkId::new("f").unwrap(), AgentId::new("a").unwrap());
    let offer = Offer::of(ids.0, ids.1, ids.2, Resources::none());
    Location::of(&Offer { hostname: hostname.into(), attributes: attributes.parse().unwrap(), ..offer })
}

#[test]
fn reserved_resources_go_first() {
    let mut offer = Available::from(resources("cpus:2;cpus(web):1;mem:64"));
    assert_eq!(offer.take(&Needs::new(1.5, 32.0, 0.0), 0).unwrap().resources, resources("cpus(web):1;cpus:0.5;mem:32"));
    assert_eq!(offer.take(&Needs::new(1.0, 0.0, 0.0).roles([Role::new("web").unwrap()]), 0), Err(vec![Missing::Role]));
    let missing = offer.take(&Needs::new(2.0, 32.0, 0.0).ports([80, 0]), 0).unwrap_err();
    let missing: Vec<_> = missing.iter().map(ToString::to_string).collect();
    assert_eq!(missing, ["cpus: needs 2, offered 1.5", "port 80 is not offered", "ports: needs 2, offered 0"]);
    assert_eq!(*offer.resources(), resources("cpus:1.5;mem:32"));
}

#[test]
fn labelled_reservations_are_left_to_their_owner() {
    let labels = |id| Labels::none().with("instance", id);
    let reservation = Reservation::dynamic(Role::new("db").unwrap()).labels(labels("1"));
    let mut offer = Available::from(resources("cpus:1").push_reservation(&reservation).unwrap());
    let needs = Needs::new(1.0, 0.0, 0.0);
    assert!(offer.take(&needs, 0).is_err());
    assert_eq!(offer.take(&needs.clone().reservation(labels("2")), 0), Err(vec![Missing::Reservation]));
    assert!(offer.clone().take(&needs.clone().reserved_last(), 0).is_ok());
    assert!(offer.take(&needs.reservation(labels("1")), 0).is_ok());
}

#[test]
fn random_ports_avoid_fixed_ones() {
    let offered = resources("ports:[10-11];ports(web):[20-20]");
    for (random, ports) in [(0, [10, 11, 20]), (1, [20, 11, 10])] {
        let matched = Available::from(offered.clone()).take(&Needs::default().ports([0, 11, 0]), random).unwrap();
        assert_eq!((matched.ports, &matched.resources), (ports.to_vec(), &offered));
    }
}

#[test]
fn constraints_select_agents() {
    let agents = [at("a1", "rack:a;level:1.0"), at("a2", "rack:a"), at("b1", "rack:b"), at("c1", "rack:c"), at("x", "")];
    for (text, allowed) in [
        ("hostname:UNIQUE", "c1 x"),
        ("rack:MAX_PER:2", "b1 c1"),
        ("rack:GROUP_BY", "b1 c1"),
        ("rack:GROUP_BY:3", "c1"),
        ("rack:CLUSTER", "a1 a2 b1"),
        ("rack:CLUSTER:c", "c1"),
        ("rack:equals:b", "b1"),
        ("level:IS:1.0001", "a1"),
        ("@hostname:LIKE:a|b.", "b1"),
        ("rack:UNLIKE:[ab]", "c1 x"),
    ] {
        let constraints = [Constraint::new(text.split(':')).unwrap()];
        let mut placed = Placed::new(&constraints, &agents[..4]);
        placed.remove(&agents[3]);
        let found: Vec<_> = agents.iter().filter(|at| constraints[0].allows(at, &placed)).map(Location::hostname).collect();
        assert_eq!(found.join(" "), allowed, "{text}");
    }
    for text in ["a", "a:UNIQUE:1", "a:MAX_PER", "a:GROUP_BY:x", "a:LIKE", "a:LIKE:a)|(b", "a:NEAR:b", ":UNIQUE"] {
        assert!(Constraint::new(text.split(':')).is_err(), "{text}");
    }
}
