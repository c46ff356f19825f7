//! The disk limit of each item.

use super::*;

fn limited(directory: Directory) -> Sandbox {
    Sandbox::with(EVAL, |processes| {
        processes.options.directory = directory;
        processes.request.disk = Some(2 << 20);
        processes.disk_watch_interval = Some(Duration::from_millis(1));
    })
}

#[test]
fn own_files_and_output_count() {
    let mut sandbox = limited(Directory::Own);
    sandbox.shell("head -c 5M /dev/zero >upload");
    for step in ["cp upload copy", "cp upload copy; sleep 1000", "cat upload", "head -c 1500K upload | tee part"] {
        let outcome = sandbox.outcome(0, step);
        assert!(outcome.cause == Some(Cause::Disk) && outcome.exit_code != 0, "{step}");
        assert!(outcome.tail.ends_with(b"raise --disk\n"));
        assert_eq!(sandbox.output(0, Stream::Stderr).matches("disk limit of 2MB").count(), 1);
    }
    for position in 1..=3 {
        assert_eq!(sandbox.run(position, "head -c 1500K upload >part; ln part link").0, 0);
    }
    assert_eq!(sandbox.shell("ls .tasks"), "1\n2\n3\n");
}

#[test]
fn files_of_unknown_origin_are_bounded() {
    let mut sandbox = limited(Directory::Sandbox);
    let outcome = sandbox.start(0, 0, "echo started; sleep 1000");
    sandbox.first_line(0);
    sandbox.shell("head -c 5M /dev/zero >large");
    assert!(finish(outcome).1.contains("the files in the shared sandbox exceed the disk limit"));
}
