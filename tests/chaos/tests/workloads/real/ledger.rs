//! Reads the records that the real tasks write. `task.py` is their program.

use std::{
    collections::{BTreeMap, BTreeSet},
    fs::{self, File},
    path::{Path, PathBuf},
    time::{Duration, SystemTime, UNIX_EPOCH},
};

use mesos_conformance::Testbed;
use mesos_protocol::ids::TaskId;
use nix::unistd::Pid;
use serde::Deserialize;

use crate::workloads::{files, world::Task};

#[derive(Deserialize)]
struct Record {
    /// In seconds since 1970.
    started: f64,
    pid: i32,
    volume: Option<String>,
    variables: BTreeMap<String, String>,
}

struct Entry {
    path: PathBuf,
    id: TaskId,
    pid: Pid,
}

pub(super) struct Ledger {
    directory: PathBuf,
    /// The tasks' times count from it.
    origin: SystemTime,
    /// One for each task that has been reported, in the same order.
    entries: Vec<Entry>,
}

impl Ledger {
    pub(super) fn create(testbed: &Testbed, origin: SystemTime) -> Ledger {
        fs::write(testbed.path("task.py"), include_str!("task.py")).unwrap();
        let directory = testbed.path("ledger");
        fs::create_dir(&directory).unwrap();
        Ledger { directory, origin, entries: Vec::new() }
    }

    /// Adds the new tasks, and then notes the ends. In the other order, a task could seem to overlap with its successor.
    pub(super) fn update(&mut self, tasks: &mut Vec<Task>) {
        for path in self.new_records() {
            let record: Record = serde_json::from_slice(&fs::read(&path).unwrap()).unwrap();
            let pid = Pid::from_raw(record.pid);
            let task = self.task_of(record);
            self.entries.push(Entry { path, id: task.id.clone(), pid });
            tasks.push(task);
        }
        for (task, entry) in tasks.iter_mut().zip(&self.entries) {
            if task.ended.is_none() && !is_locked(&entry.path) {
                let last_touched = fs::metadata(&entry.path).unwrap().modified().unwrap();
                task.ended = Some(last_touched.duration_since(self.origin).unwrap_or_default());
            }
        }
    }

    /// Oldest first. A record is hidden until it is complete.
    fn new_records(&self) -> BTreeSet<PathBuf> {
        let mut paths = BTreeSet::new();
        for file in fs::read_dir(&self.directory).unwrap().flatten() {
            let is_hidden = file.file_name().to_string_lossy().starts_with('.');
            if !is_hidden && !self.entries.iter().any(|entry| entry.path == file.path()) {
                paths.insert(file.path());
            }
        }
        paths
    }

    fn task_of(&self, record: Record) -> Task {
        let Record { started, volume, variables, .. } = record;
        let host = variables["STORY_HOST"].clone();
        let port = variables.get("PORT").map_or("0", String::as_str);
        Task {
            // A command's executor has the id of its task.
            id: TaskId::new(variables["MESOS_EXECUTOR_ID"].as_str()).unwrap(),
            program: variables["PROGRAM"].clone(),
            release: variables["RELEASE"].parse().unwrap(),
            quality: files::quality_in(&variables),
            address: format!("{host}:{port}"),
            host,
            volume,
            is_idle: false,
            variables,
            started: (UNIX_EPOCH + Duration::from_secs_f64(started)).duration_since(self.origin).unwrap_or_default(),
            ended: None,
        }
    }

    /// The process of a task that still runs.
    pub(super) fn process_of(&self, task: &TaskId) -> Option<Pid> {
        let entry = self.entries.iter().find(|entry| entry.id == *task && is_locked(&entry.path))?;
        Some(entry.pid)
    }
}

fn is_locked(record: &Path) -> bool {
    File::open(record).unwrap().try_lock_shared().is_err()
}
