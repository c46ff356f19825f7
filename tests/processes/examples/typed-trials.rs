//! A framework that records every callback of its trials. If its file ends with `2`, it is a build with another result type.
//!
//! `typed-trials ask NAME` is a client, which prints whether the scheduler sees it as an administrator.

use std::{env, fs, process::ExitCode};

use libprocess::{Conversions, os::blocking, prelude::*};
use mesos_framework::{Handle, Host, Origin, prelude::*};

#[derive(Serialize, Deserialize, Wire)]
#[wire(name = "trials.number", version = 1)]
struct Number(u64);

#[derive(Serialize, Deserialize, Wire)]
#[wire(name = "trials.score", version = 1)]
struct OldScore(u64);

#[derive(Serialize, Deserialize, Wire)]
#[wire(name = "trials.score", version = 2, conversions = from_old)]
struct Score {
    build: u32,
    square: u64,
}

fn from_old() -> Conversions<Score> {
    Conversions::new().up(OldScore::into_score)
}

trait Output: Wire {
    fn new(square: u64) -> Self;
    fn into_score(self) -> Score;
}

impl Output for OldScore {
    fn new(square: u64) -> OldScore {
        OldScore(square)
    }

    fn into_score(self) -> Score {
        Score { build: 1, square: self.0 }
    }
}

impl Output for Score {
    fn new(square: u64) -> Score {
        Score { build: 2, square }
    }

    fn into_score(self) -> Score {
        self
    }
}

#[derive(Debug, Serialize, Deserialize, Wire)]
#[wire(name = "trials.finish", version = 1)]
struct Finish;

struct Trial<O: Output>(Assignment<Trial<O>>);

impl<O: Output> TypedTask for Trial<O> {
    const NAME: &'static str = "trial";
    type Input = Number;
    type Output = O;
    type Progress = Never;

    fn demand(_number: &Number) -> Demand {
        Demand::new(Needs::new(0.05, 8.0, 0.0))
    }
}

impl<O: Output> Actor for Trial<O> {
    type Args = Assignment<Self>;
    type Message = Finish;

    async fn start(task: Assignment<Self>, ctx: &mut Context<Self>) -> Result<Self, Exit> {
        // Some trials are sure to outlast a failover, and an update.
        let time = if task.input().0.is_multiple_of(100) { secs(40) } else { secs(2) };
        ctx.after(time, "finish", Finish);
        Ok(Trial(task))
    }

    async fn handle(&mut self, _message: Finish, ctx: &mut Context<Self>) -> Result<(), Exit> {
        self.0.finish(&O::new(self.0.input().0.pow(2)), ctx)
    }
}

#[derive(Debug, Serialize, Deserialize, Wire)]
#[wire(name = "trials.request", version = 1)]
enum Request {
    Start { total: usize, reply: Reply<()> },
    Ended(Reply<usize>),
    IsAdministrator(Reply<bool>),
}

struct Trials<O> {
    callbacks: Table<Vec<Result<Score, String>>>,
    output: std::marker::PhantomData<fn(O)>,
}

impl<O: Output> Framework for Trials<O> {
    type Config = ();
    const DESCRIPTOR: Descriptor = Descriptor::new("trials", "", 7100);

    fn load(_config: &(), stored: &Snapshot, _step: &mut Step) -> Result<Self, LoadError> {
        Ok(Trials { callbacks: Table::load(stored, "trial/")?, output: std::marker::PhantomData })
    }

    fn task_types() -> TaskTypes<Self> {
        TaskTypes::new().with::<Trial<O>>(|trials: &mut Self, name, result, step| {
            let result = result.map(O::into_score).map_err(|error| error.to_string());
            trials.callbacks.update(step, name, |callbacks| callbacks.push(result)).expect("the row is small");
        })
    }

    async fn start_actors(&mut self, ctx: &mut Context<Host<Self>>) -> Result<(), Exit> {
        Handle::serve_with_json(ctx, Self::on_call).map(drop)
    }
}

impl<O: Output> Trials<O> {
    fn on_call(&mut self, origin: &Origin, request: Request, step: &mut Step) {
        match request {
            Request::Start { total, reply } => {
                for number in self.callbacks.rows().len()..total {
                    step.spawn_task::<Trial<O>>(&number.to_string(), &Number(number as u64)).expect("it is new");
                    self.callbacks.insert(&number.to_string(), Vec::new(), step).expect("the row is small");
                    step.end_transaction();
                }
                step.after_commit(move || reply.send(()));
            }
            Request::Ended(reply) => {
                let ended = self.callbacks.rows().values().filter(|callbacks| !callbacks.is_empty()).count();
                step.after_commit(move || reply.send(ended));
            }
            Request::IsAdministrator(reply) => reply.send(origin.approver.serves_all_roles()),
        }
    }
}

async fn ask(name: &str) -> Result<bool, mesos_task::Error> {
    let client = mesos_task::Client::connect().await?;
    client.scheduler::<Request>(name).await?.ask(Request::IsAdministrator, secs(30)).await
}

fn main() -> ExitCode {
    if let [_, verb, name] = &Vec::from_iter(env::args())[..]
        && verb == "ask"
    {
        let result = blocking::wait(ask(name));
        println!("{result:?}");
        return ExitCode::from(u8::from(result.is_err()));
    }
    if fs::read("/proc/self/exe").expect("the program is readable").ends_with(b"2") {
        mesos_framework::main::<Trials<Score>>()
    } else {
        mesos_framework::main::<Trials<OldScore>>()
    }
}
