//! The PAX records that the tar library does not apply: exact times, and GNU's sparse formats 0.0, 0.1 and 1.0.
//!
//! A sparse entry holds only the extents that have data. Formats 0.0 and 0.1 list them in records. In format 1.0, the
//! entry's data starts with the list.

use std::{
    ffi::OsStr,
    fs::File,
    io::{self, BufRead, BufReader, Read, Seek, SeekFrom},
    os::unix::ffi::OsStrExt,
    path::PathBuf,
};

use nix::sys::time::TimeSpec;

use super::BLOCK;

const EXTENTS_MAX: u64 = 1 << 22;

/// The longest line of a sparse map: 20 digits and a newline.
const LINE_MAX: u64 = 21;

#[derive(Default)]
pub(super) struct Pax {
    pub(super) modified: Option<TimeSpec>,
    pub(super) is_sparse: bool,
    /// The real path. The header has a placeholder below `GNUSparseFile.N`.
    pub(super) sparse_name: Option<PathBuf>,
    /// The major and minor version of the sparse format.
    version: (u64, u64),
    /// The size including holes.
    size: Option<u64>,
    /// The offset and the length of each extent, alternating.
    map: Vec<u64>,
}

impl Pax {
    pub(super) fn read(entry: &mut tar::Entry<'_, impl Read>) -> io::Result<Pax> {
        let mut pax = Pax::default();
        // The library reports a value with a newline as an error. Binary extended attributes often have one.
        for record in entry.pax_extensions()?.into_iter().flatten().flatten() {
            let value = record.value_bytes();
            if record.key_bytes() == b"mtime" {
                pax.modified = record.value().ok().and_then(time);
            }
            let Some(key) = record.key_bytes().strip_prefix(b"GNU.sparse.") else { continue };
            pax.is_sparse = true;
            match key {
                b"name" => pax.sparse_name = Some(OsStr::from_bytes(value).into()),
                b"major" => pax.version.0 = number(value)?,
                b"minor" => pax.version.1 = number(value)?,
                b"size" | b"realsize" => pax.size = Some(number(value)?),
                b"offset" | b"numbytes" => pax.map.push(number(value)?),
                b"map" if !value.is_empty() => {
                    pax.map = value.split(|byte| *byte == b',').map(number).collect::<io::Result<_>>()?;
                }
                _ => {}
            }
        }
        Ok(pax)
    }

    /// Writes the `data` of a sparse entry to an empty file, and leaves the holes unallocated.
    pub(super) fn expand(&self, data: &mut dyn Read, file: &mut File) -> io::Result<()> {
        let mut data = BufReader::new(data);
        let map = match self.version {
            (0, _) => self.map.clone(),
            (1, 0) => read_map(&mut data)?,
            (major, minor) => {
                return Err(io::Error::other(format!("the sparse format {major}.{minor} is not supported")));
            }
        };
        let size = self.size.ok_or_else(damaged)?;
        let (extents, []) = map.as_chunks::<2>() else { return Err(damaged()) };
        let mut end = 0;
        for &[offset, length] in extents {
            if offset < end || offset > size || length > size - offset {
                return Err(damaged());
            }
            file.seek(SeekFrom::Start(offset))?;
            if io::copy(&mut data.by_ref().take(length), file)? != length {
                return Err(damaged());
            }
            end = offset + length;
        }
        if !data.fill_buf()?.is_empty() {
            return Err(damaged());
        }
        file.set_len(size)
    }
}

/// Reads the number of extents and then their offsets and lengths, one number per line, padded to a whole block.
fn read_map(data: &mut impl BufRead) -> io::Result<Vec<u64>> {
    let mut consumed = 0;
    let mut next = || {
        let mut line = Vec::new();
        consumed += data.by_ref().take(LINE_MAX).read_until(b'\n', &mut line)?;
        number(line.strip_suffix(b"\n").ok_or_else(damaged)?)
    };
    let count = next()?;
    if count > EXTENTS_MAX {
        return Err(io::Error::other(format!("the sparse file has more than {EXTENTS_MAX} extents")));
    }
    let map = (0..2 * count).map(|_| next()).collect::<io::Result<_>>()?;
    data.read_exact(&mut vec![0; consumed.next_multiple_of(BLOCK) - consumed])?;
    Ok(map)
}

fn number(text: &[u8]) -> io::Result<u64> {
    str::from_utf8(text).ok().and_then(|text| text.parse().ok()).ok_or_else(damaged)
}

fn damaged() -> io::Error {
    io::Error::other("the map of the sparse file is damaged or does not match its data")
}

/// Parses seconds with an optional fraction.
fn time(text: &str) -> Option<TimeSpec> {
    let digits = text.trim_start_matches('-');
    let (seconds, fraction) = digits.split_once('.').unwrap_or((digits, ""));
    let nanoseconds: u32 = format!("{fraction:0<9.9}").parse().ok()?;
    // nix panics on times that do not fit into 64 bits of nanoseconds. 32 bits of seconds last until 2106.
    let distance = TimeSpec::new(seconds.parse::<u32>().ok()?.into(), nanoseconds.into());
    Some(if text.starts_with('-') { -distance } else { distance })
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn expand(map: &str, data: &str) -> io::Result<String> {
        let pax = Pax { version: (1, 0), size: Some(6), ..Pax::default() };
        let mut file = tempfile::tempfile()?;
        pax.expand(&mut format!("{map:\0<512}{data}").as_bytes(), &mut file)?;
        file.rewind()?;
        io::read_to_string(file)
    }

    #[test]
    fn refuses_a_map_that_does_not_match_the_data() {
        assert_eq!(expand("2\n1\n2\n4\n1\n", "abc").unwrap(), "\0ab\0c\0");
        for map in ["1\n1\n2\n", "1\n1\n4\n", "1\n4\n3\n", "2\n1\n2\n2\n1\n", "2\n1\n3\n", "1\n1\nx\n", "99999999999\n"] {
            assert!(expand(map, "abc").is_err(), "{map:?}");
        }
    }

    proptest! {
        #[test]
        fn a_map_is_refused_or_places_all_data(map in "[0-3]\n([0-7]\n){0,6}|[0-9\n x-]{0,30}", data in "[a-z]{0,4}") {
            if let Ok(content) = expand(&map, &data) {
                prop_assert_eq!((content.len(), content.replace('\0', "")), (6, data));
            }
        }

        #[test]
        fn times_read_back(seconds: u32, nanoseconds in 0..1_000_000_000u32, other in "[-+0-9.e ü]{0,24}") {
            let expected = TimeSpec::new(seconds.into(), nanoseconds.into());
            prop_assert_eq!(time(&format!("{seconds}.{nanoseconds:09}")), Some(expected));
            prop_assert!(time(&other).is_none_or(|time| (0..1_000_000_000).contains(&time.tv_nsec())), "{:?}", other);
        }
    }

    #[test]
    fn parses_times() {
        assert_eq!(time("1700000000.25"), Some(TimeSpec::new(1_700_000_000, 250_000_000)));
        assert_eq!(time("-1.25"), Some(TimeSpec::new(-2, 750_000_000)));
        assert_eq!(time("soon"), None);
    }
}
