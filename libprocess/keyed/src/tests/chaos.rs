//! Numbered transfers under faults and planned changes. Each key's history must be linearizable.
//!
//! Another client makes payments: each is one call with an idempotency key, and one stored message. They must add up exactly.

use std::{cell::RefCell, collections::BTreeMap, panic::catch_unwind};

use futures_util::future::{join, join_all, join3};
use todc_utils::{Action as Record, History, Specification, WGLChecker};

use super::{account::Step, commits::await_balance, *};

const KEYS: u64 = 8;
const PAYERS: usize = 4;
const MAX_STALL: Duration = secs(5);

#[derive(Clone, Debug)]
struct Operation {
    amount: i64,
    /// Unknown after a retry, whose reply may be from later than its effect.
    balance: Option<i64>,
}

impl Specification for Operation {
    type State = i64;
    type Operation = Operation;

    fn init() -> i64 {
        0
    }

    fn apply(operation: &Operation, before: &i64) -> (bool, i64) {
        let after = before + operation.amount;
        (operation.balance.is_none_or(|seen| seen == after), after)
    }
}

type Records = Vec<(usize, Record<Operation>)>;

struct Bank {
    program: Program,
    /// Client 0 only reads, and is cut off together with an instance.
    clients: Vec<(Node, Keys<Request>)>,
    histories: RefCell<BTreeMap<String, Records>>,
    /// What each payer has paid, and each payee has got.
    payments: RefCell<BTreeMap<String, i64>>,
    last_number: Cell<u64>,
    failures: RefCell<Vec<AskError>>,
    longest_call: Cell<Duration>,
}

impl Bank {
    async fn open(sim: &Sim) -> Bank {
        let (program, _) = Program::running(sim, 3, Config::new().partitions(3).idle_after(secs(1))).await;
        let mut clients = Vec::new();
        for client in 1..=3 {
            let node = sim.node(&format!("10.0.1.{client}:5050")).start().await;
            let keys = Keys::connect(&node, "account", program::addresses()).await.unwrap();
            clients.push((node, keys));
        }
        Bank {
            program,
            clients,
            histories: RefCell::default(),
            payments: RefCell::default(),
            last_number: 0.into(),
            failures: RefCell::default(),
            longest_call: Cell::default(),
        }
    }

    /// Repeats a call until it is acknowledged. An amount of 0 reads.
    async fn call(&self, client: usize, key: &str, amount: i64) {
        let record = |record| self.histories.borrow_mut().entry(key.to_owned()).or_default().push((client, record));
        self.last_number.update(|number| number + 1);
        let action = if amount == 0 { Action::Read } else { Action::Once(self.last_number.get(), amount) };
        let clock = self.program.sim.clock();
        let began = clock.now();
        record(Record::Call(Operation { amount, balance: None }));
        for attempt in 0..10 {
            match call(&self.clients[client].1, key, action.clone()).await {
                Ok(balance) => {
                    if client > 0 {
                        self.longest_call.update(|longest| longest.max(clock.now() - began));
                    }
                    let is_exact = attempt == 0 || amount == 0;
                    return record(Record::Response(Operation { amount, balance: is_exact.then_some(balance) }));
                }
                Err(cause) => self.failures.borrow_mut().push(cause),
            }
        }
        panic!("{key} does not answer: {:?}", self.failures.borrow());
    }

    /// Repeats a payment until it is acknowledged.
    async fn pay(&self) {
        let random = self.program.sim.random();
        let [from, to] = ["payer", "payee"].map(|kind| format!("{kind}{}", random.below(PAYERS as u64)));
        let amount = 1 + random.below(1000) as i64;
        let steps = vec![Step::Add(amount), Step::Send("account".into(), to.clone(), Action::Add(amount))];
        *self.payments.borrow_mut().entry(to).or_default() += amount;
        *self.payments.borrow_mut().entry(from.clone()).or_default() += amount;
        let id = random.bits().to_string();
        let action = if random.below(2) == 0 { Action::Commit(steps) } else { Action::Queue(steps) };
        for _ in 0..10 {
            match call_once(&self.clients[2].1, &from, &id, action.clone()).await {
                Err(CallError::Failed(cause)) => self.failures.borrow_mut().push(cause),
                result => return assert_eq!(result, Ok(self.payments.borrow()[&from])),
            }
        }
        panic!("{from} does not answer: {:?}", self.failures.borrow());
    }

    async fn check_payments(&self) {
        let keys = &self.clients[2].1;
        self.program.wait(secs(5)).await;
        for (key, sum) in self.payments.take() {
            await_balance(&self.program, keys, &key, sum).await;
        }
    }

    /// Runs the clients during `change`, and checks how long they had to wait.
    async fn under_load(&self, what: &str, max_stall: Duration, change: impl Future<Output = ()>) -> Vec<AskError> {
        let is_done = Cell::new(false);
        let random = self.program.sim.random();
        let key = || random.below(KEYS).to_string();
        let client = async |client| {
            while !is_done.get() {
                let amount = if client == 0 { 0 } else { 1 + random.below(1000) as i64 };
                self.call(client, &key(), -amount).await;
                self.call(client, &key(), amount).await;
                self.program.wait(random.duration(millis(400))).await;
            }
        };
        let payer = async {
            while !is_done.get() {
                self.pay().await;
                self.program.wait(random.duration(millis(400))).await;
            }
        };
        let change = async {
            self.program.wait(random.duration(millis(500))).await;
            change.await;
            self.program.ready().await;
            is_done.set(true);
        };
        join3(change, payer, join_all((0..self.clients.len()).map(client))).await;
        let stall = self.longest_call.take();
        assert!(stall <= max_stall, "{what} stalled a call for {stall:?}");
        self.failures.take()
    }

    async fn planned(&self, what: &str, change: impl Future<Output = ()>) {
        assert_eq!(self.under_load(what, MAX_STALL, change).await, [], "{what} failed calls");
    }

    /// Cuts a key's leader off with a client, which reads the key after the others have changed it.
    async fn isolate_leader(&self, key: &str) {
        let Bank { program, clients, .. } = self;
        program.ready().await;
        program.sim.network().partition(&[&program.node(program.leader_of(key).await), &clients[0].0]);
        let is_healed = Cell::new(false);
        let read = async {
            while !is_healed.get() {
                self.call(0, key, 0).await;
                program.wait(millis(300)).await;
            }
        };
        let write = async {
            self.call(1, key, 7).await;
            program.wait(secs(1)).await;
            program.sim.network().heal();
            is_healed.set(true);
        };
        join(read, write).await;
        self.under_load("an isolated leader", MAX_STALL, program.wait(secs(1))).await;
    }

    async fn check(&self) {
        for key in 0..KEYS {
            self.call(1, &key.to_string(), 0).await;
        }
        for (key, records) in self.histories.take() {
            assert!(WGLChecker::<Operation>::is_linearizable(History::from_actions(records)), "{key} is not linearizable");
        }
    }

    async fn run_step(&self, step: u64) {
        let Bank { program, .. } = self;
        let sim = &program.sim;
        program.ready().await;
        let victim = program.leader_of(&sim.random().below(KEYS).to_string()).await;
        let node = program.node(victim);
        let outage = program.wait(sim.random().duration(secs(6)));
        match step {
            0 => {
                let wipe = async {
                    program.wipe(victim).await;
                    outage.await;
                    program.start(victim).await.unwrap();
                };
                self.under_load("a wipe", MAX_STALL, wipe).await;
            }
            1 => {
                let pause = async {
                    sim.pause(&node);
                    join(outage, program.wait(secs(3))).await;
                    sim.resume(&node);
                    program.wait(secs(1)).await;
                };
                self.under_load("a pause", MAX_STALL, pause).await;
            }
            2 => {
                let cut = async {
                    sim.network().cut(&node);
                    outage.await;
                    sim.network().heal();
                    program.wait(secs(3)).await;
                };
                self.under_load("a cut", MAX_STALL, cut).await;
            }
            3 => self.isolate_leader("0").await,
            4 => {
                let drain = async {
                    program.stop(victim).await;
                    outage.await;
                    program.start(victim).await.unwrap();
                };
                self.planned("a drain", drain).await;
            }
            5 => {
                program.release.set([Release::UpOnly, Release::UpAndDown][sim.random().below(2) as usize]);
                for instance in 0..3 {
                    self.planned("a rollout", program.restart(instance)).await;
                }
            }
            6 => {
                self.planned("scaling up", program.scale(5)).await;
                self.planned("spreading", outage).await;
                self.planned("scaling down", program.scale(3)).await;
            }
            7 => {
                let stall = async {
                    sim.disk(&node).stall(true);
                    join(outage, program.wait(secs(4))).await;
                    sim.disk(&node).stall(false);
                    program.wait(secs(1)).await;
                };
                self.under_load("a stalled disk", secs(12), stall).await;
            }
            8 => {
                let crash = async {
                    sim.crash_at_step(&node, 1 + sim.random().below(200)).await;
                    program.crash(victim);
                    outage.await;
                    program.start(victim).await.unwrap();
                };
                self.under_load("a power cut during a write", MAX_STALL, crash).await;
            }
            _ => {
                let power_cut = async {
                    for instance in 0..3 {
                        program.crash(instance);
                    }
                    program.start_all().await;
                };
                self.under_load("a power cut", secs(30), power_cut).await;
            }
        }
    }
}

#[test]
fn transfers_survive_faults_and_changes() {
    simulate(seeds(100).quick(1), async |sim| {
        let bank = Bank::open(&sim).await;
        let keys = &bank.clients[1].1;
        call(keys, "reminded", Action::Remind("fee".into(), secs(30), Action::Once(1, 5).into())).await.unwrap();
        let mut steps = Vec::from_iter(0..10);
        while !steps.is_empty() {
            bank.run_step(steps.swap_remove(sim.random().below(steps.len() as u64) as usize)).await;
        }
        bank.check().await;
        bank.check_payments().await;
        bank.program.until("the reminder", || bank.program.total("reminders") == 0).await;
        assert_eq!(call(keys, "reminded", Action::Read).await, Ok(5));
    });
}

#[test]
fn deposed_owner_that_replies_is_found() {
    let failure = catch_unwind(|| {
        simulate(seeds(5).once().must_fail(), async |sim| {
            let bank = Bank::open(&sim).await;
            bank.program.wait(secs(5)).await;
            DISABLES_FENCE.set(true);
            bank.isolate_leader("0").await;
            bank.check().await;
        })
    });
    DISABLES_FENCE.set(false);
    assert_mentions(failure.unwrap_err().downcast::<String>().unwrap(), "0 is not linearizable");
}

#[test]
fn double_delivery_is_found() {
    let failure = catch_unwind(|| {
        simulate(seeds(5).once().must_fail(), async |sim| {
            let bank = Bank::open(&sim).await;
            IGNORES_MARKS.set(true);
            // The senders have not removed the last messages yet when the power fails.
            for _ in 0..10 {
                bank.pay().await;
                bank.program.wait(sim.random().duration(millis(10))).await;
                for instance in 0..3 {
                    bank.program.crash(instance);
                }
                bank.program.start_all().await;
            }
            bank.check_payments().await;
        })
    });
    IGNORES_MARKS.set(false);
    assert_mentions(failure.unwrap_err().downcast::<String>().unwrap(), "payee");
}
