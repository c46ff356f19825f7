//! Items as real processes.

mod files;
mod quota;

use std::{os::unix::fs::PermissionsExt, time::Duration};

use libprocess::os::{
    blocking,
    process::{become_subreaper, look_up},
};
use tempfile::TempDir;

use super::{program::plain_words, *};
use crate::batch::output::{RECORD_BYTES, Record, Stream, offset_of};

struct Sandbox {
    directory: TempDir,
    processes: Processes,
}

impl Sandbox {
    fn new(command: &str) -> Sandbox {
        Sandbox::with_rlimits(command, Vec::new())
    }

    fn with_rlimits(command: &str, rlimits: Vec<sys::Rlimit>) -> Sandbox {
        Sandbox::with(command, |processes| processes.rlimits = rlimits)
    }

    fn with(command: &str, configure: impl FnOnce(&mut Processes)) -> Sandbox {
        become_subreaper().unwrap();
        let directory = TempDir::new().unwrap();
        let mut processes = Processes::new(directory.path().to_owned(), Vec::new());
        configure(&mut processes);
        let environment = [("PATH", "/missing:bin:/usr/bin:/bin"), ("SHARED", "job"), ("STEP", "replaced")];
        processes.prepare(command, environment.map(|(name, value)| (name.into(), value.into())).into()).unwrap();
        Sandbox { directory, processes }
    }

    fn start(&mut self, runner: u16, position: u32, step: &str) -> Boxed<Outcome> {
        self.processes.start(runner, Item { position, attempt: 1, environment: vec![("STEP".into(), step.into())] })
    }

    fn run(&mut self, position: u32, step: &str) -> (u8, String) {
        finish(self.start(0, position, step))
    }

    fn outcome(&mut self, position: u32, step: &str) -> Outcome {
        blocking::wait(self.start(0, position, step))
    }

    /// Runs a command in the sandbox, outside any item.
    fn shell(&self, command: &str) -> String {
        let output = std::process::Command::new("sh").args(["-ec", command]).current_dir(&self.directory).output().unwrap();
        assert!(output.status.success(), "{output:?}");
        String::from_utf8(output.stdout).unwrap()
    }

    fn record(&self, position: u32) -> Option<Record> {
        let mut bytes = [0; RECORD_BYTES];
        let index = File::open(self.directory.path().join(INDEX)).unwrap();
        let count = index.read_at(&mut bytes, offset_of(position)).unwrap();
        Record::parse(&bytes[..count]).unwrap()
    }

    fn output(&self, position: u32, stream: Stream) -> String {
        let Some(record) = self.record(position) else { return String::new() };
        let bytes = fs::read(self.directory.path().join(record.path(stream))).unwrap();
        let span = record.span(stream);
        String::from_utf8(bytes[span.start as usize..span.end.map_or(bytes.len(), |end| end as usize)].to_vec()).unwrap()
    }

    #[allow(clippy::disallowed_methods, reason = "waits for a real process")]
    fn first_line(&self, position: u32) -> String {
        for _ in 0..12_000 {
            if let Some((line, _)) = self.output(position, Stream::Stdout).split_once('\n') {
                return line.to_owned();
            }
            std::thread::sleep(Duration::from_millis(5));
        }
        panic!("item {position} has written nothing");
    }

    fn upload(&mut self, name: &str, executable: bool, text: &str) -> io::Result<()> {
        self.processes.write_file(&Upload { name: name.into(), size: text.len() as u64, executable }, 0, text.as_bytes())
    }
}

fn finish(outcome: Boxed<Outcome>) -> (u8, String) {
    let outcome = blocking::wait(outcome);
    (outcome.exit_code, String::from_utf8(outcome.tail).unwrap())
}

fn exists(pid: &str) -> bool {
    look_up(pid.trim().parse().unwrap()).unwrap().is_some()
}

const EVAL: &str = r#"eval "$STEP""#;

#[test]
fn each_item_keeps_its_output() {
    let mut sandbox = Sandbox::new(EVAL);
    assert_eq!(sandbox.run(5, "echo $SHARED; echo first >&2; exit 3"), (3, "first\n".into()));
    assert_eq!(sandbox.run(0, "echo second >/dev/stdout; cat"), (0, "second\n".into()));
    let (code, tail) = sandbox.run(999_999, "seq 100000; kill -9 $$");
    assert_eq!((code, tail.len()), (137, 512));
    assert!(tail.ends_with("\n100000\n"));

    assert_eq!(sandbox.output(5, Stream::Stdout), "job\n");
    assert_eq!(sandbox.output(5, Stream::Stderr), "first\n");
    assert_eq!(sandbox.output(0, Stream::Stdout), "second\n");
    assert_eq!(sandbox.output(999_999, Stream::Stdout).lines().count(), 100_000);
    assert!(sandbox.record(5).is_some_and(|record| record.has_ended() && record.attempt == 1));
    assert_eq!(sandbox.record(1), None);
    assert_eq!(fs::read_dir(sandbox.directory.path().join(DIRECTORY)).unwrap().count(), 3);
}

#[test]
fn item_starts_with_a_clean_state() {
    let mut sandbox = Sandbox::with_rlimits(EVAL, vec![(Resource::RLIMIT_NOFILE as u32, 77, 99)]);
    assert_eq!(sandbox.run(0, "ulimit -Sn; ulimit -Hn; ls /proc/$$/fd; true").1, "77\n99\n0\n1\n2\n");
    assert_eq!(sandbox.run(1, "yes | head -1").1, "y\n", "SIGPIPE ends `yes` without a message");
    let (_, status) = Sandbox::new("grep SigBlk /proc/self/status").run(0, "");
    assert_eq!(status, "SigBlk:\t0000000000000000\n");
    let mut sandbox = Sandbox::new("env");
    let expected = format!("SHARED=job\nPWD={}\nSTEP=own\n", sandbox.directory.path().display());
    assert!(sandbox.run(0, "own").1.ends_with(&expected));
    assert_eq!(
        sandbox.run(1, "a\0b"),
        (127, "cannot start the command: the variable \"STEP\" contains a NUL byte\n".into())
    );
    assert!(sandbox.output(1, Stream::Stderr).contains("NUL"));
}

#[test]
fn background_processes_end_with_their_item() {
    let mut sandbox = Sandbox::new(EVAL);
    let (code, pid) = sandbox.run(0, "sleep 1000 & echo $!");
    assert_eq!(code, 0);
    assert!(!exists(&pid));
}

#[test]
fn locked_stdout_does_not_hold_up_the_item() {
    let splices = "import os, socket
silent, other = socket.socketpair()
other.send(b'x' * 100)
os.splice(silent.fileno(), 1, 10)
open('started', 'w')
while True: os.splice(silent.fileno(), 1, 10)";
    let mut sandbox = Sandbox::new(EVAL);
    let step =
        format!("python3 -c \"{splices}\" & until [ -e started ] || ! kill -0 $!; do sleep 0.1; done; seq 100000 >&2");
    assert_eq!(sandbox.run(0, &step).0, 0);
    assert!(sandbox.output(0, Stream::Stdout).starts_with("xxxxxxxxxx"), "it needs python3");
    assert_eq!(sandbox.output(0, Stream::Stderr).lines().count(), 100_000);
    assert_eq!(sandbox.run(1, "echo next"), (0, "next\n".into()));
}

#[test]
fn signals_reach_only_their_item() {
    let mut sandbox = Sandbox::new(EVAL);
    let stubborn = sandbox.start(0, 0, r#"sh -c 'trap "" TERM; echo $$; exec sleep 1000'; true"#);
    let polite =
        sandbox.start(1, 1, r#"sh -c 'trap "sleep 0.2; echo saved; exit" TERM; echo up; while :; do :; done'; true"#);
    let pid = sandbox.first_line(0);
    sandbox.first_line(1);

    sandbox.processes.terminate(0);
    sandbox.processes.terminate(1);
    assert_eq!(finish(polite), (143, "up\nsaved\n".into()), "the grace period outlasts the outer shell");
    assert!(exists(&pid) && !sandbox.record(0).unwrap().has_ended());
    sandbox.processes.kill(0);
    assert_eq!(finish(stubborn).0, 143);
    assert!(!exists(&pid));

    let early = sandbox.start(0, 2, "exec sleep 1000");
    sandbox.processes.kill(0);
    assert_eq!(finish(early).0, 137);
    assert_eq!(sandbox.run(3, "true").0, 0);
}

#[test]
fn only_plain_commands_skip_the_shell() {
    for command in ["true", " sleep  1 ", "./run --size=3 a,b user@host:/x", "python3 -m pytest"] {
        assert!(plain_words(command).is_some(), "{command}");
    }
    let special = ["", "A=1 env", "cd /", "echo -e x", "true --help", "exit 1", "time ls", "ls *", "ls ~", "a\nb", "a #b"];
    for command in special.into_iter().chain(["ls $HOME", "ls 'a'", "a|b", "a;b", "a>b", "a\\ b", "! a", "-x", ". ./f"]) {
        assert_eq!(plain_words(command), None, "{command}");
    }
}

#[test]
fn direct_execution_matches_the_shell() {
    for command in ["false", "missing 1", "./bare a b", "./script a", "./data", "./bin", "tool x", "printenv PWD STEP"] {
        let mut sandbox = Sandbox::new(command);
        let directory = sandbox.directory.path().to_owned();
        // Another process writes the programs, because a concurrent test's child could inherit them while they are open.
        let files = r#"mkdir bin; echo 'echo "$@"; exit 4' >bare; printf '#!/bin/sh\necho $0 $1' >script; touch data
                       cp bare bin/tool; chmod +x bare script bin/tool"#;
        let shell = |command: &str| {
            let mut shell = std::process::Command::new("/bin/sh");
            std::os::unix::process::CommandExt::arg0(&mut shell, "sh").args(["-c", command]).current_dir(&directory);
            shell.env_clear().env("PATH", "/missing:bin:/usr/bin:/bin").env("STEP", "s").output().unwrap()
        };
        assert!(shell(files).status.success());
        let expected = shell(command);
        assert_eq!(Some(sandbox.run(0, "s").0.into()), expected.status.code(), "{command}");
        assert_eq!(sandbox.output(0, Stream::Stdout).as_bytes(), expected.stdout, "{command}");
        assert_eq!(sandbox.output(0, Stream::Stderr).as_bytes(), expected.stderr, "{command}");
    }
}

#[test]
fn uploads_stay_in_the_sandbox() {
    let mut sandbox = Sandbox::new("true");
    sandbox.upload("tool", false, "a fetched file").unwrap();
    sandbox.upload("tool", true, "ab").unwrap();
    sandbox.processes.write_file(&Upload { name: "tool".into(), size: 4, executable: true }, 2, b"cd").unwrap();
    let path = sandbox.directory.path().join("tool");
    assert_eq!(fs::read(&path).unwrap(), b"abcd");
    assert_ne!(path.metadata().unwrap().permissions().mode() & 0o100, 0);
    for name in ["", "..", "a/b", "tool/"] {
        assert!(sandbox.upload(name, false, "").unwrap_err().to_string().contains("directory"), "{name}");
    }
}

#[test]
fn warning_reaches_only_the_script() {
    for first_line in ["#!/bin/sh", ""] {
        let mut sandbox = Sandbox::new("./job.sh argument");
        let script = r#"trap "echo warned" USR1; sleep 1000 & echo $!; until [ -e go ]; do sleep 0.01; done; kill -0 $!"#;
        sandbox.shell(&format!("echo '{first_line}\n{script}' >job.sh; chmod +x job.sh"));
        let outcome = sandbox.start(0, 0, "");
        let child = sandbox.first_line(0);
        sandbox.processes.warn(0, Signal::SIGUSR1 as i32);
        sandbox.shell("touch go");
        assert_eq!(finish(outcome), (0, format!("{child}\nwarned\n")));
        assert!(!exists(&child));
    }
}

#[test]
fn usage_excludes_the_executor_and_earlier_items() {
    let _ballast = std::hint::black_box(vec![1_u8; 32 << 20]);
    let mut sandbox = Sandbox::new(EVAL);
    let large = sandbox.outcome(0, "dd if=/dev/zero of=/dev/null bs=200M count=1; true").usage;
    let small = sandbox.outcome(1, "true").usage;
    assert!((195..220).contains(&(large.peak_memory >> 20)), "{large:?}");
    assert!((1..16 << 20).contains(&small.peak_memory) && small.cpu < large.cpu, "{small:?}");
}
