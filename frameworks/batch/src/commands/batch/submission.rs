//! A job's definition together with the lines and files that are uploaded for it.

use std::{
    fs::File,
    io::{self, Read, Write},
    os::unix::fs::OpenOptionsExt,
    path::Path,
};

use mesos_client::{
    failure::Failure,
    output::complain,
    table::printable,
    upload::{LocalFile, Times},
};
use mesos_daemon::config::values::decode_verbatim;
use mesos_driver::json;
use mesos_protocol::uploads::Kind;

use crate::model::{JobSpec, MAX_INPUT_BYTES, MAX_LINE_BYTES, MAX_TASKS, Upload};

const TOO_LARGE: &str = "the lines and piped data of a job have at most 48 MiB; split the job, or use --upload FILE";

/// A job that is ready to be sent.
pub(crate) struct Submission {
    /// The methods keep its `input` up to date.
    pub(crate) spec: JobSpec,
    lines: String,
    files: Vec<u8>,
    /// One for each of the spec's `uploads`.
    pub(super) uploads: Vec<LocalFile>,
    /// What the user should know before the job runs.
    pub(super) warnings: Vec<String>,
    /// Those of a script's `#SBATCH --partition`. What they mean depends on the agents.
    pub(super) partitions: Option<String>,
}

impl Submission {
    pub(crate) fn new(spec: JobSpec) -> Submission {
        Submission {
            spec,
            lines: String::new(),
            files: Vec::new(),
            uploads: Vec::new(),
            warnings: Vec::new(),
            partitions: None,
        }
    }

    /// Adds a task with this line, which has no line end.
    pub(crate) fn add_line(&mut self, line: &str) -> Result<(), String> {
        let input = &mut self.spec.input;
        if line.len() > MAX_LINE_BYTES {
            return Err("a line has at most 16 KiB; put the data into a file, and its name on the line".to_owned());
        }
        if input.lines == MAX_TASKS {
            return Err("a job has at most 1,000,000 tasks; split the file with `split -l 1000000`".to_owned());
        }
        input.lines += 1;
        input.line_bytes += line.len() as u64 + 1;
        if input.line_bytes + self.files.len() as u64 > MAX_INPUT_BYTES {
            return Err(TOO_LARGE.to_owned());
        }
        self.lines.push_str(line);
        self.lines.push('\n');
        Ok(())
    }

    /// Adds a task for each line of a text that is not blank.
    pub(crate) fn read_lines(&mut self, source: impl Read) -> Result<(), String> {
        let bytes = read_text_bytes(source)?;
        let text = decode_verbatim(&bytes).map_err(|why| match first_invalid_line(&bytes) {
            Some(number) => format!("line {number}: {why}"),
            None => why,
        })?;
        // A lone CR ends a line too, and files that were concatenated have several byte-order marks.
        let lines = text.lines().flat_map(|line| line.split('\r')).map(|line| line.trim_start_matches('\u{feff}'));
        for (number, line) in (1..).zip(lines).filter(|(_, line)| !line.trim().is_empty()) {
            self.add_line(line).map_err(|why| format!("line {number}: {why}"))?;
        }
        if self.lines.is_empty() {
            return Err("it has no lines, so the job would have no tasks".to_owned());
        }
        Ok(())
    }

    /// Adds a file for each sandbox.
    pub(crate) fn add_file(&mut self, name: &str, contents: &[u8], executable: bool) {
        self.spec.input.files.push(Upload { name: name.to_owned(), size: contents.len() as u64, executable });
        self.files.extend_from_slice(contents);
    }

    /// Adds a file or a directory of this machine, under its own name.
    pub(crate) fn upload(&mut self, path: &Path) -> Result<(), String> {
        let metadata = path.metadata().map_err(|error| error.to_string())?;
        if metadata.is_file() || metadata.is_dir() {
            let file = LocalFile::open_with(path, Times::Kept).map_err(|error| error.to_string())?;
            self.warnings.extend(file.warning.clone());
            self.spec.uploads.push(file.upload.clone());
            self.uploads.push(file);
            return Ok(());
        }
        let name = path.file_name().and_then(|name| name.to_str()).ok_or("its name is not UTF-8; rename the file")?;
        self.add_stream(name, File::open(path).map_err(|error| error.to_string())?)
    }

    /// Uploads a file that exists only in memory.
    pub(super) fn upload_bytes(&mut self, name: &str, contents: &[u8], mode: u32) -> io::Result<()> {
        let directory = tempfile::tempdir()?;
        let path = directory.path().join(name);
        File::options().write(true).create_new(true).mode(mode).open(&path)?.write_all(contents)?;
        self.upload(&path).map_err(io::Error::other)
    }

    pub(crate) fn print_warnings(&self, as_json: bool) {
        for warning in &self.warnings {
            complain(&format!("warning: {}", printable(warning)), as_json);
        }
    }

    /// Adds a file that can be read only once, as the upload store would need it twice.
    pub(super) fn add_stream(&mut self, name: &str, source: impl Read) -> Result<(), String> {
        let mut contents = Vec::new();
        read_at_most(source, MAX_INPUT_BYTES.saturating_sub(self.spec.input.size()), &mut contents)?;
        self.add_file(name, &contents, false);
        Ok(())
    }

    /// Returns the bytes to append to the input, unless the input cannot hold the uploads.
    pub(super) fn move_uploads_to_input(&self, spec: &mut JobSpec) -> Option<Vec<u8>> {
        let mut bytes = Vec::new();
        for (upload, file) in std::mem::take(&mut spec.uploads).into_iter().zip(&self.uploads) {
            let size = upload.content.size();
            if upload.kind == Kind::Directory || spec.input.size() + size > MAX_INPUT_BYTES {
                return None;
            }
            spec.input.files.push(Upload { name: upload.name, size, executable: upload.kind == Kind::Executable });
            bytes.extend(file.contents().ok()?);
        }
        Some(bytes)
    }

    /// Applies the scheduler's rules. An error names the flag.
    pub(crate) fn validate(&self) -> Result<(), Failure> {
        self.spec.validate().map_err(|error| match error {
            json::Error::Value { path, message } => Failure::new(format!("{}: {message}", self.flag_of(&path))),
            other => Failure::new(other),
        })
    }

    /// The whole upload.
    pub(super) fn input(&self) -> Vec<u8> {
        [self.lines.as_bytes(), &self.files].concat()
    }

    /// The flag that sets the member of the definition at `path`.
    fn flag_of(&self, path: &str) -> String {
        let path = path.trim_start_matches('/');
        match path.split_once('/').unwrap_or((path, "")) {
            ("command", _) => "COMMAND".to_owned(),
            ("constraints", _) => "--constraint".to_owned(),
            ("uploads", name) => format!("--upload {name}").trim_end().to_owned(),
            ("env", name) => format!("--env {name}"),
            ("secrets", name) => format!("--secret-env {name}"),
            ("input", "lines" | "line_bytes") => "--each-line".to_owned(),
            ("input", member) => {
                let is_meant = |number: usize| member.starts_with(&format!("files({number})"));
                match self.spec.input.files.iter().enumerate().find(|(number, _)| is_meant(*number)) {
                    Some((_, file)) => format!("--upload {}", file.name),
                    None => "--upload".to_owned(),
                }
            }
            (member, _) => format!("--{}", member.replace('_', "-")),
        }
    }
}

/// Reads a text, unless it is too large for a job even after its conversion to UTF-8 with LF.
fn read_text_bytes(mut source: impl Read) -> Result<Vec<u8>, String> {
    let mut bytes = Vec::new();
    source.by_ref().take(3).read_to_end(&mut bytes).map_err(|error| error.to_string())?;
    let characters = MAX_INPUT_BYTES + u64::from(MAX_TASKS);
    read_at_most(source, if is_utf16(&bytes) { 2 * characters } else { characters }, &mut bytes)?;
    Ok(bytes)
}

fn read_at_most(source: impl Read, limit: u64, into: &mut Vec<u8>) -> Result<(), String> {
    let length = source.take(limit + 1).read_to_end(into).map_err(|error: io::Error| error.to_string())?;
    if length as u64 > limit { Err(TOO_LARGE.to_owned()) } else { Ok(()) }
}

fn is_utf16(bytes: &[u8]) -> bool {
    matches!(bytes, [0xff, 0xfe, ..] | [0xfe, 0xff, ..])
}

/// The number of the first line that is not UTF-8, or that has a NUL.
fn first_invalid_line(bytes: &[u8]) -> Option<usize> {
    if is_utf16(bytes) {
        return None;
    }
    let position = bytes.split(|byte| *byte == b'\n').position(|line| line.contains(&0) || str::from_utf8(line).is_err());
    position.map(|position| position + 1)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn job() -> Submission {
        Submission::new(JobSpec { command: "true".to_owned(), ..JobSpec::default() })
    }

    fn lines(source: impl Read) -> Result<String, String> {
        let mut job = job();
        job.read_lines(source)?;
        job.validate().unwrap();
        assert_eq!(job.spec.input.lines as usize, job.lines.matches('\n').count());
        assert_eq!(job.spec.input.size(), job.input().len() as u64);
        Ok(job.lines)
    }

    #[test]
    fn saved_forms_read_like_a_clean_file() {
        let clean = " a b \n#é\n";
        let windows = "\u{feff} a b \r\n#é\r\n";
        for text in [clean, windows, " a b \n#é", " a b \r#é\r", "\n a b \n \t\n\n\u{feff}#é\n\n"] {
            assert_eq!(lines(text.as_bytes()).as_deref(), Ok(clean), "{text:?}");
        }
        for unit in [u16::to_le_bytes, u16::to_be_bytes] {
            let bytes: Vec<u8> = windows.encode_utf16().flat_map(unit).collect();
            assert_eq!(lines(&bytes[..]).as_deref(), Ok(clean));
        }
    }

    #[test]
    fn errors_name_the_line() {
        let long = format!("a\r\n\r\n{}", "x".repeat(MAX_LINE_BYTES + 1));
        for (bytes, error) in [
            (&b"a\nb\xe9\n"[..], "line 2: it is not UTF-8"),
            (b"a\0b\0", "line 1: it is not UTF-8"),
            (long.as_bytes(), "line 3: a line has at most 16 KiB"),
            (b" \n\n", "it has no lines"),
        ] {
            assert!(lines(bytes).unwrap_err().starts_with(error), "{error}");
        }
    }

    #[test]
    fn endless_input_is_refused() {
        assert_eq!(lines(io::repeat(b'x')).unwrap_err(), TOO_LARGE);
        assert_eq!(job().upload(Path::new("/dev/zero")).unwrap_err(), TOO_LARGE);
    }

    #[test]
    fn a_million_lines_fit_and_no_more() {
        let mut job = job();
        let line = "x".repeat(40);
        for _ in 0..MAX_TASKS {
            job.add_line(&line).unwrap();
        }
        assert_eq!(job.validate(), Ok(()));
        assert!(job.add_line("x").unwrap_err().contains("at most 1,000,000 tasks"));
    }

    #[test]
    fn lines_precede_files() {
        let mut job = job();
        job.add_file("a", b"first", false);
        job.add_line("line").unwrap();
        job.add_file("b", b"second", true);
        assert_eq!(job.input(), b"line\nfirstsecond");
    }
}
