//! Decompresses streams. A stream may have several members, and may end with the zeros that tar pads a pipe with.

use std::io::{self, BufRead, BufReader, Read};

use bzip2::bufread::BzDecoder;
use flate2::bufread::GzDecoder;
use ruzstd::decoding::{
    BlockDecodingStrategy, FrameDecoder,
    errors::{FrameDecoderError, ReadFrameHeaderError},
};

const XZ_MEMORY_KB: u32 = 512 << 10;

/// Detects gzip, bzip2, xz and zstd by content. Anything else is passed through.
///
/// # Errors
/// The start of the stream cannot be read.
pub fn decompress(stream: impl Read + 'static) -> io::Result<Box<dyn Read>> {
    let mut stream = BufReader::with_capacity(64 << 10, stream);
    Ok(match stream.fill_buf()? {
        [0x1f, 0x8b, ..] => Box::new(gunzip(stream)),
        // A plain tar file starts with a file name, which may start with "BZh" too.
        [b'B', b'Z', b'h', _, b'1', b'A', b'Y', b'&', ..] => {
            Box::new(Members::new(stream, BzDecoder::new, BzDecoder::into_inner))
        }
        [0xfd, b'7', b'z', ..] => Box::new(lzma_rust2::XzReader::new_mem_limit(stream, true, XZ_MEMORY_KB)),
        [0x28, 0xb5, 0x2f, 0xfd, ..] => Box::new(Zstd(stream, FrameDecoder::new())),
        _ => Box::new(stream),
    })
}

pub(crate) fn gunzip(stream: impl BufRead) -> impl Read {
    Members::new(stream, GzDecoder::new, GzDecoder::into_inner)
}

/// Skips zeros, and returns whether another member follows.
fn skip_padding(stream: &mut impl BufRead) -> io::Result<bool> {
    loop {
        let buffer = stream.fill_buf()?;
        match buffer.iter().take_while(|byte| **byte == 0).count() {
            0 => return Ok(!buffer.is_empty()),
            zeros => stream.consume(zeros),
        }
    }
}

/// Reads each member with a new decoder. The libraries' own readers for several members refuse padding.
struct Members<R, D> {
    /// `None` at the end of the stream.
    decoder: Option<D>,
    open: fn(R) -> D,
    close: fn(D) -> R,
}

impl<R, D> Members<R, D> {
    fn new(stream: R, open: fn(R) -> D, close: fn(D) -> R) -> Self {
        Members { decoder: Some(open(stream)), open, close }
    }
}

impl<R: BufRead, D: Read> Read for Members<R, D> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        while let Some(decoder) = &mut self.decoder {
            let count = decoder.read(buffer)?;
            if count > 0 || buffer.is_empty() {
                return Ok(count);
            }
            if let Some(mut stream) = self.decoder.take().map(self.close)
                && skip_padding(&mut stream)?
            {
                self.decoder = Some((self.open)(stream));
            }
        }
        Ok(0)
    }
}

/// Reads all frames of a zstd stream. The library's own reader stops after the first.
struct Zstd<R>(R, FrameDecoder);

impl<R: BufRead> Read for Zstd<R> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let Zstd(source, decoder) = self;
        while decoder.can_collect() == 0 {
            if !decoder.is_finished() {
                decoder.decode_blocks(&mut *source, BlockDecodingStrategy::UptoBlocks(1)).map_err(io::Error::other)?;
            } else if !skip_padding(source)? {
                return Ok(0);
            } else {
                match decoder.reset(&mut *source) {
                    Err(FrameDecoderError::ReadFrameHeaderError(ReadFrameHeaderError::SkipFrame { length, .. })) => {
                        io::copy(&mut source.by_ref().take(length.into()), &mut io::sink())?;
                    }
                    other => other.map_err(io::Error::other)?,
                }
            }
        }
        decoder.read(buffer)
    }
}

#[cfg(test)]
mod tests {
    use ruzstd::encoding::{CompressionLevel, compress_to_vec};

    use super::*;

    fn read(stream: &[u8]) -> io::Result<String> {
        io::read_to_string(decompress(io::Cursor::new(stream.to_vec()))?)
    }

    fn bytes(mut encoder: impl Read) -> Vec<u8> {
        let mut bytes = Vec::new();
        encoder.read_to_end(&mut bytes).unwrap();
        bytes
    }

    fn zstd(text: &[u8]) -> Vec<u8> {
        compress_to_vec(text, CompressionLevel::Fastest)
    }

    #[test]
    fn reads_all_members_and_padding_but_no_damage() {
        type Encoder = fn(&[u8]) -> Vec<u8>;
        let encoders: [Encoder; 3] = [
            |text| bytes(flate2::read::GzEncoder::new(text, flate2::Compression::fast())),
            |text| bytes(bzip2::read::BzEncoder::new(text, bzip2::Compression::fast())),
            zstd,
        ];
        for encode in encoders {
            let stream = [encode(b"one "), encode(b"two")].concat();
            for padding in [0, 1, 100_000] {
                assert_eq!(read(&[stream.clone(), vec![0; padding]].concat()).unwrap(), "one two");
            }
            assert!(read(&stream[..stream.len() - 5]).is_err());
            assert!(read(&[&stream[..], b"\0\0not a member"].concat()).is_err());
        }
        assert_eq!(read(b"BZh9.txt").unwrap(), "BZh9.txt");
    }

    #[test]
    fn skips_skippable_zstd_frames() {
        let skippable = vec![0x50, 0x2a, 0x4d, 0x18, 2, 0, 0, 0, 7, 7];
        assert_eq!(read(&[zstd(b"one "), skippable, zstd(b"two")].concat()).unwrap(), "one two");
    }
}
