//! `mesos batch submit`.

mod flags;

use std::path::Path;

use mesos_client::{
    deploy::{kind::Kind, preview},
    failure::Failure,
    output::{self, complain},
    rest::read_text,
    stdin::Stdin,
};
use serde_json::json;

pub(crate) use self::flags::SubmitArgs;
use super::{client::Client, get::Destination, sbatch::attributes, submission::Submission, wait};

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
    if let [file] = args.command.as_slice()
        && let Some(kind) = kind_of_definition(Path::new(file))
    {
        return Err(Failure::new(format!("{file} is not a command; run `mesos {} deploy {file}`", kind.command())));
    }
    let stdin = if args.names_stdin() { Stdin::Empty } else { Stdin::inspect() };
    let mut submission = args.submission(stdin)?;
    submission.print_warnings(as_json);
    if stdin == (Stdin::Shared { has_data: true }) {
        let note = "note: stdin is left to the calling program, so a task that reads it fails; `--stdin -` passes it on";
        complain(note, as_json);
    }
    if args.dry_run {
        return Client::with(&args.scheduler, async |client| {
            apply_partition(client, &mut submission).await?;
            preview::print(client.cluster()?, &client.preview(&submission).await?, as_json).await
        });
    }
    let destination = (!submission.spec.collect.is_empty()).then(|| Destination::here(args.destroy_data));
    let mut submit = async |client: &Client| {
        apply_partition(client, &mut submission).await?;
        client.submit(&submission).await
    };
    if !args.wait {
        let job = Client::with(&args.scheduler, submit)?;
        return if as_json { output::json(&json!(job)) } else { output::line(job.id.to_string()) };
    }
    wait::run(&args.scheduler, destination.as_ref(), as_json, async |client| {
        let id = submit(client).await?.id;
        if !as_json {
            output::line(id.to_string())?;
        }
        Ok(id)
    })
}

async fn apply_partition(client: &Client, submission: &mut Submission) -> Result<(), Failure> {
    let Some(partitions) = &submission.partitions else { return Ok(()) };
    let constraint = attributes::partition_constraint(partitions, &client.hosts().await?).map_err(Failure::new)?;
    submission.spec.constraints.extend(constraint);
    Ok(())
}

fn kind_of_definition(file: &Path) -> Option<Kind> {
    file.extension().filter(|extension| ["json", "yaml", "yml"].iter().any(|known| extension == known))?;
    let text = read_text(file).ok().filter(|text| !text.starts_with("#!"))?;
    Kind::of(file, &text).ok()
}
