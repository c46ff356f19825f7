//! An engine with live restore restarts under its tasks.

use super::*;

/// Prints numbered lines until the file `go` exists, and keeps a copy of them.
const COUNTS: &str = "i=0; until [ -e go ]; do i=$((i + 1)); echo $i; echo $i >>copy; sleep 0.05; done; echo end >&2";

/// An engine that stops can read from the container's pipe, and exit before it has logged that. So each stop may leave one gap.
fn assert_complete(site: &Site, id: &str, stops: usize) {
    let numbers = |name| Vec::from_iter(site.file(id, name).lines().map(|line| line.parse::<u32>().unwrap()));
    let printed = [vec![0], numbers("stdout"), vec![numbers("copy").len() as u32 + 1]].concat();
    assert!(printed.is_sorted_by(|a, b| a < b), "{id}: {printed:?}");
    let gaps = Vec::from_iter(printed.windows(2).map(|pair| pair[1] - pair[0] - 1).filter(|missing| *missing > 0));
    assert!(gaps.len() <= stops && gaps.iter().all(|missing| *missing < 5), "{id}: {printed:?}");
}

#[test]
fn tasks_keep_their_results_and_output() {
    let Some((site, busybox)) = images::setup() else { return };
    let Some(mut engine) = Engine::with_live_restore(&site.testbed) else { return };
    engine.load("app", &busybox);
    let _agent = start_agent(&site, &engine, "");
    let ids = ["job", "failing", "killed", "service"];
    for (id, code) in ids.into_iter().zip([0, 3, 0, 0]) {
        site.submit(id, task(&format!("{COUNTS}; exit {code}")).kill_grace(Duration::ZERO));
    }
    let pids = ids.map(|id| inspected(&site, id)["State"]["Pid"].as_i64().unwrap() as i32);
    let lines = |name: &str| fs::read_to_string(site.sandbox("service").join(name)).unwrap_or_default().lines().count();
    let prints_more = |name: &str| {
        let before = lines("copy");
        site.until("the service prints", || lines(name) > before + 10);
    };
    prints_more("stdout");

    engine.stop();
    prints_more("copy");
    site.go("job");
    site.go("failing");
    site.until("the jobs exit", || !runs(pids[0]) && !runs(pids[1]));
    site.kill("killed");
    engine.resume();
    assert_eq!(site.end("job").state, TaskState::Finished, "{:?}", site.end("job").message);
    assert_eq!(site.end("failing").message.unwrap(), "Container exited with status 3");
    prints_more("stdout");

    // This time, the output comes from the engine's log when the engine stops.
    engine.stop();
    prints_more("copy");
    engine.resume();
    prints_more("stdout");
    let logged = engine.docker(&["logs", inspected(&site, "service")["Id"].as_str().unwrap()]);
    site.go("service");
    assert_eq!(site.end("service").state, TaskState::Finished);
    // The output may have more, because an engine that stops can deliver a line and not log it.
    let stdout = site.file("service", "stdout");
    let missing = Vec::from_iter(logged.lines().filter(|line| !stdout.lines().any(|own| own == *line)));
    assert!(missing.is_empty(), "these lines of the engine's log are missing: {missing:?}");
    for (id, stops) in [("job", 1), ("failing", 1), ("service", 2)] {
        assert_complete(&site, id, stops);
        assert_eq!(site.file(id, "stderr").lines().filter(|line| *line == "end").count(), 1, "{id}");
    }
}
