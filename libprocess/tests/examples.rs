//! Runs the examples as their readers would.

#![allow(clippy::disallowed_methods, reason = "real processes are killed at moments of real time")]

use std::{
    cell::RefCell,
    collections::BTreeMap,
    io::{BufRead, BufReader, Write},
    path::PathBuf,
    process::{Child, Command, Output, Stdio},
    sync::{
        Arc,
        atomic::{AtomicBool, AtomicUsize, Ordering},
    },
    thread,
    time::{Duration, Instant},
};

use libprocess::{
    os::blocking,
    prelude::*,
    testing::{HANG_TIMEOUT, seeds, simulate},
};

/// The path of an example's binary.
fn example(name: &str) -> PathBuf {
    let tests = std::env::current_exe().unwrap();
    let program = tests.ancestors().map(|directory| directory.join("examples").join(name)).find(|path| path.is_file());
    program.unwrap_or_else(|| panic!("the example {name} is missing; cargo test -p libprocess builds it"))
}

fn run(name: &str, words: &[&str]) -> Output {
    Command::new(example(name)).args(words).output().unwrap()
}

/// A process that is killed when its test is done with it, or fails.
struct Process(Child);

impl Drop for Process {
    fn drop(&mut self) {
        // It may have ended by itself.
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}

/// Starts a server and gives the address that it prints.
fn serve(name: &str, words: &[&str]) -> (Process, String) {
    let mut server = Process(Command::new(example(name)).args(words).stdout(Stdio::piped()).spawn().unwrap());
    let mut line = String::new();
    BufReader::new(server.0.stdout.take().unwrap()).read_line(&mut line).unwrap();
    let address = line.trim().rsplit(' ').next().unwrap_or_default().to_owned();
    assert!(address.contains(':'), "{name} said {line:?}");
    (server, address)
}

fn text(output: &Output) -> String {
    assert!(output.status.success(), "{output:?}");
    String::from_utf8(output.stdout.clone()).unwrap()
}

#[test]
fn philosophers_all_eat() {
    let said = text(&run("philosophers", &["2"]));
    assert_eq!(said.matches("has eaten").count(), 10, "{said}");
    assert!(said.ends_with("all have eaten\n"), "{said}");
}

#[test]
fn a_pool_loses_the_cursed_job_and_nothing_else() {
    let said = text(&run("pool", &["40"]));
    // Primes below 40,000, without those from 13,000 to 13,999.
    assert_eq!(said, "range 13 was lost with its worker\n4098 primes\n");
}

#[test]
fn chat_is_heard_by_the_others_and_tells_who_left() {
    let (_capacity, address) = serve("chat", &["room", "127.0.0.1:0"]);
    let join = |name: &str| {
        let mut guest = Command::new(example("chat"))
            .args(["join", &address, name])
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .spawn()
            .unwrap();
        let mut heard = BufReader::new(guest.stdout.take().unwrap());
        let mut line = String::new();
        heard.read_line(&mut line).unwrap();
        assert!(line.starts_with("you are in"), "{line}");
        (guest, heard)
    };
    let (mut anna, mut anna_hears) = join("anna");
    let (mut bert, _) = join("bert");
    let mut hears = |expected: &str| {
        let mut line = String::new();
        anna_hears.read_line(&mut line).unwrap();
        assert_eq!(line.trim(), expected);
    };
    hears("bert is here");
    writeln!(bert.stdin.as_mut().unwrap(), "good evening").unwrap();
    hears("bert: good evening");
    bert.kill().unwrap();
    hears("bert is gone");
    let (mut carl, _carl_hears) = join("carl");
    let lines: String = (0..300).map(|n| format!("{n}\n")).collect();
    carl.stdin.take().unwrap().write_all(lines.as_bytes()).unwrap();
    hears("carl is here");
    (0..300).for_each(|n| hears(&format!("carl: {n}")));
    assert!(carl.wait().unwrap().success());
    drop(anna.stdin.take());
    assert!(anna.wait().unwrap().success());
    bert.wait().unwrap();
}

/// A copy of the bank example's protocol.
#[derive(Debug, Serialize, Deserialize, Wire)]
#[wire(name = "example.bank.counter", version = 1)]
enum Counter {
    Transfer { number: u64, transfer: Transfer, reply: Reply<Result<i64, String>> },
}

#[derive(Clone, Debug, Serialize, Deserialize)]
struct Transfer {
    from: String,
    to: String,
    amount: i64,
}

const CUSTOMERS: [&str; 3] = ["anna", "bert", "carl"];

/// A customer's node. It uses another IP address, so that it cannot take the port of a bank that is down.
async fn customer() -> Node {
    Node::builder().bind("127.0.0.2:0").threads(1).start().await.unwrap()
}

/// Makes one customer transfer money to the others until the bank closes. Returns the confirmed transfers.
async fn gives(who: usize, bank: Address, closes: Arc<AtomicBool>, confirmations: Arc<AtomicUsize>) -> Vec<Transfer> {
    let (mut node, mut confirmed, begun) = (customer().await, Vec::new(), Instant::now());
    let others = [1, 2].map(|next| CUSTOMERS[(who + next) % 3]);
    for (number, to) in (who as u64..).step_by(3).zip(others.into_iter().cycle()) {
        if closes.load(Ordering::Relaxed) {
            break;
        }
        let transfer = Transfer { from: CUSTOMERS[who].into(), to: to.into(), amount: 1 + number as i64 % 5 };
        // Retry with the same transfer number until there is a reply.
        for tries in 1.. {
            let question = |reply| Counter::Transfer { number, transfer: transfer.clone(), reply };
            if let Ok(done) = node.pid::<Counter>(&bank).ask(question, millis(300 * tries)).await {
                if done.is_ok() {
                    confirmed.push(transfer);
                    confirmations.fetch_add(1, Ordering::Relaxed);
                }
                break;
            }
            assert!(begun.elapsed() < HANG_TIMEOUT, "nobody answers to transfer {number}");
            // A new node does not wait for the end of a connection that was being made when the bank was killed.
            node.shut_down(Duration::ZERO).await;
            node = customer().await;
        }
    }
    node.shut_down(Duration::ZERO).await;
    confirmed
}

/// Random real-time delays, derived from the simulation seed.
fn drawn(count: usize, most: Duration) -> Vec<Duration> {
    let drawn = RefCell::new(Vec::new());
    simulate(seeds(1).once(), async |sim| {
        let chance = sim.random();
        drawn.borrow_mut().extend((0..count).map(|_| chance.duration(most)));
    });
    drawn.into_inner()
}

#[test]
fn a_bank_that_is_killed_again_and_again_loses_no_confirmed_transfer_and_does_none_twice() {
    let folder = tempfile::tempdir().unwrap();
    let folder = folder.path().to_str().unwrap();
    let (mut bank, address) = serve("bank", &["serve", folder, "127.0.0.1:0"]);
    let (counter, closes) = (Address::new("bank", address.parse().unwrap()), Arc::new(AtomicBool::new(false)));
    let confirmations = Arc::new(AtomicUsize::new(0));
    let customers = [0, 1, 2].map(|who| {
        let (counter, closes, confirmations) = (counter.clone(), closes.clone(), confirmations.clone());
        thread::spawn(move || blocking::wait(gives(who, counter, closes, confirmations)))
    });
    let moments = drawn(12, millis(300));
    println!("the bank is killed after {moments:?}");
    for (round, moment) in moments.into_iter().enumerate() {
        // Otherwise a series of early moments would kill the bank before any customer has reconnected.
        while confirmations.load(Ordering::Relaxed) <= round {
            assert!(!customers.iter().any(thread::JoinHandle::is_finished), "a customer has given up");
            thread::sleep(millis(5));
        }
        thread::sleep(moment);
        drop(bank);
        (bank, _) = serve("bank", &["serve", folder, &address]);
    }
    closes.store(true, Ordering::Relaxed);
    let confirmed: Vec<Transfer> = customers.into_iter().flat_map(|customer| customer.join().unwrap()).collect();
    // Transfers preserve the total.
    let mut expected = BTreeMap::from(CUSTOMERS.map(|name| (name, 1000)));
    for Transfer { from, to, amount } in confirmed {
        *expected.get_mut(from.as_str()).unwrap() -= amount;
        *expected.get_mut(to.as_str()).unwrap() += amount;
    }
    // Restart the bank, to check the state on disk rather than in memory.
    drop(bank);
    let (_bank, _) = serve("bank", &["serve", folder, &address]);
    let statement = text(&run("bank", &["statement", &address]));
    let expected: String = expected.iter().map(|(name, balance)| format!("{name} {balance}\n")).collect();
    assert_eq!(statement, expected);
}

#[test]
fn a_store_that_is_killed_or_fails_again_and_again_loses_nothing_it_confirmed() {
    let folder = tempfile::tempdir().unwrap();
    let folder = folder.path().to_str().unwrap();
    let (mut store, address) = serve("key_value", &["serve", folder, "127.0.0.1:0"]);
    let mut expected = BTreeMap::new();
    for round in 0..6u64 {
        for n in 0..3 {
            let (key, value) = (format!("key-{n}"), format!("value-{round}-{n}"));
            let words = ["set", &address, &key, &value];
            let customer = Command::new(example("key_value")).args(words).stderr(Stdio::piped()).spawn().unwrap();
            if n == round % 3 {
                // Kills land before the client connects, during its request, or after the reply.
                thread::sleep(millis(round * 25));
                drop(store);
                (store, _) = serve("key_value", &["serve", folder, &address]);
            }
            // Retry until confirmed. Setting a key is idempotent.
            let mut confirmed = customer.wait_with_output().unwrap().status.success();
            while !confirmed {
                confirmed = run("key_value", &words).status.success();
            }
            expected.insert(key, value);
        }
        text(&run("key_value", &["panic", &address]));
        let listed: String = expected.iter().map(|(key, value)| format!("{key} {value}\n")).collect();
        // A request that is queued behind the panic ends with that incarnation.
        let mut attempts = (0..20).map(|_| run("key_value", &["list", &address]));
        let reply = attempts.find(|reply| !reply.stderr.ends_with(b"there is no such actor\n"));
        assert_eq!(text(&reply.expect("the store has not restarted")), listed, "after round {round}");
        if round == 2 {
            // The store's supervisor allows only three failures per minute.
            drop(store);
            (store, _) = serve("key_value", &["serve", folder, &address]);
        }
    }
}

#[test]
fn listeners_of_a_store_hear_of_changes_by_their_group() {
    let folder = tempfile::tempdir().unwrap();
    let (_store, address) = serve("key_value", &["serve", folder.path().to_str().unwrap(), "127.0.0.1:0"]);
    let listener = Command::new(example("key_value")).args(["listen", &address]).stdout(Stdio::piped()).spawn();
    let mut listener = Process(listener.unwrap());
    let mut heard = BufReader::new(listener.0.stdout.take().unwrap());
    let mut line = String::new();
    heard.read_line(&mut line).unwrap();
    assert!(line.starts_with("listening at "), "{line}");
    // The subscription takes a moment to reach the store.
    let (told, lines) = std::sync::mpsc::channel();
    let reader = thread::spawn(move || heard.lines().map_while(Result::ok).take(1).for_each(|line| drop(told.send(line))));
    let mut first = None;
    for n in 0..200 {
        text(&run("key_value", &["set", &address, "n", &n.to_string()]));
        first = lines.recv_timeout(millis(50)).ok();
        if first.is_some() {
            break;
        }
    }
    assert!(first.expect("the listener heard of nothing").starts_with("n is "));
    assert!(!run("key_value", &["get", &address, "missing"]).status.success());
    drop(listener);
    reader.join().unwrap();
}
