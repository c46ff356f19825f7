//! The state of each task of a job, stored in run-length encoded pages.
//!
//! A page holds 1,024 tasks as runs of 8 bytes: the length, the status, the attempt, the exit code, and the executor's number
//! in little-endian order. The tasks of a missing page have not run.

use std::{borrow::Cow, collections::BTreeMap, mem::take, ops::Range};

use mesos_protocol::values::Blob;

const PAGE: u32 = 1024;
const RUN_BYTES: usize = 8;

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum Status {
    #[default]
    Waiting = 0,
    /// An executor runs it, or has it in its queue.
    Assigned = 1,
    Succeeded = 2,
    Failed = 3,
    TimedOut = 4,
    OutOfMemory = 5,
    OutOfDisk = 6,
    /// A user has cancelled this task.
    Cancelled = 7,
    /// It waits for the tasks with its index in other jobs.
    Blocked = 8,
}

impl Status {
    pub(crate) fn is_failure(self) -> bool {
        matches!(self, Status::Failed | Status::TimedOut | Status::OutOfMemory | Status::OutOfDisk)
    }

    pub(crate) fn is_unfinished(self) -> bool {
        matches!(self, Status::Waiting | Status::Assigned | Status::Blocked)
    }
}

const STATUSES: [Status; 9] = [
    Status::Waiting,
    Status::Assigned,
    Status::Succeeded,
    Status::Failed,
    Status::TimedOut,
    Status::OutOfMemory,
    Status::OutOfDisk,
    Status::Cancelled,
    Status::Blocked,
];

/// One task.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Cell {
    pub(crate) status: Status,
    pub(crate) attempt: u8,
    pub(crate) exit_code: u8,
    /// The number of the executor that had it last, or 0.
    pub(crate) executor: u32,
}

impl Cell {
    /// It never returns to 0, which means the first run.
    pub(crate) fn next_attempt(&self) -> u8 {
        self.attempt.wrapping_add(1).max(1)
    }

    /// How a failed task ended, as the rest of a sentence.
    pub(crate) fn failure(self) -> String {
        match self.status {
            Status::TimedOut => "exceeded the time limit".to_owned(),
            Status::OutOfMemory => "exceeded its memory limit".to_owned(),
            Status::OutOfDisk => "exceeded its disk limit".to_owned(),
            _ => format!("exited with status {}", self.exit_code),
        }
    }
}

pub(crate) struct Progress {
    total: u32,
    pages: BTreeMap<u32, Blob>,
    /// Pages that have changed since the last flush.
    open: BTreeMap<u32, Vec<Cell>>,
    /// By status.
    counts: [u32; STATUSES.len()],
    /// The start and end of each range of waiting tasks.
    waiting: BTreeMap<u32, u32>,
    page_bytes: usize,
}

impl Progress {
    pub(crate) fn new(total: u32) -> Progress {
        let (pages, open) = (BTreeMap::new(), BTreeMap::new());
        let mut counts = [0; STATUSES.len()];
        counts[Status::Waiting as usize] = total;
        Progress { total, pages, open, counts, waiting: BTreeMap::from([(0, total)]), page_bytes: 0 }
    }

    /// Also returns the assigned tasks, each with its executor.
    pub(crate) fn load(total: u32, pages: BTreeMap<u32, Blob>) -> Result<(Progress, Vec<(u32, u32)>), String> {
        let mut progress = Progress { counts: Default::default(), waiting: BTreeMap::new(), ..Progress::new(total) };
        let mut assigned = Vec::new();
        for page in 0..total.div_ceil(PAGE) {
            let span = progress.span(page);
            let runs = match pages.get(&page) {
                Some(bytes) => decode(bytes, span.len()).ok_or_else(|| format!("page {page} is malformed"))?,
                None => vec![(span.end - span.start, Cell::default())],
            };
            let mut start = span.start;
            for (length, cell) in runs {
                progress.counts[cell.status as usize] += length;
                match cell.status {
                    Status::Waiting => progress.add_waiting(start..start + length),
                    Status::Assigned => assigned.extend((start..start + length).map(|position| (position, cell.executor))),
                    _ => {}
                }
                start += length;
            }
        }
        progress.page_bytes = pages.values().map(|bytes| bytes.len()).sum();
        progress.pages = pages;
        Ok((progress, assigned))
    }

    pub(crate) fn count(&self, status: Status) -> u32 {
        self.counts[status as usize]
    }

    pub(crate) fn failed(&self) -> u32 {
        STATUSES.into_iter().filter(|status| status.is_failure()).map(|status| self.count(status)).sum()
    }

    pub(crate) fn unfinished(&self) -> u32 {
        self.runnable() + self.count(Status::Blocked)
    }

    pub(crate) fn runnable(&self) -> u32 {
        self.count(Status::Waiting) + self.count(Status::Assigned)
    }

    pub(crate) fn waiting(&self) -> impl Iterator<Item = u32> {
        self.waiting.iter().flat_map(|(start, end)| *start..*end)
    }

    /// How much the stored pages can still grow.
    pub(crate) fn possible_growth(&self) -> usize {
        (self.total as usize * RUN_BYTES).saturating_sub(self.page_bytes)
    }

    pub(crate) fn stored_pages(&self) -> impl Iterator<Item = u32> {
        self.pages.keys().copied()
    }

    /// Reads a task's status without opening its page.
    pub(crate) fn status(&self, position: u32) -> Status {
        let page = position / PAGE;
        let mut rest = (position % PAGE) as usize;
        if let Some(cells) = self.open.get(&page) {
            return cells[rest].status;
        }
        for &[length, status, ..] in self.pages.get(&page).into_iter().flat_map(|bytes| bytes.as_chunks::<RUN_BYTES>().0) {
            if rest < usize::from(length) {
                return STATUSES[usize::from(status)];
            }
            rest -= usize::from(length);
        }
        Status::Waiting
    }

    pub(crate) fn set_status(&mut self, position: u32, status: Status) {
        let cell = self.get(position);
        self.set(position, Cell { status, ..cell });
    }

    /// The tasks whose status passes a test.
    pub(crate) fn positions(&self, test: impl Fn(Status) -> bool) -> Vec<u32> {
        self.cells(0).filter(|(_, cell)| test(cell.status)).map(|(position, _)| position).collect()
    }

    /// Reads a task that is about to change.
    pub(crate) fn get(&mut self, position: u32) -> Cell {
        *self.open_cell(position)
    }

    pub(crate) fn set(&mut self, position: u32, cell: Cell) {
        let old = std::mem::replace(self.open_cell(position), cell);
        self.counts[old.status as usize] -= 1;
        self.counts[cell.status as usize] += 1;
        match (old.status == Status::Waiting, cell.status == Status::Waiting) {
            (true, false) => self.remove_waiting(position),
            (false, true) => self.add_waiting(position..position + 1),
            _ => {}
        }
    }

    /// The tasks from a position on.
    pub(crate) fn cells(&self, from: u32) -> impl Iterator<Item = (u32, Cell)> {
        let pages =
            (from / PAGE..self.total.div_ceil(PAGE)).flat_map(|page| self.span(page).zip(self.page(page).into_owned()));
        pages.skip_while(move |(position, _)| *position < from)
    }

    /// Encodes the pages that have changed, and returns them.
    pub(crate) fn flush(&mut self) -> Vec<(u32, Blob)> {
        let mut changed = Vec::new();
        for (page, cells) in take(&mut self.open) {
            let bytes = encode(&cells);
            self.page_bytes += bytes.len();
            let old = self.pages.insert(page, bytes.clone());
            self.page_bytes -= old.as_ref().map_or(0, |old| old.len());
            if old.as_ref() != Some(&bytes) {
                changed.push((page, bytes));
            }
        }
        changed
    }

    fn span(&self, page: u32) -> Range<u32> {
        page * PAGE..self.total.min((page + 1) * PAGE)
    }

    fn page(&self, page: u32) -> Cow<'_, [Cell]> {
        let length = self.span(page).len();
        match (self.open.get(&page), self.pages.get(&page)) {
            (Some(cells), _) => Cow::Borrowed(cells),
            (None, Some(bytes)) => {
                let runs = decode(bytes, length).expect("pages are checked when they are loaded");
                runs.into_iter().flat_map(|(length, cell)| std::iter::repeat_n(cell, length as usize)).collect()
            }
            (None, None) => Cow::Owned(vec![Cell::default(); length]),
        }
    }

    fn open_cell(&mut self, position: u32) -> &mut Cell {
        let page = position / PAGE;
        let closed = if self.open.contains_key(&page) { Vec::new() } else { self.page(page).into_owned() };
        &mut self.open.entry(page).or_insert(closed)[(position % PAGE) as usize]
    }

    fn add_waiting(&mut self, range: Range<u32>) {
        let end = self.waiting.remove(&range.end).unwrap_or(range.end);
        match self.waiting.range_mut(..range.start).next_back() {
            Some((_, previous_end)) if *previous_end == range.start => *previous_end = end,
            _ => _ = self.waiting.insert(range.start, end),
        }
    }

    fn remove_waiting(&mut self, position: u32) {
        let Some((&start, &end)) = self.waiting.range(..=position).next_back() else { return };
        self.waiting.remove(&start);
        self.waiting.extend([(start, position), (position + 1, end)].into_iter().filter(|(start, end)| start < end));
    }
}

fn encode(cells: &[Cell]) -> Blob {
    let mut bytes = Vec::new();
    for run in cells.chunk_by(Cell::eq).flat_map(|run| run.chunks(u8::MAX.into())) {
        let cell = run[0];
        bytes.extend([run.len() as u8, cell.status as u8, cell.attempt, cell.exit_code]);
        bytes.extend(cell.executor.to_le_bytes());
    }
    bytes.into()
}

/// Returns the runs of a page, if they cover exactly `length` tasks.
fn decode(bytes: &[u8], length: usize) -> Option<Vec<(u32, Cell)>> {
    let (chunks, rest) = bytes.as_chunks::<RUN_BYTES>();
    let mut runs = Vec::new();
    for &[length, status, attempt, exit_code, executor @ ..] in chunks {
        if length == 0 {
            return None;
        }
        let status = *STATUSES.get(usize::from(status))?;
        runs.push((u32::from(length), Cell { status, attempt, exit_code, executor: u32::from_le_bytes(executor) }));
    }
    (rest.is_empty() && runs.iter().map(|(length, _)| *length as usize).sum::<usize>() == length).then_some(runs)
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #![proptest_config(ProptestConfig::with_cases(48))]
        #[test]
        fn behaves_like_a_vector_across_reloads(
            total in 1..2500u32,
            changes in prop::collection::vec((any::<u32>(), 1..400u32, 0..STATUSES.len(), 0..3u32, any::<bool>()), 0..12),
        ) {
            let (mut progress, mut model) = (Progress::new(total), vec![Cell::default(); total as usize]);
            let mut stored = BTreeMap::new();
            for (start, length, status, executor, reloads) in changes {
                let cell = Cell { status: STATUSES[status], attempt: status as u8, exit_code: length as u8, executor };
                for position in (start % total..total).take(length as usize) {
                    progress.set(position, cell);
                    model[position as usize] = cell;
                }
                if reloads {
                    stored.extend(progress.flush());
                    let (loaded, assigned) = Progress::load(total, stored.clone()).unwrap();
                    prop_assert_eq!(assigned.len() as u32, progress.count(Status::Assigned));
                    prop_assert_eq!(loaded.possible_growth(), progress.possible_growth());
                    progress = loaded;
                }
                prop_assert_eq!(&Vec::from_iter(progress.cells(0).map(|(_, cell)| cell)), &model);
                let waiting: Vec<u32> = progress.waiting().collect();
                prop_assert_eq!(waiting, Vec::from_iter((0..total).filter(|at| model[*at as usize].status == Status::Waiting)));
                prop_assert!((0..total).all(|position| progress.status(position) == model[position as usize].status));
                for status in STATUSES {
                    prop_assert_eq!(progress.count(status) as usize, model.iter().filter(|cell| cell.status == status).count());
                }
            }
        }

        #[test]
        fn malformed_pages_are_refused(bytes in prop::collection::vec(0..6u8, 0..25), total in 1..12u32) {
            if let Ok((progress, _)) = Progress::load(total, BTreeMap::from([(0, bytes.into())])) {
                prop_assert_eq!(progress.cells(0).count(), total as usize);
            }
        }
    }
}
