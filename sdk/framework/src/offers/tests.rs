//! The queue's order, gangs, held offers and preemption.

use mesos_protocol::{
    ids::{AgentId, FrameworkId, OfferId},
    offer::Offer,
    task::TaskInfo,
};

use crate::{prelude::*, testing::Harness};

/// Launches whatever a test demands.
pub(crate) struct Launcher<const RUNS_REPLICAS: bool>;

pub(crate) type Plain = Launcher<false>;

impl<const RUNS_REPLICAS: bool> Framework for Launcher<RUNS_REPLICAS> {
    type Config = ();
    const DESCRIPTOR: Descriptor = Descriptor { runs_replicas: RUNS_REPLICAS, ..Descriptor::new("plain", "", 1) };

    fn load((): &(), _: &Snapshot, _: &mut Step) -> Result<Self, LoadError> {
        Ok(Launcher)
    }

    fn on_request(&mut self, call: &Call<'_>, _: &mut Step) -> Result<Response, ApiError> {
        Err(call.no_route())
    }

    fn on_placed(&mut self, placement: &Placement, _: &mut Step) -> Option<TaskDraft> {
        Some(TaskDraft::new(CommandInfo::shell("true")).name(&placement.owner))
    }

    fn on_task(&mut self, _: &Task, _: Outcome, _: &TaskStatus, _: &mut Step) {}
}

fn cpus(count: f64) -> Demand {
    Demand::new(Needs::new(count, 0.0, 0.0))
}

fn want(harness: &mut Harness<Plain>, owner: &str, demand: Demand) {
    harness.advance(millis(1));
    harness.apply(|_, step| step.want(owner, demand));
}

fn owners(tasks: &[TaskInfo]) -> String {
    tasks.iter().map(|task| task.name.as_str()).collect::<Vec<_>>().join(" ")
}

/// Ends a task, and offers its CPU.
fn free(harness: &mut Harness<Plain>, task: &TaskId) -> Vec<TaskInfo> {
    let agent = harness.step().task(task).unwrap().agent.clone();
    harness.update(task, TaskState::Finished);
    harness.offer(agent.as_str(), "cpus:1")
}

#[test]
fn priority_then_age_and_large_demands_are_passed_over() {
    let mut harness = Harness::new(());
    want(&mut harness, "large", cpus(8.0));
    want(&mut harness, "old", cpus(1.0));
    want(&mut harness, "new", cpus(1.0).count(2));
    want(&mut harness, "urgent", cpus(1.0).priority(1));
    assert_eq!(owners(&harness.offer("a", "cpus:3")), "urgent old new");
    assert_eq!(harness.step().wanted("new"), 1);
    assert_eq!(harness.step().why_waiting("large"), Some("cpus: needs 8, offered 2 on a"));
}

#[test]
fn shares_take_turns() {
    let mut harness = Harness::new(());
    want(&mut harness, "a", cpus(1.0).count(100).share("first"));
    want(&mut harness, "b", cpus(2.0).count(100).share("second"));
    assert_eq!(owners(&harness.offer("a", "cpus:8")), "a b a a b a");
}

#[test]
fn gang_starts_whole_on_offers_that_arrive_apart() {
    let mut harness = Harness::new(());
    want(&mut harness, "gang", cpus(1.0).gang(3));
    assert!(harness.offer("a", "cpus:2").is_empty() && harness.declined.is_empty());
    assert_eq!(harness.step().why_waiting("gang"), Some("2 of 3 members fit; cpus: needs 1, offered 0 on a"));
    assert_eq!(owners(&harness.offer("b", "cpus:2")), "gang gang gang");
}

#[test]
fn gang_that_cannot_fit_blocks_nothing_and_returns_its_offers() {
    let mut harness = Harness::new(());
    want(&mut harness, "gang", cpus(1.0).gang(100));
    harness.offer("a", "cpus:2");
    harness.offer("b", "cpus:2");
    want(&mut harness, "small", cpus(1.0));
    assert_eq!(owners(&harness.launched), "small");
    harness.advance(secs(10));
    assert_eq!(harness.declined.len(), 1);
    harness.offer("c", "cpus:2");
    assert_eq!(harness.declined.len(), 2, "it holds nothing during its pause");
}

#[test]
fn gang_that_has_held_nothing_does_not_pause() {
    let mut harness = Harness::new(());
    want(&mut harness, "gang", cpus(1.0).gang(2));
    for _ in 0..2 {
        harness.advance(secs(10));
        harness.offer("full", "mem:1024");
    }
    assert!(harness.offer("a", "cpus:1").is_empty());
    assert_eq!(owners(&harness.offer("b", "cpus:1")), "gang gang");
}

#[test]
fn small_tasks_do_not_starve_gangs_and_gangs_do_not_deadlock() {
    let mut harness = Harness::new(());
    want(&mut harness, "early", cpus(1.0).count(4));
    let early = [harness.offer("a", "cpus:2"), harness.offer("b", "cpus:2")].concat();
    want(&mut harness, "one", cpus(1.0).gang(3));
    want(&mut harness, "two", cpus(1.0).gang(3));
    want(&mut harness, "stream", cpus(1.0).count(1000));
    assert!(free(&mut harness, &early[0].task_id).is_empty());
    assert!(free(&mut harness, &early[2].task_id).is_empty());
    let one = free(&mut harness, &early[3].task_id);
    assert_eq!(owners(&one), "one one one");
    assert!(free(&mut harness, &early[1].task_id).is_empty());
    assert!(free(&mut harness, &one[0].task_id).is_empty());
    assert_eq!(owners(&free(&mut harness, &one[1].task_id)), "two two two");
}

#[test]
fn gang_members_obey_spreading_constraints() {
    let mut harness = Harness::new(());
    want(&mut harness, "gang", cpus(1.0).gang(2).constraints([Constraint::new(["hostname", "UNIQUE"]).unwrap()]));
    assert!(harness.offer("a", "cpus:4").is_empty());
    let agents: Vec<_> = harness.offer("b", "cpus:4").iter().map(|task| task.agent_id.to_string()).collect();
    assert_eq!(agents, ["a", "b"]);
}

#[test]
fn preemption_evens_out_shares_and_then_stops() {
    let mut harness = Harness::new(());
    want(&mut harness, "a", cpus(1.0).count(100).share("first").preemptible());
    harness.offer("a", "cpus:5");
    want(&mut harness, "b", cpus(1.0).count(100).share("second").preemptible());
    for _ in 0..5 {
        harness.advance(secs(1));
        for task in std::mem::take(&mut harness.killed) {
            free(&mut harness, &task);
        }
    }
    assert_eq!(owners(&harness.launched), "a a a a a b b");
}

#[test]
fn demands_that_never_fit_do_not_stop_preemption() {
    let mut harness = Harness::new(());
    want(&mut harness, "a", cpus(1.0).count(100).share("first").preemptible());
    harness.offer("a", "cpus:4");
    for size in 100..120 {
        want(&mut harness, &format!("huge-{size}"), cpus(size.into()).share("second"));
    }
    want(&mut harness, "b", cpus(1.0).share("third"));
    for _ in 0..3 {
        harness.advance(secs(1));
    }
    assert_eq!(harness.killed.len(), 1);
}

#[test]
fn large_task_holds_an_agent_against_later_small_ones() {
    let mut harness = Harness::new(());
    want(&mut harness, "early", cpus(1.0).count(2));
    let early = harness.offer("a", "cpus:2");
    want(&mut harness, "large", cpus(2.0).hold_offers());
    want(&mut harness, "stream", cpus(1.0).count(1000));
    assert!(free(&mut harness, &early[0].task_id).is_empty());
    assert_eq!(owners(&harness.offer("b", "cpus:1")), "stream");
    assert_eq!(owners(&free(&mut harness, &early[1].task_id)), "large");
}

#[test]
fn gang_that_preempts_an_older_share_keeps_what_it_gets() {
    let mut harness = Harness::new(());
    want(&mut harness, "array", cpus(1.0).count(100).share("first").preemptible());
    harness.offer("a", "cpus:3");
    want(&mut harness, "gang", cpus(1.0).gang(3).share("second").priority(1));
    harness.advance(secs(1));
    let launched: Vec<_> = harness.killed.clone().iter().flat_map(|task| free(&mut harness, task)).collect();
    assert_eq!(owners(&launched), "gang gang gang");
}

#[test]
fn new_leader_repeats_kills_and_kills_unknown_tasks() {
    let mut harness = Harness::new(());
    want(&mut harness, "job", cpus(1.0).count(2));
    let [killed, lost] = <[_; 2]>::try_from(harness.offer("a", "cpus:2")).unwrap().map(|task| task.task_id);
    harness.apply(|_, step| step.kill(&killed));
    harness.update(&lost, TaskState::Unreachable);
    harness.killed.clear();
    harness.fail_over();
    harness.update(&lost, TaskState::Running);
    assert_eq!(harness.killed, [killed, lost]);
}

/// Launches one task on the offers of this many agents. Only the last agent has two CPUs.
fn launch_among(agents: usize) -> Harness<Launcher<true>> {
    let mut harness = Harness::new(());
    harness.apply(|_, step| step.want("first", cpus(1.0)));
    let role = harness.step().settings.role.clone();
    let offer = |number: usize| {
        let (id, agent) = (OfferId::new(format!("o{number}")).unwrap(), AgentId::new(format!("a{number}")).unwrap());
        let resources = if number + 1 == agents { "cpus:2" } else { "cpus:1" };
        Offer { role: role.clone(), ..Offer::of(id, FrameworkId::new("f").unwrap(), agent, resources.parse().unwrap()) }
    };
    assert_eq!(harness.offers((0..agents).map(offer).collect()).len(), 1);
    harness
}

#[test]
fn spare_offers_serve_later_demands_and_are_returned() {
    let mut harness = launch_among(500);
    for number in 0..9 {
        harness.advance(millis(100));
        harness.apply(|_, step| step.want(&format!("later-{number}"), cpus(1.0)));
    }
    assert_eq!((harness.launched.len(), harness.declined.len()), (10, 0));
    harness.advance(millis(100));
    assert_eq!(harness.declined.len(), 490);
}

#[test]
fn demand_that_fits_few_agents_sees_all_spare_offers() {
    let mut harness = launch_among(500);
    harness.apply(|_, step| step.want("large", cpus(2.0)));
    assert_eq!(harness.launched[1].agent_id.as_str(), "a499");
}

#[test]
fn small_cluster_has_no_spare_offers() {
    assert_eq!(launch_among(100).declined.len(), 99);
}
