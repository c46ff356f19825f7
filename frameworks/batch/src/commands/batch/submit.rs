//! `mesos batch submit`.

use std::{
    fs::File,
    io,
    path::{Path, PathBuf},
};

use clap::Args;
use mesos_client::{
    deploy::{kind::Kind, preview},
    failure::Failure,
    output::{self, complain},
    rest::read_text,
};
use serde_json::json;

use super::{
    client::Client,
    flags::{JobFlags, SchedulerFlags, shell_words},
    submission::Submission,
    wait,
};
use crate::model::Indexes;

pub(super) const EXAMPLES: &str = "\
Each task gets MESOS_JOB_ID, MESOS_ARRAY_INDEX and MESOS_TASK_ATTEMPT. Members of a gang also get RANK, WORLD_SIZE, LOCAL_RANK,
LOCAL_WORLD_SIZE, MASTER_ADDR and MASTER_PORT.

Examples:
  mesos batch submit --array 1-10000 --wait 'echo task $MESOS_ARRAY_INDEX'
  ls /data/*.csv | mesos batch submit --each-line - --retries 2 'gzip \"$MESOS_ARRAY_LINE\"'
  mesos batch submit --gang 4 --gpus 1 --upload train.py -- python3 train.py --epochs 10
  mesos batch submit --after 7,8 --upload report.sh ./report.sh";

#[derive(Args, Debug)]
pub(crate) struct SubmitArgs {
    /// Run one task for each index, as in 1-100, 0-90:10 or 1,5,20-30.
    #[arg(long, value_name = "INDEXES", conflicts_with_all = ["each_line", "gang"])]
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
    /// Wait for the job to end, as `mesos batch wait` does.
    #[arg(long)]
    wait: bool,
    /// Only show the job, and how many of its tasks fit now.
    #[arg(long, conflicts_with = "wait")]
    dry_run: bool,
    #[command(flatten)]
    job: JobFlags,
    #[command(flatten)]
    scheduler: SchedulerFlags,
    /// One argument is a shell command. Several are a program and its arguments; put `--` before them if it has options.
    #[arg(required = true, value_name = "COMMAND")]
    command: Vec<String>,
}

impl SubmitArgs {
    fn submission(&self) -> Result<Submission, Failure> {
        let command = match &self.command[..] {
            [script] => script.clone(),
            words => shell_words(words),
        };
        let mut submission = self.job.submission(command)?;
        submission.spec.array = self.array.clone();
        submission.spec.gang = self.gang;
        submission.spec.group = self.group.clone();
        // A wrong flag must not cost the user what a slow producer has written to stdin.
        submission.validate()?;
        if let Some(path) = &self.each_line {
            let read = match path.to_str() {
                Some("-") => submission.read_lines(io::stdin()),
                _ => File::open(path).map_err(|error| error.to_string()).and_then(|file| submission.read_lines(file)),
            };
            read.map_err(|why| Failure::new(format!("--each-line {}: {why}", path.display())))?;
            submission.validate()?;
        }
        Ok(submission)
    }
}

pub(super) fn run(args: &SubmitArgs, as_json: bool) -> Result<(), Failure> {
    if let Some(word) = unexpanded(&args.command) {
        let advice = "quote the whole command as one argument";
        complain(&format!("warning: no shell reads {word:?}, because the command has several words; {advice}"), as_json);
    }
    if let [file] = args.command.as_slice()
        && let Some(kind) = kind_of_definition(Path::new(file))
    {
        return Err(Failure::new(format!("{file} is not a command; run `mesos {} deploy {file}`", kind.command())));
    }
    let submission = args.submission()?;
    if args.dry_run {
        return Client::with(&args.scheduler, async |client| {
            preview::print(client.cluster(), &client.preview(&submission).await?, as_json).await
        });
    }
    if !args.wait {
        let job = Client::with(&args.scheduler, async |client| client.submit(&submission).await)?;
        return if as_json { output::json(&json!(job)) } else { output::line(job.id.to_string()) };
    }
    wait::run(&args.scheduler, as_json, async move |client| {
        let id = client.submit(&submission).await?.id;
        if !as_json {
            output::line(id.to_string())?;
        }
        Ok(id)
    })
}

fn kind_of_definition(file: &Path) -> Option<Kind> {
    file.extension().filter(|extension| ["json", "yaml", "yml"].iter().any(|known| extension == known))?;
    let text = read_text(file).ok().filter(|text| !text.starts_with("#!"))?;
    Kind::of(file, &text).ok()
}

/// The first argument that was probably meant for a shell. The script of `sh -c` or `bash -ec` does reach one.
fn unexpanded(words: &[String]) -> Option<&str> {
    let needs_shell = |word: &str| {
        ["$MESOS_", "${MESOS_", "$RANK"].iter().any(|variable| word.contains(variable))
            || ["|", ">", ">>", "&&"].contains(&word)
    };
    let takes_script = |word: &str| word.starts_with('-') && word.ends_with('c');
    words.windows(2).find(|pair| needs_shell(&pair[1]) && !takes_script(&pair[0])).map(|pair| pair[1].as_str())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::commands::{Main, batch::BatchCommand, read};

    fn submission(flags: &str) -> Result<Submission, String> {
        let words = ["mesos", "batch", "submit"].into_iter().chain(flags.split_whitespace()).map(Into::into);
        match read(words.collect()).map_err(|error| error.to_string())? {
            Main::Batch(BatchCommand::Submit(args)) => args.submission().map_err(|failure| failure.why),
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
            ("--upload /", "--upload /: it is a directory"),
            ("--each-line /nonexistent", "--each-line /nonexistent: No such file"),
            ("--array 1-5 --gang 2", "cannot be used with '--gang"),
            ("--array 5-1", "must ascend"),
            ("--after first", "expected a job's number"),
            ("--retrys 1", "--retries"),
        ] {
            let refusal = submission(&format!("{flags} true")).err().unwrap_or_default();
            assert!(refusal.contains(error), "{flags}: {refusal}");
        }
    }

    #[test]
    fn warns_of_words_that_need_a_shell() {
        let warned = |words: &[&str]| unexpanded(&Vec::from_iter(words.iter().map(ToString::to_string))).is_some();
        assert!(warned(&["echo", "$MESOS_ARRAY_INDEX"]) && warned(&["ls", "|", "wc"]));
        assert!(!warned(&["echo $MESOS_ARRAY_INDEX"]) && !warned(&["bash", "-ec", "echo $RANK"]));
    }
}
