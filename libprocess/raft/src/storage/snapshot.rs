//! The file `snapshot`: magic number, header length (u32), versioned header, state, and the CRC-32 of all that.

use std::{io, path::PathBuf, sync::Arc};

use libprocess::time::millis;
use openraft::{SnapshotMeta, StoredMembership, type_config::alias::SnapshotMetaOf};
use serde::{Deserialize, Serialize};

use super::{Invalid, SNAPSHOT, Store, format};
use crate::types::{LogId, Membership, Origin, Schema, Types};

const MAGIC: &[u8] = b"LPRAFTSN";
const CHUNK_BYTES: usize = 512 << 10;

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(crate) struct Header {
    pub(crate) schema: Schema,
    pub(crate) origin: Origin,
    pub(crate) last: Option<LogId>,
    pub(crate) membership: Membership,
    pub(crate) membership_at: Option<LogId>,
    /// Whether the group has ever had more than one member.
    pub(crate) grown: bool,
}

impl Header {
    pub(crate) fn set_membership(&mut self, at: LogId, membership: Membership) {
        self.grown |= membership.addresses.len() > 1;
        (self.membership_at, self.membership) = (Some(at), membership);
    }

    pub(crate) fn to_openraft(&self) -> io::Result<SnapshotMetaOf<Types>> {
        let last_membership = StoredMembership::new(self.membership_at.map(Into::into), self.membership.to_openraft()?);
        Ok(SnapshotMeta { last_log_id: self.last.map(Into::into), last_membership })
    }
}

/// The verified bytes of a snapshot file.
#[derive(Clone)]
pub(crate) struct Image {
    pub(crate) header: Header,
    bytes: Arc<Vec<u8>>,
    state_at: usize,
}

impl Image {
    pub(crate) fn encode(header: Header, state: &[u8]) -> io::Result<Image> {
        let record = format::encode(&header)?;
        let mut bytes = [MAGIC, &(record.len() as u32).to_le_bytes(), &record].concat();
        let state_at = bytes.len();
        bytes.reserve_exact(state.len() + 4);
        bytes.extend_from_slice(state);
        bytes.extend(crc32fast::hash(&bytes).to_le_bytes());
        Ok(Image { header, bytes: Arc::new(bytes), state_at })
    }

    pub(crate) fn decode(bytes: Vec<u8>, schema: &Schema) -> Result<Image, Invalid> {
        let malformed = || Invalid::damaged("it is truncated or not a snapshot");
        let (body, checksum) = bytes.split_last_chunk().ok_or_else(malformed)?;
        let (length, rest) = body.strip_prefix(MAGIC).and_then(<[u8]>::split_first_chunk).ok_or_else(malformed)?;
        if crc32fast::hash(body) != u32::from_le_bytes(*checksum) {
            return Err(Invalid::damaged("checksum mismatch"));
        }
        let (record, state) = rest.split_at_checked(u32::from_le_bytes(*length) as usize).ok_or_else(malformed)?;
        let header: Header = format::decode(record)?;
        schema.check(&header.schema.name, header.schema.version)?;
        Ok(Image { header, state_at: body.len() - state.len(), bytes: Arc::new(bytes) })
    }

    pub(crate) fn bytes(&self) -> &[u8] {
        &self.bytes
    }

    pub(crate) fn state(&self) -> &[u8] {
        &self.bytes[self.state_at..self.bytes.len() - 4]
    }
}

impl Store {
    pub(crate) fn snapshot_path(&self) -> PathBuf {
        self.directory.as_ref().map_or_else(|| SNAPSHOT.into(), |directory| directory.path.join(SNAPSHOT))
    }

    pub(crate) fn origin(&self) -> Option<Origin> {
        self.contents.lock().snapshot.as_ref().map(|header| header.origin)
    }

    /// The last entry and the size of the snapshot.
    pub(crate) fn snapshot_extent(&self) -> (Option<LogId>, u64) {
        let contents = self.contents.lock();
        (contents.snapshot.as_ref().and_then(|header| header.last), contents.snapshot_size)
    }

    pub(super) fn set_snapshot(&self, image: &Image) {
        let mut contents = self.contents.lock();
        contents.snapshot = Some(image.header.clone());
        contents.snapshot_size = image.bytes.len() as u64;
        contents.image = self.directory.is_none().then(|| image.clone());
    }

    pub(crate) async fn load_snapshot(&self) -> io::Result<Option<Image>> {
        let Some(directory) = &self.directory else { return Ok(self.contents.lock().image.clone()) };
        let (path, schema) = (self.snapshot_path(), self.schema.clone());
        let bytes = match directory.disk.read(&path).await {
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
            bytes => bytes?,
        };
        self.node
            .offload_for_store(move || Image::decode(bytes, &schema))
            .await?
            .map(Some)
            .map_err(|invalid| invalid.at(&path))
    }

    /// Replaces the snapshot durably, unless the stored one is newer.
    pub(crate) async fn save_snapshot(&self, image: &Image) -> io::Result<()> {
        let _writer = self.snapshot_writer.lock().await;
        if image.header.last < self.snapshot_extent().0 {
            return Ok(());
        }
        self.write_snapshot(image).await
    }

    pub(super) async fn write_snapshot(&self, image: &Image) -> io::Result<()> {
        if let Some(directory) = &self.directory {
            self.save_layouts().await?;
            let write = || async {
                let bytes = image.bytes.clone();
                let bytes = self.node.offload_for_store(move || bytes.to_vec()).await?;
                directory.disk.write_atomic(&self.snapshot_path(), bytes).await
            };
            // Each attempt fills the disk for a moment, so large snapshots are retried less often.
            self.until_space(SNAPSHOT, millis(500 + (image.bytes.len() as u64 >> 15)), write).await?;
        }
        self.set_snapshot(image);
        Ok(())
    }

    pub(crate) async fn snapshot_chunk(&self, offset: u64) -> io::Result<Vec<u8>> {
        if let Some(directory) = &self.directory {
            return directory.disk.read_at(&self.snapshot_path(), offset, CHUNK_BYTES).await;
        }
        let contents = self.contents.lock();
        let rest = contents.image.as_ref().and_then(|image| image.bytes.get(offset as usize..)).unwrap_or_default();
        Ok(rest[..rest.len().min(CHUNK_BYTES)].to_vec())
    }
}
