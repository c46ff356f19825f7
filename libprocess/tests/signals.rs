//! Shutdown of a real server process by signals.

use std::{
    io::{BufRead, BufReader},
    os::unix::process::CommandExt,
    process::{Child, Command, Stdio},
};

use libprocess::{
    AskError, Node, Role,
    http::{Request, Response},
    os::{
        blocking,
        process::{Signal, look_up, signal},
        signals::ENDING,
    },
    testing::HANG_TIMEOUT,
    time::millis,
};
use nix::sys::{prctl, signal::SigHandler};

fn bank(words: &[&str]) -> Child {
    bank_ignoring(&[], words)
}

/// Starts a bank that ignores exactly these termination signals, whatever the test inherited. It does not outlive the test.
#[allow(unsafe_code, reason = "only between fork and exec can signals be set for a program")]
fn bank_ignoring(ignored: &'static [Signal], words: &[&str]) -> Child {
    let tests = std::env::current_exe().unwrap();
    let program = tests.ancestors().map(|directory| directory.join("examples/bank")).find(|path| path.is_file());
    let mut command = Command::new(program.expect("the example bank is missing; cargo test -p libprocess builds it"));
    // SAFETY: between fork and exec, the closure makes only system calls, and installs no handler.
    unsafe {
        command.pre_exec(move || {
            prctl::set_pdeathsig(Signal::SIGKILL)?;
            for signal in ENDING {
                let is_ignored = ignored.contains(&signal);
                nix::sys::signal::signal(signal, if is_ignored { SigHandler::SigIgn } else { SigHandler::SigDfl })?;
            }
            Ok(())
        });
    }
    command.args(words).stdout(Stdio::piped()).stderr(Stdio::piped()).spawn().unwrap()
}

/// A bank process, and an operator node that controls it.
struct Bank {
    process: Child,
    address: String,
    operator: Node,
}

impl Bank {
    fn open(folder: &str) -> Bank {
        Bank::open_ignoring(&[], folder)
    }

    fn open_ignoring(ignored: &'static [Signal], folder: &str) -> Bank {
        let mut process = bank_ignoring(ignored, &["serve", folder, "127.0.0.1:0"]);
        let mut line = String::new();
        BufReader::new(process.stdout.as_mut().unwrap()).read_line(&mut line).unwrap();
        let address = line.trim().rsplit(' ').next().unwrap_or_default().to_owned();
        let operator = Node::builder().bind("127.0.0.1:0").role(Role::Operator).start();
        Bank { process, address, operator: blocking::wait(operator).unwrap() }
    }

    fn asked(&self, method: &str, path: &str) -> Result<Response, AskError> {
        let request = Request { method: method.into(), ..Request::get(path) };
        blocking::wait(self.operator.fetch(self.address.parse().unwrap(), request, HANG_TIMEOUT))
    }

    /// The response body for a request to `path`.
    fn answers(&self, method: &str, path: &str) -> String {
        let response = self.asked(method, path).unwrap();
        assert!(response.is_success(), "{path}: {}", response.status);
        String::from_utf8(response.body.to_vec()).unwrap()
    }

    /// Suspends the bank, and starts customers whose transfers of 20 queue up.
    fn customers(&self, numbers: &[&str]) -> Vec<Child> {
        self.answers("POST", "/operate/suspend/bank");
        let customers =
            numbers.iter().map(|number| bank(&["transfer", &self.address, number, "anna", "bert", "20"])).collect();
        let waiting = || {
            let seen: serde_json::Value = serde_json::from_str(&self.answers("GET", "/inspect/top")).unwrap();
            let actors = seen["actors"].as_array().unwrap();
            actors.iter().find(|actor| actor["id"] == "bank").unwrap()["queue"].as_u64()
        };
        while waiting() != Some(numbers.len() as u64) {
            blocking::wait(self.operator.sleep(millis(5)));
        }
        customers
    }

    fn told(&self, what: Signal) {
        signal(look_up(self.process.id() as i32).unwrap().unwrap().id, what).unwrap();
    }

    fn ignores(&self, signal: Signal) -> bool {
        let status = std::fs::read_to_string(format!("/proc/{}/status", self.process.id())).unwrap();
        let ignored = status.lines().find_map(|line| line.strip_prefix("SigIgn:")).unwrap();
        u64::from_str_radix(ignored.trim(), 16).unwrap() & (1 << (signal as i32 - 1)) != 0
    }
}

#[test]
fn a_bank_that_is_told_to_end_first_does_the_transfers_that_it_has_accepted() {
    let folder = tempfile::tempdir().unwrap();
    let folder = folder.path().to_str().unwrap();
    let open = Bank::open(folder);
    let customers = open.customers(&["1", "2", "3"]);
    open.told(Signal::SIGTERM);
    // The bank may finish and exit before it responds.
    let resumed = open.asked("POST", "/operate/resume/bank");
    assert!(resumed.map_or_else(|why| why == AskError::ConnectionLost, |answer| answer.is_success()));
    let said: Vec<_> = customers.into_iter().map(|customer| customer.wait_with_output().unwrap()).collect();
    let ended = open.process.wait_with_output().unwrap();
    assert!(said.iter().all(|said| said.status.success()), "{said:?}, and the bank: {ended:?}");
    assert_eq!(ended.status.code(), Some(0));

    let mut open = Bank::open(folder);
    let statement = bank(&["statement", &open.address]).wait_with_output().unwrap();
    assert_eq!(String::from_utf8(statement.stdout).unwrap(), "anna 940\nbert 1060\n");
    open.told(Signal::SIGTERM);
    assert_eq!(open.process.wait().unwrap().code(), Some(0));
}

#[test]
fn a_bank_that_is_told_to_end_again_waits_for_nobody() {
    let folder = tempfile::tempdir().unwrap();
    let open = Bank::open(folder.path().to_str().unwrap());
    let customers = open.customers(&["1"]);
    open.told(Signal::SIGTERM);
    // Use a different signal, since two of the same kind may be coalesced.
    open.told(Signal::SIGINT);
    for customer in customers {
        let said = customer.wait_with_output().unwrap();
        let why = String::from_utf8(said.stderr).unwrap();
        // A customer's timeout is 5 s, and the bank's shutdown timeout after one signal is 30 s.
        assert!(!said.status.success() && !why.contains(&AskError::TimedOut.to_string()), "{why}");
    }
    let ended = open.process.wait_with_output().unwrap();
    assert_eq!(ended.status.code(), Some(0), "{}", String::from_utf8_lossy(&ended.stderr));
}

#[test]
fn a_bank_that_is_to_outlive_its_terminal_is_not_ended_by_it() {
    let folder = tempfile::tempdir().unwrap();
    let mut open = Bank::open_ignoring(&ENDING, folder.path().to_str().unwrap());
    // Signal handling is set up before the bank opens. SIGTERM is not a terminal signal, so it is always handled.
    assert_eq!(
        ENDING.map(|signal| (signal, open.ignores(signal))),
        [(Signal::SIGINT, true), (Signal::SIGTERM, false), (Signal::SIGHUP, true)]
    );
    open.told(Signal::SIGHUP);
    open.told(Signal::SIGINT);
    open.answers("GET", "/inspect/top");
    open.told(Signal::SIGTERM);
    assert_eq!(open.process.wait().unwrap().code(), Some(0));
}
