//! Installing programs, with a script in place of micromamba. `tests/systems/programs` uses the real clients.

use mesos_protocol::task::CommandInfo;

use super::*;

/// Its last two arguments are the prefix and the package.
const CLIENT: &str = r#"#!/bin/sh
shift $(($# - 2))
case $2 in
missing) echo "https://me:s3cret@mirror.example lacks the package" >&2; exit 1 ;;
stuck) echo "Linking $$"; exec sleep 1000 ;;
esac
mkdir -p "$1/bin"
printf '#!/bin/sh\necho %s\n' "$(id -u) $$" >"$1/bin/tool"
chmod 4777 "$1/bin/tool"
"#;

fn start_agent(site: &Site, flags: &str) -> Program {
    site.put("clients/micromamba", CLIENT);
    site.agent_by(&format!("PATH={}:$PATH; {EXEC}", site.testbed.path("clients").display()), flags)
}

fn installing(package: &str, command: &str) -> TaskDraft {
    TaskDraft::new(CommandInfo::shell(command).env("SERVICE_INSTALL", format!(r#"{{"conda": ["{package}"]}}"#)))
}

#[test]
fn installs_once_without_root_and_read_only() {
    let site = Site::new(&[]);
    let agent = start_agent(&site, "");
    let task = installing("tool=1", r#"tool; stat -c %a "$SERVICE_PROGRAM/bin/tool""#);
    site.submit("first", task.clone());
    let output = site.words_of("second", task.clone());
    assert!(!output.starts_with("0 ") && output.ends_with(" 555"), "{output}");
    assert_eq!(site.words_at_end("first"), output);

    stop(agent, Signal::SIGKILL);
    let _agent = start_agent(&site, "");
    assert_eq!(site.words_of("third", task), output);
    let cases = [("missing", "lacks the package"), ("other::tool", "invalid SERVICE_INSTALL")];
    site.launches_fail("bad", cases.map(|(package, cause)| (installing(package, "true"), cause)));
}

#[test]
fn installation_reports_progress_and_ends_with_its_task() {
    let site = Site::new(&[]);
    let _agent = start_agent(&site, "");
    site.submit("stuck", installing("stuck", "true"));
    let client = || site.updates("stuck").pop()?.message?.split_once("linking ")?.1.parse::<i32>().ok();
    site.until("the progress arrives", || client().is_some());
    let pid = client().unwrap();
    site.kill("stuck");
    site.until("the client ends", || !runs(pid));
}

#[test]
fn installation_has_its_own_timeout() {
    let site = Site::new(&[]);
    let _agent = start_agent(&site, "--executor_registration_timeout=5secs --program_install_timeout=9secs");
    site.launches_fail("late", [(installing("stuck", "true"), "--program_install_timeout")]);
}
