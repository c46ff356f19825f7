//! The actor that moves waiting logs and manifests to the store. It alternates between a scan and a round of uploads.

use std::{
    collections::BTreeMap,
    io,
    sync::{Arc, atomic::Ordering},
    time::Duration,
};

use libprocess::{backoff, collections::LookupMap, os::blocking, prelude::*};
use mesos_containerizer::log_spool::{LogFile, Waiting};
use mesos_download::objects::{OBJECT_MAX, list_files};
use mesos_protocol::ids::ContainerId;

use super::{
    Archive,
    manifest::{COMPLETE, Manifest, SEVERAL_ROLES, container_directory, executor_directory, part_name, task_directory},
};

const SCAN_INTERVAL: Duration = secs(1);

/// The delay after a round that has uploaded something.
const BUSY_INTERVAL: Duration = millis(50);

const RETRY_MAX: Duration = secs(30);

/// A round starts no upload after this time, so that the backlog and its timeouts stay current.
const ROUND_MAX: Duration = secs(10);

/// Replaces `--log_archive_timeout` when the disk is short of space.
const FULL_DISK_TIMEOUT: Duration = mins(10);

/// Only this much of the end of a file is archived. A task can make a sparse file of any size at no cost.
const FILE_MAX: u64 = 4 << 30;

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Job {
    /// By its file name.
    Manifest(String),
    /// Archives the next object of a file.
    File(LogFile),
    /// The container has ended, and its files are archived.
    Complete(ContainerId),
}

#[derive(Debug)]
pub(super) struct Scan {
    manifests: Vec<String>,
    containers: Vec<Waiting>,
    disk_usage: f64,
}

#[derive(Debug)]
pub(super) enum Message {
    Scan,
    Scanned(io::Result<Scan>),
    /// For an unfinished file, with the position to continue from.
    Done(Job, io::Result<Option<u64>>),
    Dropped(io::Result<()>),
}

pub(super) struct Uploader {
    archive: Arc<Archive>,
    /// The rest of this round, in reverse order.
    jobs: Vec<Job>,
    round_ends: Duration,
    /// The next round begins after this job, so that one that always fails does not hold up the others.
    interrupted: Option<Job>,
    /// How far the files of several objects are archived.
    positions: LookupMap<LogFile, u64>,
    /// When the containers in the spool were first seen to have ended.
    ended: BTreeMap<ContainerId, Duration>,
    /// Files and bytes, at the last scan.
    backlog: (usize, u64),
    retry_delay: Duration,
    last_error: Option<String>,
}

impl Actor for Uploader {
    type Args = Arc<Archive>;
    type Message = Message;

    async fn start(archive: Arc<Archive>, ctx: &mut Context<Self>) -> Result<Self, Exit> {
        for name in ["log_archive/uploaded_bytes", "log_archive/failures", "log_archive/dropped_containers"] {
            ctx.node().metrics().counter(name).add(0);
        }
        scan_after(Duration::ZERO, ctx);
        Ok(Uploader {
            archive,
            jobs: Vec::new(),
            round_ends: Duration::ZERO,
            interrupted: None,
            positions: LookupMap::new(),
            ended: BTreeMap::new(),
            backlog: (0, 0),
            retry_delay: SCAN_INTERVAL,
            last_error: None,
        })
    }

    async fn handle(&mut self, message: Message, ctx: &mut Context<Self>) -> Result<(), Exit> {
        match message {
            Message::Scan => {
                let archive = self.archive.clone();
                ctx.pipe(blocking::run(move || archive.scan()), Message::Scanned);
            }
            Message::Scanned(Ok(scan)) => self.on_scanned(scan, ctx),
            Message::Done(job, Ok(position)) => self.on_done(job, position, ctx),
            Message::Done(job, Err(error)) => {
                self.interrupted = Some(job);
                self.on_failure(&error, ctx);
            }
            Message::Scanned(Err(error)) | Message::Dropped(Err(error)) => self.on_failure(&error, ctx),
            Message::Dropped(Ok(())) => scan_after(BUSY_INTERVAL, ctx),
        }
        Ok(())
    }

    fn inspect(&self) -> Inspection {
        let (files, bytes) = self.backlog;
        Inspection(serde_json::json!({
            "backlog_files": files,
            "backlog_bytes": bytes,
            "ended_containers": self.ended.len(),
            "last_error": self.last_error,
        }))
    }
}

fn scan_after(delay: Duration, ctx: &mut Context<Uploader>) {
    ctx.after(delay, "scan", Message::Scan);
}

impl Uploader {
    fn on_scanned(&mut self, scan: Scan, ctx: &mut Context<Self>) {
        let now = ctx.clock().now();
        let earlier = std::mem::take(&mut self.ended);
        let mut bytes = 0_u64;
        self.jobs = scan.manifests.into_iter().map(Job::Manifest).collect();
        for Waiting { container, has_ended, files } in scan.containers {
            if has_ended {
                self.ended.insert(container.clone(), earlier.get(&container).copied().unwrap_or(now));
                self.jobs.extend(files.is_empty().then_some(Job::Complete(container)));
            }
            bytes = files.iter().fold(bytes, |sum, file| sum.saturating_add(file.size));
            self.jobs.extend(files.into_iter().map(Job::File));
        }
        self.backlog = (self.jobs.len(), bytes);
        ctx.node().metrics().gauge("log_archive/backlog_files").set(self.jobs.len() as f64);
        ctx.node().metrics().gauge("log_archive/backlog_bytes").set(bytes as f64);

        self.jobs.sort();
        self.positions.retain(|file, _| self.jobs.binary_search(&Job::File(file.clone())).is_ok());
        let first = self.interrupted.take().map_or(0, |last| self.jobs.partition_point(|job| *job <= last));
        self.jobs.rotate_left(first);
        self.jobs.reverse();
        self.round_ends = now + ROUND_MAX;
        if self.jobs.is_empty() {
            scan_after(SCAN_INTERVAL, ctx);
        } else if !self.drop_expired(scan.disk_usage, ctx) {
            self.run_next(ctx);
        }
    }

    /// Returns whether there are any such containers.
    fn drop_expired(&self, disk_usage: f64, ctx: &mut Context<Self>) -> bool {
        let is_disk_full = disk_usage > 1.0 - self.archive.disk_headroom;
        let timeout = if is_disk_full { self.archive.timeout.min(FULL_DISK_TIMEOUT) } else { self.archive.timeout };
        let now = ctx.clock().now();
        let expired = self.ended.iter().filter(|(_, since)| now.saturating_sub(**since) > timeout);
        let expired: Vec<_> = expired.map(|(container, _)| container.clone()).collect();
        if expired.is_empty() {
            return false;
        }
        for container in &expired {
            tracing::warn!(%container, is_disk_full, "dropping logs that were not archived in time; see --log_archive_timeout");
        }
        ctx.node().metrics().counter("log_archive/dropped_containers").add(expired.len() as u64);
        let spool = self.archive.spool.clone();
        ctx.pipe(blocking::run(move || expired.iter().try_for_each(|id| spool.remove_container(id))), Message::Dropped);
        true
    }

    fn run_next(&mut self, ctx: &mut Context<Self>) {
        let Some(job) = self.jobs.pop() else { return scan_after(BUSY_INTERVAL, ctx) };
        let position = match &job {
            Job::File(file) => self.positions.get(file).copied().unwrap_or(file.size.saturating_sub(FILE_MAX)),
            _ => 0,
        };
        ctx.pipe(self.archive.clone().run(job.clone(), position), |result| Message::Done(job, result));
    }

    fn on_done(&mut self, job: Job, position: Option<u64>, ctx: &mut Context<Self>) {
        self.retry_delay = SCAN_INTERVAL;
        self.last_error = None;
        if let (Job::File(file), Some(position)) = (&job, position) {
            self.positions.insert(file.clone(), position);
            self.jobs.push(job.clone());
        }
        if ctx.clock().now() < self.round_ends {
            return self.run_next(ctx);
        }
        self.interrupted = Some(job);
        scan_after(Duration::ZERO, ctx);
    }

    fn on_failure(&mut self, error: &io::Error, ctx: &mut Context<Self>) {
        tracing::warn!(%error, "cannot archive logs; will retry");
        ctx.node().metrics().counter("log_archive/failures").add(1);
        self.last_error = Some(error.to_string());
        scan_after(self.retry_delay, ctx);
        self.retry_delay = backoff::doubled(self.retry_delay, RETRY_MAX);
    }
}

impl Archive {
    /// Blocks.
    fn scan(&self) -> io::Result<Scan> {
        let names = list_files(&self.manifests)?.into_iter().map(|(name, _)| name);
        let manifests: Vec<_> = names.filter(|name| name.ends_with(".json")).collect();
        self.manifest_count.store(manifests.len(), Ordering::Relaxed);
        let disk_usage = mesos_os::paths::disk_usage(&self.manifests)?;
        Ok(Scan { manifests, containers: self.spool.scan()?, disk_usage })
    }

    /// For a file with more to archive, returns the position to continue from.
    async fn run(self: Arc<Self>, job: Job, position: u64) -> io::Result<Option<u64>> {
        let spool = self.spool.clone();
        match job {
            Job::Manifest(name) => self.upload_manifest(&name).await?,
            Job::File(file) => return self.upload_part(file, position).await,
            Job::Complete(container) => {
                self.store.put(&container_directory(&container), COMPLETE, Vec::new()).await?;
                blocking::run(move || spool.remove_container(&container)).await?;
            }
        }
        Ok(None)
    }

    async fn upload_manifest(&self, name: &str) -> io::Result<()> {
        let (disk, path) = (self.node.disk(), self.manifests.join(name));
        let bytes = disk.read(&path).await?;
        let manifest = Manifest::parse(&bytes).map_err(|error| io::Error::other(format!("{}: {error}", path.display())))?;
        if manifest.role.is_none() {
            self.store.put(&container_directory(&manifest.container_id), SEVERAL_ROLES, Vec::new()).await?;
        }
        if let Some(executor_id) = &manifest.executor_id {
            self.store.put(&executor_directory(executor_id), name, bytes.clone()).await?;
        }
        self.store.put(&task_directory(&manifest.task_id), name, bytes).await?;
        disk.remove(&path).await
    }

    async fn upload_part(&self, file: LogFile, position: u64) -> io::Result<Option<u64>> {
        let (spool, source) = (self.spool.clone(), file.clone());
        let data = blocking::run(move || spool.read(&source, position, OBJECT_MAX)).await?;
        let length = data.len() as u64;
        if length > 0 {
            let name = part_name(&file.stream, file.offset.saturating_add(position));
            self.store.put(&container_directory(&file.container), &name, data).await?;
            self.node.metrics().counter("log_archive/uploaded_bytes").add(length);
        }
        if length > 0 && position + length < file.size {
            return Ok(Some(position + length));
        }
        let spool = self.spool.clone();
        blocking::run(move || spool.remove_file(&file)).await.map(|()| None)
    }
}
