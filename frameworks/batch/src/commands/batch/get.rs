//! `mesos batch get`, and the copying during `submit --collect --wait`.

mod report;
mod sources;

use std::{collections::BTreeSet, path::PathBuf, time::Duration};

use clap::Args;
use libprocess::{collections::LookupMap, time::secs};
use mesos_client::{failure::Failure, output, remote::FAILOVER_TIMEOUT, table::printable};
use mesos_executors::batch::collected::{
    Collision, Download, DownloadError, NOT_COLLECTING, OMISSIONS_INDEX, Omissions, OtherFiles, Run, Target, UNMATCHED_INDEX,
};
use serde_json::json;

pub(super) use self::report::Copied;
use self::{
    report::MAX_MESSAGES,
    sources::{AgentFiles, Bundles},
};
use super::{JobArgs, client::Client, flags::shell_words, parse_indexes, wait};
use crate::model::{Indexes, JobId, JobSpec, JobState, JobView, Sandbox};

/// While a job runs, a sandbox that could not be read is left alone for this long.
const UNREADABLE_PAUSE: Duration = secs(60);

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
    #[arg(long = "tasks", value_name = "INDEXES", value_parser = parse_indexes)]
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
    /// Also replace local files that were not copied from this job, or have been changed since.
    #[arg(long)]
    destroy_data: bool,
}

impl Destination {
    fn flags(&self) -> String {
        let failed = if self.failed { " --failed" } else { "" };
        let unmatched = if self.unmatched { " --unmatched" } else { "" };
        let previous = if self.previous { " --previous" } else { "" };
        let tasks = self.indexes.as_ref().map(|indexes| format!(" --tasks {indexes}")).unwrap_or_default();
        format!("--to {}{tasks}{failed}{unmatched}{previous}", shell_words(&[self.to.to_string_lossy()]))
    }

    pub(super) fn here(destroy_data: bool) -> Destination {
        Destination { indexes: None, to: ".".into(), failed: false, unmatched: false, previous: false, destroy_data }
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
        }
        let copied = Collector::new(client, &job, &args.destination)?.finish().await?;
        Ok((job, copied))
    })?;
    if as_json {
        output::json(&json!(copied))?;
    }
    copied.report(&job, as_json)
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
    previous: bool,
    /// It copies the results of all tasks, and not those of an earlier run.
    takes_all: bool,
    target: Target,
    /// By position.
    is_wanted: Vec<bool>,
    /// No earlier position is wanted.
    first_wanted: usize,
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
        let other_files = if destination.destroy_data { OtherFiles::Replace } else { OtherFiles::Keep };
        // Another cluster may have a job with the same number.
        target.record_origin(format!("{id}@{:.0}", job.submitted * 1000.0), other_files);
        let accepted = if destination.unmatched { &["*".to_owned()] } else { &spec.collect[..] };
        target.expect(id, accepted).map_err(failed)?;
        // Without --collect, the unmatched files are the results.
        let takes_results = destination.unmatched == spec.collect.is_empty();
        Ok(Collector {
            client,
            job: id,
            layout,
            copied_sandboxes: BTreeSet::new(),
            with_failed: destination.failed,
            with_cancelled: false,
            unmatched: destination.unmatched,
            previous: destination.previous,
            takes_all: takes_results && destination.indexes.is_none() && !destination.previous,
            target,
            is_wanted,
            first_wanted: 0,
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
            let files_before = self.target.files();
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
                    // With --failed, the listing does not tell which tasks have succeeded.
                    if self.target.files() == files_before && !self.unmatched && !self.with_failed {
                        self.result.without_files.push(index);
                    }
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
        let (skipped, warnings): (Vec<_>, Vec<_>) = warnings.into_iter().partition(|line| line.starts_with(NOT_COLLECTING));
        if !self.unmatched {
            for line in skipped {
                self.result.add_uncollected(format!("task {index}: {line}"));
            }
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
        self.note_missing_results(&job).await;
        let Copied { errors, uncollected, .. } = &self.result;
        let has_all_files = errors.is_empty() && uncollected.is_empty() && self.target.kept.is_empty();
        if self.takes_all && job.state.has_ended() && has_all_files {
            self.client.mark_fetched(self.job).await;
        }
        let Target { copied, replaced, unchanged, kept, .. } = self.target;
        let mut result = Copied { copied, replaced, unchanged, kept, ..self.result };
        result.kept.sort_unstable();
        result.kept.dedup();
        result.without_files.sort_unstable();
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
        Ok(result)
    }

    /// Notes the wanted tasks that the scheduler has not listed, and the patterns that no file has matched.
    async fn note_missing_results(&mut self, job: &JobView) {
        let result = &mut self.result;
        result.missing.sort_unstable();
        result.unwritten.sort_unstable();
        // Only retried tasks have an earlier result, and a task that was cancelled before its start has written nothing.
        let expects_all = !(self.previous || (self.with_failed && job.state.has_ended()));
        if expects_all && let Some(spec) = &job.spec {
            let wanted = (0..).zip(&self.is_wanted).filter(|(_, is_wanted)| **is_wanted);
            for index in wanted.map(|(position, _)| spec.index_at(position)) {
                if result.missing.binary_search(&index).is_err() && result.unwritten.binary_search(&index).is_err() {
                    result.without_result.push(index);
                }
            }
            result.has_previous_runs = !result.without_result.is_empty() && self.client.has_previous_runs(job.id).await;
        }
        // Otherwise the pattern may be for a task whose files were not copied.
        if self.takes_all && !self.unmatched && job.state == JobState::Succeeded && result.errors.is_empty() {
            for pattern in self.target.unused_patterns() {
                result.add_uncollected(format!("no collected file matches {pattern}"));
            }
        }
    }
}
