//! The flags of `mesos batch submit`, and the job that they describe.

use std::{
    collections::BTreeSet,
    fs::File,
    io::{self, Read},
    os::unix::fs::PermissionsExt,
    path::{Path, PathBuf},
    time::Duration,
};

use clap::{ArgMatches, Args, Command, FromArgMatches, parser::ValueSource};
use libprocess::collections::Collect;
use mesos_client::failure::Failure;
use mesos_client::stdin::{self, Stdin};
use mesos_protocol::units::parse_duration;

use crate::{
    commands::batch::{
        flags::{JobFlags, SchedulerFlags, parse_job, shell_words},
        script::{self, Script},
        slurm,
        submission::Submission,
    },
    model::{Indexes, JobId, JobSpec, WarningSignal},
};

/// The file in the sandbox that holds the data of `--stdin`.
const STDIN_FILE: &str = ".stdin";

#[derive(Args, Debug)]
#[command(mut_arg("cpus", |flag| flag.short('c').alias("cpus-per-task")), mut_arg("time_limit", |flag| flag.short('t')))]
#[command(mut_arg("name", |flag| flag.short('J').alias("job-name")))]
pub(crate) struct SubmitArgs {
    // It comes first, because each field takes its value out of the matches.
    #[command(flatten)]
    given: Given,
    /// Run one task for each index, as in 1-100, 0-90:10 or 1,5,20-30. 1-100%10 runs ten at a time.
    #[arg(short, long, value_name = "INDEXES", conflicts_with_all = ["each_line", "gang"])]
    array: Option<Indexes>,
    /// Run one task for each line that is not blank, with the line in MESOS_ARRAY_LINE; - reads stdin.
    #[arg(long = "each-line", value_name = "FILE")]
    each_line: Option<PathBuf>,
    /// Run this many tasks that start together. If one fails, the others are killed.
    #[arg(long, value_name = "NUMBER")]
    gang: Option<u32>,
    /// Give the tasks' actor nodes an identity in this group. The task with index or rank 3 is then named NAME.3.
    #[arg(long, value_name = "NAME")]
    group: Option<String>,
    /// Keep the files that match this pattern, for --wait and `mesos batch get`. Implies --task-dir. Can be repeated.
    #[arg(long, value_name = "GLOB")]
    collect: Vec<String>,
    /// Run each task in a directory of its own. That is the default for several tasks, except with --gang or --wdir.
    #[arg(long)]
    task_dir: bool,
    /// Run in this directory of a shared file system [default: one in the sandbox].
    #[arg(short = 'D', long, alias = "chdir", value_name = "DIR")]
    wdir: Option<String>,
    /// Pass on these variables of yours, or ALL. Credentials of the cluster are never passed on.
    #[arg(long, value_name = "NAME,...")]
    export: Vec<String>,
    /// Give each task this file as its stdin; - reads stdin [default: the file that stdin is redirected from].
    #[arg(long, value_name = "FILE")]
    stdin: Option<PathBuf>,
    /// Run at most this many tasks at a time. `mesos batch limit` changes it.
    #[arg(long, value_name = "NUMBER")]
    max_running: Option<u32>,
    /// Also run on idle resources that agents lend. An evicted task runs again, and uses no retry.
    #[arg(long)]
    revocable: bool,
    /// Stop the job when this many tasks have failed.
    #[arg(long, value_name = "NUMBER")]
    max_failures: Option<u32>,
    /// Signal each task some time before its time limit, as in USR1@60 or TERM@5mins.
    #[arg(long, value_name = "SIGNAL@TIME", value_parser = slurm::parse_signal)]
    signal: Option<WarningSignal>,
    /// Time between SIGTERM and SIGKILL, at the time limit or when cancelled [default: 3secs].
    #[arg(long, value_name = "DURATION", value_parser = parse_duration)]
    grace_period: Option<Duration>,
    /// Start when these jobs have ended, with any result.
    #[arg(long, value_name = "JOB,...", value_delimiter = ',', value_parser = parse_job)]
    after_any: Vec<JobId>,
    /// Start only if these jobs fail or are cancelled.
    #[arg(long, value_name = "JOB,...", value_delimiter = ',', value_parser = parse_job)]
    after_failure: Vec<JobId>,
    /// Start each task when its index has succeeded in these jobs.
    #[arg(long, value_name = "JOB,...", value_delimiter = ',', value_parser = parse_job)]
    after_each: Vec<JobId>,
    /// Dependencies as sbatch writes them, as in afterok:7:8,afterany:9.
    #[arg(short, long, value_name = "TYPE:JOB")]
    dependency: Option<String>,
    /// Wait for these jobs, and give the tasks their collected files. With --after-each, a task gets those of its index.
    #[arg(long, value_name = "JOB,...", value_delimiter = ',', value_parser = parse_job)]
    input_from: Vec<JobId>,
    /// Wait for the job to end, and copy the files of --collect to the current directory.
    #[arg(long)]
    pub(super) wait: bool,
    /// Let the collected files replace local ones.
    #[arg(long, requires = "wait")]
    pub(super) destroy_data: bool,
    /// The shell command, as sbatch takes it.
    #[arg(long, hide = true, conflicts_with = "command")]
    wrap: Option<String>,
    /// As in sbatch. Only the ID is printed anyway.
    #[arg(long = "parsable", hide = true)]
    _parsable: bool,
    /// Only show the job, and how many of its tasks fit now.
    #[arg(long, conflicts_with = "wait")]
    pub(super) dry_run: bool,
    #[command(flatten)]
    job: JobFlags,
    #[command(flatten)]
    pub(super) scheduler: SchedulerFlags,
    /// One argument is a shell command. Several are a program and its arguments; put `--` before them if it has options.
    #[arg(required = true, trailing_var_arg = true, value_name = "COMMAND")]
    pub(super) command: Vec<String>,
}

impl SubmitArgs {
    pub(super) fn submission(&self, stdin: Stdin) -> Result<Submission, Failure> {
        self.check_patterns_are_quoted()?;
        let command = match &self.command[..] {
            [] => self.wrap.clone().unwrap_or_default(),
            [script] => script.clone(),
            words => shell_words(words),
        };
        let is_simple = script::is_simple(&command) || self.command.len() > 1;
        let mut submission = self.job.submission(command)?;
        self.apply(&mut submission.spec)?;
        if let Some(script) = Script::find(&mut submission).map_err(Failure::new)? {
            let applied = script.apply(&mut submission, |flag| self.given.0.contains(flag));
            applied.map_err(|why| Failure::new(format!("{}: {why}", script.path.display())))?;
        }
        let spec = &mut submission.spec;
        if let Some(directory) = &mut spec.wdir {
            let absolute = std::path::absolute(&directory).map_err(|error| Failure::new(format!("--wdir: {error}")))?;
            *directory = absolute.to_string_lossy().into_owned();
        }
        // Otherwise the signal would reach a shell that only waits for the program.
        if spec.signal.is_some() && is_simple {
            spec.command.insert_str(0, "exec ");
        }
        // A wrong flag must not cost the user what a slow producer has written to stdin.
        submission.validate()?;
        self.read_input(&mut submission, stdin)?;
        submission.validate()?;
        Ok(submission)
    }

    /// A shell that expands a pattern makes its second match the command.
    fn check_patterns_are_quoted(&self) -> Result<(), Failure> {
        let [program, _, ..] = &self.command[..] else { return Ok(()) };
        let path = Path::new(program);
        let is_data = path.metadata().is_ok_and(|found| found.is_file() && found.permissions().mode() & 0o111 == 0);
        let is_sibling =
            |first: &Path| first.is_file() && first.parent() == path.parent() && first.extension() == path.extension();
        if is_data && self.collect.iter().any(|first| is_sibling(Path::new(first))) {
            return Err(Failure::new(format!(
                "--collect: your shell has made {program} the command; put the pattern in quotes"
            )));
        }
        Ok(())
    }

    fn apply(&self, spec: &mut JobSpec) -> Result<(), Failure> {
        spec.array = self.array.clone();
        spec.gang = self.gang;
        spec.group = self.group.clone();
        spec.collect = self.collect.clone();
        spec.task_dir = self.task_dir;
        spec.wdir = self.wdir.clone();
        spec.max_running = self.max_running;
        spec.revocable = self.revocable;
        spec.max_failures = self.max_failures;
        spec.signal = self.signal.clone();
        spec.grace_period = self.grace_period.map(|period| period.as_secs_f64());
        spec.after_any = self.after_any.clone();
        spec.after_failure = self.after_failure.clone();
        spec.after_each = self.after_each.clone();
        spec.input_from = self.input_from.clone();
        spec.slurm_variables = ["$SLURM_", "${SLURM_"].iter().any(|prefix| spec.command.contains(prefix));
        if let Some(text) = &self.dependency {
            slurm::add_dependencies(spec, text).map_err(|why| Failure::new(format!("--dependency: {why}")))?;
        }
        if !self.export.is_empty() {
            slurm::export(spec, &self.export.join(",")).map_err(|why| Failure::new(format!("--export: {why}")))?;
        }
        Ok(())
    }

    /// Whether the flags say what becomes of the standard input, or what the tasks get in its place.
    pub(super) fn names_stdin(&self) -> bool {
        self.stdin.is_some() || self.each_line.as_ref().is_some_and(|path| path == "-" || path == stdin::PATH)
    }

    fn read_input(&self, submission: &mut Submission, stdin: Stdin) -> Result<(), Failure> {
        if self.each_line == self.stdin && self.stdin.as_ref().is_some_and(|path| path == "-") {
            return Err(Failure::new("--each-line and --stdin cannot both read stdin; give one of them a file"));
        }
        if stdin == Stdin::Pipe {
            return Err(Failure::new(
                "stdin is a pipe with data; add `--stdin -` to give it to each task, `--each-line -` to run a task for each \
                 line, or `</dev/null`",
            ));
        }
        if let Some(path) = &self.each_line {
            let read = open(path).and_then(|source| submission.read_lines(source));
            read.map_err(|why| Failure::new(format!("--each-line {}: {why}", path.display())))?;
        }
        if matches!(stdin, Stdin::Shared { .. }) {
            // As under nohup, reading fails.
            submission.spec.fill_name();
            submission.spec.command.insert_str(0, "exec 0>/dev/null; ");
        }
        let path = if stdin == Stdin::File { Some(Path::new(stdin::PATH)) } else { self.stdin.as_deref() };
        if let Some(path) = path {
            let read = open(path).and_then(|source| submission.add_stream(STDIN_FILE, source));
            read.map_err(|why| Failure::new(format!("--stdin {}: {why}", path.display())))?;
            let spec = &mut submission.spec;
            spec.fill_name();
            spec.command = format!("exec <\"$MESOS_SANDBOX/{STDIN_FILE}\"; {}", spec.command);
        }
        Ok(())
    }
}

fn open(path: &Path) -> Result<Box<dyn Read>, String> {
    if path == Path::new("-") {
        return Ok(Box::new(io::stdin()));
    }
    Ok(Box::new(File::open(path).map_err(|error| error.to_string())?))
}

/// The ids of the flags that the user has set. They override a script's `#SBATCH` lines, whereas defaults do not.
#[derive(Debug)]
struct Given(BTreeSet<String>);

impl FromArgMatches for Given {
    fn from_arg_matches(matches: &ArgMatches) -> Result<Given, clap::Error> {
        let given = matches.ids().filter(|id| matches.value_source(id.as_str()) != Some(ValueSource::DefaultValue));
        Ok(Given(given.map(ToString::to_string).collect_set()))
    }

    fn update_from_arg_matches(&mut self, matches: &ArgMatches) -> Result<(), clap::Error> {
        *self = Given::from_arg_matches(matches)?;
        Ok(())
    }
}

impl Args for Given {
    fn augment_args(command: Command) -> Command {
        command
    }

    fn augment_args_for_update(command: Command) -> Command {
        command
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::commands::{Main, batch::BatchCommand, read};

    fn submission(flags: &str) -> Result<Submission, String> {
        let words = ["mesos", "batch", "submit"].into_iter().chain(flags.split_whitespace()).map(Into::into);
        match read(words.collect()).map_err(|error| error.to_string())? {
            Main::Batch(BatchCommand::Submit(args)) => args.submission(Stdin::Empty).map_err(|failure| failure.why),
            other => panic!("{other:?}"),
        }
    }

    #[test]
    fn every_flag_reaches_the_definition() {
        let flags = "--array 1-9:2 --after 3,4 --cpus 0.5 --mem 1GB --disk 10 --gpus 2 --image alpine --fetch file:///a.tgz \
            --env A=1 --env B=2 --secret P=eng/db --secret-env Q=eng/key --constraint rack:is:r1 --retries 3 \
            --time_limit 2mins --priority -5 --role eng --user web --name n -- echo --name $x";
        let expected = json!({
            "name": "n", "command": "echo --name '$x'", "array": "1-9:2", "gang": null, "after": [3, 4],
            "input": { "lines": 0, "line_bytes": 0, "files": [] }, "cpus": 0.5, "mem": 1024.0, "disk": 10.0, "gpus": 2,
            "image": "alpine", "fetch": ["file:///a.tgz"], "env": { "A": "1", "B": "2" },
            "secrets": { "P": "eng/db", "Q": "eng/key" }, "constraints": [["rack", "IS", "r1"]], "retries": 3,
            "time_limit": 120.0, "priority": -5, "role": "eng", "user": "web", "token": null,
        });
        assert_eq!(json!(submission(flags).unwrap().spec), expected);
    }

    #[test]
    fn defaults_are_those_of_the_api() {
        let expected = crate::model::JobSpec { command: "a;b".to_owned(), ..Default::default() };
        assert_eq!(json!(submission("a;b").unwrap().spec), json!(expected));
    }

    #[test]
    fn only_a_given_mem_is_a_limit() {
        for (flags, is_default) in [("true", true), ("--mem 128 true", false), ("--mem 256 true", false)] {
            assert_eq!(submission(flags).unwrap().spec.has_default_mem(), is_default, "{flags}");
        }
    }

    #[test]
    fn errors_name_the_flag() {
        let manifest = concat!(env!("CARGO_MANIFEST_DIR"), "/Cargo.toml");
        for (flags, error) in [
            ("--mem 1", "--mem: expected MiB, from 32"),
            ("--gang 0", "--gang: expected 1 to"),
            ("--time-limit 0secs", "--time-limit: expected"),
            ("--retries 101", "--retries: expected at most 100"),
            ("--constraint hostname:UNIQUE", "--constraint: only a gang"),
            ("--gang 2 --env RANK=1", "--env RANK: each task gets"),
            ("--env A=1 --secret A=eng/db", "--secret-env A: the variable is also"),
            (&format!("--upload {manifest} --upload {manifest}"), "--upload Cargo.toml: the sandbox or another upload"),
            (&format!("--gang 2 --each-line {manifest}"), "--each-line: a gang needs one line for each member"),
            ("--upload /", "--upload /: it has no name"),
            ("--collect ../a", "--collect: expected a pattern below"),
            ("--collect a --wdir /b", "--wdir: tasks that collect"),
            ("--signal USR1@90 --time 1", "--signal: it comes 90 s before"),
            ("--after 1 --after-any 1", "--after-any: another dependency"),
            ("--stdin - --each-line -", "cannot both read stdin"),
            ("--each-line /nonexistent", "--each-line /nonexistent: No such file"),
            ("--array 1-5 --gang 2", "cannot be used with '--gang"),
            ("--array 5-1", "must ascend"),
            ("--after first", "expected a job's number"),
            ("--retrys 1", "--retries"),
            ("./nonexistent", "there is no file ./nonexistent"),
        ] {
            let refusal = submission(&format!("{flags} true")).err().unwrap_or_default();
            assert!(refusal.contains(error), "{flags}: {refusal}");
        }
    }

    #[test]
    fn only_files_that_the_agents_lack_are_uploaded() {
        for (line, command, uploads) in [
            ("src/lib.rs a", "./lib.rs a", "lib.rs"),
            ("python3 Cargo.toml", "python3 ./Cargo.toml", "Cargo.toml"),
            ("--upload src/lib.rs src/lib.rs", "./lib.rs", "lib.rs"),
            ("--upload fixtures/ ./fixtures/state-1.json", "./fixtures/state-1.json", "fixtures"),
            ("--wdir /shared src/lib.rs", "\"$MESOS_SANDBOX\"/lib.rs", "lib.rs"),
            ("--signal USR1 --time 5 src/lib.rs", "exec ./lib.rs", "lib.rs"),
            ("--image alpine src/lib.rs", "src/lib.rs", ""),
            ("--fetch /a.tgz src/lib.rs", "src/lib.rs", ""),
            ("/bin/cat Cargo.toml", "/bin/cat Cargo.toml", ""),
            ("Cargo.toml", "Cargo.toml", ""),
            ("--wrap=a;b", "a;b", ""),
        ] {
            let spec = submission(line).unwrap().spec;
            let names = Vec::from_iter(spec.uploads.into_iter().map(|upload| upload.name)).join(" ");
            assert_eq!((spec.command.as_str(), names.as_str()), (command, uploads), "{line}");
        }
    }

    #[test]
    fn flags_override_a_script_saved_on_windows() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("job.sh");
        std::fs::write(&path, "\u{feff}#!/bin/sh\r\n#SBATCH -c 4 --mem=1G\r\n").unwrap();
        let job = submission(&format!("--cpus 1 {}", path.display())).unwrap();
        assert_eq!((job.spec.cpus, job.spec.mem, job.spec.slurm_variables), (1.0, 1024.0, true));
        assert_eq!(job.uploads[0].contents().unwrap(), b"#!/bin/sh\n#SBATCH -c 4 --mem=1G\n");
    }

    #[test]
    fn scripts_that_need_slurm_are_refused() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("job.sh");
        for (text, error, flags) in [
            ("#SBATCH -n 4", "line 2: --ntasks: it does not apply", "--gang 4"),
            ("#SBATCH --gres gpu:a100:1", "line 2: --gres: it does not apply", "--gpus 1"),
            ("#SBATCH -t 5\necho $SLURM_NODELIST", "SLURM_NODELIST", "--env SLURM_NODELIST=a"),
        ] {
            std::fs::write(&path, format!("#!/bin/sh\n{text}\n")).unwrap();
            let refusal = submission(&path.to_string_lossy()).err().unwrap_or_default();
            assert!(refusal.contains(error), "{text}: {refusal}");
            assert!(submission(&format!("{flags} {}", path.display())).is_ok(), "{text}");
        }
        std::fs::write(&path, "#!/bin/sh\nsrun true\n").unwrap();
        assert!(submission(&path.to_string_lossy()).err().unwrap().contains("there is no srun"));
    }

    #[test]
    fn files_fall_back_to_the_input_but_directories_cannot() {
        let job = submission("src/lib.rs").unwrap();
        let mut spec = job.spec.clone();
        assert_eq!(job.move_uploads_to_input(&mut spec), std::fs::read("src/lib.rs").ok());
        assert!(spec.uploads.is_empty() && spec.input.files[0].executable);
        let job = submission("--upload fixtures true").unwrap();
        assert_eq!(job.move_uploads_to_input(&mut job.spec.clone()), None);
    }
}
