//! `mesos batch` against `mesos local`. `ha/batch.rs` has the failovers, and `security/users/batch.rs` the members.

use std::{
    fs,
    io::Read,
    os::unix::fs::PermissionsExt,
    process::{Command, Stdio},
};

use mesos_conformance::{Ended, TIMEOUT, Testbed, clusters::Local, docker, processes};
use nix::pty::openpty;
use serde_json::{Value, json};

use crate::chronos;

struct Cluster(Local);

impl std::ops::Deref for Cluster {
    type Target = Local;

    fn deref(&self) -> &Local {
        &self.0
    }
}

/// Asserts the exit status, and parts of the output.
#[track_caller]
fn expect(ended: &Ended, status: i32, texts: &[&str]) {
    let output = format!("{}{}", ended.stdout, ended.stderr);
    assert!(ended.status == status && texts.iter().all(|text| output.contains(text)), "{texts:?} in {ended:?}");
}

/// The numbers in a text, in ascending order.
pub(crate) fn sorted_numbers(text: &str) -> Vec<u32> {
    let mut numbers: Vec<u32> = text.lines().map(|line| line.parse().unwrap()).collect();
    numbers.sort_unstable();
    numbers
}

impl Cluster {
    fn start(agents: usize) -> Cluster {
        let resources = "--resources=cpus:2;mem:1024;disk:1024;ports:[31000-32000]";
        Cluster(Local::start(agents, &["--with=batch", "--batch_port=0", resources]))
    }

    /// `mesos batch` with the words of `line`, and then `rest`. Tasks find the test's directory in `$DIR`.
    fn command(&self, line: &str, rest: &[&str]) -> Command {
        let mut command = self.0.command(&format!("batch {line}"));
        command.args(rest).env("MESOS_ENV", format!("DIR={}", self.testbed.path("").display()));
        command
    }

    fn run(&self, line: &str) -> Ended {
        self.testbed.launch(self.command(line, &[])).wait(TIMEOUT)
    }

    fn submit(&self, flags: &str, script: &str) -> Ended {
        self.testbed.launch(self.command(&format!("submit {flags}"), &[script])).wait(TIMEOUT)
    }

    #[track_caller]
    fn stdout(&self, line: &str) -> String {
        let ended = self.run(line);
        expect(&ended, 0, &[]);
        ended.stdout
    }

    fn json(&self, line: &str) -> Value {
        serde_json::from_str(&self.stdout(&format!("{line} --json"))).unwrap()
    }

    fn write(&self, name: &str, contents: impl AsRef<[u8]>) {
        fs::write(self.testbed.path(name), contents).unwrap();
    }

    fn read(&self, name: &str) -> String {
        chronos::read(&self.testbed, name)
    }
}

#[test]
fn manual_works() {
    let Some(testbed) = chronos::testbed().filter(|_| docker::isolate()) else { return };
    let mut local = testbed.start(&["local", "--with=batch", chronos::RESOURCES]);
    local.wait_for("Ctrl-C", TIMEOUT);
    let output = chronos::follow(&testbed, "docs/batch.md");
    assert!(output.starts_with("144\n2\n") && output.contains("100/100") && output.contains(r#""id":3"#), "{output}");
}

#[test]
fn array_runs_each_index_once() {
    let cluster = Cluster::start(3);
    let script = "echo $MESOS_ARRAY_INDEX >> $DIR/done; echo $MESOS_ARRAY_INDEX";
    let ended = cluster.submit("--array 1-2000 --cpus 1 --wait", script);
    expect(&ended, 0, &["2000 of 2000 tasks succeeded"]);
    assert_eq!(ended.stdout, "1\n");
    assert_eq!(sorted_numbers(&cluster.read("done")), Vec::from_iter(1..=2000));

    assert_eq!(cluster.stdout("logs 1 1234"), "1234\n");
    assert_eq!(cluster.stdout("logs 1"), (1..=2000).map(|index| format!("{index}\n")).collect::<String>());
    assert_eq!(cluster.stdout("show 1 --tasks succeeded --json").lines().count(), 2000);
    expect(&cluster.run("logs 1 2001"), 1, &["job 1 has no task 2001"]);
}

#[test]
fn output_is_read_from_the_log_archive() {
    let testbed = Testbed::default();
    fs::create_dir(testbed.path("archive")).unwrap();
    let flags = "--with=batch --batch_port=0 --resources=cpus:2;mem:1024 --log_archive=archive --gc_delay=0secs";
    let (local, master) = testbed.local(1, &Vec::from_iter(flags.split(' ')));
    let cluster = Cluster(Local { program: local, master, testbed });
    let script = "echo $MESOS_SANDBOX >$DIR/sandbox; echo out $MESOS_ARRAY_INDEX; echo error $MESOS_ARRAY_INDEX >&2";
    expect(&cluster.submit("--array 1-40 --cpus 1 --wait", script), 0, &["40 of 40"]);
    let sandbox = cluster.read("sandbox");
    assert!(cluster.testbed.eventually(TIMEOUT, || !fs::exists(sandbox.trim()).unwrap()), "the sandbox is still there");
    assert_eq!(cluster.stdout("logs 1"), (1..=40).map(|index| format!("out {index}\n")).collect::<String>());
    assert_eq!(cluster.stdout("logs 1 17 --stderr"), "error 17\n");
}

#[test]
fn lines_files_and_words_reach_the_tasks() {
    let cluster = Cluster::start(2);
    let lines = [" two  words ", "it's \"quoted\" \\n", "$(touch $DIR/expanded); `id` *", "-n", "# Zürich\t東京"];
    cluster.write("lines.txt", format!("\u{feff}{}", lines.join("\r\n \r\n")));
    let mut command =
        cluster.command("submit --each-line - --wait", &[r#"printf '%s:%s\n' $MESOS_ARRAY_INDEX "$MESOS_ARRAY_LINE""#]);
    command.stdin(fs::File::open(cluster.testbed.path("lines.txt")).unwrap());
    expect(&cluster.testbed.launch(command).wait(TIMEOUT), 0, &["5 of 5"]);
    assert_eq!(
        cluster.stdout("logs 1"),
        (1..).zip(lines).map(|(index, line)| format!("{index}:{line}\n")).collect::<String>()
    );

    // The upload has several parts, and the output several pieces.
    let data: String = (0..150_000).map(|number| format!("{number}\n")).collect();
    cluster.write("data", &data);
    cluster.write("fetched", "from afar\n");
    cluster.write("show.sh", "#!/bin/sh\ncat data fetched; printf '[%s]' \"$@\" >&2\n");
    fs::set_permissions(cluster.testbed.path("show.sh"), fs::Permissions::from_mode(0o755)).unwrap();
    let fetched = cluster.testbed.path("fetched");
    let line = format!("submit --wait --upload data --upload show.sh --fetch file://{} -- ./show.sh", fetched.display());
    expect(&cluster.testbed.launch(cluster.command(&line, &["a b", "$HOME", "--wait", ""])).wait(TIMEOUT), 0, &[]);
    assert!(cluster.stdout("logs 2 1") == data + "from afar\n");
    assert_eq!(cluster.json("logs 2 --stderr"), json!({ "index": 1, "data": "[a b][$HOME][--wait][]" }));

    let script =
        "echo $RANK/$WORLD_SIZE; touch $DIR/$RANK; until [ -e $DIR/0 -a -e $DIR/1 -a -e $DIR/2 ]; do sleep 0.1; done";
    expect(&cluster.submit("--gang 3 --wait", script), 0, &[]);
    assert_eq!(cluster.stdout("logs 3"), "0/3\n1/3\n2/3\n");
}

#[test]
fn failures_are_listed_and_retried() {
    let cluster = Cluster::start(1);
    let script = r#"i=$MESOS_ARRAY_INDEX; echo $i >> $DIR/runs; until [ -e $DIR/go ]; do sleep 0.1; done
        [ $((i % 2)) = 1 -o -e $DIR/fixed ] || { printf 'cannot do %s\033[2J\n' $i >&2; exit 3; }; echo did $i"#;
    expect(&cluster.submit("--array 1-24", script), 0, &[]);
    expect(&cluster.submit("--after 1", "wc -l < $DIR/runs"), 0, &[]);
    expect(&cluster.run("list"), 0, &["blocked", "waiting for job 1"]);
    cluster.write("go", "");

    let failed = cluster.run("wait 1");
    expect(
        &failed,
        1,
        &["12 of 24 tasks succeeded, 12 failed", "task 2: failed, exit code 3", "| cannot do 20", "and 2 more"],
    );
    assert!(!failed.stderr.contains('\u{1b}') && !failed.stderr.contains("cannot do 22"), "{failed:?}");
    assert_eq!(cluster.stdout("show 1 --tasks failed").matches("exit code 3").count(), 12);
    assert_eq!(cluster.json("show 1")["failures"][1]["index"], 4);
    assert_eq!(cluster.stdout("logs 1 22 --stderr"), "cannot do 22\u{1b}[2J\n");
    expect(&cluster.run("wait 2"), 1, &["job 1, which must succeed first"]);
    expect(&cluster.run("logs 2 1"), 1, &["task 1 is cancelled and has no output"]);

    cluster.write("runs", "");
    cluster.write("fixed", "");
    expect(&cluster.run("retry 1 --wait"), 0, &["24 of 24"]);
    assert_eq!(sorted_numbers(&cluster.read("runs")), Vec::from_iter((2..=24).step_by(2)));
    assert_eq!(cluster.stdout("logs 1"), (1..=24).map(|index| format!("did {index}\n")).collect::<String>());
    expect(&cluster.run("retry 1"), 1, &["nothing to retry"]);
    expect(&cluster.run("retry 2 --wait"), 0, &[]);
    assert_eq!(cluster.stdout("logs 2"), "12\n");

    expect(&cluster.submit("--retries 2 --wait", "echo $MESOS_TASK_ATTEMPT; [ $MESOS_TASK_ATTEMPT = 2 ]"), 0, &[]);
    assert_eq!(cluster.stdout("logs 3"), "2\n");
    expect(&cluster.submit("--time-limit 100ms --wait", "sleep 600"), 1, &["task 1: failed, time limit"]);
    expect(&cluster.run("retry 4 --time-limit 200ms --wait"), 1, &["time limit"]);
    assert_eq!(cluster.json("show 4")["spec"]["time_limit"], 0.2);
}

#[test]
fn job_outlives_its_wait_until_it_is_cancelled() {
    let cluster = Cluster::start(1);
    let (testbed, marker) = (&cluster.testbed, format!("{}-child", cluster.testbed.tag()));
    let script =
        format!("echo first; until [ -e $DIR/go ]; do sleep 0.1; done; echo second; sh -c 'sleep 600; true' {marker}");
    let mut waiting = testbed.launch(cluster.command("submit --array 1-5 --wait", &[&script]));
    waiting.wait_for("0/5 done, 2 running", TIMEOUT);
    waiting.interrupt();
    expect(&waiting.wait(TIMEOUT), 130, &["job 1 goes on"]);

    let mut following = testbed.launch(cluster.command("logs 1 1 --follow", &[]));
    following.wait_for("first\n", TIMEOUT);
    cluster.write("go", "");
    following.wait_for("second\n", TIMEOUT);
    expect(&cluster.run("remove 1"), 1, &["cancel it first"]);

    let terminal = openpty(None, None).unwrap();
    let mut command = cluster.command("wait 1", &[]);
    command.stderr(Stdio::from(terminal.slave)).env("TERM", "xterm");
    let waiting = testbed.launch(command);
    let mut terminal = fs::File::from(terminal.master);
    let mut bar = [0; 32];
    terminal.read_exact(&mut bar).unwrap();
    assert_eq!(String::from_utf8_lossy(&bar), "\r[--------------------] 0/5 done");

    expect(&cluster.run("cancel 1"), 0, &["job 1"]);
    assert_eq!(waiting.wait(TIMEOUT).status, 1);
    expect(&cluster.run("wait 1"), 1, &["job 1 is stopped (cancelled)", "5 cancelled"]);
    let followed = following.wait(TIMEOUT);
    assert_eq!((followed.status, followed.stdout.as_str()), (0, "first\nsecond\n"), "{followed:?}");
    assert!(testbed.eventually(TIMEOUT, || processes::with(&marker).is_empty()));

    expect(&cluster.run("remove 1 --destroy-data"), 0, &["job 1"]);
    expect(&cluster.run("show 1"), 1, &["there is no job 1"]);
    testbed.launch(cluster.command("submit --cpus 64 --wait true", &[])).wait_until(
        "it gives the reason",
        TIMEOUT,
        |waiting| waiting.stderr().lines().any(|line| line.contains("waiting: ") && line.contains("cpus")),
    );
}

#[test]
fn slurm_script_runs_and_its_files_pass_through_a_pipeline() {
    let cluster = Cluster::start(2);
    fs::create_dir(cluster.testbed.path("data")).unwrap();
    cluster.write("data/factor", "10");
    let script = "#!/bin/bash\n#SBATCH --array=1-6%3 --partition=short --qos=low\ncd $SLURM_SUBMIT_DIR\ni=$SLURM_ARRAY_TASK_ID\n\
        echo $((i * $(<data/factor))) >out/$i.csv\n[[ $i -gt 2 ]] || seq 50000 >out/big.csv\n";
    cluster.write("job.sh", script);
    let ended = cluster.submit("--upload data/ --collect out/*.csv --wait", "./job.sh");
    expect(&ended, 0, &["no effect: --qos", "copied 8 files", "both wrote \"out/big.csv\""]);
    assert_eq!((cluster.read("out/6.csv").as_str(), cluster.read("out/big.csv").lines().count()), ("60\n", 50_000));
    fs::remove_file(cluster.testbed.path("out/4.csv")).unwrap();
    expect(&cluster.run("get 1 --tasks 3-6"), 0, &["copied 1 file; 3 already there"]);
    expect(&cluster.submit("--collect out/1.csv out/2.csv", "./job.sh"), 1, &["put the pattern in quotes"]);
    expect(&cluster.run("show 1"), 0, &["max running  3", "peak memory"]);

    let each = "--array 1-6 --after-each 1 --input-from 1 --collect lines";
    expect(&cluster.submit(each, "mkdir -p lines; cat out/* | wc -l >lines/$MESOS_ARRAY_INDEX"), 0, &[]);
    expect(&cluster.submit("--input-from 2 --wait", "cat lines/*"), 0, &[]);
    assert_eq!(cluster.stdout("logs 3"), "50001\n50001\n1\n1\n1\n1\n");
    assert_eq!(cluster.stdout("status 3"), "success\n");
}

#[test]
fn stdin_and_the_warning_signal_reach_a_script() {
    let cluster = Cluster::start(1);
    cluster.write("data", "abc");
    cluster.write("job.sh", "#!/bin/sh\ntrap 'echo \"$1\" $(wc -c) >saved; exit 0' USR1\nsleep 600 &\nwait\n");
    expect(&cluster.submit("--wdir . --stdin data --time 10:00 --signal USR1@595 --wait", "./job.sh 'a b'"), 0, &[]);
    assert_eq!(cluster.read("saved"), "a b 3\n");
}

#[test]
fn stdin_is_passed_on_refused_or_left_to_a_loop() {
    let cluster = Cluster::start(1);
    cluster.write("list", "a\nb\nc\n");
    let shell = |script: &str| {
        let script = format!("submit() {{ \"$0\" batch submit --cpus 0.1 \"$@\"; }}; {script}");
        let mut command = cluster.testbed.command_at("bash", &["-c", &script, &cluster.testbed.mesos()]);
        command.env("MESOS_MASTER", &cluster.master);
        cluster.testbed.launch(command).wait(TIMEOUT)
    };
    expect(&shell("submit --wait 'wc -l' <list"), 0, &[]);
    assert_eq!(cluster.stdout("logs 1"), "3\n");
    // Bash fills the pipe before it starts the command.
    expect(&shell(r#""$0" batch submit 'wc -l' <<<line; exit"#), 1, &["add `--stdin -`"]);

    assert_eq!(shell("while read word; do submit echo $word; done <list").stdout, "2\n3\n4\n");
    assert_eq!(shell("cat list | while read word; do submit echo $word; done").stdout, "5\n6\n7\n");
    expect(&cluster.run("wait 5"), 0, &[]);
    assert_eq!(cluster.stdout("logs 5"), "a\n");
    expect(&shell("{ read header; submit --wait 'wc -l'; } <list"), 1, &["a task that reads it fails", "1 failed"]);
}

#[test]
fn tasks_of_an_array_have_their_own_directories() {
    let cluster = Cluster::start(1);
    let script = "echo $MESOS_ARRAY_INDEX >scratch; touch $DIR/$MESOS_JOB_ID-$MESOS_ARRAY_INDEX
        for index in 1 2 3 4; do until [ -e $DIR/$MESOS_JOB_ID-$index ]; do sleep 0.1; done; done; cat scratch";
    expect(&cluster.submit("--array 1-4 --cpus 0.1 --wait", script), 0, &[]);
    assert_eq!(cluster.stdout("logs 1"), "1\n2\n3\n4\n");
    expect(&cluster.submit("--array 1-4 --cpus 0.1 --wait --wdir .", script), 0, &[]);
    assert_eq!(cluster.stdout("logs 2"), cluster.read("scratch").repeat(4));
}

#[test]
fn several_arguments_are_jobs() {
    let cluster = Cluster::start(1);
    for _ in 1..=2 {
        expect(&cluster.submit("--array 1-3 --cpus 64", "true"), 0, &[]);
    }
    let cancelled = || [1, 2].map(|job| cluster.json(&format!("show {job}"))["counts"]["cancelled"].clone());
    expect(&cluster.run("cancel 1 2-3"), 1, &["--tasks 2-3"]);
    expect(&cluster.run("cancel 1 3"), 1, &["no job 3"]);
    expect(&cluster.run("cancel 1 2 --tasks 1"), 2, &["takes one job"]);
    expect(&cluster.run("get 1 2"), 2, &[]);
    assert_eq!(cancelled(), [0, 0]);
    cluster.stdout("cancel 1 2");
    assert_eq!(cancelled(), [3, 3]);
    cluster.stdout("retry 1 2");
    assert_eq!(cancelled(), [0, 0]);
}

#[test]
fn results_replace_no_local_file_and_are_not_lost() {
    let cluster = Cluster::start(1);
    cluster.write("results.csv", "mine");
    let ended = cluster.submit("--collect *.csv --wait", "echo other >other.csv; cat $DIR/value >results.csv; true");
    expect(&ended, 1, &["would replace 1 local file", "mesos batch get 1 --to . --destroy-data"]);
    assert_eq!([cluster.read("results.csv"), cluster.read("other.csv")], ["mine", "other\n"]);
    for remove in ["batch remove 1", "batch remove 1 --yes", "remove 1"] {
        cluster.expect(remove, 1, &["--destroy-data"]);
    }
    expect(&cluster.run("get 1 --destroy-data"), 0, &["replaced 1"]);

    // A retry has new results, which replace the copies of the earlier ones.
    cluster.write("value", "second");
    expect(&cluster.run("retry 1 --tasks 1 --wait"), 0, &[]);
    cluster.expect("batch remove 1", 1, &["--destroy-data"]);
    expect(&cluster.run("get 1"), 0, &[]);
    assert_eq!(cluster.read("results.csv"), "second");
    cluster.expect("remove 1", 0, &[]);

    for (job, second_task, problem) in [(2, "exit 1", "tasks 2 have not succeeded"), (3, "exit 0", "tasks 2 wrote no file")]
    {
        let script = format!("[ $MESOS_ARRAY_INDEX != 2 ] || {second_task}; touch $MESOS_JOB_ID-$MESOS_ARRAY_INDEX.out");
        expect(&cluster.submit("--array 1-3 --collect *.out", &script), 0, &[]);
        cluster.run(&format!("wait {job}"));
        expect(&cluster.run(&format!("get {job}")), 1, &["copied 2 files", problem]);
        expect(&cluster.run(&format!("get {job} --tasks 1,3")), 0, &["2 already there"]);
    }
    expect(&cluster.submit("--cpus 64 --collect out", "true"), 0, &[]);
    expect(&cluster.run("get 4"), 1, &["no result yet"]);
}

#[test]
fn scripts_run_as_they_were_submitted() {
    let cluster = Cluster::start(1);
    cluster.write("helper.py", "NAME = 'python'");
    expect(&cluster.submit("--cpus 0.1 --wdir .", "until [ -e go ]; do sleep 0.1; done"), 0, &[]);
    let scripts = [
        ("job.sh", "job.sh", "#!/bin/sh\necho plain VERSION"),
        ("here.sh", "sh here.sh", "[ $0 = ./here.sh ] && echo in place VERSION || echo copy VERSION"),
        ("job.py", "python3 job.py", "import helper\nprint(helper.NAME, VERSION)"),
    ];
    for (file, command, text) in scripts {
        for version in ["1", "2"] {
            cluster.write(file, text.replace("VERSION", version));
            fs::set_permissions(cluster.testbed.path(file), std::os::unix::fs::PermissionsExt::from_mode(0o755)).unwrap();
            expect(&cluster.submit("--cpus 0.1 --wdir . --after 1", command), 0, &[]);
        }
    }
    cluster.write("go", "");
    for (job, output) in (2..).zip(["plain 1", "plain 2", "copy 1", "in place 2", "python 1", "python 2"]) {
        expect(&cluster.run(&format!("wait {job}")), 0, &[]);
        assert_eq!(cluster.stdout(&format!("logs {job}")).trim_end(), output);
    }
    assert!(cluster.stdout("logs 4 --stderr").contains("./here.sh has changed"));
}

#[test]
fn failed_retry_keeps_the_earlier_results() {
    let cluster = Cluster::start(1);
    // Task 2 keeps the first executor alive.
    let script = "[ $MESOS_ARRAY_INDEX = 1 ] || sleep 1000
        if mkdir $DIR/once; then echo good | tee result; else echo bad | tee result; false; fi";
    expect(&cluster.submit("--array 1-2 --cpus 0.1 --collect result", script), 0, &[]);
    assert_eq!(cluster.stdout("logs 1 1 --follow"), "good\n");
    expect(&cluster.run("get 1 --previous"), 1, &["omit --previous"]);
    assert!(cluster.testbed.eventually(TIMEOUT, || cluster.run("retry 1 --tasks 1").stderr.is_empty()));
    assert!(cluster.testbed.eventually(TIMEOUT, || cluster.run("logs 1 1").stdout == "bad\n"));

    assert_eq!(cluster.stdout("logs 1 --previous"), "good\n");
    expect(&cluster.run("get 1 --previous"), 0, &["copied 1 file"]);
    assert_eq!(cluster.read("result"), "good\n");
}

#[test]
fn uploads_are_copies_and_slips_lose_nothing() {
    let cluster = Cluster::start(1);
    let prepare = "mkdir -p project/out; echo old >project/out/r; ln -s ../key project/link; umask 77; touch key
        touch -d @1000 project/key";
    expect(&cluster.testbed.launch(cluster.testbed.command_at("sh", &["-ec", prepare])).wait(TIMEOUT), 0, &[]);
    let script = "(stat -c '%F %a %Y' project/key; stat -c %a key) >project/out/r; umask 77; echo trained >model";
    let ended = cluster
        .submit("--wait --destroy-data --upload project --upload key --collect project/out/* --collect modle", script);
    expect(&ended, 1, &["\"project/link\" leads out", "matches modle", "`mesos batch get 1 --unmatched"]);
    assert_eq!(cluster.read("project/out/r"), "regular empty file 600 1000\n600\n");
    expect(&cluster.run("get 1 --unmatched --to rest"), 0, &["copied 1 file\n"]);
    assert_eq!(cluster.read("rest/model"), "trained\n");
    assert_eq!(cluster.testbed.path("rest/model").metadata().unwrap().permissions().mode() & 0o777, 0o600);

    // As if an earlier command had met task 2 first.
    expect(&cluster.submit("--array 1-2%1 --collect same --wait", "seq $MESOS_ARRAY_INDEX >same"), 0, &[]);
    for (from, to) in [("same", "same.task-1"), ("same.task-2", "same")] {
        fs::rename(cluster.testbed.path(from), cluster.testbed.path(to)).unwrap();
    }
    expect(&cluster.run("get 2"), 0, &["copied 0 files; 2 already there"]);

    expect(&cluster.submit("--array 1-9%1 --collect saved", "echo half >saved; touch $DIR/started; sleep 1000"), 0, &[]);
    assert!(cluster.testbed.eventually(TIMEOUT, || cluster.testbed.path("started").exists()));
    cluster.stdout("cancel 3");
    expect(&cluster.run("get 3 --failed --wait"), 1, &["copied 1 file"]);

    let script = "[ $MESOS_ARRAY_INDEX = 3 ] || { mkdir -p out; ln -sfn . out/loop-$MESOS_ARRAY_INDEX; seq 20000 >out/$MESOS_ARRAY_INDEX; }";
    for (id, flags) in [(4, "--wait --gang 2 --cpus 0.1"), (5, "--wait --array 0,1,3")] {
        expect(&cluster.submit(flags, script), 0, &[]);
        let advised = format!("get {id} --unmatched --to job-{id}");
        expect(&cluster.run(&format!("get {id} --unmatched")), 1, &[&advised]);
        expect(&cluster.run(&advised), 0, &["copied 2 files\n"]);
        assert_eq!(cluster.read(&format!("job-{id}/out/1")).lines().count(), 20_000);
    }

    expect(&cluster.submit("--collect prts", "touch parts"), 0, &[]);
    let ended = cluster.submit("--wait --input-from 6 --collect linked", "mkdir real; ln -s real linked");
    expect(&ended, 1, &["it got no file from job 6", "not collecting \"linked\""]);
    assert_eq!(cluster.read("saved"), "half\n");

    expect(&cluster.run("submit --name echo echo --env=A=secret -t 5 in"), 2, &["\"--env\" follows the program"]);
    assert_eq!(cluster.run("submit -- echo --name x").stderr, "");
}
