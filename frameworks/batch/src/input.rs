//! A job's uploaded lines and files, kept in the parts in which they arrived.

use std::{borrow::Cow, ops::Range};

use mesos_protocol::values::Blob;

use crate::model::{INPUT_PART_BYTES, Input, MAX_LINE_BYTES};

/// Bytes of a file in one message to an executor.
const FILE_PART_BYTES: usize = 256 << 10;

#[derive(Default)]
pub(crate) struct Uploaded {
    pub(crate) parts: Vec<Blob>,
    /// The offset after each line, once the upload is complete and valid.
    line_ends: Vec<u32>,
}

impl Uploaded {
    pub(crate) fn size(&self) -> usize {
        self.parts.last().map_or(0, |last| (self.parts.len() - 1) * INPUT_PART_BYTES + last.len())
    }

    pub(crate) fn missing(&self, input: &Input) -> usize {
        (input.size() as usize).saturating_sub(self.size())
    }

    /// Whether tasks can run with it.
    pub(crate) fn is_ready(&self, input: &Input) -> bool {
        self.missing(input) == 0 && self.line_ends.len() == input.lines as usize
    }

    /// Finds and checks the lines of a complete upload.
    pub(crate) fn index(&mut self, input: &Input) -> Result<(), String> {
        let bytes = self.parts.iter().flat_map(|part| part.iter()).take(input.line_bytes as usize);
        let ends = (1..).zip(bytes).filter(|(_, byte)| **byte == b'\n').map(|(end, _)| end);
        let ends: Vec<u32> = ends.take(input.lines as usize + 1).collect();
        if ends.len() != input.lines as usize || u64::from(ends.last().copied().unwrap_or(0)) != input.line_bytes {
            let (lines, bytes) = (input.lines, input.line_bytes);
            return Err(format!("the first {bytes} bytes of the input are not {lines} lines that each end with a newline"));
        }
        let mut start = 0;
        for (number, &end) in (1..).zip(&ends) {
            let line = self.read(start..end as usize - 1);
            if line.len() > MAX_LINE_BYTES {
                return Err(format!("line {number} is longer than 16 KiB; put its data into a file"));
            }
            if line.contains(&0) || str::from_utf8(&line).is_err() {
                return Err(format!("line {number} is not UTF-8 text without NUL; convert the input"));
            }
            start = end as usize;
        }
        self.line_ends = ends;
        Ok(())
    }

    pub(crate) fn line(&self, position: u32) -> Option<String> {
        let end = *self.line_ends.get(position as usize)?;
        let start = position.checked_sub(1).map_or(0, |previous| self.line_ends[previous as usize]);
        Some(String::from_utf8_lossy(&self.read(start as usize..end as usize - 1)).into_owned())
    }

    /// Some bytes of a file, or `None` beyond its end.
    pub(crate) fn file_part(&self, input: &Input, file: u32, offset: u64) -> Option<Blob> {
        let size = input.files.get(file as usize).filter(|file| offset < file.size && self.is_ready(input))?.size;
        let before: u64 = input.files[..file as usize].iter().map(|file| file.size).sum();
        let start = (input.line_bytes + before + offset) as usize;
        Some(self.read(start..start + FILE_PART_BYTES.min((size - offset) as usize)).as_ref().into())
    }

    /// The range is no longer than a part.
    fn read(&self, range: Range<usize>) -> Cow<'_, [u8]> {
        let (part, offset) = (range.start / INPUT_PART_BYTES, range.start % INPUT_PART_BYTES);
        match self.parts[part].get(offset..offset + range.len()) {
            Some(bytes) => Cow::Borrowed(bytes),
            None => self.parts[part..].iter().flat_map(|part| part.iter()).skip(offset).take(range.len()).copied().collect(),
        }
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;
    use crate::model::Upload;

    fn upload(bytes: &[u8]) -> Uploaded {
        Uploaded { parts: bytes.chunks(INPUT_PART_BYTES).map(Blob::from).collect(), line_ends: Vec::new() }
    }

    #[test]
    fn invalid_lines_are_refused() {
        let long = [&[b'x'; MAX_LINE_BYTES + 1][..], b"\n"].concat();
        for (bytes, lines, cause) in [
            (&b"a\nb"[..], 1, "not 1 lines"),
            (b"a\nb\n", 1, "not 1 lines"),
            (b"a\n\xff\n", 2, "line 2 is not UTF-8"),
            (b"\0\n", 1, "line 1 is not UTF-8"),
            (&long, 1, "longer than 16 KiB"),
        ] {
            let input = Input { lines, line_bytes: bytes.len() as u64, files: Vec::new() };
            let mut uploaded = upload(bytes);
            assert!(uploaded.index(&input).unwrap_err().contains(cause), "{cause}");
            assert!(!uploaded.is_ready(&input));
        }
    }

    proptest! {
        #![proptest_config(ProptestConfig::with_cases(8))]
        #[test]
        fn lines_and_files_cross_parts(lines in prop::collection::vec(("[a-zé ]{0,4}", 0..2000usize), 100..300), size in 1..700_000usize) {
            let lines: Vec<String> = lines.iter().map(|(text, times)| text.repeat(*times)).collect();
            let text: String = lines.iter().flat_map(|line| [line.as_str(), "\n"]).collect();
            let file: Vec<u8> = (0..size).map(|offset| (offset % 251) as u8).collect();
            let files = vec![Upload { name: "a".into(), size: size as u64, executable: false }];
            let input = Input { lines: lines.len() as u32, line_bytes: text.len() as u64, files };
            let mut uploaded = upload(&[text.as_bytes(), &file].concat());
            prop_assert_eq!(uploaded.index(&input), Ok(()));
            prop_assert!(Vec::from_iter((0..).map_while(|position| uploaded.line(position))) == lines);
            let mut read = Vec::new();
            while let Some(part) = uploaded.file_part(&input, 0, read.len() as u64) {
                read.extend_from_slice(&part);
            }
            prop_assert!(read == file);
        }
    }
}
