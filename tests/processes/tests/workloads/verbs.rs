//! `mesos stop`, `remove`, `restart`, `scale` and `rollback`, and names that start other names.

use mesos_conformance::{TIMEOUT, clusters::Local};
use serde_json::Value;

use crate::services::Cluster;

enum Then {
    /// It has this many instances, which are all running.
    Runs(usize),
    /// It has one instance, with another task.
    Replaced,
    Gone,
    /// The command fails with this advice.
    Refused(&'static str),
}

use Then::*;

/// Stands for the command that the previous one has advised.
const UNDO: &str = "undo";

/// Applies the verbs to a workload that has one running instance.
pub(super) fn check(cluster: &Local, framework: &str, name: &str) {
    let steps: &[(&str, Then)] = match framework {
        "marathon" => &[
            ("scale 2", Runs(2)),
            ("stop", Runs(0)),
            (UNDO, Runs(2)),
            ("stop", Runs(0)),
            ("restart", Runs(2)),
            ("rm", Gone),
        ],
        "services" => &[
            ("restart", Replaced),
            ("scale 2", Runs(2)),
            ("stop", Runs(0)),
            (UNDO, Runs(2)),
            ("stop", Runs(0)),
            ("rm", Gone),
        ],
        "chronos" => &[
            ("scale 2", Refused("job run")),
            ("stop", Runs(0)),
            (UNDO, Runs(1)),
            ("restart", Refused("job run")),
            ("rm", Gone),
        ],
        "batch" => &[
            ("rm", Refused("mesos stop 1")),
            ("stop", Runs(0)),
            (UNDO, Runs(1)),
            (UNDO, Runs(0)),
            ("rm", Refused("--destroy-data")),
            ("rm --destroy-data", Gone),
        ],
        "singularity" => &[("restart", Replaced), ("scale 2", Runs(2)), ("stop", Runs(0)), (UNDO, Runs(2)), ("rm", Gone)],
        "aurora" => &[
            ("stop", Refused("mesos remove")),
            ("scale 2", Runs(2)),
            (UNDO, Runs(1)),
            ("restart", Replaced),
            ("rm", Runs(0)),
        ],
        "myriad" => &[("stop", Refused("flexdown"))],
        _ => &[("scale 2", Refused("mesos stop")), ("stop", Runs(0))],
    };
    let instances = || -> Option<Vec<Value>> {
        let status = cluster.start_command(&format!("status {framework}:{name} --json")).wait(TIMEOUT);
        let view = serde_json::from_str::<Value>(&status.stdout).ok().filter(|view| view["id"].is_string())?;
        Some(view["instances"].as_array().cloned().unwrap_or_default())
    };
    cluster.expect(&format!("rm {}", &name[..name.len() - 1]), 1, &["no workload of that name"]);
    let mut undo = String::new();
    for (step, then) in steps {
        let (verb, number) = step.split_once(' ').unwrap_or((step, ""));
        let line = if verb == UNDO { undo.clone() } else { format!("{verb} {framework}:{name} {number}").trim().to_owned() };
        if let Refused(advice) = then {
            cluster.expect(&line, 1, &[advice]);
            continue;
        }
        let before = instances().unwrap();
        let ended = cluster.start_command(&line).wait(TIMEOUT);
        assert!(ended.status == 0 && ended.stderr.contains("undo"), "{line}: {ended:#?}");
        undo = ended.stderr.rsplit("`mesos ").next().unwrap().split('`').next().unwrap().to_owned();
        let holds = cluster.testbed.eventually(TIMEOUT, || match (then, instances()) {
            (Runs(count), Some(now)) => now.len() == *count && now.iter().all(|one| one["state"] == "running"),
            (Replaced, Some(now)) => now.len() == 1 && now[0]["state"] == "running" && now[0]["task"] != before[0]["task"],
            (Gone | Runs(0), None) => true,
            _ => false,
        });
        assert!(holds, "{line}: {:#?}", instances());
    }
}

#[test]
fn exact_name_beats_a_prefix_and_logs_follow_a_rollback() {
    let cluster = Cluster::with("marathon", 1);
    let deploy = |id: &str, instances: u32, word: &str| {
        cluster.write("app.yaml", &format!("id: {id}\ninstances: {instances}\ncmd: echo {word}; exec sleep 600"));
        cluster.expect("deploy app.yaml --min-uptime 0secs", 0, &[]);
    };
    deploy("envy", 0, "never");
    deploy("envy-prod", 1, "first");
    cluster.expect("kill envy", 1, &["does not name one task"]);
    cluster.expect("remove envy-prd", 1, &["did you mean `mesos status envy-prod`?"]);
    cluster.expect("exec envy true", 125, &["is not running"]);
    cluster.expect("logs envy", 1, &["none of its tasks", "stopped"]);
    cluster.expect("logs envy-prod --previous", 1, &["no earlier task"]);
    cluster.expect("logs envy-prod --since 1h", 2, &["--lines"]);

    let mut following = cluster.start_command("logs -f envy-prod");
    following.wait_for("first\n", TIMEOUT);
    let mut as_json = cluster.start_command("logs -f envy-prod --json");
    as_json.wait_for(r#""line":"first""#, TIMEOUT);
    deploy("envy-prod", 1, "second");
    as_json.wait_for(r#""line":"second""#, TIMEOUT);
    following.wait_until("it has the successor's output", TIMEOUT, |logs| logs.stdout() == "first\nsecond\n");
    assert_eq!(cluster.expect("logs envy-prod --previous", 0, &[]), "first\n");
    cluster.expect("rollback envy-prod", 0, &["mesos rollback /envy-prod --to "]);
    following.wait_until("it has followed again", TIMEOUT, |logs| logs.stdout() == "first\nsecond\nfirst\n");
    cluster.expect("stop envy-prod", 0, &[]);
    assert_eq!(following.wait(TIMEOUT).status, 0);
    assert_eq!(cluster.expect("logs /envy-prod", 0, &[]), "first\n");
    cluster.expect("app logs envy-prod", 1, &["is stopped", "`mesos logs /envy-prod`"]);
}
