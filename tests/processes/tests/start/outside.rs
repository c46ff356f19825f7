//! A framework that is a program of its own. The test executable plays that program, which saves linking another.

use std::{env, ffi::OsString, os::unix::fs::PermissionsExt, process::ExitCode};

use mesos_framework::prelude::*;

use super::*;

/// Holds the program's arguments, since the test harness reads the real ones.
const ARGUMENTS: &str = "OUTSIDE_ARGUMENTS";

/// Wants one task for ever.
struct Greedy;

impl Framework for Greedy {
    type Config = ();

    const DESCRIPTOR: Descriptor = Descriptor::new("greedy-queue", "Wait for a large agent", 7171);

    fn load(_config: &(), _stored: &Snapshot, step: &mut Step) -> Result<Greedy, LoadError> {
        step.want("large", Demand::new(Needs::new(64.0, 32.0, 0.0)));
        Ok(Greedy)
    }

    fn on_request(&mut self, call: &Call<'_>, _step: &mut Step) -> Result<Response, ApiError> {
        Err(call.no_route())
    }

    fn on_placed(&mut self, _placement: &Placement, _step: &mut Step) -> Option<TaskDraft> {
        None
    }

    fn on_task(&mut self, _task: &Task, _outcome: Outcome, _status: &TaskStatus, _step: &mut Step) {}
}

fn run_as_program(arguments: &str) -> ! {
    let line = ["mesos-greedy-queue"].into_iter().chain(arguments.split_whitespace()).map(OsString::from);
    let code = mesos_framework::daemon::main_with::<Greedy>(line.collect());
    std::process::exit((0..=u8::MAX).find(|number| ExitCode::from(*number) == code).unwrap().into());
}

#[test]
fn start_runs_a_separate_program() {
    if let Ok(arguments) = env::var(ARGUMENTS) {
        run_as_program(&arguments);
    }
    let Some(testbed) = &testbed() else { return };
    let (program, test) = (testbed.path("bin/mesos-greedy-queue"), env::current_exe().unwrap());
    let script = format!(
        "#!/bin/sh\n{ARGUMENTS}=\"$*\" exec '{}' --exact start::outside::start_runs_a_separate_program --nocapture\n",
        test.display()
    );
    // Written by another process, since a file that this one has open for writing cannot be executed.
    let install = r#"mkdir bin && printf %s "$1" >"$0""#;
    assert_eq!(
        testbed.launch(testbed.command_at("sh", &["-c", install, program.to_str().unwrap(), &script])).wait(TIMEOUT).status,
        0
    );
    fs::set_permissions(&program, fs::Permissions::from_mode(0o755)).unwrap();
    let start = |words: &[&str]| {
        let mut command = testbed.command(words);
        command.env("PATH", testbed.path("bin")).env("GREEDY_QUEUE_ROLE", "eng");
        testbed.launch(command)
    };

    let help = start(&["start", "greedy-queue", "--help"]).wait(TIMEOUT);
    assert!(help.status == 0 && help.stdout.contains("Wait for a large agent") && help.stdout.contains("7171]"), "{help:?}");
    assert_eq!(start(&["start", "greedy-queue", "--colour"]).wait(TIMEOUT).status, 2);
    let failed = start(&["--json", "start", "greedy-queue", "--cluster-key=missing"]).wait(TIMEOUT);
    assert!(failed.status == 1 && failed.stderr.contains(r#"{"message":"#), "{failed:?}");

    let (_master, master) = testbed.master();
    write_setting(testbed, "greedy-queue/conf/master", &master);
    // A value may be the name of a built-in framework.
    let mut daemon = start(&["start", "greedy-queue", "--port", "0", "--namespace", "batch"]);
    let address = address_of("greedy-queue", &mut daemon);
    assert_eq!(get(&address, "/flags")["flags"]["namespace"], "batch");
    await_why(testbed, &master, &["greedy-queue", "large"], "large: 1 task waits in role eng");
}
