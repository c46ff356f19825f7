//! Reads a partition of a removed type as the records of a backup.

use std::{io, path::Path};

use libprocess::prelude::*;
use libprocess_raft::table::{Budget, RecoveredTable, RowChange, ScanLimit, TableConfig, key_after, recover_table};

use super::{Kept, Opened};
use crate::{
    backup::{self, FileError, Location, Reader, Record},
    state::{Command, State, rows},
};

const PAGE_LIMIT: ScanLimit = ScanLimit { rows: 4096, bytes: 512 << 10 };

#[derive(Debug, thiserror::Error)]
pub(super) enum SourceError {
    #[error(transparent)]
    Replica(#[from] io::Error),
    #[error("its backup in the volume cannot be read: {0}")]
    Backup(#[from] FileError),
}

pub(super) enum Source {
    Replica { replica: Box<RecoveredTable<State>>, next_row: Vec<u8> },
    Backup(Reader),
}

impl Source {
    /// `None` if the type's directory lacks the partition.
    pub(super) async fn open(
        node: &Node,
        directory: &Path,
        kept: &Kept,
        partition: u32,
    ) -> Result<Option<(Source, Opened)>, SourceError> {
        if let Kept::Backup = kept {
            let path = directory.join(backup::DIRECTORY).join(partition.to_string());
            if !node.disk().exists(&path).await? {
                return Ok(None);
            }
            let (reader, partitions) = Reader::open(Location::Local(node.disk(), path), partition).await?;
            return Ok(Some((Source::Backup(reader), Opened::Backup { partitions })));
        }
        // Such a directory is half deleted.
        if node.disk().exists(&super::tombstone(&directory.join(partition.to_string()))).await? {
            return Ok(None);
        }
        // Its log must not count against the budget of the running replicas, which would stop their writes.
        let table = TableConfig::new(Command::VERSION, Budget::new(0, 0, 0));
        let Some(replica) = recover_table::<State>(node, &directory.join(partition.to_string()), table).await? else {
            return Ok(None);
        };
        let members = replica.recovered.members.len() as u32;
        // It was invited into the group, and has copied nothing yet.
        if members == 0 {
            return Ok(None);
        }
        let opened = Opened::Replica { last_entry: replica.recovered.last_entry, members };
        Ok(Some((Source::Replica { replica: Box::new(replica), next_row: rows::all().start }, opened)))
    }

    /// Do not call it after [`Record::End`].
    pub(super) async fn next(&mut self) -> Result<Record, SourceError> {
        let (state, next_row) = match self {
            Source::Backup(reader) => return Ok(reader.next().await?),
            Source::Replica { replica, next_row } => (&replica.recovered.state, next_row),
        };
        let page = state.table.scan(next_row.clone()..rows::all().end, PAGE_LIMIT).await?;
        let Some((last, _)) = page.last_key_value() else { return Ok(Record::End(state.summary.formats.clone())) };
        *next_row = key_after(last);
        Ok(Record::Rows(page.into_iter().map(|(row, value)| (row.into(), RowChange::put(value))).collect()))
    }
}
