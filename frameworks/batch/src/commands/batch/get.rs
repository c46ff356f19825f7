//! `mesos batch get`, and the copying during `submit --collect --wait`.

mod sources;

use std::{
    collections::BTreeSet,
    io::{self, Write},
    path::PathBuf,
    time::Duration,
};

use clap::Args;
use libprocess::{internal::collections::LookupMap, time::secs};
use mesos_client::{
    failure::Failure,
    output::{self, complain},
    remote::FAILOVER_TIMEOUT,
    table::printable,
};
use mesos_executors::internal::batch::collected::{
    Collision, Download, DownloadError, OMISSIONS_INDEX, Omissions, Run, Target, UNMATCHED_INDEX,
};
use serde::Serialize;
use serde_json::json;

use self::sources::{AgentFiles, Bundles};
use super::{JobArgs, client::Client, flags::shell_words, parse_indexes, wait};
use crate::model::{Indexes, JobId, JobSpec, JobState, JobView, Sandbox};

/// While a job runs, a sandbox that could not be read is left alone for this long.
const UNREADABLE_PAUSE: Duration = secs(60);
/// The number of collisions and errors that are described.
const MAX_MESSAGES: usize = 5;
/// The number of ranges in the advice to run tasks again.
const MAX_ADVISED: usize = 200;

#[derive(Args, Debug)]
pub(crate) struct GetArgs {
    #[command(flatten)]
    pub(super) job: JobArgs,
    #[command(flatten)]
    destination: Destination,
    /// Go on copying as tasks end, and then report as `mesos batch wait` does.
    #[arg(long)]
    wait: bool,
}

/// Which tasks' files go where.
#[derive(Args, Debug)]
pub(super) struct Destination {
    /// Only these tasks, as in 3 or 1-10,15 [default: all].
    #[arg(value_parser = parse_indexes)]
    indexes: Option<Indexes>,
    /// Copy into this directory.
    #[arg(long, default_value = ".", value_name = "DIR")]
    to: PathBuf,
    /// Also copy the files of failed and cancelled tasks, which may be incomplete.
    #[arg(long)]
    failed: bool,
    /// Copy the files that the tasks wrote and no pattern of --collect matches, also if the job has none.
    #[arg(long)]
    unmatched: bool,
    /// Of the tasks that were retried after a success, copy the files of that success.
    #[arg(long, conflicts_with_all = ["failed", "wait"])]
    previous: bool,
}

impl Destination {
    fn flags(&self) -> String {
        let failed = if self.failed { " --failed" } else { "" };
        let unmatched = if self.unmatched { " --unmatched" } else { "" };
        let previous = if self.previous { " --previous" } else { "" };
        format!("--to {}{failed}{unmatched}{previous}", shell_words(&[self.to.to_string_lossy()]))
    }

    pub(super) fn here() -> Destination {
        Destination { indexes: None, to: ".".into(), failed: false, unmatched: false, previous: false }
    }
}

pub(super) fn run(args: &GetArgs, as_json: bool) -> Result<(), Failure> {
    let JobArgs { id, scheduler, .. } = &args.job;
    if args.wait {
        return wait::run(scheduler, Some(&args.destination), as_json, async |_| Ok(*id));
    }
    let (job, copied) = Client::with(scheduler, async |client| {
        let job = client.job(*id).await?;
        if args.destination.previous {
            client.select_previous_run();
        } else if job.state != JobState::Succeeded && client.has_previous_runs(*id).await {
            complain("warning: some tasks had succeeded before their retry; add --previous to get those files", as_json);
        }
        let copied = Collector::new(client, &job, &args.destination)?.finish().await?;
        Ok((job, copied))
    })?;
    if as_json {
        output::json(&json!(copied))?;
    }
    if args.destination.previous {
        return copied.report(&job, as_json);
    }
    let unfinished = job.counts.waiting + job.counts.running;
    if unfinished > 0 && args.destination.indexes.is_none() {
        complain(&format!("warning: {unfinished} tasks have not ended; add --wait to get their files too"), as_json);
    }
    if job.counts.failed > 0 && !args.destination.failed {
        complain(&format!("warning: {} tasks failed; add --failed to get their files too", job.counts.failed), as_json);
    }
    if job.state == JobState::Cancelled && !args.destination.failed {
        complain("warning: add --failed to get the files of cancelled tasks too", as_json);
    }
    copied.report(&job, as_json)
}

/// The result of the copying.
#[derive(Default, Serialize)]
pub(super) struct Copied {
    copied: u64,
    replaced: u64,
    unchanged: u64,
    renamed: usize,
    /// The indexes of the tasks whose files could not be read.
    missing: Vec<u64>,
    /// The indexes of the tasks whose files could not be written.
    unwritten: Vec<u64>,
    /// The indexes of the tasks whose unmatched files were too large to keep.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    discarded: Vec<u64>,
    #[serde(skip)]
    flags: String,
    #[serde(skip)]
    warnings: Vec<String>,
    #[serde(skip)]
    errors: Vec<String>,
}

impl Copied {
    /// Prints it on stderr, and fails if files are missing.
    pub(super) fn report(&self, job: &JobView, as_json: bool) -> Result<(), Failure> {
        for warning in &self.warnings {
            complain(&format!("warning: {}", printable(warning)), as_json);
        }
        if !as_json {
            let mut text = format!("copied {} {}", self.copied, if self.copied == 1 { "file" } else { "files" });
            if self.replaced > 0 {
                text += &format!("; replaced {} of the same name", self.replaced);
            }
            if self.unchanged > 0 {
                text += &format!("; {} already there", self.unchanged);
            }
            // The exit status tells the result even if stderr is closed.
            let _ = writeln!(io::stderr(), "{text}");
        }
        if self.errors.is_empty() {
            return Ok(());
        }
        let id = job.id;
        let count = self.missing.len() + self.unwritten.len() + self.discarded.len();
        let flags = &self.flags;
        let causes = printable(&self.errors.join("; "));
        let mut why = format!("the files of {count} tasks were not copied: {causes}");
        if count > self.discarded.len() {
            why += &format!(". To try again, run `mesos batch get {id} {flags}`");
        }
        if !self.unwritten.is_empty() {
            why += " once that is fixed, or with another directory after --to";
        }
        if !self.missing.is_empty() {
            let ranges = self.missing.chunk_by(|one, next| one + 1 == *next).take(MAX_ADVISED).map(|range| match range {
                [first, .., last] => format!("{first}-{last}"),
                _ => range[0].to_string(),
            });
            let indexes = Vec::from_iter(ranges).join(",");
            why += &format!(". If they are lost, {}", rerun_advice(job, &indexes));
        }
        Err(Failure::new(why))
    }

    fn add_error(&mut self, why: String) {
        if self.errors.len() < MAX_MESSAGES && !self.errors.contains(&why) {
            self.errors.push(why);
        }
    }
}

fn rerun_advice(job: &JobView, indexes: &str) -> String {
    match &job.spec {
        Some(spec) if spec.gang.is_some() => "submit the gang again".to_owned(),
        Some(spec) if job.state == JobState::Succeeded && spec.loses_input_on_success() => {
            format!("submit the tasks {indexes} as a new job")
        }
        _ => format!("run `mesos batch retry {} {indexes}`", job.id),
    }
}

/// Where a job's files are in its sandboxes.
#[derive(Clone, Copy)]
enum Layout {
    Collected,
    TaskDirectories,
    SharedSandbox,
}

impl Layout {
    fn of(job: &JobView, spec: &JobSpec, destination: &Destination) -> Result<Layout, Failure> {
        let id = job.id;
        if !spec.collect.is_empty() {
            return Ok(Layout::Collected);
        }
        if let Some(directory) = &spec.wdir {
            return Err(Failure::new(format!("job {id} collects no files; its tasks write to {}", printable(directory))));
        }
        // A sandbox also has the uploads, which must not replace their originals.
        let is_here = destination.to.canonicalize().ok() == std::env::current_dir().ok();
        if !destination.unmatched || is_here || !job.state.has_ended() {
            return Err(Failure::new(format!(
                "job {id} collects no files, because it has no --collect; once it has ended, \
                 `mesos batch get {id} --unmatched --to job-{id}` copies all that it has left"
            )));
        }
        Ok(if spec.has_task_directories() { Layout::TaskDirectories } else { Layout::SharedSandbox })
    }
}

/// Copies the files of each task once.
pub(super) struct Collector<'a> {
    client: &'a Client,
    job: JobId,
    layout: Layout,
    /// The executors whose shared sandbox has been copied.
    copied_sandboxes: BTreeSet<u32>,
    with_failed: bool,
    with_cancelled: bool,
    unmatched: bool,
    /// It copies the collected files of all tasks, and not of an earlier run.
    takes_all: bool,
    target: Target,
    /// By position.
    is_wanted: Vec<bool>,
    /// No earlier position is wanted.
    first_wanted: usize,
    copied_tasks: usize,
    warned_tasks: usize,
    /// How long to wait for an agent.
    timeout: Duration,
    /// When each executor's sandbox could not be read.
    unreadable: LookupMap<u32, Duration>,
    result: Copied,
}

impl<'a> Collector<'a> {
    pub(super) fn new(client: &'a Client, job: &JobView, destination: &Destination) -> Result<Collector<'a>, Failure> {
        let id = job.id;
        let spec = job.spec.as_ref().ok_or_else(|| Failure::new(format!("the scheduler did not describe job {id}")))?;
        let layout = Layout::of(job, spec, destination)?;
        let mut is_wanted = vec![destination.indexes.is_none(); spec.total() as usize];
        if let Some(indexes) = &destination.indexes {
            for position in indexes.iter().filter_map(|index| spec.position_of(index)) {
                is_wanted[position as usize] = true;
            }
            if !is_wanted.contains(&true) {
                return Err(Failure::new(format!("job {id} has no task {indexes}")));
            }
        }
        let failed = |error| Failure::new(format!("cannot copy into {}: {error}", destination.to.display()));
        let mut target = Target::open(&destination.to).map_err(failed)?;
        let accepted = if destination.unmatched { &["*".to_owned()] } else { &spec.collect[..] };
        target.expect(id, accepted).map_err(failed)?;
        Ok(Collector {
            client,
            job: id,
            layout,
            copied_sandboxes: BTreeSet::new(),
            with_failed: destination.failed,
            with_cancelled: false,
            unmatched: destination.unmatched,
            takes_all: destination.indexes.is_none() && !destination.unmatched && !destination.previous,
            target,
            is_wanted,
            first_wanted: 0,
            copied_tasks: 0,
            warned_tasks: 0,
            timeout: Duration::ZERO,
            unreadable: LookupMap::new(),
            result: Copied { flags: destination.flags(), ..Copied::default() },
        })
    }

    /// Copies the files of the tasks that have ended since the last call. What fails is tried again by the next.
    pub(super) async fn copy_ended(&mut self) -> Result<(), Failure> {
        self.result.errors.clear();
        self.result.missing.clear();
        self.result.unwritten.clear();
        self.copied_sandboxes.clear();
        while self.is_wanted.get(self.first_wanted) == Some(&false) {
            self.first_wanted += 1;
        }
        let mut next = Some(self.first_wanted as u32);
        while let Some(from) = next {
            let page = self.client.outputs(self.job, from, self.with_failed).await?;
            for (executor, runs) in page.listing.by_executor() {
                self.copy_runs(executor, page.sandboxes.get(&executor), runs).await;
            }
            next = page.listing.next;
        }
        Ok(())
    }

    async fn copy_runs(&mut self, executor: u32, sandbox: Option<&Sandbox>, runs: Vec<Run>) {
        let clock = self.client.node().clock();
        let files = AgentFiles::new(self.client, sandbox, self.timeout);
        let open = |index| Download::new(Bundles { files: &files, index, with_cancelled: self.with_cancelled });
        let mut download = open(self.unmatched.then_some(UNMATCHED_INDEX));
        let mut omitted = matches!(self.layout, Layout::Collected).then(|| open(Some(OMISSIONS_INDEX)));
        for (position, index) in runs.into_iter().flat_map(Run::tasks) {
            let Some(is_wanted @ true) = self.is_wanted.get_mut(position as usize) else { continue };
            if self.unreadable.get(&executor).is_some_and(|since| clock.now() < *since + UNREADABLE_PAUSE) {
                self.result.missing.push(index);
                continue;
            }
            let copied = match self.layout {
                Layout::Collected => download.copy(position, index, &mut self.target).await,
                Layout::TaskDirectories => files.copy_directory(Some(position), index, &mut self.target).await,
                Layout::SharedSandbox if self.copied_sandboxes.contains(&executor) => Ok(()),
                Layout::SharedSandbox => {
                    self.copied_sandboxes.insert(executor);
                    files.copy_directory(None, index, &mut self.target).await
                }
            };
            let omissions = match (copied, &mut omitted) {
                (Ok(()), Some(download)) => download.omissions(position).await,
                (copied, _) => copied.map(|()| Omissions::default()),
            };
            match omissions {
                Ok(omissions) => {
                    *is_wanted = false;
                    self.copied_tasks += 1;
                    self.note_omissions(index, omissions);
                }
                Err(error @ DownloadError::Target(..)) => {
                    self.result.unwritten.push(index);
                    self.result.add_error(error.to_string());
                }
                Err(error) => {
                    if matches!(error, DownloadError::Source(_)) {
                        self.unreadable.insert(executor, clock.now());
                    }
                    self.result.missing.push(index);
                    self.result.add_error(error.to_string());
                }
            }
            self.note_collisions();
        }
    }

    fn note_omissions(&mut self, index: u64, Omissions { warnings, discarded }: Omissions) {
        if discarded > 0 && self.unmatched {
            self.result.discarded.push(index);
        }
        self.warned_tasks += usize::from(!warnings.is_empty());
        if self.warned_tasks <= MAX_MESSAGES {
            self.result.warnings.extend(warnings.iter().map(|warning| format!("task {index}: {warning}")));
        }
    }

    fn note_collisions(&mut self) {
        for Collision { path, first, second, saved_as } in self.target.collisions.drain(..) {
            self.result.renamed += 1;
            if self.result.renamed <= MAX_MESSAGES {
                let warning =
                    format!("tasks {first} and {second} both wrote {path:?}; that of task {second} is {saved_as:?}");
                self.result.warnings.push(warning);
            }
        }
    }

    /// Copies the rest, and waits a while for agents that do not answer.
    pub(super) async fn finish(mut self) -> Result<Copied, Failure> {
        self.timeout = FAILOVER_TIMEOUT;
        self.unreadable.clear();
        // Read before the copying, during which a job may end with further files.
        let job = self.client.job(self.job).await?;
        self.with_cancelled = self.with_failed && job.counts.cancelled > 0;
        self.copy_ended().await?;
        if self.takes_all && job.state.has_ended() && self.result.errors.is_empty() {
            self.client.mark_fetched(self.job).await;
        }
        let Target { copied, replaced, unchanged, .. } = self.target;
        let mut result = Copied { copied, replaced, unchanged, ..self.result };
        result.missing.sort_unstable();
        if result.renamed > MAX_MESSAGES {
            result
                .warnings
                .push(format!("{} files were renamed in all; put $MESOS_ARRAY_INDEX into the names", result.renamed));
        }
        if self.warned_tasks > MAX_MESSAGES {
            result.warnings.push(format!("{} tasks have such warnings in their stderr", self.warned_tasks));
        }
        if !result.discarded.is_empty() {
            result.add_error(
                "their agents had no space for all unmatched files; submit them with a --collect for those".into(),
            );
        }
        if self.copied_tasks > 0 && !self.unmatched {
            let failed = if self.with_failed { " --failed" } else { "" };
            for pattern in self.target.unused_patterns().take(MAX_MESSAGES) {
                result.warnings.push(format!(
                    "no collected file matches {pattern}; `mesos batch get {}{failed} --unmatched --to DIR` copies their other files",
                    self.job
                ));
            }
        }
        Ok(result)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{commands::batch::views::tests::job, model::Counts};

    #[test]
    fn retry_is_advised_only_where_it_is_accepted() {
        let lines = json!({ "input": { "lines": 2, "line_bytes": 4 } });
        for (state, spec, advice) in [
            (JobState::Succeeded, json!({}), "run `mesos batch retry 7 1-2`"),
            (JobState::Failed, lines.clone(), "run `mesos batch retry 7 1-2`"),
            (JobState::Succeeded, lines, "submit the tasks 1-2 as a new job"),
            (JobState::Succeeded, json!({ "gang": 3 }), "submit the gang again"),
        ] {
            let job = JobView { spec: serde_json::from_value(spec).unwrap(), ..job(state, Counts::default()) };
            assert_eq!(rerun_advice(&job, "1-2"), advice);
        }
    }
}
