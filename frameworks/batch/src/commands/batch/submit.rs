//! `mesos batch submit`.

mod flags;

use std::{os::unix::fs::FileTypeExt, path::Path};

use mesos_client::{
    deploy::{kind::Kind, preview},
    failure::Failure,
    output::{self, complain},
    rest::read_text,
};
use serde_json::json;

pub(crate) use self::flags::SubmitArgs;
use super::{client::Client, get::Destination, wait};

pub(super) const EXAMPLES: &str = "\
Each task gets MESOS_JOB_ID, MESOS_ARRAY_INDEX and MESOS_TASK_ATTEMPT. Members of a gang also get RANK, WORLD_SIZE, LOCAL_RANK,
LOCAL_WORLD_SIZE, MASTER_ADDR and MASTER_PORT.

Examples:
  mesos batch submit --array 1-200%20 --upload data/ --collect 'out/*.csv' --wait ./job.sh
  mesos batch submit --array 1-10000 --wait 'echo task $MESOS_ARRAY_INDEX'
  ls /data/*.csv | mesos batch submit --each-line - --retries 2 'gzip \"$MESOS_ARRAY_LINE\"'
  mesos batch submit --gang 4 --gpus 1 --upload train.py -- python3 train.py --epochs 10
  mesos batch submit --after 7,8 ./report.sh";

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
    submission.print_warnings(as_json);
    if !args.reads_stdin() && stdin_has_data() {
        complain("warning: the tasks do not get this command's stdin; add `--stdin -` if they should", as_json);
    }
    if args.dry_run {
        return Client::with(&args.scheduler, async |client| {
            preview::print(client.cluster()?, &client.preview(&submission).await?, as_json).await
        });
    }
    if !args.wait {
        let job = Client::with(&args.scheduler, async |client| client.submit(&submission).await)?;
        return if as_json { output::json(&json!(job)) } else { output::line(job.id.to_string()) };
    }
    let destination = (!submission.spec.collect.is_empty()).then(Destination::here);
    wait::run(&args.scheduler, destination.as_ref(), as_json, async move |client| {
        let id = client.submit(&submission).await?.id;
        if !as_json {
            output::line(id.to_string())?;
        }
        Ok(id)
    })
}

/// It reads nothing, because the data may be for a loop around this command.
fn stdin_has_data() -> bool {
    let Ok(stdin) = Path::new("/dev/stdin").metadata() else { return false };
    (stdin.is_file() || stdin.file_type().is_fifo())
        && rustix::io::ioctl_fionread(std::io::stdin()).is_ok_and(|bytes| bytes > 0)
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

    #[test]
    fn warns_of_words_that_need_a_shell() {
        let warned = |words: &[&str]| unexpanded(&Vec::from_iter(words.iter().map(ToString::to_string))).is_some();
        assert!(warned(&["echo", "$MESOS_ARRAY_INDEX"]) && warned(&["ls", "|", "wc"]));
        assert!(!warned(&["echo $MESOS_ARRAY_INDEX"]) && !warned(&["bash", "-ec", "echo $RANK"]));
    }
}
