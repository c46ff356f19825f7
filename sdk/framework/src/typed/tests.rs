use libprocess::{Conversions, prelude::*};
use mesos_protocol::{
    status::{Reason, Source},
    task::TaskInfo,
};

use super::formats::Note;
use crate::{Settings, instance::Instance, prelude::*, table::Budget, testing::Harness};

#[derive(Debug, PartialEq, Serialize, Deserialize, Wire)]
#[wire(name = "test.count", version = 1)]
struct Count(u64);

#[derive(Debug, PartialEq, Serialize, Deserialize, Wire)]
#[wire(name = "test.tally", version = 1)]
struct Tally {
    passed: u64,
    failed: u64,
}

/// The fields have changed places, under the same version.
#[derive(Debug, PartialEq, Serialize, Deserialize, Wire)]
#[wire(name = "test.tally", version = 1)]
struct Swapped {
    failed: u64,
    passed: u64,
}

#[derive(Debug, PartialEq, Serialize, Deserialize, Wire)]
#[wire(name = "test.tally", version = 2, conversions = total_conversions)]
struct Total(u64);

fn total_conversions() -> Conversions<Total> {
    Conversions::new().up(|old: Tally| Total(old.passed + old.failed)).down(|new| Ok(Tally { passed: new.0, failed: 0 }))
}

const TALLY: Tally = Tally { passed: 100, failed: 0 };

trait Value: Wire + Sync + std::fmt::Debug {}
impl<V: Wire + Sync + std::fmt::Debug> Value for V {}

/// A task whose messages and result have the type `V`. These tests never start its actor.
struct Suite<V = Tally, I = Count>(std::marker::PhantomData<(V, I)>);

impl<V: Value, I: Value> TypedTask for Suite<V, I> {
    const NAME: &str = "suite";
    const RETRIES: u32 = 1;
    type Input = I;
    type Output = V;
    type Progress = Count;
}

impl<V: Value, I: Value> Actor for Suite<V, I> {
    type Args = Assignment<Self>;
    type Message = V;

    async fn start(_task: Assignment<Self>, _ctx: &mut Context<Self>) -> Result<Self, Exit> {
        Ok(Suite(std::marker::PhantomData))
    }

    async fn handle(&mut self, _message: V, _ctx: &mut Context<Self>) -> Result<(), Exit> {
        Ok(())
    }
}

/// Each pair of types is a build.
struct Build<V = Tally, I = Count> {
    results: Vec<(String, Result<V, TaskError>)>,
    progress: Vec<Count>,
    /// So many rows of nearly the largest size are stored with each result.
    padding: usize,
    input: std::marker::PhantomData<I>,
}

impl<V: Value, I: Value> Framework for Build<V, I> {
    type Config = ();
    const DESCRIPTOR: Descriptor = Descriptor::new("tests", "", 7100);

    fn load(_config: &(), _stored: &Snapshot, _step: &mut Step) -> Result<Self, LoadError> {
        Ok(Build { results: Vec::new(), progress: Vec::new(), padding: 0, input: std::marker::PhantomData })
    }

    fn task_types() -> TaskTypes<Self> {
        let on_result = |build: &mut Self, name: &str, result, step: &mut Step| {
            build.results.push((name.to_owned(), result));
            for row in 0..build.padding {
                step.put_bytes(format!("padding/{row}"), &vec![0; (1020 << 10) - 10], Budget::AcceptedWork).unwrap();
            }
        };
        TaskTypes::new()
            .with::<Suite<V, I>>(on_result)
            .with_progress::<Suite<V, I>>(|build, _, count, _| build.progress.push(count))
    }

    fn on_request(&mut self, call: &Call<'_>, _step: &mut Step) -> Result<Response, ApiError> {
        Err(call.no_route())
    }
}

fn with_requests(names: &[&str]) -> Harness<Build> {
    let mut harness = Harness::new(());
    for name in names {
        harness.apply(|_, step| step.spawn_task::<Suite>(name, &Count(7))).unwrap();
    }
    harness
}

fn offer<F: Framework>(harness: &mut Harness<F>) -> Vec<TaskInfo> {
    harness.offer("host", "cpus:4;mem:4096")
}

fn launch<F: Framework>(harness: &mut Harness<F>) -> TaskInfo {
    harness.advance(mins(1));
    let [task] = offer(harness).try_into().expect("one task is launched");
    harness.update(&task.task_id, TaskState::Running);
    task
}

fn crash(harness: &mut Harness<Build>, task: &TaskInfo) {
    let failed = TaskStatus::new(task.task_id.clone(), TaskState::Failed, Source::Agent);
    harness.status(&failed.reason(Reason::ExecutorTerminated).message("aborted"));
}

fn endings(harness: &Harness<Build>) -> Vec<Option<TaskError>> {
    harness.framework().results.iter().map(|(_, result)| result.as_ref().err().cloned()).collect()
}

#[test]
fn requests_survive_a_failover_in_order() {
    let mut harness = with_requests(&["b", "c", "a"]);
    harness.fail_over();
    let tasks = offer(&mut harness);
    assert_eq!(Vec::from_iter(tasks.iter().map(|task| &task.task_id.as_str()[..1])), ["b", "c", "a"]);
    assert!(tasks.iter().all(|task| task.executor == tasks[0].executor));
    assert_eq!(harness.input_of::<Suite>(&tasks[0]), Count(7));

    harness.fail_over();
    assert!(offer(&mut harness).is_empty());
    harness.report::<Suite>(&tasks[0].task_id, &Count(1));
    for _ in 0..2 {
        harness.finish::<Suite>(&tasks[0].task_id, &TALLY);
    }
    assert_eq!(harness.framework().progress, [Count(1)]);
    assert_eq!(harness.framework().results, [("b".to_owned(), Ok(TALLY))]);
}

#[test]
fn bad_requests_are_refused() {
    let mut harness = with_requests(&["a"]);
    for (name, status) in [("a", 409), ("", 400), (&"x".repeat(1001), 400)] {
        assert_eq!(harness.apply(|_, step| step.spawn_task::<Suite>(name, &Count(1))).unwrap_err().status(), status);
    }
    assert_eq!(harness.apply(|_, step| step.tell_task::<Suite>("a", &TALLY)).unwrap_err().status(), 404);

    #[derive(Debug, Serialize, Deserialize, Wire)]
    #[wire(name = "test.large", version = 1)]
    struct Large(String);
    let mut harness = Harness::<Build<Tally, Large>>::new(());
    let mut spawn = |size| harness.apply(|_, step| step.spawn_task::<Suite<Tally, Large>>("a", &Large("x".repeat(size))));
    assert_eq!(spawn(128 << 10).unwrap_err().status(), 413);
    spawn((128 << 10) - 8).unwrap();
}

#[test]
fn retry_gets_the_checkpoint() {
    let mut harness = with_requests(&["a"]);
    let first = launch(&mut harness);
    harness.save_checkpoint(&first.task_id, &Count(3));
    harness.update(&first.task_id, TaskState::Failed);
    assert!(offer(&mut harness).is_empty(), "the retry has no delay");
    harness.fail_over();
    let second = launch(&mut harness);
    assert_eq!(harness.checkpoint_of(&second), Some(Count(3)));
    harness.status(&TaskStatus::new(second.task_id, TaskState::Failed, Source::Executor).message("no data"));
    assert_eq!(endings(&harness), [Some(TaskError::Failed("no data".to_owned()))]);
    assert_eq!(Vec::from_iter(harness.stored().0.keys()), ["format", "mesos/format"]);
}

#[test]
fn only_the_task_that_crashes_alone_uses_retries() {
    let mut harness = with_requests(&["crashes", "neighbour"]);
    let tasks = offer(&mut harness);
    harness.update(&tasks[0].task_id, TaskState::Running);
    for task in &tasks {
        crash(&mut harness, task);
    }
    let [crashing, neighbour] = offer(&mut harness).try_into().unwrap();
    assert_ne!(crashing.executor_id(), neighbour.executor_id());
    harness.update(&crashing.task_id, TaskState::Running);
    crash(&mut harness, &crashing);
    let crashing = launch(&mut harness);
    crash(&mut harness, &crashing);
    harness.update(&neighbour.task_id, TaskState::Failed);
    let neighbour = launch(&mut harness);
    harness.finish::<Suite>(&neighbour.task_id, &TALLY);
    assert_eq!(endings(&harness), [Some(TaskError::Failed("aborted".to_owned())), None]);
}

#[test]
fn launch_on_an_outdated_offer_is_repeated_and_a_forbidden_one_is_not() {
    let mut harness = with_requests(&["a"]);
    for reason in [Reason::TaskInvalid, Reason::TaskUnauthorized] {
        assert_eq!(endings(&harness), []);
        let [task] = offer(&mut harness).try_into().unwrap();
        harness.status(&TaskStatus::new(task.task_id, TaskState::Error, Source::Master).reason(reason).message("refused"));
    }
    assert_eq!(endings(&harness), [Some(TaskError::Failed("refused".to_owned()))]);
}

#[test]
fn agent_that_cannot_run_the_program_is_avoided() {
    let mut harness = with_requests(&["a", "b"]);
    let first = harness.offer("bad", "cpus:1.1;mem:4096").remove(0);
    crash(&mut harness, &first);
    let second = harness.offer("bad", "cpus:1.1;mem:4096").remove(0);
    assert_eq!(second.executor, first.executor);

    launch(&mut harness);
    crash(&mut harness, &second);
    harness.advance(mins(1));
    assert!(harness.offer("bad", "cpus:4;mem:4096").is_empty());
    assert_eq!(launch(&mut harness).executor, first.executor);
}

#[test]
fn interruptions_use_no_retry_but_end() {
    let mut harness = with_requests(&["a"]);
    for attempt in 0..20 {
        assert_eq!(endings(&harness), []);
        let task = launch(&mut harness);
        let state = if attempt % 2 == 0 { TaskState::Killed } else { TaskState::Unreachable };
        harness.status(&TaskStatus::new(task.task_id, state, Source::Master).reason(Reason::AgentDraining).message("gone"));
    }
    assert_eq!(endings(&harness), [Some(TaskError::Interrupted("gone".to_owned()))]);
}

#[test]
fn cancelled_and_killed_tasks_do_not_run_again() {
    let mut harness = with_requests(&["running", "killed", "late"]);
    let [running, killed, late] = offer(&mut harness).try_into().unwrap();
    harness.apply(|_, step| {
        step.spawn_task::<Suite>("waiting", &Count(1)).unwrap();
        for name in ["waiting", "running", "late"] {
            step.cancel(name);
        }
    });
    assert_eq!(endings(&harness), [Some(TaskError::Cancelled)]);
    harness.fail_over();
    harness.update(&running.task_id, TaskState::Unreachable);
    harness.update(&killed.task_id, TaskState::Killed);
    harness.finish::<Suite>(&late.task_id, &TALLY);
    assert_eq!(endings(&harness), [Some(TaskError::Cancelled), Some(TaskError::Killed), None]);
    harness.advance(mins(1));
    assert!(offer(&mut harness).is_empty());
}

#[test]
fn old_tasks_are_converted() {
    let mut old = with_requests(&["a"]);
    let task = launch(&mut old);
    let mut new = old.upgrade::<Build<Total>>(()).unwrap();
    new.apply(|_, step| step.tell_task::<Suite<Total>>("a", &Total(100))).unwrap();
    assert_eq!(new.messages_to::<Suite>(&task.task_id), [TALLY]);
    new.finish::<Suite>(&task.task_id, &Tally { passed: 1, failed: 2 });
    assert_eq!(new.framework().results[0].1, Ok(Total(3)));
}

#[test]
fn changed_result_is_computed_again() {
    let mut old = with_requests(&["a"]);
    let first = launch(&mut old);
    let mut new = old.upgrade::<Build<Swapped>>(()).unwrap();
    new.finish::<Suite>(&first.task_id, &TALLY);
    assert_eq!(new.framework().results, []);
    assert_ne!(launch(&mut new).executor_id(), first.executor_id());
}

#[test]
fn changed_input_stops_the_upgrade() {
    let mut old = Harness::<Build<Tally, Tally>>::new(());
    old.apply(|_, step| step.spawn_task::<Suite<Tally, Tally>>("a", &TALLY)).unwrap();
    let error = old.upgrade::<Build<Tally, Swapped>>(()).err().unwrap().to_string();
    assert!(error.contains("mesos/request/a") && error.contains("was written as `passed`"), "{error}");
    let mut new = old.upgrade::<Build<Tally, Total>>(()).unwrap();
    let task = launch(&mut new);
    assert_eq!(new.input_of::<Suite<Tally, Total>>(&task), Total(100));
}

#[test]
fn task_is_forgotten_in_the_commit_of_its_result() {
    let mut harness = with_requests(&["a"]);
    let task = launch(&mut harness).task_id;
    let finish = |padding| {
        let settings = harness.step().settings().clone();
        let mut instance = Instance::<Build>::load(settings, &(), harness.stored(), harness.step().now(), 0).unwrap();
        instance.step.writes.take().unwrap();
        instance.framework.padding = padding;
        let finished = TaskStatus::new(task.clone(), TaskState::Finished, Source::Executor);
        instance.on_update(&mesos_node::results::attach(finished, &TALLY).unwrap());
        instance.step.writes.take()
    };
    let batches = finish(1).unwrap();
    let keys = Vec::from_iter(batches.iter().map(|batch| Vec::from_iter(batch.iter().map(|write| write.key.as_str()))));
    assert_eq!(keys, [vec!["mesos/request/a", &format!("mesos/task/{task}"), "padding/0"]]);
    assert!(finish(2).is_err());
}

#[test]
fn format_2_loads() {
    let fixture: serde_json::Value = serde_json::from_str(include_str!("format-2.json")).unwrap();
    let rows = fixture["state"].as_object().unwrap().iter();
    let stored = Snapshot(rows.map(|(key, value)| (key.clone(), value.to_string().into_bytes().into())).collect());
    let mut harness = Harness::<Build>::load(Settings::default(), (), stored).unwrap();
    let running = harness.step().tasks_of("running").next().unwrap().clone();
    harness.message(&running.agent, &running.attempt.unwrap().executor, fixture["note"].to_string().as_bytes());
    assert_eq!(harness.framework().progress, [Count(3)]);
    harness.update(&running.id, TaskState::Unreachable);
    let [rerun, waiting] = offer(&mut harness).try_into().unwrap();
    assert_eq!((harness.checkpoint_of(&rerun), harness.input_of::<Suite>(&waiting)), (Some(Count(3)), Count(7)));
    assert!(Note::decode(br#"{"v2": {}}"#).is_err());
}
