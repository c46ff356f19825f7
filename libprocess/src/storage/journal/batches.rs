//! The journal's checksummed batches, for the write-ahead log of `libprocess-raft`.

use super::format::{self, Rest};

/// Encodes a batch for `offset` of a file that is synced up to there. It is valid only there, and only in `generation`.
pub fn encode(generation: u64, offset: u64, payload: &[u8]) -> Vec<u8> {
    let mut bytes = Vec::with_capacity(format::BATCH_HEADER + payload.len());
    format::batch(generation, offset, offset, payload, &mut bytes);
    bytes
}

/// The payloads of the batches from `offset` on, without a torn last one. `None` if an earlier one is damaged.
pub fn decode(generation: u64, offset: usize, file: &[u8]) -> Option<Vec<&[u8]>> {
    let segment = format::batches_from(generation, file, offset);
    match segment.rest {
        Rest::Damaged(_) => None,
        Rest::Clean | Rest::Tail => Some(segment.batches.iter().map(|batch| batch.records).collect()),
    }
}
