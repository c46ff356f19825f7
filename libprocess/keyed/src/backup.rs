//! A backup has one file `TYPE/backup/N` for each partition: a header, and the partition's snapshot.

use std::{path::Path, sync::Arc, time::Duration};

use libprocess::{codec, prelude::*};
use libprocess_raft::StateMachine;
use serde_bytes::ByteBuf;

use crate::{
    keyed::KeyedType,
    protocol::{POLL_INTERVAL, ToHost},
    state::State,
};

pub(crate) const DIRECTORY: &str = "backup";
const FORMAT: u32 = 1;
const EXPORT_TIMEOUT: Duration = mins(2);
const LEADER_TIMEOUT: Duration = secs(30);

#[derive(Serialize, Deserialize)]
struct File {
    format: u32,
    partition: u32,
    partitions: u32,
    checksum: u32,
    snapshot: ByteBuf,
}

pub(crate) async fn write(node: &Node, types: &[Arc<KeyedType>], directory: &Path) -> Result<(), Exit> {
    let disk = node.disk();
    disk.create_dir_all(directory).await?;
    if !disk.list(directory).await?.is_empty() {
        return Err(Exit::failed(format!(
            "cannot back up to {}: it is not empty; name a new directory",
            directory.display()
        )));
    }
    let directory_of = |keyed: &KeyedType| directory.join(&*keyed.name).join(DIRECTORY);
    // All of them first, so that an interrupted backup cannot pass for one without the later types.
    for keyed in types {
        disk.create_dir_all(&directory_of(keyed)).await?;
    }
    for keyed in types {
        let partitions = keyed.config.partitions;
        for partition in 0..partitions {
            let snapshot = export(node, keyed, partition).await?;
            let file = File { format: FORMAT, partition, partitions, checksum: crc32fast::hash(&snapshot), snapshot };
            disk.write_atomic(&directory_of(keyed).join(partition.to_string()), codec::encode(&file)?).await?;
        }
    }
    Ok(())
}

async fn export(node: &Node, keyed: &KeyedType, partition: u32) -> Result<ByteBuf, Exit> {
    let deadline = node.clock().now() + LEADER_TIMEOUT;
    loop {
        let leader = keyed.overview.lock().partitions.get(partition as usize).and_then(|view| view.node);
        let result = match leader {
            Some(leader) => {
                let host = node.pid(&Address::new(keyed.name.clone(), leader));
                let answer = host.ask(|reply| ToHost::Export(partition, reply), EXPORT_TIMEOUT).await;
                answer.unwrap_or_else(|cause| Err(cause.to_string()))
            }
            None => Err("it has no leader; start its instances".to_owned()),
        };
        match result {
            Ok(snapshot) => return Ok(snapshot),
            Err(_) if node.clock().now() < deadline => node.sleep(POLL_INTERVAL).await,
            Err(cause) => {
                return Err(Exit::failed(format!("cannot back up partition {partition} of {}: {cause}", keyed.name)));
            }
        }
    }
}

/// Reads the backup in the type's directory, and returns a seed for each partition of this program.
pub(crate) async fn read(node: &Node, keyed: &KeyedType) -> Result<Vec<Vec<u8>>, Exit> {
    let mut states: Vec<State> = (0..keyed.config.partitions).map(|_| State::default()).collect();
    let mut partition = 0;
    let mut files = 1;
    while partition < files {
        let path = keyed.directory().join(DIRECTORY).join(partition.to_string());
        let failed = |cause: String| Exit::failed(format!("cannot restore {}: {cause}", path.display()));
        let bytes = node.disk().read(&path).await.map_err(|error| failed(format!("{error}; use a complete backup")))?;
        let file = decode(&bytes, partition).map_err(failed)?;
        let state = State::restore(&file.snapshot).map_err(failed)?;
        state.formats.check(keyed.types).map_err(failed)?;
        state.distribute(&mut states);
        files = files.max(file.partitions);
        partition += 1;
    }
    if states.iter().any(|state| state.bytes() > keyed.max_partition_bytes()) {
        return Err(Exit::failed(format!("cannot restore the backup: {}", keyed.explain_full())));
    }
    states.into_iter().map(|state| state.snapshot().map_err(Exit::failed)).collect()
}

fn decode(bytes: &[u8], partition: u32) -> Result<File, String> {
    if !bytes.starts_with(&FORMAT.to_le_bytes()) {
        return Err(format!("it is not a backup of format {FORMAT}; use the release that wrote it"));
    }
    match codec::decode::<File>(bytes) {
        Ok(file) if file.partition == partition && file.checksum == crc32fast::hash(&file.snapshot) => Ok(file),
        _ => Err("it is damaged; use another backup".to_owned()),
    }
}
