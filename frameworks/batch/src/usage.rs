//! What each task of a job has used.
//!
//! A page has up to 256 tasks. Each is three little-endian `f32`: seconds, CPU seconds and peak memory in MiB. Zeros stand for
//! a task without figures.

use std::{
    collections::{BTreeMap, BTreeSet},
    mem::take,
};

use libprocess::collections::Collect;
use mesos_executors::batch::protocol::Details;
use mesos_framework::prelude::*;
use mesos_protocol::values::Blob;

use crate::{
    model::{JobId, TaskUsage},
    storage::{self, item_key, key},
};

const PAGE: u32 = 256;
const TASK_BYTES: usize = 12;

#[derive(Default)]
pub(crate) struct Usages {
    pages: BTreeMap<u32, Vec<u8>>,
    changed: BTreeSet<u32>,
    /// The size of the pages.
    bytes: usize,
    /// It outlasts the pages.
    pub(crate) max: Option<TaskUsage>,
}

impl Usages {
    pub(crate) fn load(pages: BTreeMap<u32, Blob>, max: Option<TaskUsage>) -> Usages {
        let bytes = pages.values().map(|page| page.len()).sum();
        let pages = pages.into_iter().map(|(number, page)| (number, page.to_vec())).collect_map();
        Usages { pages, changed: BTreeSet::new(), bytes, max }
    }

    pub(crate) fn bytes(&self) -> usize {
        self.bytes
    }

    pub(crate) fn get(&self, position: u32) -> Option<TaskUsage> {
        let (tasks, _) = self.pages.get(&(position / PAGE))?.as_chunks::<TASK_BYTES>();
        let bytes = tasks.get((position % PAGE) as usize).filter(|bytes| **bytes != [0; TASK_BYTES])?;
        let (values, _) = bytes.as_chunks();
        let rounded = |number: usize| (f64::from(f32::from_le_bytes(values[number])) * 1000.0).round() / 1000.0;
        Some(TaskUsage { seconds: rounded(0), cpu_seconds: rounded(1), peak_mem: rounded(2) })
    }

    pub(crate) fn record(&mut self, position: u32, details: &Details) {
        let mebibytes = details.usage.peak_memory as f32 / (1 << 20) as f32;
        let values = [details.elapsed.as_secs_f32(), details.usage.cpu.as_secs_f32(), mebibytes];
        let page = self.pages.entry(position / PAGE).or_default();
        let start = (position % PAGE) as usize * TASK_BYTES;
        let growth = (start + TASK_BYTES).saturating_sub(page.len());
        page.resize(page.len() + growth, 0);
        page[start..start + TASK_BYTES].copy_from_slice(values.map(f32::to_le_bytes).as_flattened());
        self.bytes += growth;
        self.changed.insert(position / PAGE);

        let Some(usage) = self.get(position) else { return };
        let max = self.max.get_or_insert(usage);
        max.seconds = max.seconds.max(usage.seconds);
        max.cpu_seconds = max.cpu_seconds.max(usage.cpu_seconds);
        max.peak_mem = max.peak_mem.max(usage.peak_mem);
    }

    pub(crate) fn flush(&mut self, job: JobId, step: &mut Step) {
        if let Some(max) = &self.max
            && !self.changed.is_empty()
        {
            storage::put(step, key(storage::MAX_USAGE, job), max);
        }
        for number in take(&mut self.changed) {
            storage::put_bytes(step, item_key(storage::USAGE, job, number), &self.pages[&number]);
        }
    }

    /// Returns false if there is no page.
    pub(crate) fn drop_first_page(&mut self, job: JobId, step: &mut Step) -> bool {
        let Some((number, page)) = self.pages.pop_first() else { return false };
        self.bytes -= page.len();
        self.changed.remove(&number);
        step.delete(item_key(storage::USAGE, job, number));
        true
    }
}
