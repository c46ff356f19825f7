//! Decompresses and unpacks layers. A whiteout is an entry that hides files of lower layers.

use std::{
    ffi::OsStr,
    fs::{self, File},
    io::{self, BufRead, BufReader, Read},
    os::unix::ffi::OsStrExt,
    path::{Path, PathBuf},
};

use mesos_fetcher::paths;
use nix::sys::stat::{Mode, SFlag, mknod};
use ruzstd::decoding::{
    BlockDecodingStrategy, FrameDecoder,
    errors::{FrameDecoderError, ReadFrameHeaderError},
};

const PATH_MAX: usize = 4096;

pub(crate) enum Whiteout {
    /// Hides this path.
    Path(PathBuf),
    /// Hides the content of this directory.
    Opaque(PathBuf),
}

impl Whiteout {
    fn parse(path: &Path) -> io::Result<Option<Whiteout>> {
        if path.as_os_str().len() > PATH_MAX {
            return Err(io::Error::other(format!("a path is longer than {PATH_MAX} bytes")));
        }
        let path = paths::relative(path)?;
        Ok(match path.file_name().and_then(|name| name.as_bytes().strip_prefix(b".wh.")) {
            None => None,
            Some(b"" | b"." | b"..") => return Err(io::Error::other(format!("invalid whiteout {path:?}"))),
            Some(b".wh..opq") => path.parent().map(|directory| Whiteout::Opaque(directory.into())),
            Some(name) => Some(Whiteout::Path(path.with_file_name(OsStr::from_bytes(name)))),
        })
    }
}

/// Detects gzip and zstd by content, because archives have no media types.
pub(crate) fn decompress(blob: impl Read + 'static) -> io::Result<Box<dyn Read>> {
    let mut blob = BufReader::with_capacity(64 << 10, blob);
    Ok(match blob.fill_buf()? {
        [0x1f, 0x8b, ..] => Box::new(flate2::bufread::MultiGzDecoder::new(blob)),
        [0x28, 0xb5, 0x2f, 0xfd, ..] => Box::new(Zstd(blob, FrameDecoder::new())),
        _ => Box::new(blob),
    })
}

/// Reads all frames of a zstd stream. The library's own reader stops after the first.
struct Zstd<R>(R, FrameDecoder);

impl<R: BufRead> Read for Zstd<R> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let Zstd(source, decoder) = self;
        while decoder.can_collect() == 0 {
            if !decoder.is_finished() {
                decoder.decode_blocks(&mut *source, BlockDecodingStrategy::UptoBlocks(1)).map_err(io::Error::other)?;
            } else if source.fill_buf()?.is_empty() {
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

/// Unpacks a layer into the new directory `root`, as a lower directory of overlayfs.
pub(crate) fn unpack_for_overlay(tar: &mut dyn Read, root: &Path) -> io::Result<()> {
    paths::create_dir(root)?;
    for whiteout in unpack(tar, root)? {
        let (Whiteout::Path(path) | Whiteout::Opaque(path)) = &whiteout;
        let target = paths::prepare(root, path)?;
        if paths::is_dir(&target) {
            make_opaque(&target)?;
        } else if target.symlink_metadata().is_err() {
            make_whiteout(&target)?;
        }
    }
    Ok(())
}

pub(crate) fn make_opaque(directory: &Path) -> io::Result<()> {
    xattr::set(directory, "trusted.overlay.opaque", b"y")
}

pub(crate) fn make_whiteout(path: &Path) -> io::Result<()> {
    Ok(mknod(path, SFlag::S_IFCHR, Mode::empty(), 0)?)
}

/// Applies an uncompressed layer to `root`, which holds the lower layers.
pub(crate) fn apply(tar: &Path, root: &Path) -> io::Result<()> {
    let is_real_dir = |path: &Path| path.canonicalize().is_ok_and(|real| real == path && real.is_dir());
    for whiteout in whiteouts(tar)? {
        match whiteout {
            Whiteout::Path(path) if root.join(&path).parent().is_some_and(is_real_dir) => paths::remove(&root.join(path))?,
            Whiteout::Opaque(path) if is_real_dir(&root.join(&path)) => {
                fs::read_dir(root.join(path))?.try_for_each(|entry| paths::remove(&entry?.path()))?;
            }
            _ => {}
        }
    }
    unpack(&mut BufReader::new(File::open(tar)?), root).map(drop)
}

/// Lists the whiteouts of an uncompressed layer, and checks all its paths.
pub(crate) fn whiteouts(tar: &Path) -> io::Result<Vec<Whiteout>> {
    let (mut archive, mut found) = (tar::Archive::new(File::open(tar)?), Vec::new());
    for entry in archive.entries_with_seek()? {
        found.extend(Whiteout::parse(&entry?.path()?)?);
    }
    Ok(found)
}

/// Unpacks all entries except the whiteouts, which it returns.
fn unpack(tar: &mut dyn Read, root: &Path) -> io::Result<Vec<Whiteout>> {
    let (mut archive, mut whiteouts) = (tar::Archive::new(tar), Vec::new());
    archive.set_preserve_permissions(true);
    archive.set_preserve_ownerships(true);
    for entry in archive.entries()? {
        let mut entry = entry?;
        let path = entry.path()?.into_owned();
        let target = paths::prepare(root, &path)?;
        if let Some(whiteout) = Whiteout::parse(&path)? {
            whiteouts.push(whiteout);
        } else if target != root {
            if !(entry.header().entry_type().is_dir() && paths::is_dir(&target)) {
                paths::remove(&target)?;
            }
            paths::unpack_entry(root, &mut entry, &target)?;
        }
    }
    Ok(whiteouts)
}

#[cfg(test)]
mod tests {
    use ruzstd::encoding::{CompressionLevel, compress_to_vec};

    use super::*;

    #[test]
    fn reads_all_zstd_frames() {
        let frame = |text: &str| compress_to_vec(text.as_bytes(), CompressionLevel::Fastest);
        let skippable = vec![0x50, 0x2a, 0x4d, 0x18, 2, 0, 0, 0, 7, 7];
        let mut stream = [frame("one "), skippable, frame("two")].concat();
        let read = |stream: &[u8]| io::read_to_string(decompress(io::Cursor::new(stream.to_vec()))?);
        assert_eq!(read(&stream).unwrap(), "one two");
        stream.truncate(stream.len() - 5);
        assert!(read(&stream).is_err());
    }
}
