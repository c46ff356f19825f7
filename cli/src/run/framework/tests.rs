use super::*;
use mesos_protocol::{roles::Role, task::TaskInfo, values::MiB};

fn needs() -> Resources {
    Resources::none().cpus(0.5).mem(MiB(100))
}

#[test]
fn an_offer_is_filled_with_as_many_instances_as_fit_and_are_wanted() {
    let mut offered: Resources = "cpus:2;mem:350".parse().unwrap();
    offered.allocate(&Role::any());
    let filled = |most| {
        let (drafts, rest) = fill(&offered, &needs(), &TaskInfo::command("true"), most);
        assert!(drafts.iter().all(|draft| *draft.needs() == needs()));
        (drafts.len(), rest.to_string())
    };
    assert_eq!(filled(2), (2, "cpus:1; mem:150".to_owned()));
    assert_eq!(filled(100), (3, "cpus:0.5; mem:50".to_owned()));
    assert_eq!(filled(0).0, 0);
}

#[test]
fn an_offer_that_lacks_one_kind_of_resource_takes_nothing() {
    let offered: Resources = "cpus:8;disk:1000".parse().unwrap();
    let (drafts, rest) = fill(&offered, &needs(), &TaskInfo::command("true"), 5);
    assert_eq!((drafts.len(), rest), (0, offered));
}

#[test]
fn what_waits_and_what_was_given_up_is_said_in_one_line() {
    assert_eq!(waiting(1, 3), "1 of 3 instances waits for resources");
    assert_eq!(waiting(2, 3), "2 of 3 instances wait for resources");
    let said = not_ended(&["run.1".into(), "run.2".into()], secs(10));
    assert!(said.starts_with("may still be running: run.1, run.2; ") && said.contains("10 s after"), "{said}");
}
