//! A program with three keyed types of 1 KB records, and its clients. Without arguments, it is an instance.
//!
//! `keyed-records STACK KEYS fill` writes the records, and gives every fifth a reminder. `check STEP` reads every STEP-th, and
//! prints the counters of the chains. `write` advances the chains until the file `stop` exists: each step sets one counter of
//! each type in turn, and rewrites a random record. Both writers print a line for each failed or slow call.

use std::{error::Error, path::Path, process::ExitCode, time::Duration};

use futures_util::{StreamExt, future::join_all, stream};
use libprocess::{Durable, os::blocking, prelude::*, time::hours};
use mesos_keyed::{Client, Keyed, KeyedContext, Keys};
use serde_bytes::ByteBuf;
use serde_json::json;

const TYPES: [&str; 3] = ["cart", "order", "stock"];
const RECORD_BYTES: u64 = 1000;
const CHAINS: u64 = 8;
const MAX_IN_FLIGHT: usize = 1024;
const TIMEOUT: Duration = secs(30);
const SLOW: Duration = millis(400);

#[derive(Debug, Serialize, Deserialize, Wire)]
#[wire(name = "records.message", version = 1)]
enum Message {
    Put { record: Record, is_reminded: bool, reply: Reply<()> },
    Get(Reply<Record>),
    Expire,
}

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, Wire)]
#[wire(name = "records.record", version = 1)]
struct Record {
    number: u64,
    bytes: ByteBuf,
}

impl Record {
    fn of(number: u64) -> Record {
        Record { number, bytes: ByteBuf::from(number.to_le_bytes().repeat(RECORD_BYTES as usize / 8)) }
    }
}

impl Durable for Record {
    type Event = Record;

    fn apply(&mut self, record: &Record) {
        self.clone_from(record);
    }

    fn compact(&self) -> Option<Vec<Record>> {
        Some(vec![self.clone()])
    }
}

impl Actor for Record {
    type Args = ();
    type Message = Message;

    async fn start((): (), ctx: &mut Context<Self>) -> Result<Self, Exit> {
        ctx.recover(Record::default()).await
    }

    async fn handle(&mut self, message: Message, ctx: &mut Context<Self>) -> Result<(), Exit> {
        match message {
            Message::Put { record, is_reminded, reply } => {
                if is_reminded {
                    ctx.remind("expire", hours(24), Message::Expire).await?;
                }
                ctx.persist(self, record).await?;
                reply.send(());
            }
            Message::Get(reply) => reply.send(self.clone()),
            Message::Expire => ctx.persist(self, Record::default()).await?,
        }
        Ok(())
    }
}

struct Load {
    node: Node,
    types: Vec<Keys<Message>>,
    count: u64,
}

impl Load {
    /// Repeats the call until it succeeds.
    async fn call<T: Send + 'static>(&self, pid: Pid<Message>, request: impl Fn(Reply<T>) -> Message) -> T {
        let clock = self.node.clock();
        let start = clock.since_epoch();
        let mut failures = Vec::new();
        loop {
            match pid.ask(&request, TIMEOUT).await {
                Ok(reply) => {
                    let end = clock.since_epoch();
                    if !failures.is_empty() || end > start + SLOW {
                        println!(
                            "{}",
                            json!({ "start": start.as_secs_f64(), "end": end.as_secs_f64(), "failures": failures })
                        );
                    }
                    return reply;
                }
                Err(error) => failures.push(format!("{error:?}")),
            }
            self.node.sleep(millis(100)).await;
        }
    }

    fn record(&self, number: u64) -> Pid<Message> {
        self.types[number as usize % TYPES.len()].pid(number.to_string())
    }

    fn counters(&self, chain: u64) -> impl Iterator<Item = Pid<Message>> {
        self.types.iter().map(move |keys| keys.pid(format!("chain-{chain}")))
    }

    async fn put(&self, pid: Pid<Message>, number: u64, is_reminded: bool) {
        self.call(pid, |reply| Message::Put { record: Record::of(number), is_reminded, reply }).await;
    }

    async fn fill(&self) {
        let put = |number| self.put(self.record(number), number, number % 5 == 0);
        stream::iter(0..self.count).for_each_concurrent(MAX_IN_FLIGHT, put).await;
    }

    /// Returns the last step, which all three counters have.
    async fn advance(&self, chain: u64) -> u64 {
        let mut step = 0;
        while !Path::new("stop").exists() {
            step += 1;
            for counter in self.counters(chain) {
                self.put(counter, step, false).await;
            }
            let number = self.node.random().below(self.count);
            self.put(self.record(number), number, false).await;
            self.node.sleep(millis(20)).await;
        }
        step
    }

    async fn check(&self, step: usize) -> Vec<Vec<u64>> {
        let check = async |number| assert_eq!(self.call(self.record(number), Message::Get).await, Record::of(number));
        stream::iter((0..self.count).step_by(step)).for_each_concurrent(MAX_IN_FLIGHT, check).await;
        let read = async |counter| self.call(counter, Message::Get).await.number;
        join_all((0..CHAINS).map(|chain| join_all(self.counters(chain).map(read)))).await
    }
}

async fn run_client(arguments: &[String]) -> Result<(), Box<dyn Error>> {
    const USAGE: &str = "usage: keyed-records [STACK KEYS fill|write|check STEP]";
    let [stack, count, command, rest @ ..] = arguments else { return Err(USAGE.into()) };
    let client = Client::connect().await?;
    let mut load = Load { node: client.node().clone(), types: Vec::new(), count: count.parse()? };
    for name in TYPES {
        load.types.push(mesos_keyed::connect(&client, &format!("{stack}/{name}")).await?);
    }
    match (command.as_str(), rest) {
        ("fill", []) => load.fill().await,
        ("write", []) => println!("{}", json!(join_all((0..CHAINS).map(|chain| load.advance(chain))).await)),
        ("check", [step]) => println!("{}", json!(load.check(step.parse()?).await)),
        _ => return Err(USAGE.into()),
    }
    load.node.shut_down(secs(1)).await;
    Ok(())
}

fn main() -> ExitCode {
    let arguments = Vec::from_iter(std::env::args().skip(1));
    if arguments.is_empty() {
        return mesos_keyed::main(async |node| {
            for name in TYPES {
                Keyed::<Record>::start(node, name).await?;
            }
            Ok(())
        });
    }
    match blocking::wait(run_client(&arguments)) {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            eprintln!("error: {error}");
            ExitCode::FAILURE
        }
    }
}
