use super::*;

#[test]
fn instances_take_unreserved_resources_first() {
    let resources = |text: &str| text.parse::<Resources>().unwrap();
    let needs = needs_of(&resources("cpus:1;mem:100"));
    let mut available = Available::from(resources("cpus:1.5;cpus(web):4;mem:250"));
    let taken: Vec<_> = (0..5).map_while(|_| available.take(&needs, 0).ok()).map(|matched| matched.resources).collect();
    assert_eq!(taken, ["cpus:1;mem:100", "cpus:0.5;cpus(web):0.5;mem:100"].map(resources));
}

#[test]
fn what_waits_and_what_was_given_up_is_said_in_one_line() {
    assert_eq!(waiting(1, 3), "1 of 3 instances waits for resources");
    assert_eq!(waiting(2, 3), "2 of 3 instances wait for resources");
    let said = not_ended(&["run.1".into(), "run.2".into()], secs(10));
    assert!(said.starts_with("may still be running: run.1, run.2; ") && said.contains("10 s after"), "{said}");
}
