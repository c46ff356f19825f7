//! The resources of custom executors, and the results of their tasks.

use libprocess::Wire;
use mesos_node::results::attach;
use mesos_protocol::{
    executor::ExecutorInfo,
    ids::{ExecutorId, FrameworkId, OfferId},
    offer::Offer,
    status::Source,
};

use crate::{prelude::*, tasks::result_of, testing::Harness};

#[derive(Debug, PartialEq, serde::Serialize, serde::Deserialize)]
struct Text<const VERSION: u16>(String);

impl<const VERSION: u16> Wire for Text<VERSION> {
    const NAME: &'static str = "test.text";
    const VERSION: u16 = VERSION;
}

struct Collector(Vec<(Outcome, Option<Text<1>>)>);

impl Framework for Collector {
    type Config = ();
    const DESCRIPTOR: Descriptor = Descriptor::new("collector", "", 1);

    fn load((): &(), _: &Snapshot, _: &mut Step) -> Result<Self, LoadError> {
        Ok(Collector(Vec::new()))
    }

    fn on_request(&mut self, call: &Call<'_>, _: &mut Step) -> Result<Response, ApiError> {
        Err(call.no_route())
    }

    fn on_placed(&mut self, _: &Placement, _: &mut Step) -> Option<TaskDraft> {
        Some(TaskDraft::by(executor()))
    }

    fn on_task(&mut self, _: &Task, outcome: Outcome, status: &TaskStatus, _: &mut Step) {
        self.0.push((outcome, result_of(status).unwrap()));
    }
}

fn executor() -> ExecutorInfo {
    ExecutorInfo { resources: "cpus:0.1".parse().unwrap(), ..ExecutorInfo::new(ExecutorId::new("e").unwrap()) }
}

fn wanting(demand: Demand) -> Harness<Collector> {
    let mut harness = Harness::new(());
    harness.apply(|_, step| step.want("job", demand));
    harness
}

fn halves() -> Demand {
    Demand::new(Needs::new(0.5, 0.0, 0.0)).count(100)
}

#[test]
fn executor_counts_once_on_each_agent() {
    let mut harness = wanting(halves().executor(&executor()));
    assert!(harness.offer("tiny", "cpus:0.05").is_empty());
    assert!(harness.step().why_waiting("job").unwrap().contains("for the executor e"));
    assert_eq!([0.5, 2.0, 2.1].map(|cpus| harness.offer(&format!("a{cpus}"), &format!("cpus:{cpus}")).len()), [0, 3, 4]);

    let (id, framework) = (OfferId::new("o").unwrap(), FrameworkId::new("f").unwrap());
    let offer = Offer::of(id, framework, AgentId::new("a2").unwrap(), "cpus:0.5".parse().unwrap());
    assert_eq!(harness.offers(vec![Offer { executor_ids: vec![executor().executor_id], ..offer }]).len(), 1);
}

#[test]
fn executor_that_the_demand_omits_counts_too() {
    assert_eq!(wanting(halves()).offer("a", "cpus:2").len(), 3);
}

#[test]
fn result_is_awaited_after_a_reconciliation() {
    let mut harness = wanting(halves());
    let finished = harness.offer("a", "cpus:1.1").into_iter().map(|task| {
        attach(TaskStatus::new(task.task_id, TaskState::Finished, Source::Executor), &Text::<1>("done".into())).unwrap()
    });
    let finished = Vec::from_iter(finished);
    harness.fail_over();
    for status in &finished {
        harness.status(&TaskStatus { data: None, ..status.clone() });
    }
    harness.status(&finished[0]);
    harness.advance(mins(12));
    assert_eq!(harness.framework().0, [(Outcome::Finished, Some(Text("done".into()))), (Outcome::Lost, None)]);

    assert!(result_of::<Text<2>>(&finished[0]).unwrap_err().contains("convert version 1 with `up`"));
    assert!(attach(finished[0].clone(), &Text::<1>("x".repeat(1 << 20))).unwrap_err().to_string().contains("limit"));
}
