//! Three builds of a framework whose tasks interpret scripts. They differ in the type of the result.

use std::{cell::RefCell, collections::BTreeMap, marker::PhantomData, net::SocketAddr, time::Duration};

use libprocess::{Conversions, codec, prelude::*};
use mesos_framework::{Settings, prelude::*, table::Budget, testing};
use mesos_kit::Cluster;

pub(super) const PANIC: &str = "the script panics";
pub(super) const RETRIES: u32 = 2;
pub(super) const MAX_STEPS: usize = 30;

thread_local! {
    pub(super) static OUTSIDE: RefCell<Outside> = RefCell::default();
}

/// What the tasks have done. No crash takes it back.
#[derive(Default)]
pub(super) struct Outside {
    pub(super) attempts: Vec<Attempt>,
    /// By job.
    pub(super) failures: BTreeMap<usize, u32>,
}

pub(super) struct Attempt {
    pub(super) job: usize,
    pub(super) task: TaskId,
    pub(super) node: SocketAddr,
    /// The positions of the checkpoint that it got, and of the last one that it has saved.
    pub(super) resumed_at: usize,
    pub(super) saved: usize,
}

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(super) struct Script {
    pub(super) actions: Vec<Action>,
    pub(super) payload: Payload,
    pub(super) needs_own_process: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Serialize, Deserialize)]
pub(super) enum Action {
    Sleep(Duration),
    Checkpoint,
    /// Reports progress until the scheduler answers with a message.
    Converse,
    /// Fails, unless the job has failed this often.
    Fail(u32),
    Panic(u32),
    /// Never ends, but handles messages.
    Idle,
    /// Never ends, and ignores a kill.
    Hang,
}

/// What a task returns, and the scheduler tries to store.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(super) enum Payload {
    #[default]
    Unit,
    Float(f64),
    Optional(Option<Option<f64>>),
    Text(String),
    Pairs(BTreeMap<(u8, u8), i128>),
    List(Vec<Payload>),
    /// The task turns it into so many [`Payload::Bytes`].
    Size(usize),
    Bytes(Vec<u8>),
}

impl Payload {
    pub(super) fn expanded(&self) -> Payload {
        match self {
            Payload::Size(size) => Payload::Bytes(vec![200; *size]),
            other => other.clone(),
        }
    }
}

#[derive(Serialize, Deserialize, Wire)]
#[wire(name = "test.job", version = 1)]
pub(super) struct Job(usize, Script);

#[derive(Debug, Serialize, Deserialize, Wire)]
#[wire(name = "test.position", version = 1)]
pub(super) struct Position(usize);

#[derive(Debug, Serialize, Deserialize, Wire)]
#[wire(name = "test.control", version = 1)]
pub(super) enum Control {
    Run,
    /// The answer to the progress at this position.
    Continue(usize),
}

#[derive(Clone, Debug, Serialize, Deserialize, Wire)]
#[wire(name = "test.tally", version = 1)]
pub(super) struct Tally {
    pub(super) passed: usize,
    pub(super) failed: usize,
    pub(super) payload: Payload,
}

/// Its fields have changed places. Version 2 converts the first build's results, and version 1 must refuse them.
#[derive(Serialize, Deserialize)]
struct Swapped<const VERSION: u16> {
    failed: usize,
    passed: usize,
    payload: Payload,
}

impl Wire for Swapped<1> {
    const NAME: &'static str = Tally::NAME;
    const VERSION: u16 = 1;
}

impl Wire for Swapped<2> {
    const NAME: &'static str = Tally::NAME;
    const VERSION: u16 = 2;

    fn conversions() -> Conversions<Self> {
        Conversions::new().up::<Tally>(Self::from)
    }
}

impl<const VERSION: u16> From<Tally> for Swapped<VERSION> {
    fn from(Tally { passed, failed, payload }: Tally) -> Self {
        Swapped { failed, passed, payload }
    }
}

impl<const VERSION: u16> From<Swapped<VERSION>> for Tally {
    fn from(Swapped { failed, passed, payload }: Swapped<VERSION>) -> Tally {
        Tally { passed, failed, payload }
    }
}

trait Output: Wire + From<Tally> + Into<Tally> {}
impl<O: Wire + From<Tally> + Into<Tally>> Output for O {}

#[derive(Clone, Copy, Debug)]
pub(super) enum Build {
    First,
    Converting,
    Careless,
}

impl Build {
    pub(super) async fn start(self, node: &Node, masters: &str) -> Result<Pid, Exit> {
        match self {
            Build::First => testing::start::<Jobs<Tally>>(node, masters, Settings::default(), ()).await,
            Build::Converting => testing::start::<Jobs<Swapped<2>>>(node, masters, Settings::default(), ()).await,
            Build::Careless => testing::start::<Jobs<Swapped<1>>>(node, masters, Settings::default(), ()).await,
        }
    }
}

pub(super) fn install(cluster: &Cluster) {
    cluster.install_tasks::<Jobs<Tally>>();
    cluster.install_tasks::<Jobs<Swapped<2>>>();
    cluster.install_tasks::<Jobs<Swapped<1>>>();
}

struct Interpreter<O: Output> {
    task: Assignment<Self>,
    position: usize,
    /// Its index in [`Outside::attempts`].
    attempt: usize,
}

impl<O: Output> TypedTask for Interpreter<O> {
    const NAME: &str = "interpreter";
    const RETRIES: u32 = RETRIES;
    const KILL_GRACE: Duration = secs(2);
    type Input = Job;
    type Output = O;
    type Progress = Position;

    /// Three tasks and their executor fill an agent, so a launch cannot also pay for an executor that has ended since its offer.
    fn demand(_job: &Job) -> Demand {
        Demand::new(Needs::new(1.3, 128.0, 0.0))
    }

    fn needs_own_process(Job(_, script): &Job) -> bool {
        script.needs_own_process
    }
}

impl<O: Output> Actor for Interpreter<O> {
    type Args = Assignment<Self>;
    type Message = Control;

    async fn start(task: Assignment<Self>, ctx: &mut Context<Self>) -> Result<Self, Exit> {
        let Position(position) = task.last_checkpoint()?.unwrap_or(Position(0));
        let (job, node) = (task.input().0, ctx.node().address());
        let attempt = OUTSIDE.with_borrow_mut(|outside| {
            outside.attempts.push(Attempt { job, task: task.id().clone(), node, resumed_at: position, saved: position });
            outside.attempts.len() - 1
        });
        ctx.after(Duration::ZERO, "run", Control::Run);
        Ok(Interpreter { task, position, attempt })
    }

    async fn handle(&mut self, message: Control, ctx: &mut Context<Self>) -> Result<(), Exit> {
        match message {
            Control::Continue(position) if position != self.position => return Ok(()),
            Control::Continue(_) => self.position += 1,
            Control::Run => {}
        }
        ctx.cancel("run");
        let task = self.task.clone();
        let Job(job, script) = task.input();
        while let Some(action) = script.actions.get(self.position) {
            match *action {
                Action::Sleep(time) => ctx.node().sleep(time).await,
                Action::Checkpoint => {
                    task.save_checkpoint(&Position(self.position + 1)).await?;
                    OUTSIDE.with_borrow_mut(|outside| outside.attempts[self.attempt].saved = self.position + 1);
                }
                Action::Converse => {
                    ctx.after(secs(2), "run", Control::Run);
                    return task.report(&Position(self.position)).await;
                }
                Action::Fail(times) if use_failure(*job, times) => return Err(Exit::failed("the script fails")),
                Action::Panic(times) if use_failure(*job, times) => panic!("{PANIC}"),
                Action::Fail(_) | Action::Panic(_) => {}
                Action::Idle => return Ok(()),
                Action::Hang => std::future::pending().await,
            }
            self.position += 1;
        }
        task.finish(&Tally { passed: job + 1, failed: 0, payload: script.payload.expanded() }.into(), ctx)
    }
}

/// Counts a failure, unless the job has had this many.
fn use_failure(job: usize, times: u32) -> bool {
    OUTSIDE.with_borrow_mut(|outside| {
        let failures = outside.failures.entry(job).or_default();
        let fails = *failures < times;
        *failures += u32::from(fails);
        fails
    })
}

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(super) struct Row {
    /// One for each call of the result's callback.
    pub(super) endings: Vec<Ending>,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) enum Ending {
    Stored(Tally),
    /// The table has refused the result.
    Refused,
    Failed(String),
    Cancelled,
    Killed,
}

#[derive(Serialize, Deserialize)]
pub(super) struct Listing {
    pub(super) rows: BTreeMap<String, Row>,
    /// The size of the library's records of tasks.
    pub(super) library_bytes: usize,
    /// The size of what each [`Bulk`] has stored, if it has stored anything.
    pub(super) bulk_bytes: BTreeMap<usize, usize>,
}

/// A request whose callback writes so many values.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub(super) struct Bulk {
    pub(super) keys: usize,
    pub(super) value_bytes: usize,
    /// Whether each key is a transaction of its own.
    pub(super) is_divided: bool,
}

impl Bulk {
    fn write(self, number: &str, step: &mut Step) -> Result<(), ApiError> {
        for key in 0..self.keys {
            step.put_bytes(format!("bulk/{number}/{key}"), &vec![0; self.value_bytes], Budget::NewWork)?;
            if self.is_divided {
                step.end_transaction();
            }
        }
        Ok(())
    }
}

struct Jobs<O> {
    rows: Table<Row>,
    output: PhantomData<O>,
}

impl<O: Output> Framework for Jobs<O> {
    type Config = ();
    const DESCRIPTOR: Descriptor = Descriptor::new("jobs", "Runs scripts", 7000).routes(&[("/jobs", "The jobs.")]);

    fn load(_config: &(), stored: &Snapshot, _step: &mut Step) -> Result<Self, LoadError> {
        stored.list::<Payload>("payload/")?;
        Ok(Jobs { rows: Table::load(stored, "job/")?, output: PhantomData })
    }

    fn task_types() -> TaskTypes<Self> {
        TaskTypes::new().with::<Interpreter<O>>(Self::on_result).with_progress::<Interpreter<O>>(Self::on_progress)
    }

    /// Scripts and listings are not JSON, which lacks some of their values.
    fn on_request(&mut self, call: &Call<'_>, step: &mut Step) -> Result<Response, ApiError> {
        match (call.method, call.path) {
            ("GET", ["jobs"]) => {
                let library_bytes = ["mesos/request", "mesos/checkpoint", "mesos/task"].map(|key| step.stored_size(key));
                let sizes = (0..MAX_STEPS).map(|number| (number, step.stored_size(&format!("bulk/{number}"))));
                let listing = Listing {
                    rows: self.rows.rows().clone(),
                    library_bytes: library_bytes.iter().sum(),
                    bulk_bytes: sizes.filter(|(_, bytes)| *bytes > 0).collect(),
                };
                return Ok(Response { body: codec::encode(&listing).unwrap(), ..Response::text("") });
            }
            ("GET", ["jobs", name]) => return Ok(Response::json(self.rows.find(name)?)),
            ("PUT", ["jobs", name]) if self.rows.get(name).is_none() => {
                let job = Job(name.parse().unwrap(), codec::decode(&call.request.body).unwrap());
                step.spawn_task::<Interpreter<O>>(name, &job)?;
                self.rows.insert(name, Row::default(), step)?;
            }
            ("PUT", ["jobs", _]) => {}
            ("POST", ["jobs", "bulk", number]) => call.json::<Bulk>()?.write(number, step)?,
            ("DELETE", ["jobs", name]) => step.cancel(name),
            _ => return Err(call.no_route()),
        }
        Ok(Response::json(&()))
    }
}

impl<O: Output> Jobs<O> {
    fn on_result(&mut self, name: &str, result: Result<O, TaskError>, step: &mut Step) {
        let ending = match result {
            Ok(output) => Ending::Stored(output.into()),
            Err(TaskError::Cancelled) => Ending::Cancelled,
            Err(TaskError::Killed) => Ending::Killed,
            Err(error) => Ending::Failed(error.to_string()),
        };
        let is_refused = match &ending {
            Ending::Stored(tally) => step.put(format!("payload/{name}"), &tally.payload, Budget::AcceptedWork).is_err(),
            _ => false,
        };
        let updated = self.rows.update(step, name, |row| row.endings.push(ending));
        assert_eq!(updated.is_err(), is_refused, "a step and a table judge a value differently; job {name}");
        if is_refused {
            self.rows.update(step, name, |row| row.endings.push(Ending::Refused)).unwrap();
        }
    }

    fn on_progress(&mut self, name: &str, Position(position): Position, step: &mut Step) {
        step.tell_task::<Interpreter<O>>(name, &Control::Continue(position)).unwrap();
    }
}
